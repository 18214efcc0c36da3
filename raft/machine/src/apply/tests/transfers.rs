//! Imports. The fixture checks the derived counters after every command.

use raft_types::commands::{
    ChangeTransfer, DeleteBucket, FoundOriginal, FoundOriginals, ObjectKeys, SaveTransfer, TransferChange,
};
use raft_types::records::{Content, TransferProgress, TransferSpec, Versioning};
use raft_types::{BackendId, Command, FeatureLevel, MillisUtc, Record, Rejection, TransferId};

use super::fixture::{Machine, key, new_object};
use crate::queries;

pub(super) fn change(machine: &Machine, change: TransferChange) -> Command {
    Command::ChangeTransfer(Box::new(ChangeTransfer {
        bucket: machine.bucket,
        transfer: TransferId(1),
        revision: None,
        change,
    }))
}

pub(super) fn send(machine: &mut Machine, what: TransferChange) {
    machine.done(change(machine, what));
}

pub(super) fn start() -> TransferChange {
    TransferChange::Start(TransferSpec {
        backend: Some(BackendId(1)),
        ..TransferSpec::new("a".parse().unwrap())
    })
}

pub(super) fn import(machine: &mut Machine, keys: &[&str], size: u64) {
    let found = |name: &&str| FoundOriginal {
        key: key(name),
        tag: size.to_string(),
        object: new_object(size),
        modified: MillisUtc(1),
    };
    send(
        machine,
        TransferChange::Import(FoundOriginals {
            found: keys.iter().map(found).collect(),
        }),
    );
}

fn is_adopted(machine: &Machine, name: &str) -> bool {
    queries::origin(&machine.tables, machine.bucket, name)
        .unwrap()
        .unwrap()
        .originals[0]
        .is_adopted
}

#[test]
fn a_write_or_delete_of_a_client_wins_before_and_after_the_import() {
    let mut machine = Machine::ready();
    let keys = [
        "deleted before",
        "deleted after",
        "written before",
        "written after",
        "untouched",
    ];
    send(&mut machine, start());
    machine.delete(keys[0], None);
    machine.put(keys[2]);
    import(&mut machine, &keys, 77);
    assert_eq!(
        keys.map(|name| is_adopted(&machine, name)),
        [false, true, false, true, true]
    );
    machine.delete(keys[1], None);
    machine.put(keys[3]);
    import(&mut machine, &keys, 78);
    let external = keys.map(|name| {
        machine
            .current(name)
            .map(|object| object.content == Content::External(TransferId(1)))
    });
    assert_eq!(external, [None, None, Some(false), Some(false), Some(true)]);
    assert_eq!(machine.current(keys[4]).unwrap().size, 78);
    assert_eq!(
        queries::backend_counters(&machine.tables, BackendId(1))
            .unwrap()
            .original_bytes,
        5 * 78
    );
}

#[test]
fn an_original_is_kept_while_a_noncurrent_version_needs_it() {
    let mut machine = Machine::ready_at(FeatureLevel(5));
    machine.set_versioning(Versioning::Enabled);
    send(&mut machine, start());
    import(&mut machine, &["key"], 77);
    machine.put("key");
    let keys = || ObjectKeys {
        keys: vec![key("key")],
    };
    send(&mut machine, TransferChange::Forget(keys()));
    assert!(is_adopted(&machine, "key"));
    let size = machine.current("key").unwrap().size;
    import(&mut machine, &["key"], size);
    assert!(
        !is_adopted(&machine, "key"),
        "the version's bytes were overwritten"
    );
    assert_eq!(queries::external_on(&machine.tables, BackendId(1)).unwrap(), 1);
    send(&mut machine, TransferChange::Remove(keys()));
    assert_eq!(queries::external_on(&machine.tables, BackendId(1)).unwrap(), 0);
    assert!(machine.current("key").is_some());
}

#[test]
fn a_bucket_is_deleted_with_its_rows_once_it_is_listed() {
    let mut machine = Machine::ready();
    send(&mut machine, start());
    import(&mut machine, &["key"], 77);
    machine.delete("key", None);
    let delete = Command::DeleteBucket(DeleteBucket {
        bucket: machine.bucket,
    });
    assert_eq!(machine.rejection(delete.clone()), Rejection::BucketNotEmpty);
    send(
        &mut machine,
        TransferChange::Save(SaveTransfer {
            progress: TransferProgress::default(),
            skipped: Vec::new(),
        }),
    );
    machine.done(delete);
    machine.release_all(10);
    assert_eq!(
        queries::origin(&machine.tables, machine.bucket, "key").unwrap(),
        None
    );
    assert_eq!(queries::occupancy(&machine.tables, BackendId(1)).unwrap().used, 0);
}

#[test]
fn the_encoding_is_stable() {
    let command = Command::ChangeTransfer(Box::new(ChangeTransfer {
        bucket: raft_types::BucketId(1),
        transfer: TransferId(2),
        revision: Some(3),
        change: start(),
    }));
    assert_eq!(
        command.encode()[..],
        *b"\x82\x0a\x0f\x08\x01\x10\x02\x18\x03\x22\x07\x0a\x05\x12\x01a\x18\x01"
    );
}
