//! Compares real deletions, undeletes and expiries of a bucket with the rule of each table and document kind.

use std::collections::BTreeMap;

use bytes::Bytes;
use raft_types::commands::{
    BucketTarget, ConfigureBucket, DeleteBucket, RaiseFeatureLevel, SaveTransfer, SetBucketOwner,
    TransferChange,
};
use raft_types::document::{DocumentKey, DocumentRecord, PutDocument};
use raft_types::history::{
    CreateSnapshot, DeleteSnapshot, DroppedDocuments, DroppedDocumentsKey, HistoryChange,
};
use raft_types::keys::{RowKey, Table};
use raft_types::records::{
    BucketDocument, DocumentKind, SkippedRecord, TransferProgress, VersionName, Versioning,
};
use raft_types::replication::{
    Origin, Replica, ReplicaWrite, ReplicatedContent, ReplicationChange, Report, Revisions,
};
use raft_types::rules::{DocumentDeletion, TableDeletion, dropped_with_bucket, dropped_with_owner};
use raft_types::website::AssignHost;
use raft_types::{BucketId, ClusterId, Command, Committed, FeatureLevel, Outcome, Record, VersionId};

use super::fixture::{MIB, Machine, key};
use super::history::{HOUR, expire, set_window};
use super::{keys, transfers};
use crate::apply::recovery::RecoveryStep;
use crate::apply::undelete::Undelete;
use crate::memory::MemoryTables;
use crate::{history, invariants, queries};

/// The command that stores a document of any kind.
pub(super) fn put_document(machine: &Machine, kind: DocumentKind, text: &str) -> Command {
    let bucket = machine.bucket;
    let text = text.to_owned();
    match kind.in_bucket_documents() {
        Some(kind) => Command::ConfigureBucket(Box::new(ConfigureBucket {
            bucket: BucketTarget::Existing(bucket),
            documents: vec![BucketDocument { kind, text }],
            lock: None,
        })),
        None => Command::PutDocument(Box::new(PutDocument {
            bucket,
            kind,
            text,
            seen: None,
        })),
    }
}

fn add_documents(machine: &mut Machine, kinds: &[DocumentKind]) {
    machine.set_versioning(Versioning::Enabled);
    for &kind in kinds {
        machine.done(put_document(machine, kind, "text"));
    }
}

fn with_documents(level: FeatureLevel, kinds: &[DocumentKind]) -> Machine {
    let mut machine = Machine::ready_at(level);
    set_window(&mut machine, false);
    add_documents(&mut machine, kinds);
    machine
}

fn kinds_where(is_selected: impl Fn(DocumentKind) -> bool) -> Vec<DocumentKind> {
    DocumentKind::ALL
        .iter()
        .copied()
        .filter(|&kind| is_selected(kind))
        .collect()
}

fn stored_kinds(machine: &Machine) -> Vec<DocumentKind> {
    let shared = queries::bucket_documents(&machine.tables, machine.bucket).unwrap();
    kinds_where(|kind| match kind.in_bucket_documents() {
        Some(kind) => shared.iter().any(|document| document.kind == kind),
        None => queries::document(&machine.tables, machine.bucket, kind)
            .unwrap()
            .is_some(),
    })
}

fn dropped(machine: &Machine) -> DroppedDocuments {
    queries::dropped_documents(&machine.tables, machine.bucket).unwrap()
}

fn known(kinds: &[DocumentKind]) -> DroppedDocuments {
    DroppedDocuments {
        kinds: kinds.to_vec(),
        possible: Vec::new(),
    }
}

fn delete_bucket(machine: &mut Machine) {
    let bucket = machine.bucket;
    machine.now.0 += 1000;
    machine.done(Command::DeleteBucket(DeleteBucket { bucket }));
}

/// Repeats a command that works in batches.
fn finish(machine: &mut Machine, command: &Command) {
    for _ in 0..10 {
        match machine.command(command.clone()) {
            Outcome::Released(step) if !step.finished => {}
            Outcome::Released(_) | Outcome::Done => return,
            other => panic!("{other:?}"),
        }
    }
    panic!("{command:?} does not finish");
}

fn undelete_bucket(machine: &mut Machine, name: &str) {
    let command = Command::history(
        machine.bucket,
        HistoryChange::RestoreBucket(name.parse().unwrap()),
    );
    finish(machine, &command);
}

