//! Injects violations into linearizable histories. Each kind of mutation is provably a violation: it contradicts
//! responses that [`evidence`](crate::evidence) finds in the history, regardless of the other operations.

#![allow(
    clippy::ptr_arg,
    reason = "some kinds put operations in, and all are of one type"
)]

use cluster_tests::Rng;
use cluster_tests::history::{Call, Condition, Moment, Operation, Outcome, Reply, Value};

use crate::evidence::{has_put, has_written, held, is_gone, is_plain_read, may_act, may_write};

/// Changes the operations of one key so that no order explains them; `false` where it cannot.
pub(crate) type Plant = fn(&mut Vec<Operation>, &mut Rng) -> bool;

/// All kinds.
pub(crate) const PLANTS: &[(&str, Plant)] = &[
    ("a stale read", stale_read),
    ("a lost write", lost_write),
    ("a resurrected value", resurrected_value),
    ("a read of what nobody wrote", never_written),
    ("a second winner of If-None-Match", second_creation),
    ("a creation of what was there", creation_over_a_value),
    ("a second winner of If-Match", second_replacement),
    ("a replacement of what was gone", replacement_of_what_was_gone),
    ("the effect of a refused write", effect_of_a_refusal),
    (
        "the effect of a write whose condition failed",
        effect_of_a_failed_condition,
    ),
    ("the effect of an unknown write twice", unknown_write_twice),
    ("the effect of an unknown delete twice", unknown_delete_twice),
    ("a value before it was sent", value_before_its_write),
    ("reads that go back", reads_that_go_back),
    ("a value again after another", value_again),
    ("writes in two orders", two_orders),
    ("a failed If-None-Match of an empty key", refused_creation),
    ("a failed If-Match of what was there", refused_replacement),
    (
        "a 404 to If-Match of a key that was there",
        replacement_finds_nothing,
    ),
];

/// The places that pass, or none.
fn pick<T: Copy>(places: &[T], rng: &mut Rng) -> Option<T> {
    let index = rng.below(places.len() as u64) as usize;
    places.get(index).copied()
}

/// All pairs of operations.
fn pairs(operations: &[Operation], fits: impl Fn(&Operation, &Operation) -> bool) -> Vec<(usize, usize)> {
    let mut pairs = Vec::new();
    for (a, one) in operations.iter().enumerate() {
        for (b, other) in operations.iter().enumerate() {
            if a != b && fits(one, other) {
                pairs.push((a, b));
            }
        }
    }
    pairs
}

fn returned(operation: &Operation) -> Moment {
    operation.returned().expect("a clear answer")
}

fn answer(operation: &mut Operation, reply: Reply) {
    let at = returned(operation);
    operation.outcome = Outcome::Replied { at, reply };
}

fn deletes(operations: &[Operation]) -> impl Iterator<Item = &Operation> {
    operations
        .iter()
        .filter(|operation| operation.call == Call::Delete)
}

fn puts(operations: &[Operation]) -> impl Iterator<Item = &Operation> {
    operations.iter().filter(|operation| operation.writes().is_some())
}

/// A read that is put in.
fn read(from: Moment, until: Moment, reply: Reply) -> Operation {
    Operation {
        client: "planted".into(),
        key: "k0".into(),
        call: Call::Get,
        only_if: Condition::Always,
        invoked: from,
        outcome: Outcome::Replied { at: until, reply },
    }
}

/// The last event there is.
fn end(operations: &[Operation]) -> Moment {
    let events = operations.iter().flat_map(|o| [Some(o.invoked), o.returned()]);
    events.flatten().max().unwrap_or(Moment(0))
}

/// The value was overwritten or deleted before the read began.
fn stale_read(operations: &mut Vec<Operation>, rng: &mut Rng) -> bool {
    let places = pairs(operations, |write, read| {
        is_plain_read(read) && is_gone(operations, write, read.invoked)
    });
    let Some((write, read)) = pick(&places, rng) else {
        return false;
    };
    let value = operations[write].writes().expect("a put");
    answer(&mut operations[read], Reply::Found(value));
    true
}

