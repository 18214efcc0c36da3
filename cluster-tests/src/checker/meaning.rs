//! Translates an operation and its response into a precondition and an effect on the register.

use crate::history::{Call, Condition, Operation, Outcome, Reply, Value};

/// What must have been so at the moment of the operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Test<V = Value> {
    /// Anything.
    Anything,
    /// No value.
    Absent,
    /// Any value.
    Present,
    /// This value.
    Is(V),
    /// A value other than this one.
    OtherThan(V),
    /// Nothing makes this answer right.
    Never,
}

/// What it makes of the register.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Effect<V = Value> {
    /// Nothing.
    Nothing,
    /// It holds this value.
    Holds(V),
    /// It holds none.
    Empties,
}

impl<V> Test<V> {
    /// The same of other names for values.
    pub(super) fn map<W>(self, name: impl FnOnce(V) -> W) -> Test<W> {
        match self {
            Self::Anything => Test::Anything,
            Self::Absent => Test::Absent,
            Self::Present => Test::Present,
            Self::Is(value) => Test::Is(name(value)),
            Self::OtherThan(value) => Test::OtherThan(name(value)),
            Self::Never => Test::Never,
        }
    }
}

impl<V> Effect<V> {
    /// The same of other names for values.
    pub(super) fn map<W>(self, name: impl FnOnce(V) -> W) -> Effect<W> {
        match self {
            Self::Nothing => Effect::Nothing,
            Self::Holds(value) => Effect::Holds(name(value)),
            Self::Empties => Effect::Empties,
        }
    }
}

/// Both.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Meaning {
    pub(super) test: Test,
    pub(super) effect: Effect,
}

impl Meaning {
    /// `None` where nothing follows: what was refused, and reads without an answer.
    pub(super) fn of(operation: &Operation) -> Option<Self> {
        let Outcome::Replied { reply, .. } = operation.outcome else {
            let effect = effect_of(operation.call);
            return (effect != Effect::Nothing).then(|| Self {
                test: condition_holds(operation.only_if),
                effect,
            });
        };
        let (test, effect) = match reply {
            Reply::Refused => return None,
            Reply::Done => match effect_of(operation.call) {
                Effect::Nothing => (Test::Never, Effect::Nothing),
                effect => (condition_holds(operation.only_if), effect),
            },
            Reply::Found(value) => (found(operation, value), Effect::Nothing),
            Reply::Absent => (absent(operation), Effect::Nothing),
            Reply::ConditionFailed => (condition_fails(operation.only_if), Effect::Nothing),
        };
        Some(Self { test, effect })
    }

    /// What it writes.
    pub(super) fn writes(self) -> Option<Value> {
        match self.effect {
            Effect::Holds(value) => Some(value),
            Effect::Nothing | Effect::Empties => None,
        }
    }
}

fn effect_of(call: Call) -> Effect {
    match call {
        Call::Put(value) => Effect::Holds(value),
        Call::Delete => Effect::Empties,
        Call::Get | Call::Head | Call::List => Effect::Nothing,
    }
}

fn condition_holds(only_if: Condition) -> Test {
    match only_if {
        Condition::Always => Test::Anything,
        Condition::IfAbsent => Test::Absent,
        Condition::IfIs(value) => Test::Is(value),
    }
}

/// A 412 speaks of something that is there; of what is not, `If-Match` answers 404.
fn condition_fails(only_if: Condition) -> Test {
    match only_if {
        Condition::Always => Test::Never,
        Condition::IfAbsent => Test::Present,
        Condition::IfIs(value) => Test::OtherThan(value),
    }
}

fn found(read: &Operation, value: Value) -> Test {
    match read.only_if {
        _ if effect_of(read.call) != Effect::Nothing => Test::Never,
        Condition::Always => Test::Is(value),
        Condition::IfIs(expected) if expected == value => Test::Is(value),
        Condition::IfIs(_) | Condition::IfAbsent => Test::Never,
    }
}

/// A write without `If-Match` has no reason to say that there is no such key.
fn absent(operation: &Operation) -> Test {
    let reads = effect_of(operation.call) == Effect::Nothing;
    let matches = matches!(operation.only_if, Condition::IfIs(_));
    if reads || matches {
        Test::Absent
    } else {
        Test::Never
    }
}