fn expire_bucket(machine: &mut Machine) {
    machine.now.0 += 2 * HOUR;
    let command = expire(machine, false);
    finish(machine, &command);
    machine.release_all(10);
    machine.collect();
}

fn add_import(machine: &mut Machine) {
    transfers::send(machine, transfers::start());
    transfers::import(machine, &["imported"], 77);
    let save = SaveTransfer {
        progress: TransferProgress {
            skipped: 1,
            ..TransferProgress::default()
        },
        skipped: vec![SkippedRecord {
            key: "skipped".to_owned(),
            reason: "unreadable".to_owned(),
        }],
    };
    transfers::send(machine, TransferChange::Save(save));
    machine.delete("imported", None);
}

/// Receives a delete marker and a report as a standby, and ends as a primary.
fn add_received(machine: &mut Machine, name: &str) -> Committed {
    let bucket = machine.bucket;
    let time = machine.now;
    let replica = Replica {
        origin: Origin {
            time,
            cluster: ClusterId([2; 16]),
            version: VersionId::from_bytes([7; 16]),
        },
        modified: time,
        revisions: Revisions::default(),
        etag: None,
        is_null: false,
        replaces_lost: false,
        expired: None,
    };
    let content = ReplicatedContent::Marker(key(name));
    let report = Report {
        time,
        pending: 0,
        sample: Vec::new(),
        users: Vec::new(),
        documents: Vec::new(),
    };
    let command = |change| Command::replication(bucket, change);
    machine.done(command(ReplicationChange::Demote("peer".parse().unwrap())));
    let write = ReplicaWrite { replica, content };
    let marker = machine.committed(command(ReplicationChange::Write(write)));
    machine.done(command(ReplicationChange::Report(report)));
    machine.done(command(ReplicationChange::Promote));
    marker
}

fn add_multipart(machine: &mut Machine, name: &str) -> Committed {
    let upload = machine.create_upload(name);
    machine.put_part(&upload, 1, 5 * MIB);
    machine.committed(Command::CompleteUpload(Box::new(machine.complete(&upload, &[1]))))
}

fn add_encrypted(machine: &mut Machine, name: &str) -> Committed {
    let bucket = machine.bucket;
    machine.done(keys::put(bucket, 1));
    machine.done(keys::keyring(machine));
    machine.done(keys::prove(bucket, 1));
    machine.done(keys::activate(bucket, 1));
    let written = keys::sealed(machine, 1);
    let commit = machine.commit(name, written);
    machine.committed(Command::CommitObject(Box::new(commit)))
}

/// Gives the cluster's only bucket a row in every table that is not `Independent`. Returns its versions.
fn fill_bucket(machine: &mut Machine) -> Vec<(&'static str, Committed)> {
    let bucket = machine.bucket;
    set_window(machine, false);
    add_import(machine);
    let mut versions = vec![("plain", machine.put("plain").1)];
    add_documents(machine, DocumentKind::ALL);
    versions.push(("plain", machine.put("plain").1));
    versions.push(("received", add_received(machine, "received")));
    versions.push(("multipart", add_multipart(machine, "multipart")));
    versions.push(("encrypted", add_encrypted(machine, "encrypted")));
    machine.create_upload("open");
    machine.done(put_document(machine, DocumentKind::Notification, "replaced"));
    machine.done(Command::AssignHost(Box::new(AssignHost {
        host: "www.example.com".to_owned(),
        bucket: Some(bucket),
    })));
    let snapshot = CreateSnapshot {
        name: "one".parse().unwrap(),
        at: None,
        expires: None,
        is_scheduled: false,
    };
    machine.done(Command::history(bucket, HistoryChange::CreateSnapshot(snapshot)));
    versions
}

fn empty_bucket(machine: &mut Machine, versions: Vec<(&str, Committed)>) {
    for (name, committed) in versions {
        // The outcome of a client's write has the public id, and that of a replicated one the position.
        let found = crate::public_ids::live(&machine.tables, machine.bucket, &key(name), committed.version);
        let position = found.unwrap().unwrap_or(committed.version);
        machine.delete(name, Some(VersionName::of(position, committed.is_null)));
    }
    let bucket = machine.bucket;
    for (name, snapshot) in history::snapshots(&machine.tables, bucket).unwrap() {
        let delete = DeleteSnapshot {
            name,
            position: snapshot.at.position,
        };
        machine.done(Command::history(bucket, HistoryChange::DeleteSnapshot(delete)));
    }
}