/// The key was written, and nothing can have deleted it since.
fn lost_write(operations: &mut Vec<Operation>, rng: &mut Rng) -> bool {
    let places = pairs(operations, |write, read| {
        has_put(write)
            && is_plain_read(read)
            && write.precedes(read)
            && !may_act(deletes(operations), write.invoked, returned(read))
    });
    let Some((_, read)) = pick(&places, rng) else {
        return false;
    };
    answer(&mut operations[read], Reply::Absent);
    true
}

/// The value was deleted before the read began.
fn resurrected_value(operations: &mut Vec<Operation>, rng: &mut Rng) -> bool {
    let places = pairs(operations, |write, read| {
        has_put(write)
            && is_plain_read(read)
            && deletes(operations)
                .any(|delete| has_written(delete) && write.precedes(delete) && delete.precedes(read))
    });
    let Some((write, read)) = pick(&places, rng) else {
        return false;
    };
    let value = operations[write].writes().expect("a put");
    answer(&mut operations[read], Reply::Found(value));
    true
}

fn never_written(operations: &mut Vec<Operation>, rng: &mut Rng) -> bool {
    let reads: Vec<usize> = (0..operations.len())
        .filter(|n| is_plain_read(&operations[*n]))
        .collect();
    let Some(read) = pick(&reads, rng) else {
        return false;
    };
    let value = [Value::new(1 << 40), Value::foreign(7)][rng.below(2) as usize];
    answer(&mut operations[read], Reply::Found(value));
    true
}

/// Both created the key, and nothing can have deleted it between.
fn second_creation(operations: &mut Vec<Operation>, rng: &mut Rng) -> bool {
    let creates = |operation: &Operation| {
        operation.writes().is_some()
            && operation.only_if == Condition::IfAbsent
            && operation.reply().is_some()
    };
    let places = pairs(operations, |won, second| {
        creates(won)
            && creates(second)
            && has_put(won)
            && !has_put(second)
            && !may_act(
                deletes(operations),
                won.invoked.min(second.invoked),
                returned(won).max(returned(second)),
            )
    });
    let Some((_, second)) = pick(&places, rng) else {
        return false;
    };
    answer(&mut operations[second], Reply::Done);
    true
}

/// The key was written by anybody, and nothing can have deleted it since.
fn creation_over_a_value(operations: &mut Vec<Operation>, rng: &mut Rng) -> bool {
    let places = pairs(operations, |write, second| {
        has_put(write)
            && second.writes().is_some()
            && second.returned().is_some()
            && write.precedes(second)
            && !may_act(deletes(operations), write.invoked, returned(second))
    });
    let Some((_, second)) = pick(&places, rng) else {
        return false;
    };
    operations[second].only_if = Condition::IfAbsent;
    answer(&mut operations[second], Reply::Done);
    true
}

/// A value was written once, so it can be replaced once.
fn second_replacement(operations: &mut Vec<Operation>, rng: &mut Rng) -> bool {
    let places = pairs(operations, |won, second| {
        let replaced = matches!(won.only_if, Condition::IfIs(value) if second.writes() != Some(value));
        let may_win = may_write(second) || matches!(second.call, Call::Put(_) | Call::Delete);
        replaced && has_written(won) && may_win && second.returned().is_some()
    });
    let Some((won, second)) = pick(&places, rng) else {
        return false;
    };
    operations[second].only_if = operations[won].only_if;
    answer(&mut operations[second], Reply::Done);
    true
}

/// The value was overwritten or deleted before the replacement began.
fn replacement_of_what_was_gone(operations: &mut Vec<Operation>, rng: &mut Rng) -> bool {
    let places = pairs(operations, |write, second| {
        has_written(second) && is_gone(operations, write, second.invoked)
    });
    let Some((write, second)) = pick(&places, rng) else {
        return false;
    };
    let value = operations[write].writes().expect("a put");
    operations[second].only_if = Condition::IfIs(value);
    true
}

