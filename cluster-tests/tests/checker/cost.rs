//! The cost of a check: long and highly concurrent histories stay cheap, and a history that is too expensive is
//! reported as undecided. Cost is counted in configurations, so it is independent of machine speed.

use std::panic::{AssertUnwindSafe, catch_unwind};

use cluster_tests::Rng;
use cluster_tests::checker::{Limits, Report, Verdict, check, judge};
use cluster_tests::history::{Call, Condition, History, Moment, Operation, Outcome, Reply, Value};

use crate::simulation::{Shape, simulate};

fn check_within(limits: &Limits, rng: &mut Rng, shape: Shape) -> Report {
    let history = History::new(simulate(rng, shape));
    let report = check(&history, limits);
    eprintln!("{report}");
    assert!(report.is_linearizable(), "{report}");
    report
}

#[test]
fn a_long_history_over_many_keys_costs_a_few_configurations_an_operation() {
    let mut rng = Rng::of_test("a_long_history_over_many_keys_costs_a_few_configurations_an_operation");
    let shape = Shape {
        clients: 20,
        keys: 50,
        operations: 200_000,
        unknown: 1,
    };
    let limits = Limits {
        configurations: 5_000,
        work: 1_000_000,
    };
    let report = check_within(&limits, &mut rng, shape);
    assert_eq!((report.keys, report.operations), (50, 200_000));
    assert!(report.unknown > 1_000);
    assert!(report.cost.work < 10 * 200_000, "{report}");
}

#[test]
fn hundreds_of_unknown_outcomes_on_one_key_stay_open_at_little_cost() {
    let mut rng = Rng::of_test("hundreds_of_unknown_outcomes_on_one_key_stay_open_at_little_cost");
    let shape = Shape {
        clients: 8,
        keys: 1,
        operations: 5_000,
        unknown: 10,
    };
    let limits = Limits {
        configurations: 200_000,
        work: 20_000_000,
    };
    let report = check_within(&limits, &mut rng, shape);
    assert!(report.unknown > 300);
}

#[test]
fn twenty_clients_on_one_key_cost_little() {
    let mut rng = Rng::of_test("twenty_clients_on_one_key_cost_little");
    let shape = Shape {
        clients: 20,
        keys: 1,
        operations: 2_000,
        unknown: 1,
    };
    let limits = Limits {
        configurations: 50_000,
        work: 2_000_000,
    };
    check_within(&limits, &mut rng, shape);
}

#[test]
fn a_race_of_a_hundred_costs_little_however_it_is_run() {
    let put = |n: u64, only_if, reply| Operation {
        only_if,
        ..operation(n, Call::Put(Value::new(n)), reply)
    };
    let winner = Reply::Found(Value::new(70));
    let created = (1..=100).map(|n| {
        let reply = if n == 70 {
            Reply::Done
        } else {
            Reply::ConditionFailed
        };
        put(n, Condition::IfAbsent, reply)
    });
    let overwritten = (1..=100).map(|n| put(n, Condition::Always, Reply::Done));
    let few = Limits {
        configurations: 1_000,
        work: 100_000,
    };
    for mut race in [created.collect::<Vec<_>>(), overwritten.collect()] {
        let last = |n, reply| Operation {
            invoked: Moment(5_000 + n),
            outcome: Outcome::Replied {
                at: Moment(6_000 + n),
                reply,
            },
            ..operation(n, Call::Get, reply)
        };
        race.push(last(1, winner));
        assert_eq!(
            judge(&race.iter().collect::<Vec<_>>(), &few),
            Verdict::Linearizable
        );
        race.push(last(2, Reply::Found(Value::new(71))));
        assert_eq!(judge(&race.iter().collect::<Vec<_>>(), &few), Verdict::Violated);
    }
}

/// An operation that is at the same time as all others.
fn operation(n: u64, call: Call, reply: Reply) -> Operation {
    Operation {
        client: format!("c{n}").into(),
        key: "k0".into(),
        call,
        only_if: Condition::Always,
        invoked: Moment(n),
        outcome: Outcome::Replied {
            at: Moment(1_000 + n),
            reply,
        },
    }
}

/// Every PUT is at the same time as every other, and each is found by a read that is so, too: any order
/// of the pairs will do, and any of their subsets is a configuration.
fn crowd(pairs: u64) -> Vec<Operation> {
    (0..pairs)
        .flat_map(|n| {
            let value = Value::new(n);
            [
                operation(2 * n, Call::Put(value), Reply::Done),
                operation(2 * n + 1, Call::Get, Reply::Found(value)),
            ]
        })
        .collect()
}

#[test]
fn a_violation_in_a_long_history_is_made_small_at_little_cost() {
    let mut rng = Rng::of_test("a_violation_in_a_long_history_is_made_small_at_little_cost");
    let shape = Shape {
        clients: 6,
        keys: 1,
        operations: 20_000,
        unknown: 1,
    };
    let mut operations = simulate(&mut rng, shape);
    // What the first reads found, the last one finds again.
    let plain = |operation: &&mut Operation| {
        let (call, only_if) = (operation.call, operation.only_if);
        let found = matches!(operation.reply(), Some(Reply::Found(_)));
        found && call == Call::Get && only_if == Condition::Always
    };
    let mut reads = operations.iter_mut().filter(plain);
    let stale = reads.next().and_then(|read| read.reply());
    let last = reads.next_back().expect("a last read");
    last.outcome = Outcome::Replied {
        at: last.returned().expect("an answer"),
        reply: stale.expect("a first read"),
    };
    let report = check(&History::new(operations), &Limits::default());
    let [violation] = report.violations.as_slice() else {
        panic!("{report}");
    };
    assert!(violation.core.len() <= 4 && violation.total == 20_000, "{report}");
}

#[test]
#[should_panic(expected = "two operations on one key write the same value")]
fn a_history_in_which_a_value_is_written_twice_is_not_judged() {
    let put = |n| operation(n, Call::Put(Value::new(1)), Reply::Done);
    judge(&[&put(1), &put(2)], &Limits::default());
}

#[test]
fn what_is_not_decided_within_the_limits_is_never_accepted() {
    let history = History::new(crowd(14));
    let enough = Limits::default();
    assert!(check(&history, &enough).is_linearizable());
    let few = [
        Limits {
            configurations: 1_000,
            ..enough
        },
        Limits {
            work: 1_000,
            ..enough
        },
    ];
    for limits in few {
        let operations: Vec<&Operation> = history.operations().iter().collect();
        assert_eq!(judge(&operations, &limits), Verdict::Undecided);
        let report = check(&history, &limits);
        let [undecided] = report.undecided.as_slice() else {
            panic!("{report}");
        };
        assert_eq!(&*undecided.key, "k0");
        assert!(
            undecided.at.is_some() && undecided.cost == report.cost,
            "{report}"
        );
        let (work, widest) = (report.cost.work, report.cost.widest);
        // One step, and what follows from it, may go beyond.
        assert!(
            work <= limits.work + 1 && widest <= limits.configurations + 100,
            "{report}"
        );
        assert!(!report.is_linearizable());
        assert!(report.to_string().contains("key k0: undecided"), "{report}");
        let asserted = catch_unwind(AssertUnwindSafe(|| report.assert_faultless(&history)));
        assert!(asserted.is_err());
    }
}