/// The tables after each step.
struct Stages {
    filled: MemoryTables,
    emptied: MemoryTables,
    deleted: MemoryTables,
    ended: MemoryTables,
}

fn stages(end: fn(&mut Machine)) -> Stages {
    let mut machine = Machine::ready();
    let versions = fill_bucket(&mut machine);
    let filled = machine.tables.clone();
    empty_bucket(&mut machine, versions);
    let emptied = machine.tables.clone();
    delete_bucket(&mut machine);
    let deleted = machine.tables.clone();
    end(&mut machine);
    Stages {
        filled,
        emptied,
        deleted,
        ended: machine.tables.clone(),
    }
}

fn rows(tables: &MemoryTables, table: Table) -> BTreeMap<&Bytes, &Bytes> {
    tables
        .rows()
        .filter(|(key, _)| key[0] == table.number())
        .collect()
}

#[test]
fn every_table_follows_its_deletion_rule() {
    let undelete = stages(|machine| undelete_bucket(machine, "bucket"));
    let expiry = stages(expire_bucket);
    for &table in Table::ALL {
        let rule = TableDeletion::of(table);
        let before = rows(&undelete.emptied, table);
        let deleted = rows(&undelete.deleted, table);
        let undeleted = rows(&undelete.ended, table);
        let expired = rows(&expiry.ended, table);
        let is_exercised = match rule {
            TableDeletion::Independent => true,
            TableDeletion::Empty => !rows(&undelete.filled, table).is_empty(),
            TableDeletion::FromDeletion => !deleted.is_empty(),
            _ => !before.is_empty(),
        };
        assert!(is_exercised, "{table:?} has no row; add one in `fill_bucket`");

        let is_unchanged = deleted == before && undeleted == before;
        let ends_empty = undeleted.is_empty() && expired.is_empty();
        let holds = match rule {
            TableDeletion::Empty => before.is_empty() && deleted.is_empty() && ends_empty,
            TableDeletion::Recreated => {
                deleted.is_empty() && undeleted.keys().eq(before.keys()) && expired.is_empty()
            }
            TableDeletion::Kept => is_unchanged && expired.is_empty(),
            TableDeletion::Dropped => deleted.is_empty() && ends_empty,
            TableDeletion::DroppedLater => deleted == before && ends_empty,
            TableDeletion::ByKind => undeleted == deleted && expired.is_empty(),
            TableDeletion::FromDeletion => before.is_empty() && undeleted == deleted && expired.is_empty(),
            TableDeletion::Outlives => is_unchanged && expired == before,
            TableDeletion::Updated => deleted != before && !deleted.is_empty() && !undeleted.is_empty(),
            TableDeletion::Independent => is_unchanged,
        };
        assert!(
            holds,
            "{table:?} is not {rule:?}: {before:?}\ndeleted: {deleted:?}\nundeleted: {undeleted:?}\nexpired: {expired:?}"
        );
    }
}

#[test]
fn every_document_kind_follows_its_deletion_rule() {
    let mut machine = with_documents(FeatureLevel::NEWEST, DocumentKind::ALL);
    assert_eq!(stored_kinds(&machine), DocumentKind::ALL);
    delete_bucket(&mut machine);
    assert_eq!(dropped(&machine), known(&kinds_where(dropped_with_bucket)));
    undelete_bucket(&mut machine, "bucket");
    assert_eq!(
        stored_kinds(&machine),
        kinds_where(|kind| !dropped_with_bucket(kind))
    );

    delete_bucket(&mut machine);
    undelete_bucket(&mut machine, "renamed");
    let kept = kinds_where(|kind| DocumentDeletion::of(kind) == DocumentDeletion::Kept);
    assert_eq!(stored_kinds(&machine), kept);
}

#[test]
fn every_document_kind_follows_its_owner_rule() {
    let mut machine = with_documents(FeatureLevel::NEWEST, DocumentKind::ALL);
    let change = SetBucketOwner::new(machine.bucket, "bob".parse().unwrap());
    machine.done(Command::SetBucketOwner(change));
    assert_eq!(
        stored_kinds(&machine),
        kinds_where(|kind| !dropped_with_owner(kind))
    );
}