fn effect_of_a_refusal(operations: &mut Vec<Operation>, rng: &mut Rng) -> bool {
    effect_without_success(operations, rng, Reply::Refused)
}

fn effect_of_a_failed_condition(operations: &mut Vec<Operation>, rng: &mut Rng) -> bool {
    effect_without_success(operations, rng, Reply::ConditionFailed)
}

/// A read finds what was not written, as the writer was told.
fn effect_without_success(operations: &mut [Operation], rng: &mut Rng, reply: Reply) -> bool {
    let places = pairs(operations, |write, read| {
        write.writes().is_some() && write.reply() == Some(reply) && is_plain_read(read)
    });
    let Some((write, read)) = pick(&places, rng) else {
        return false;
    };
    let value = operations[write].writes().expect("a put");
    answer(&mut operations[read], Reply::Found(value));
    true
}

/// The value was found, then something else was, then it is found again.
fn unknown_write_twice(operations: &mut Vec<Operation>, rng: &mut Rng) -> bool {
    let mut places = Vec::new();
    for write in operations
        .iter()
        .filter(|o| o.outcome == Outcome::Unknown && o.writes().is_some())
    {
        let value = write.writes();
        let sees = |operation: &Operation| is_plain_read(operation) && held(operation) == Some(value);
        for first in operations.iter().filter(|operation| sees(operation)) {
            let other = |o: &&Operation| held(o).is_some_and(|held| held != value) && first.precedes(o);
            let Some(gone) = operations.iter().find(other).map(returned) else {
                continue;
            };
            places.push((gone, value.expect("a put")));
        }
    }
    let Some((gone, value)) = pick(&places, rng) else {
        return false;
    };
    let late = end(operations).max(gone);
    operations.push(read(Moment(late.0 + 1), Moment(late.0 + 2), Reply::Found(value)));
    true
}

/// The key was written, found empty, written and found empty again, and there is one delete, if it took
/// effect at all.
fn unknown_delete_twice(operations: &mut Vec<Operation>, rng: &mut Rng) -> bool {
    let able: Vec<&Operation> = deletes(operations).filter(|delete| may_write(delete)).collect();
    if !matches!(able.as_slice(), [delete] if delete.outcome == Outcome::Unknown) {
        return false;
    }
    let places = pairs(operations, |first, second| {
        has_put(first) && has_put(second) && returned(first).0 + 2 < second.invoked.0
    });
    let Some((first, second)) = pick(&places, rng) else {
        return false;
    };
    for at in [returned(&operations[first]), returned(&operations[second])] {
        operations.push(read(Moment(at.0 + 1), Moment(at.0 + 2), Reply::Absent));
    }
    true
}

/// The read was over before the write was sent.
fn value_before_its_write(operations: &mut Vec<Operation>, rng: &mut Rng) -> bool {
    let places = pairs(operations, |read, write| {
        is_plain_read(read) && read.precedes(write) && write.writes().is_some()
    });
    let Some((read, write)) = pick(&places, rng) else {
        return false;
    };
    let value = operations[write].writes().expect("a put");
    answer(&mut operations[read], Reply::Found(value));
    true
}

/// The second read finds what was written before what the first one found.
fn reads_that_go_back(operations: &mut Vec<Operation>, rng: &mut Rng) -> bool {
    let mut places = Vec::new();
    for (newer, older) in pairs(operations, |newer, older| {
        newer.writes().is_some() && has_put(older) && older.precedes(newer)
    }) {
        let (newer, older) = (operations[newer].writes(), operations[older].writes());
        let reads = pairs(operations, |first, second| {
            is_plain_read(first)
                && held(first) == Some(newer)
                && is_plain_read(second)
                && first.precedes(second)
        });
        places.extend(reads.iter().map(|(_, second)| (*second, older)));
    }
    let Some((second, older)) = pick(&places, rng) else {
        return false;
    };
    answer(&mut operations[second], Reply::Found(older.expect("a put")));
    true
}

