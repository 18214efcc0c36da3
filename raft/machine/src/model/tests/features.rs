//! Random histories with Object Lock, expiry, events, transfers, rewrites and key rotation.

use std::collections::BTreeSet;

use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use raft_types::commands::{AdvanceLockClock, ChangeObject, ChangeTransfer, ObjectChange, TransferChange};
use raft_types::replication::ReplicationChange;
use raft_types::{Command, DeleteResult, Outcome, Proposal, SettingsVerdict};

use super::coverage::variant;
use super::{check, config};
use crate::model::generator::dice::{Dice, WORDS};
use crate::model::generator::features::{FeatureStep, feature_steps, named_key_steps, secret_steps};
use crate::model::generator::history::History;

/// Longer than any generated retention.
const TEN_YEARS_MILLIS: u64 = 3650 * 86_400_000;

/// Commands, with the outcomes and rejections that the histories must reach.
const CASES: &[(&str, &[&str])] = &[
    ("AdvanceEvents", &["Done", "Malformed"]),
    ("AdvanceLockClock", &["Done"]),
    ("ChangeObject", &["Changed", "ExternalContent", "NoObjectLock"]),
    ("ChangeObject Acl", &["Done"]),
    ("ChangeObject LegalHold", &["Done"]),
    ("ChangeObject NoRetention", &["Done", "Locked"]),
    ("ChangeObject Retention", &["Done", "Locked"]),
    ("ChangeObject Tags", &["Done", "RecordTooLarge"]),
    ("ChangeTransfer", &["Malformed", "NoSuchBucket"]),
    ("ChangeTransfer Cancel", &["Done"]),
    ("ChangeTransfer Commit", &["Done"]),
    ("ChangeTransfer Forget", &["Done"]),
    ("ChangeTransfer Import", &["Done", "Changed"]),
    ("ChangeTransfer Remove", &["Done"]),
    ("ChangeTransfer Save", &["Done"]),
    ("ChangeTransfer Start", &["Done", "Changed"]),
    ("ChangeTransfer TakeOver", &["Done", "Changed", "NoObjectLock"]),
    ("ClearBucketKey", &["Done", "NoSuchBucket"]),
    (
        "ConfigureBucket",
        &[
            "Done",
            "BucketCreated",
            "BucketExists",
            "Changed",
            "LockNeedsVersioning",
        ],
    ),
    ("DeleteBucket", &["Changed"]),
    ("DeleteBypassingGovernance", &["Removed", "Locked"]),
    ("DeleteObjects", &["Removed", "Locked"]),
    (
        "ExpireObjects",
        &[
            "Removed",
            "MarkerAdded",
            "MarkerRemoved",
            "Changed",
            "Locked",
            "Malformed",
        ],
    ),
    ("IfUnchanged Bucket", &["Done", "Changed", "LockNeedsVersioning"]),
    ("IfUnchanged Object", &["Done", "Changed", "NoObjectLock"]),
    ("IfUnchanged Owner", &["Done", "Changed"]),
    (
        "ProposeDeclarations",
        &[
            "SettingsTaken",
            "Changed",
            "LockNeedsVersioning",
            "Malformed",
            "NoSuchBucket",
            "RecordTooLarge",
        ],
    ),
    ("PutMasterKey", &["Done", "Changed"]),
    ("PutPerson", &["Done", "RecordTooLarge"]),
    ("RelabelParts", &["Released", "NoSuchRow"]),
    ("ReplaceBlobs", &["Changed", "Malformed"]),
    ("ReplaceBlobs External", &["Done"]),
    ("ReplaceBlobs Part", &["Done"]),
    ("ReplaceBlobs Whole", &["Done"]),
    ("RevokeRoleSessions", &["Done", "Changed"]),
    ("RewrapBucketKeys", &["Done", "Changed"]),
    ("RewrapDataKeys", &["Done", "Malformed"]),
    ("SetClass", &["Released", "Changed", "Malformed"]),
    ("SetVersioning", &["Changed", "LockNeedsVersioning"]),
];

