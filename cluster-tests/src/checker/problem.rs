//! The operations on one key, preprocessed for the search.

use std::collections::{BTreeSet, HashMap};

use crate::checker::meaning::{Effect, Meaning, Test};
use crate::history::{Moment, Value};

/// One operation that means something.
#[derive(Debug, Clone, Copy)]
pub(super) struct Step {
    pub(super) meaning: Meaning,
    /// Since when it may take effect. `None`: since before everything.
    pub(super) invoked: Option<Moment>,
    /// Until when it may. `None`: at any time after.
    pub(super) returned: Option<Moment>,
    /// Whether it must have by then; otherwise it may never do so.
    pub(super) certain: bool,
}

/// What the register may hold at the beginning.
#[derive(Debug, Clone)]
pub(super) enum Start {
    /// Nothing: nobody has written.
    Empty,
    /// Nothing, or something that somebody has written; of values that matter, one of these.
    AnyOf(BTreeSet<Value>),
}

/// An event of the history. Of one moment, those that begin come first, so that they count as concurrent
/// with those that end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Event {
    /// The step of this number may take effect from here on.
    Invoked(usize),
    /// It must have taken effect by now, if it is certain, and may not any more.
    Returned(usize),
}

/// A step with its values as numbers.
#[derive(Debug, Clone, Copy)]
pub(super) struct Move {
    pub(super) test: Test<usize>,
    pub(super) effect: Effect<usize>,
    pub(super) returned: Option<Moment>,
    pub(super) certain: bool,
}

/// What the register holds, as the search sees it: values that nothing tells apart are one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Register {
    Empty,
    /// A value that no open or later step tells from others.
    Unnamed,
    /// The value of this number.
    Named(usize),
}

/// What is known of a value.
#[derive(Debug, Clone, Default)]
pub(super) struct Fact {
    /// Steps that tell it from others.
    pub(super) mentions: usize,
    /// When the last step that must find it was sent: before, it may not be overwritten.
    pub(super) needed_until: Option<Moment>,
    /// The step that is known to have replaced just this value.
    pub(super) replaced_by: Option<usize>,
    /// The step that writes it.
    pub(super) written_by: Option<usize>,
}

/// The operations of one key, made ready for the search.
#[derive(Debug)]
pub(super) struct Problem {
    pub(super) moves: Vec<Move>,
    /// In order.
    pub(super) events: Vec<(Option<Moment>, Event)>,
    /// By number of the value.
    pub(super) facts: Vec<Fact>,
    /// The values that may be there at the beginning, or `None` where nothing may.
    pub(super) start: Option<Vec<usize>>,
}

#[derive(Default)]
struct Numbers {
    of_value: HashMap<Value, usize>,
    facts: Vec<Fact>,
}

impl Problem {
    pub(super) fn new(steps: &[Step], start: &Start) -> Self {
        let mut numbers = Numbers::default();
        let mut events = Vec::with_capacity(steps.len() * 2);
        let mut moves = Vec::with_capacity(steps.len());
        for (number, step) in steps.iter().enumerate() {
            events.push((step.invoked, Event::Invoked(number)));
            if step.returned.is_some() {
                events.push((step.returned, Event::Returned(number)));
            }
            moves.push(numbers.learn(number, step));
        }
        events.sort_unstable();
        let start = match start {
            Start::Empty => None,
            Start::AnyOf(values) => {
                let known = values.iter().filter_map(|value| numbers.of_value.get(value));
                Some(known.copied().collect())
            }
        };
        Self {
            moves,
            events,
            facts: numbers.facts,
            start,
        }
    }
}

impl Numbers {
    fn learn(&mut self, number: usize, step: &Step) -> Move {
        let test = step.meaning.test.map(|value| self.number(value));
        let effect = step.meaning.effect.map(|value| self.number(value));
        if let Test::Is(value) | Test::OtherThan(value) = test {
            self.facts[value].mentions += 1;
        }
        if let (Test::Is(value), true) = (test, step.certain) {
            let fact = &mut self.facts[value];
            fact.needed_until = fact.needed_until.max(step.invoked);
            if effect != Effect::Nothing {
                fact.replaced_by.get_or_insert(number);
            }
        }
        if let Effect::Holds(value) = effect {
            let other = self.facts[value].written_by.replace(number);
            assert!(other.is_none(), "two operations on one key write the same value");
        }
        Move {
            test,
            effect,
            returned: step.returned,
            certain: step.certain,
        }
    }

    fn number(&mut self, value: Value) -> usize {
        let next = self.facts.len();
        let number = *self.of_value.entry(value).or_insert(next);
        if number == next {
            self.facts.push(Fact::default());
        }
        number
    }
}

impl Register {
    /// Whether it passes a test.
    pub(super) fn passes(self, test: Test<usize>) -> bool {
        match test {
            Test::Anything => true,
            Test::Never => false,
            Test::Absent => self == Self::Empty,
            Test::Present => self != Self::Empty,
            Test::Is(value) => self == Self::Named(value),
            Test::OtherThan(value) => self != Self::Empty && self != Self::Named(value),
        }
    }
}