/// Three reads, one after the other: a value, another, the first again.
fn value_again(operations: &mut Vec<Operation>, rng: &mut Rng) -> bool {
    let Some((a, b)) = two_values(operations, rng) else {
        return false;
    };
    let from = end(operations).0;
    for (n, value) in [a, b, a].into_iter().enumerate() {
        let at = from + 10 * (n as u64 + 1);
        operations.push(read(Moment(at), Moment(at + 5), Reply::Found(value)));
    }
    true
}

/// One client finds a value and then another, a second one the other way round, at the same time.
fn two_orders(operations: &mut Vec<Operation>, rng: &mut Rng) -> bool {
    let Some((a, b)) = two_values(operations, rng) else {
        return false;
    };
    let from = end(operations).0;
    for (at, value) in [(1, a), (20, b), (2, b), (21, a)] {
        operations.push(read(
            Moment(from + at),
            Moment(from + at + 10),
            Reply::Found(value),
        ));
    }
    true
}

fn two_values(operations: &[Operation], rng: &mut Rng) -> Option<(Value, Value)> {
    let places = pairs(operations, |a, b| a.writes().is_some() && b.writes().is_some());
    let (a, b) = pick(&places, rng)?;
    Some((operations[a].writes()?, operations[b].writes()?))
}

/// The key was empty, and nothing can have written it since.
fn refused_creation(operations: &mut Vec<Operation>, rng: &mut Rng) -> bool {
    let places = pairs(operations, |empty, creation| {
        let others = puts(operations).filter(|put| !std::ptr::eq(*put, creation));
        held(empty) == Some(None)
            && creation.writes().is_some()
            && empty.precedes(creation)
            && creation
                .returned()
                .is_some_and(|until| !may_act(others, empty.invoked, until))
    });
    let Some((_, creation)) = pick(&places, rng) else {
        return false;
    };
    operations[creation].only_if = Condition::IfAbsent;
    answer(&mut operations[creation], Reply::ConditionFailed);
    true
}

/// The value was there, and nothing else can have changed the key since.
fn refused_replacement(operations: &mut Vec<Operation>, rng: &mut Rng) -> bool {
    let places = pairs(operations, |there, replacement| {
        let value = held(there).flatten();
        let others = operations
            .iter()
            .filter(|other| !std::ptr::eq(*other, replacement) && other.writes() != value);
        value.is_some()
            && there.precedes(replacement)
            && matches!(replacement.call, Call::Put(_) | Call::Delete)
            && replacement
                .returned()
                .is_some_and(|until| !may_act(others, there.invoked, until))
    });
    let Some((there, replacement)) = pick(&places, rng) else {
        return false;
    };
    let value = held(&operations[there]).flatten().expect("a value");
    operations[replacement].only_if = Condition::IfIs(value);
    answer(&mut operations[replacement], Reply::ConditionFailed);
    true
}

/// The key was there, and nothing can have deleted it since.
fn replacement_finds_nothing(operations: &mut Vec<Operation>, rng: &mut Rng) -> bool {
    let places = pairs(operations, |there, replacement| {
        let others = deletes(operations).filter(|other| !std::ptr::eq(*other, replacement));
        held(there).flatten().is_some()
            && there.precedes(replacement)
            && matches!(replacement.call, Call::Put(_) | Call::Delete)
            && replacement
                .returned()
                .is_some_and(|until| !may_act(others, there.invoked, until))
    });
    let Some((there, replacement)) = pick(&places, rng) else {
        return false;
    };
    let value = held(&operations[there]).flatten().expect("a value");
    operations[replacement].only_if = Condition::IfIs(value);
    answer(&mut operations[replacement], Reply::Absent);
    true
}