/// Commands that need feature level 5 or later.
const GATED: &[&str] = &[
    "AdvanceEvents",
    "AdvanceLockClock",
    "ChangeObject",
    "ChangeTransfer",
    "ClearBucketKey",
    "ConfigureBucket",
    "DeleteBypassingGovernance",
    "ExpireObjects",
    "IfUnchanged",
    "ProposeDeclarations",
    "PutMasterKey",
    "PutPerson",
    "RelabelParts",
    "ReplaceBlobs",
    "RevokeRoleSessions",
    "RewrapBucketKeys",
    "RewrapDataKeys",
    "SetClass",
];

impl History {
    /// Ends all declarations, legal holds, retentions and transfers, so that everything can be deleted.
    pub(super) fn unlock(&mut self) {
        // The history may have cancelled the next sequence numbers of its own sessions.
        self.reboot();
        let undeclare = Command::ProposeSettings(self.next_settings(u8::MAX));
        assert_eq!(
            self.send_first(undeclare),
            Outcome::SettingsTaken(SettingsVerdict::Taken)
        );
        self.advance(TEN_YEARS_MILLIS);
        let mut commands = vec![Command::AdvanceLockClock(AdvanceLockClock { to: self.at.now })];
        for (bucket, key, object) in self.model.objects() {
            if object
                .attributes()
                .is_some_and(|attributes| attributes.legal_hold)
            {
                commands.push(Command::ChangeObject(Box::new(ChangeObject {
                    bucket,
                    key: key.clone(),
                    version: object.version,
                    change: ObjectChange::LegalHold(false),
                    bypasses_governance: false,
                })));
            }
        }
        for &(bucket, transfer) in self.model.transfers.keys() {
            commands.push(Command::ChangeTransfer(Box::new(ChangeTransfer {
                bucket,
                transfer,
                revision: None,
                change: TransferChange::Cancel,
            })));
        }
        for command in commands {
            assert_eq!(self.send_first(command), Outcome::Done);
        }
    }
}

/// The names of a command in [`CASES`].
fn command_names(command: &Command) -> Vec<String> {
    let name = command.name();
    let form = match command {
        Command::ChangeHistory(command) => variant(&command.change),
        Command::ChangeNamedKey(command) => variant(&command.change),
        Command::ChangeObject(command) => variant(&command.change),
        Command::ChangeReplication(command) => match &command.change {
            ReplicationChange::Write(write) => variant(&write.content),
            other => variant(other),
        },
        Command::ChangeSecrets(change) => variant(change),
        Command::ChangeTransfer(command) => variant(&command.change),
        Command::IfUnchanged(command) => variant(&command.edit),
        Command::ReplaceBlobs(command) if command.part.is_some() => "Part".to_owned(),
        Command::ReplaceBlobs(command) if command.old.is_some() => "Whole".to_owned(),
        Command::ReplaceBlobs(_) => "External".to_owned(),
        _ => return vec![name.to_owned()],
    };
    vec![name.to_owned(), format!("{name} {form}")]
}

/// The names of an outcome in [`CASES`]. A delete has one per target.
fn outcome_names(outcome: &Outcome) -> Vec<String> {
    let of_target = |result: &DeleteResult| match result {
        DeleteResult::Gone(gone) if gone.marker.is_some() => "MarkerAdded".to_owned(),
        DeleteResult::Gone(gone) if gone.removed_marker => "MarkerRemoved".to_owned(),
        DeleteResult::Gone(_) => "Removed".to_owned(),
        DeleteResult::Rejected(rejection) => variant(rejection),
    };
    match outcome {
        Outcome::Deleted(deletions) => deletions.results.iter().map(of_target).collect(),
        Outcome::Committed(committed)
            if committed.version.is_late() && committed.version != committed.version.above_positions() =>
        {
            vec!["Late".to_owned()]
        }
        Outcome::Rejected(rejection) => vec![variant(rejection)],
        other => vec![variant(other)],
    }
}

