//! Take-overs, and what feature level 6 changes about imports.

use raft_types::commands::{
    BucketTarget, ChangeObject, ConfigureBucket, CopiedContent, CopiedOriginal, FoundOriginal,
    FoundOriginals, ObjectChange, TagSet, TakeOver, TransferChange,
};
use raft_types::records::{
    BucketLock, DefaultRetention, MetadataPair, Original, RetentionMode, VersionName, Versioning,
};
use raft_types::{Command, DeleteResult, FeatureLevel, MillisUtc, Record, Rejection, TransferId, limits};

use super::fixture::{Machine, key, new_object};
use super::transfers::{change, import, send, start};
use crate::queries::{self, Lookup};

fn started(mut machine: Machine) -> Machine {
    send(&mut machine, start());
    machine
}

fn original(machine: &Machine, name: &str) -> Option<Original> {
    queries::origin(&machine.tables, machine.bucket, name)
        .unwrap()?
        .of(TransferId(1))
        .cloned()
}

/// A copy whose tag is its size, or a deletion.
fn take_over(machine: &mut Machine, name: &str, size: Option<u64>) -> Command {
    let external = queries::external_version(&machine.tables, machine.bucket, &key(name)).unwrap();
    let copy = size.map(|size| CopiedOriginal {
        tag: size.to_string(),
        object: new_object(size),
        content: CopiedContent::Blobs(machine.written(size)),
        fills_external: external.is_some(),
    });
    let command = TakeOver::new(key(name), original(machine, name), MillisUtc(1), copy);
    change(machine, TransferChange::TakeOver(Box::new(command)))
}

fn taken(machine: &mut Machine, name: &str, size: Option<u64>) {
    let command = take_over(machine, name, size);
    machine.done(command);
}

fn file(name: &str, tag: &str) -> FoundOriginal {
    let mut object = new_object(10);
    object.etag.parts = Some(1);
    FoundOriginal {
        key: key(name),
        tag: tag.to_owned(),
        object,
        modified: MillisUtc(1),
    }
}

fn import_files(machine: &mut Machine, found: Vec<FoundOriginal>) {
    send(machine, TransferChange::Import(FoundOriginals { found }));
}

fn pair(length: usize) -> Vec<MetadataPair> {
    vec![MetadataPair {
        name: "name".to_owned(),
        value: "x".repeat(length),
    }]
}

#[test]
fn follows_writes_and_deletions() {
    for machine in [Machine::ready(), Machine::with_versioning(Versioning::Enabled)] {
        let mut machine = started(machine);
        for size in [Some(1), Some(2), None, Some(3)] {
            taken(&mut machine, "key", size);
            assert_eq!(machine.current("key").map(|object| object.size), size);
        }
        assert_eq!(machine.current("key").unwrap().modified, MillisUtc(1));
    }
}

#[test]
fn a_client_wins() {
    let mut machine = started(Machine::ready());
    taken(&mut machine, "written", Some(1));
    taken(&mut machine, "deleted", Some(1));
    machine.put("written");
    machine.delete("deleted", None);
    machine.delete("deleted first", None);
    for name in ["written", "deleted", "deleted first"] {
        for size in [Some(2), None] {
            let command = take_over(&mut machine, name, size);
            assert_eq!(machine.rejection(command), Rejection::Changed);
        }
    }
}

#[test]
fn a_marker_is_added_once() {
    let mut machine = started(Machine::with_versioning(Versioning::Enabled));
    let command = take_over(&mut machine, "key", None);
    machine.done(command.clone());
    assert_eq!(machine.rejection(command), Rejection::Changed);
    let newest = queries::lookup(&machine.tables, machine.bucket, &key("key"), None).unwrap();
    assert!(matches!(newest, Lookup::DeleteMarker(marker) if marker.modified == MillisUtc(1)));
}

#[test]
fn copies_get_the_default_retention() {
    let mut machine = started(Machine::with_versioning(Versioning::Enabled));
    let default = Some(DefaultRetention {
        mode: RetentionMode::Compliance,
        days: 1,
        years: 0,
    });
    machine.done(Command::ConfigureBucket(Box::new(ConfigureBucket {
        bucket: BucketTarget::Existing(machine.bucket),
        documents: Vec::new(),
        lock: Some(BucketLock { default }),
    })));
    import(&mut machine, &["imported"], 1);
    for name in ["imported", "new"] {
        taken(&mut machine, name, Some(1));
        let version = VersionName::Id(machine.current(name).unwrap().version);
        taken(&mut machine, name, None);
        assert_eq!(
            machine.delete(name, Some(version)),
            DeleteResult::Rejected(Rejection::Locked)
        );
    }
}

#[test]
fn needs_level_6() {
    let mut machine = started(Machine::ready_at(FeatureLevel(5)));
    let command = take_over(&mut machine, "key", Some(1));
    assert!(matches!(machine.rejection(command), Rejection::Malformed(_)));
    assert_eq!(machine.garbage(1).len(), 1);
}

#[test]
fn a_touch_keeps_tags_and_version() {
    let mut machine = started(Machine::ready());
    import_files(&mut machine, vec![file("key", "10")]);
    let version = machine.current("key").unwrap().version;
    machine.done(Command::ChangeObject(Box::new(ChangeObject {
        bucket: machine.bucket,
        key: key("key"),
        version,
        change: ObjectChange::Tags(TagSet { tags: pair(1) }),
        bypasses_governance: false,
    })));
    let stale_copy = take_over(&mut machine, "key", Some(10));
    import_files(&mut machine, vec![file("key", "touched")]);
    let touched = machine.current("key").unwrap();
    assert_eq!(touched.version, version);
    assert_eq!(touched.tags(), pair(1));
    assert_eq!(machine.rejection(stale_copy), Rejection::Changed);
}

#[test]
fn size_and_time_make_no_duplicate() {
    let mut machine = started(Machine::ready());
    let found = file("key", "tag");
    let written = machine.written(10);
    let mut commit = machine.commit("key", written);
    commit.object.etag = found.object.etag;
    machine.committed(Command::CommitObject(Box::new(commit)));
    import_files(&mut machine, vec![found]);
    assert!(!original(&machine, "key").unwrap().is_adopted);
}

#[test]
fn an_oversized_original_spares_its_batch() {
    let mut machine = started(Machine::ready());
    let mut large = file("large", "tag");
    large.object.metadata = pair(limits::OBJECT_RECORD);
    import_files(&mut machine, vec![large, file("small", "tag")]);
    assert_eq!(original(&machine, "large"), None);
    assert!(machine.current("small").is_some());
}

#[test]
fn a_noncurrent_version_keeps_its_original() {
    let mut machine = started(Machine::with_versioning(Versioning::Enabled));
    import(&mut machine, &["key"], 1);
    let before = original(&machine, "key");
    machine.put("key");
    import(&mut machine, &["key"], 2);
    assert_eq!(original(&machine, "key"), before);
}

#[test]
fn the_encoding_is_stable() {
    let mut command = TakeOver::new(key("k"), None, MillisUtc(2), None);
    command.source_version = Some("v".to_owned());
    let encoded = TransferChange::TakeOver(Box::new(command)).encode();
    assert_eq!(encoded[..], *b"\x42\x08\x0a\x01k\x1a\x01v\x20\x02");
}