#[test]
fn dropped_documents_accumulate_until_stored_again() {
    let mut machine = with_documents(FeatureLevel::NEWEST, &[DocumentKind::Cors, DocumentKind::Website]);
    delete_bucket(&mut machine);
    undelete_bucket(&mut machine, "renamed");
    assert_eq!(dropped(&machine), known(&[DocumentKind::Website]));

    machine.done(put_document(&machine, DocumentKind::Notification, "text"));
    delete_bucket(&mut machine);
    undelete_bucket(&mut machine, "bucket");
    machine.done(put_document(&machine, DocumentKind::Website, ""));
    assert_eq!(
        dropped(&machine),
        known(&[DocumentKind::Notification, DocumentKind::Website])
    );

    machine.done(put_document(&machine, DocumentKind::Website, "text"));
    assert_eq!(dropped(&machine), known(&[DocumentKind::Notification]));
}

#[test]
fn dropped_documents_are_recorded_from_level_8() {
    let mut machine = with_documents(FeatureLevel(7), &[DocumentKind::Cors, DocumentKind::Website]);
    delete_bucket(&mut machine);
    undelete_bucket(&mut machine, "bucket");
    assert_eq!(stored_kinds(&machine), [DocumentKind::Cors]);
    delete_bucket(&mut machine);
    assert!(rows(&machine.tables, Table::DroppedDocuments).is_empty());

    let peer = machine.open_session(2, 1);
    let raise = RaiseFeatureLevel {
        level: FeatureLevel(8),
        known_to: vec![machine.session.id, peer.id],
    };
    machine.done(Command::RaiseFeatureLevel(raise));
    undelete_bucket(&mut machine, "bucket");
    assert_eq!(dropped(&machine).possible, kinds_where(dropped_with_bucket));
    assert!(dropped(&machine).kinds.is_empty());
    machine.done(put_document(&machine, DocumentKind::Website, "text"));
    assert!(!dropped(&machine).may_include(DocumentKind::Website));
}

#[test]
fn a_bucket_without_history_leaves_no_documents() {
    let mut machine = Machine::ready();
    add_documents(&mut machine, DocumentKind::ALL);
    delete_bucket(&mut machine);
    assert_eq!(dropped(&machine), known(&[]));
    assert!(stored_kinds(&machine).is_empty());
}

#[test]
fn undelete_by_a_rebuild_remembers_dropped_documents() {
    let mut machine = with_documents(FeatureLevel::NEWEST, DocumentKind::ALL);
    let bucket = machine.bucket;
    let record = queries::bucket(&machine.tables, bucket).unwrap().unwrap();
    let documents = queries::bucket_documents(&machine.tables, bucket).unwrap();
    delete_bucket(&mut machine);
    let step = RecoveryStep::Undelete(Box::new(Undelete::Bucket(bucket, record, documents)));
    let (outcomes, tables) = machine.recover_copy([step]);
    assert_eq!(outcomes, [Outcome::Done]);
    assert_eq!(
        queries::dropped_documents(&tables, bucket).unwrap(),
        known(&kinds_where(dropped_with_bucket))
    );
}

fn assert_breaks_i26<K: RowKey>(machine: &Machine, row: &K, record: &K::Record) {
    let mut tables = machine.tables.clone();
    tables.write([(row.to_bytes(), Some(record.encode()))]);
    assert_eq!(invariants::violations(&tables).unwrap()[0].id, "I26");
}

#[test]
fn i26_finds_rows_that_match_no_deletion() {
    for (level, wrong_kind) in [(7, DocumentKind::Website), (8, DocumentKind::Cors)] {
        let mut machine = with_documents(FeatureLevel(level), &[DocumentKind::Cors]);
        let bucket = machine.bucket;
        let row = DroppedDocumentsKey { bucket };
        machine.done(put_document(&machine, DocumentKind::Website, "text"));
        assert_breaks_i26(&machine, &row, &known(&[DocumentKind::Website]));
        let orphan = DroppedDocumentsKey { bucket: BucketId(99) };
        assert_breaks_i26(&machine, &orphan, &known(&[]));

        delete_bucket(&mut machine);
        assert_breaks_i26(&machine, &row, &known(&[wrong_kind]));
        let kind = DocumentKind::Website;
        let document = DocumentRecord {
            text: "text".to_owned(),
            since: history::PRESENT,
        };
        assert_breaks_i26(&machine, &DocumentKey { kind, bucket }, &document);
    }
}
