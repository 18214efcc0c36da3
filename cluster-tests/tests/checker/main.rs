//! Tests of the history checker: it accepts histories that are correct by construction, finds every injected violation,
//! agrees with two brute-force checkers, reports when it cannot decide, and gives small counterexamples.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests fail by panicking"
)]

mod agreement;
mod brute;
mod cost;
mod evidence;
mod mutation;
mod oracle;
mod plant;
mod register;
mod shown;
mod simulation;

use cluster_tests::checker::{Limits, Verdict, judge};
use cluster_tests::history::{History, Operation};

/// Histories of the ordinary run. Campaigns ask for more by `HOLDFAST_CHECKER_HISTORIES`.
const HISTORIES: usize = 10_000;

fn histories() -> usize {
    let asked = std::env::var("HOLDFAST_CHECKER_HISTORIES").ok();
    asked.map_or(HISTORIES, |text| text.parse().expect("a number of histories"))
}

/// The verdict on operations of one key.
fn verdict(operations: &[Operation]) -> Verdict {
    let history = History::new(operations.to_vec());
    let keys = history.by_key();
    assert!(keys.len() < 2, "operations of one key");
    keys.values().next().map_or(Verdict::Linearizable, |operations| {
        judge(operations, &Limits::default())
    })
}
