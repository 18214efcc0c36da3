//! Bucket configuration that the settings declare.

use bytes::Bytes;
use raft_types::commands::{
    BucketTarget, ConfigureBucket, DeclaredBucket, DeleteBucket, ExpireObjects, ExpireTarget,
    ProposeDeclarations, ProposeSettings, SetVersioning, SettingsProposal,
};
use raft_types::records::{BucketDocument, BucketDocumentKind, BucketRecord, Versioning};
use raft_types::{
    BucketName, Command, Digest, FeatureLevel, NodeId, Outcome, Rejection, SettingsVerdict, limits,
};

use super::fixture::{Machine, key};
use crate::queries;

const TAKEN: Outcome = Outcome::SettingsTaken(SettingsVerdict::Taken);

fn settings(node: u64, content: u8) -> ProposeSettings {
    ProposeSettings {
        node: NodeId(node),
        content: Bytes::from(vec![content]),
        fingerprint: Digest([content; 32]),
        proposal: SettingsProposal::Offer,
    }
}

fn documents(kind: BucketDocumentKind, text: &str) -> Vec<BucketDocument> {
    vec![BucketDocument {
        kind,
        text: text.to_owned(),
    }]
}

/// Declares versioning and lifecycle rules for each bucket.
fn declare(settings: ProposeSettings, names: &[&str]) -> Command {
    let buckets = names.iter().map(|name| {
        let rules = documents(BucketDocumentKind::Lifecycle, "declared");
        DeclaredBucket::new(BucketName::new(*name).unwrap(), Some(Versioning::Enabled), rules)
    });
    Command::ProposeDeclarations(Box::new(ProposeDeclarations::new(settings, buckets.collect())))
}

fn declared() -> Machine {
    let mut machine = Machine::ready();
    assert_eq!(machine.command(declare(settings(1, 1), &["bucket"])), TAKEN);
    machine
}

fn put(machine: &Machine, kind: BucketDocumentKind, text: &str) -> Command {
    Command::ConfigureBucket(Box::new(ConfigureBucket {
        bucket: BucketTarget::Existing(machine.bucket),
        documents: documents(kind, text),
        lock: None,
    }))
}

fn record(machine: &Machine) -> BucketRecord {
    queries::bucket(&machine.tables, machine.bucket).unwrap().unwrap()
}

#[test]
fn other_commands_cannot_override() {
    let mut machine = declared();
    let bucket = machine.bucket;
    for command in [
        put(&machine, BucketDocumentKind::Lifecycle, "other"),
        put(&machine, BucketDocumentKind::Lifecycle, ""),
        Command::SetVersioning(SetVersioning {
            bucket,
            versioning: Versioning::Suspended,
        }),
        Command::DeleteBucket(DeleteBucket { bucket }),
    ] {
        assert_eq!(machine.rejection(command), Rejection::Changed);
    }
    machine.done(put(&machine, BucketDocumentKind::Lifecycle, "declared"));
    machine.set_versioning(Versioning::Enabled);
}

#[test]
fn removal_deletes_only_declared_documents() {
    let mut machine = declared();
    machine.done(put(&machine, BucketDocumentKind::Cors, "own"));
    assert_eq!(machine.command(Command::ProposeSettings(settings(1, 2))), TAKEN);
    let stored = queries::bucket_documents(&machine.tables, machine.bucket).unwrap();
    assert_eq!(stored, documents(BucketDocumentKind::Cors, "own"));
    assert_eq!(record(&machine).versioning, Versioning::Enabled);
    machine.done(put(&machine, BucketDocumentKind::Lifecycle, "own"));
    machine.set_versioning(Versioning::Suspended);
}

#[test]
fn removal_stops_a_running_expiry() {
    let mut machine = declared();
    let target = ExpireTarget {
        key: key("k"),
        version: machine.put("k").1.version,
        is_current: true,
        tags: Vec::new(),
    };
    let scanned = record(&machine).documents_revision;
    assert_eq!(machine.command(declare(settings(1, 2), &["bucket"])), TAKEN);
    assert_eq!(record(&machine).documents_revision, scanned);
    assert_eq!(machine.command(Command::ProposeSettings(settings(1, 3))), TAKEN);
    let expire = ExpireObjects {
        bucket: machine.bucket,
        documents_revision: scanned,
        targets: vec![target],
    };
    assert_eq!(
        machine.rejection(Command::ExpireObjects(expire)),
        Rejection::Changed
    );
}

#[test]
fn stale_or_rejected_settings_change_nothing() {
    let mut machine = Machine::ready();
    let before = record(&machine);
    assert_eq!(machine.command(Command::ProposeSettings(settings(1, 1))), TAKEN);
    let stale = declare(settings(2, 2), &["bucket"]);
    assert_eq!(
        machine.command(stale),
        Outcome::SettingsTaken(SettingsVerdict::Seen)
    );
    let partial = declare(settings(1, 2), &["bucket", "missing"]);
    assert_eq!(machine.rejection(partial), Rejection::NoSuchBucket);
    assert_eq!(record(&machine), before);
}

#[test]
fn needs_level_6() {
    let mut machine = Machine::ready_at(FeatureLevel(5));
    machine.rejection(declare(settings(1, 1), &["bucket"]));
    assert_eq!(queries::settings(&machine.tables).unwrap(), None);
}

#[test]
fn largest_change_fits_one_command() {
    let mut machine = Machine::ready();
    for round in [1, 2] {
        let names: Vec<_> = (0..limits::DECLARED_BUCKETS)
            .map(|number| format!("bucket-{round}-{number}"))
            .collect();
        let names: Vec<_> = names.iter().map(String::as_str).collect();
        for name in &names {
            machine.create_bucket(name);
        }
        assert_eq!(machine.command(declare(settings(1, round), &names)), TAKEN);
    }
}