/// Runs a fixed sequence of histories until each pair of command and outcome has occurred.
pub(super) fn assert_reached(
    start: fn() -> History,
    steps: &impl Strategy<Value = Vec<FeatureStep>>,
    mut missing: BTreeSet<(&str, &str)>,
) {
    let mut runner = TestRunner::deterministic();
    for _ in 0..200 {
        let mut history = start();
        history.run_features(steps.new_tree(&mut runner).unwrap().current());
        for ((_, envelope), (_, outcome)) in history.log.iter().zip(&history.seen) {
            let Proposal::Numbered(numbered) = &envelope.proposal else {
                continue;
            };
            for command in command_names(&numbered.command) {
                for result in outcome_names(outcome) {
                    missing.retain(|case| command != case.0 || result != case.1);
                }
            }
        }
        if missing.is_empty() {
            return;
        }
    }
    panic!("never: {missing:?}");
}

proptest! {
    #![proptest_config(config(26))]

    #[test]
    fn machine_matches_model(steps in feature_steps(1..160), cut in any::<[u64; WORDS]>()) {
        let mut history = History::at_the_newest_level();
        history.run_features(steps);
        history.unlock();
        history.end();
        history.replay(&mut Dice::new(cut));
    }
}

#[test]
fn slow_histories_reach_every_case() {
    let cases = CASES
        .iter()
        .flat_map(|&(command, outcomes)| outcomes.iter().map(move |&outcome| (command, outcome)));
    assert_reached(History::at_the_newest_level, &feature_steps(120), cases.collect());
}

#[test]
fn commands_need_their_feature_level() {
    let cases = GATED.iter().map(|&command| (command, "Malformed"));
    assert_reached(|| History::new(check), &feature_steps(120), cases.collect());
}

proptest! {
    #![proptest_config(config(6))]

    #[test]
    fn secrets_match_the_model(steps in secret_steps(100), cut in any::<[u64; WORDS]>()) {
        let mut history = History::at_the_newest_level();
        history.run_features(steps);
        history.replay(&mut Dice::new(cut));
    }

    #[test]
    fn named_keys_match_the_model(steps in named_key_steps(100), cut in any::<[u64; WORDS]>()) {
        let mut history = History::at_the_newest_level();
        history.run_features(steps);
        history.replay(&mut Dice::new(cut));
    }
}

#[test]
fn named_key_histories_reach_every_case() {
    let cases = [
        ("ChangeNamedKey AddBucketKey", "Done"),
        ("ChangeNamedKey Cancel", "Done"),
        ("ChangeNamedKey Create", "Changed"),
        ("ChangeNamedKey Destroy", "Changed"),
        ("ChangeNamedKey Destroy", "Done"),
        ("ChangeNamedKey Enable", "Changed"),
        ("ChangeNamedKey Rotate", "Done"),
        ("ChangeNamedKey Schedule", "Malformed"),
    ];
    assert_reached(History::at_the_newest_level, &named_key_steps(100), cases.into());
    let gated = [("ChangeNamedKey Create", "Malformed")];
    assert_reached(|| History::new(check), &named_key_steps(10), gated.into());
}

#[test]
fn slow_secret_histories_reach_every_case() {
    let cases = [
        ("ChangeSecrets Begin", "Changed"),
        ("ChangeSecrets Begin", "Malformed"),
        ("ChangeSecrets Cancel", "Changed"),
        ("ChangeSecrets Cancel", "Done"),
        ("ChangeSecrets Complete", "Changed"),
        ("ChangeSecrets Complete", "Done"),
        ("ChangeSecrets Exclude", "Done"),
        ("ChangeSecrets Exclude", "Malformed"),
        ("ChangeSecrets ReportFile", "Changed"),
        ("ChangeSecrets ReportFile", "Done"),
        ("ChangeSecrets ReportFile", "NoSuchNode"),
        ("ChangeSecrets Revoke", "Done"),
    ];
    assert_reached(History::at_the_newest_level, &secret_steps(100), cases.into());
    let gated = [("ChangeSecrets Revoke", "Malformed")];
    assert_reached(|| History::new(check), &secret_steps(10), gated.into());
}
