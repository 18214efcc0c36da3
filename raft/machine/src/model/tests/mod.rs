//! Compares the state machine with the model on random and scripted histories.

mod answers;
mod coverage;
mod ending;
mod features;
mod history;
mod losses;
mod rebuilds;
mod replication;
mod reservations;
mod shards;

use proptest::prelude::*;
use raft_types::commands::RaiseFeatureLevel;
use raft_types::{BootNonce, Command, FeatureLevel, NodeId, Outcome, Record};

use super::generator::dice::{Dice, WORDS};
use super::generator::history::History;
use super::generator::{Step, steps};
use crate::invariants;
use crate::memory::MemoryTables;
use crate::transaction::Transaction;

/// Checks the invariants and compares every query with the model.
fn check(history: &History, dice: &mut Dice) {
    let violations = invariants::violations(&history.tables).unwrap();
    assert_eq!(violations, vec![], "after {:?}", history.log.last());
    answers::compare(history, dice);
    replication::compare(history);
}

/// Runs the steps on a new cluster, with all checks.
fn live(steps: Vec<Step>) -> History {
    let mut history = History::new(check);
    history.go_on(steps);
    history
}

impl History {
    fn at_the_newest_level() -> Self {
        let mut history = History::new(check);
        // Every node must have said that it knows the level.
        history.open_session(NodeId(3), 1, BootNonce([1; 16]));
        let known_to = history.model.open_sessions().collect();
        let raised = history.send_first(Command::RaiseFeatureLevel(RaiseFeatureLevel {
            level: FeatureLevel::NEWEST,
            known_to,
        }));
        assert_eq!(raised, Outcome::Done);
        history
    }

    /// Replays the log in one transaction and in transactions of random size. Both must produce the same state.
    fn replay(&self, dice: &mut Dice) {
        for whole in [true, false] {
            let mut replayed = MemoryTables::new();
            let mut rest = &self.log[..];
            while !rest.is_empty() {
                let size = if whole { rest.len() } else { 1 + dice.below(64) };
                let (batch, later) = rest.split_at(size.min(rest.len()));
                rest = later;
                let base = replayed.clone();
                let mut transaction = Transaction::new(&base);
                for (at, envelope) in batch {
                    crate::apply_command(&mut transaction, at, envelope.encode()).unwrap();
                }
                replayed.write(transaction.into_writes());
            }
            assert!(replayed == self.tables, "a replay in other transactions differs");
        }
    }
}

/// `PROPTEST_CASES` says how many histories; without it as many as fit into some seconds.
fn config(cases: u32) -> ProptestConfig {
    // Histories shrink well, and a short one is worth a wait; but a failure must not look like a test that hangs.
    let config = ProptestConfig {
        max_shrink_iters: 20_000,
        max_shrink_time: 60_000,
        ..ProptestConfig::default()
    };
    match std::env::var_os("PROPTEST_CASES") {
        Some(_) => config,
        None => ProptestConfig {
            cases: cluster_tests_kit::data::cases(cases),
            ..config
        },
    }
}

proptest! {
    #![proptest_config(config(64))]

    #[test]
    fn the_machine_does_and_answers_what_the_model_does(
        steps in steps(1..90), cut in any::<[u64; WORDS]>(),
    ) {
        let mut history = live(steps);
        history.end();
        history.replay(&mut Dice::new(cut));
    }
}
