//! A violation in a long history is reported as the few operations that cause it.

use cluster_tests::Rng;
use cluster_tests::checker::{Counterexample, Limits, check};
use cluster_tests::history::{Call, Condition, History, Mark, Moment, Operation, Outcome, Reply, Value};

use crate::plant::PLANTS;
use crate::register::Register;
use crate::simulation::{Shape, simulate};
use crate::{brute, histories};

/// Operations shown of a planted violation. Two or three are common; of what many could have explained,
/// all of those must be shown.
const MOST: usize = 12;

fn operation(call: Call, only_if: Condition, from: u64, until: u64, reply: Reply) -> Operation {
    Operation {
        client: "c1".into(),
        key: "k0".into(),
        call,
        only_if,
        invoked: Moment(from),
        outcome: Outcome::Replied {
            at: Moment(until),
            reply,
        },
    }
}

/// Right operations of one client, one after the other, up to a moment.
fn before(until: u64) -> Vec<Operation> {
    let steps = 0..until / 100;
    steps
        .flat_map(|n| {
            let (at, value) = (n * 100, Value::new(10_000 + n));
            [
                operation(Call::Put(value), Condition::Always, at, at + 20, Reply::Done),
                operation(
                    Call::Get,
                    Condition::Always,
                    at + 30,
                    at + 60,
                    Reply::Found(value),
                ),
            ]
        })
        .collect()
}

fn the_violation(operations: Vec<Operation>) -> Counterexample {
    let report = check(&History::new(operations), &Limits::default());
    assert_eq!(report.violations.len(), 1, "{report}");
    report.violations[0].clone()
}

#[test]
fn of_a_stale_read_the_write_and_the_read_are_shown() {
    let (old, new) = (Value::new(10_000), Value::new(1));
    let mut operations = before(5_000);
    let write = operation(Call::Put(new), Condition::Always, 5_010, 5_020, Reply::Done);
    let read = operation(Call::Get, Condition::Always, 5_030, 5_040, Reply::Found(old));
    operations.extend([write.clone(), read.clone()]);
    let later = Call::Put(Value::new(2));
    operations.push(operation(later, Condition::Always, 5_050, 5_060, Reply::Done));
    let shown = the_violation(operations);
    assert_eq!(shown.core, [write, read]);
    assert_eq!(shown.origins.len(), 1);
    assert_eq!(
        shown.to_string(),
        "key k0: no order explains these 2 of 103 operations, whatever it held before 0.000005010:\n\
         \x20    0.000005010 .. 0.000005020    c1         PUT v1                 -> done\n\
         \x20    0.000005030 .. 0.000005040    c1         GET                    -> v10000\n\
         \x20 written by\n\
         \x20    0.000000000 .. 0.000000020    c1         PUT v10000             -> done\n"
    );
}

#[test]
fn what_happened_during_a_violation_is_shown_with_it() {
    let mark = |at, text: &str| Mark {
        at: Moment(at),
        text: text.into(),
    };
    let marks = [
        mark(5_005, "n1 is killed"),
        mark(5_025, "n1 is ready"),
        mark(5_045, "n2 is cut off"),
    ];
    let (old, new) = (Value::new(10_000), Value::new(1));
    let mut operations = before(5_000);
    operations.extend([
        operation(Call::Put(new), Condition::Always, 5_010, 5_020, Reply::Done),
        operation(Call::Get, Condition::Always, 5_030, 5_040, Reply::Found(old)),
    ]);
    let history = History::new(operations).with_marks(marks.to_vec());
    let report = check(&history, &Limits::default());
    assert_eq!(report.violations[0].marks, [marks[1].clone()], "{report}");
    assert!(
        report
            .to_string()
            .ends_with("  meanwhile\n     0.000005025 n1 is ready\n"),
        "{report}"
    );
}

#[test]
fn of_a_read_of_nothing_that_was_written_the_read_is_shown() {
    let mut operations = before(3_000);
    let read = operation(
        Call::Get,
        Condition::Always,
        3_030,
        3_040,
        Reply::Found(Value::foreign(1)),
    );
    operations.push(read.clone());
    operations.extend(before(6_000).split_off(60));
    let shown = the_violation(operations);
    assert_eq!(shown.core, [read]);
    assert_eq!(shown.unwritten, [Value::foreign(1)]);
    assert!(
        shown.to_string().ends_with("  nobody wrote foreign-1\n"),
        "{shown}"
    );
}

#[test]
fn of_two_winners_the_two_are_shown() {
    let mut operations = before(3_000);
    let held = Value::new(10_029);
    let winners = [1, 2].map(|n| {
        let put = Call::Put(Value::new(n));
        operation(put, Condition::IfIs(held), 3_000 + n, 3_050 + n, Reply::Done)
    });
    operations.extend(winners.clone());
    assert_eq!(the_violation(operations).core, winners);
}

#[test]
fn reported_counterexample_is_small_and_still_fails() {
    let mut rng = Rng::of_test("reported_counterexample_is_small_and_still_fails");
    let mut judged = 0;
    for n in 0..histories() / 10 {
        let (kind, plant) = PLANTS[n % PLANTS.len()];
        let shape = Shape {
            keys: 1,
            ..Shape::draw(&mut rng)
        };
        let mut operations = simulate(&mut rng, shape);
        if !plant(&mut operations, &mut rng) {
            continue;
        }
        let total = operations.len();
        let text = History::new(operations.clone()).to_string();
        let shown = the_violation(operations);
        assert!(!shown.core.is_empty() && shown.total == total, "{kind}: {shown}");
        assert!(shown.core.len() <= MOST, "{kind}: {shown}\n{text}");
        if shown.core.len() + shown.origins.len() <= 8 {
            assert!(!is_explained(&shown), "{kind}: {shown}");
            judged += 1;
        }
    }
    assert!(judged * 20 > histories(), "{judged} were judged alone");
}

/// Whether there is an order of what is shown alone, whatever the key held before of what those had
/// sent who wrote what is named; who was not done by then may have written before, after, or never.
fn is_explained(shown: &Counterexample) -> bool {
    let begin = shown.from;
    let wrote = |origin: &&Operation| matches!(origin.reply(), None | Some(Reply::Done));
    let origins: Vec<&Operation> = shown.origins.iter().filter(wrote).collect();
    let mut before = vec![(Register::default(), None)];
    if begin.is_some() {
        before.push((Register(Some(Value::new(1 << 50))), None));
        let earlier = origins.iter().filter(|origin| Some(origin.invoked) < begin);
        before.extend(earlier.map(|origin| (Register(origin.writes()), origin.writes())));
    }
    before.into_iter().any(|(register, used)| {
        let open = origins.iter().filter(|origin| {
            let over = origin.returned().is_some_and(|returned| Some(returned) < begin);
            !over && (used.is_none() || origin.writes() != used)
        });
        let open: Vec<&Operation> = open.copied().collect();
        (0..1_u32 << open.len()).any(|subset| {
            let within = open.iter().enumerate().filter(|(n, _)| subset >> n & 1 == 1);
            let within = within.map(|(_, origin)| (*origin).clone());
            let all: Vec<Operation> = shown.core.iter().cloned().chain(within).collect();
            brute::has_an_order_from(&all, register)
        })
    })
}
