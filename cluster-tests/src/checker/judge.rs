//! Checks a history and produces the verdict.

use crate::checker::counterexample::Counterexample;
use crate::checker::search::Finding;
use crate::checker::shrink::Shrinker;
use crate::checker::window::Key;
use crate::checker::{Limits, Report, Undecided};
use crate::history::{History, Operation};

/// What can be said of the operations of one key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// One order explains every answer.
    Linearizable,
    /// None does.
    Violated,
    /// A limit was reached first.
    Undecided,
}

/// Judges the operations of one key, of which no two write the same value.
///
/// # Panics
/// Two do.
pub fn judge(operations: &[&Operation], limits: &Limits) -> Verdict {
    match Key::new(operations).search(limits).0 {
        Finding::Order => Verdict::Linearizable,
        Finding::NoOrder(_) => Verdict::Violated,
        Finding::Undecided(_) => Verdict::Undecided,
    }
}

/// Judges every key of a history, and shows of each violation what a reader needs to see it.
///
/// # Panics
/// Two operations on one key write the same value.
pub fn check(history: &History, limits: &Limits) -> Report {
    let mut report = Report::of(history);
    for (name, operations) in history.by_key() {
        let key = Key::new(&operations);
        let (finding, cost) = key.search(limits);
        report.cost = report.cost.and(cost);
        match finding {
            Finding::Order => {}
            Finding::NoOrder(at) => {
                let window = Shrinker::new(&key, limits).smallest(at);
                let shown = Counterexample::new(&name, &key, &window, &operations);
                report.violations.push(shown.with_marks(history.marks()));
            }
            Finding::Undecided(at) => report.undecided.push(Undecided { key: name, at, cost }),
        }
    }
    report
}
