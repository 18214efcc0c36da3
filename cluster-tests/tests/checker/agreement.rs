//! The checker, a brute-force search and stateright must reach the same verdict.

use cluster_tests::Rng;
use cluster_tests::checker::Verdict;
use cluster_tests::history::{Call, Condition, History, Moment, Operation, Outcome, Reply, Value};

use crate::simulation::{Shape, simulate};
use crate::{brute, histories, oracle, verdict};

/// Operations of a history that all three can judge.
const MOST: u64 = 7;

#[test]
fn three_judges_agree_on_histories_with_chance_errors() {
    let mut rng = Rng::of_test("three_judges_agree_on_histories_with_chance_errors");
    let mut linearizable = 0;
    for _ in 0..histories() {
        let shape = Shape::small(&mut rng, MOST);
        let mut operations = simulate(&mut rng, shape);
        for _ in 0..rng.below(3) {
            disturb(&mut operations, &mut rng);
        }
        linearizable += usize::from(agree(&operations));
    }
    let (tenth, all) = (histories() / 10, histories());
    assert!(
        (tenth..all - tenth).contains(&linearizable),
        "{linearizable} of {all} have an order, which tests one side alone"
    );
}

#[test]
fn three_judges_agree_on_histories_of_chance() {
    let mut rng = Rng::of_test("three_judges_agree_on_histories_of_chance");
    let mut linearizable = 0;
    for _ in 0..histories() {
        linearizable += usize::from(agree(&chance(&mut rng)));
    }
    let (twentieth, all) = (histories() / 20, histories());
    assert!(
        (twentieth..all - twentieth).contains(&linearizable),
        "{linearizable} of {all} have an order, which tests one side alone"
    );
}

#[test]
fn what_ends_at_the_moment_at_which_another_begins_is_concurrent_with_it() {
    let operation = |call, from, until, reply| Operation {
        client: "c0".into(),
        key: "k0".into(),
        call,
        only_if: Condition::Always,
        invoked: Moment(from),
        outcome: Outcome::Replied {
            at: Moment(until),
            reply,
        },
    };
    let put = operation(Call::Put(Value::new(1)), 1, 2, Reply::Done);
    let read = |from| operation(Call::Get, from, 9, Reply::Absent);
    assert!(agree(&[put.clone(), read(2)]));
    assert!(!agree(&[put, read(3)]));
}

/// Whether there is an order, if all judges say the same.
fn agree(operations: &[Operation]) -> bool {
    let ours = verdict(operations);
    let (brute, stateright) = (brute::has_an_order(operations), oracle::has_an_order(operations));
    let text = History::new(operations.to_vec());
    assert_ne!(ours, Verdict::Undecided, "\n{text}");
    let ours = ours == Verdict::Linearizable;
    assert_eq!(
        (ours, stateright),
        (brute, brute),
        "(ours, stateright), brute\n{text}"
    );
    brute
}

/// Changes an answer, a condition or a moment.
fn disturb(operations: &mut [Operation], rng: &mut Rng) {
    let index = rng.below(operations.len() as u64) as usize;
    let value = Value::new(1 + rng.below(operations.len() as u64));
    let operation = &mut operations[index];
    match rng.below(4) {
        0 => operation.outcome = Outcome::Unknown,
        1 => operation.only_if = condition(value, rng),
        _ => {
            let at = operation.returned().unwrap_or(Moment(operation.invoked.0 + 50));
            let reply = reply(operation.call, value, rng);
            operation.outcome = Outcome::Replied { at, reply };
        }
    }
}

/// Operations with intervals, conditions and answers of chance.
fn chance(rng: &mut Rng) -> Vec<Operation> {
    let count = 2 + rng.below(MOST - 1);
    // Distinct moments, in an order of chance.
    let mut moments: Vec<u64> = (0..count * 2).collect();
    for n in (1..moments.len()).rev() {
        moments.swap(n, rng.below(n as u64 + 1) as usize);
    }
    let operations = moments.chunks(2).enumerate().map(|(n, ends)| {
        let value = Value::new(1 + rng.below(count));
        let call = match rng.below(6) {
            0..3 => Call::Put(Value::new(n as u64 + 1)),
            3 => Call::Delete,
            4 => Call::Get,
            _ => Call::Head,
        };
        let reply = reply(call, value, rng);
        let at = Moment(ends[0].max(ends[1]));
        Operation {
            client: format!("c{n}").into(),
            key: "k0".into(),
            call,
            only_if: condition(Value::new(1 + rng.below(count)), rng),
            invoked: Moment(ends[0].min(ends[1])),
            outcome: if rng.below(5) == 0 {
                Outcome::Unknown
            } else {
                Outcome::Replied { at, reply }
            },
        }
    });
    operations.collect()
}

fn condition(value: Value, rng: &mut Rng) -> Condition {
    match rng.below(6) {
        0 => Condition::IfAbsent,
        1 | 2 => Condition::IfIs(value),
        _ => Condition::Always,
    }
}

fn reply(call: Call, value: Value, rng: &mut Rng) -> Reply {
    let writes = matches!(call, Call::Put(_) | Call::Delete);
    match (rng.below(8), writes) {
        (0, _) => Reply::ConditionFailed,
        (1, _) => Reply::Refused,
        (2, _) | (3, false) => Reply::Absent,
        (_, true) => Reply::Done,
        (_, false) => Reply::Found(value),
    }
}
