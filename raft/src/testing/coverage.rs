//! Checks that the random histories reach the cases generated for them, so that comparisons are not vacuous.

use std::collections::BTreeSet;

use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::TestRunner;
use raft_types::{Envelope, Outcome, Proposal, Record};

use super::history::{entries, prelude};
use super::memory::MemoryMachine;

/// The numbered commands that are drawn.
const DRAWN: [&str; 23] = [
    "AbortUpload",
    "CloseEpoch",
    "CommitObject",
    "CommitPart",
    "CompleteUpload",
    "CopyReference",
    "CreateBucket",
    "CreateUpload",
    "DeleteBucket",
    "DeleteObjects",
    "GiveUpAttempts",
    "IssueToken",
    "MarkSuspect",
    "OpenEpoch",
    "ProposeSettings",
    "ProveKey",
    "PutBucketKey",
    "RegisterNode",
    "Release",
    "RevokeToken",
    "SealEpoch",
    "SetVersioning",
    "Settle",
];

#[test]
fn every_kind_of_command_in_random_histories_is_accepted_now_and_then() {
    // Always the same ones: this is about what is drawn, not about the machine.
    let mut runner = TestRunner::deterministic();
    let mut accepted = BTreeSet::new();
    for _ in 0..150 {
        let history = entries().new_tree(&mut runner).unwrap().current();
        let mut machine = MemoryMachine::default();
        machine.apply(1000, &prelude());
        for (now, commands) in history {
            for (command, outcome) in machine.apply(now, &commands) {
                let Proposal::Numbered(numbered) = Envelope::decode(command).unwrap().proposal else {
                    continue;
                };
                if !matches!(outcome, Outcome::Rejected(_)) {
                    accepted.insert(numbered.command.name());
                }
            }
        }
    }
    assert_eq!(accepted, BTreeSet::from(DRAWN));
}
