//! Bucket keys.

use bytes::Bytes;
use raft_types::commands::{
    ActivateKey, ClearBucketKey, DataKey, ProveKey, PutBucketKey, PutMasterKey, RecordKeyring, RegisterNode,
    ReplaceBlobs, RewrapBucketKeys, RewrapDataKeys, Written,
};
use raft_types::keys::Table;
use raft_types::records::{Sealing, Suite};
use raft_types::{BackendId, BucketId, Command, DiskId, KeyVersion, Rejection, SessionId};

use super::fixture::Machine;
use crate::queries;

pub(super) fn put(bucket: BucketId, version: u32) -> Command {
    let wrapped = Bytes::from_static(b"wrapped");
    Command::PutBucketKey(PutBucketKey {
        bucket,
        version: KeyVersion(version),
        wrapped,
        master: "m".to_owned(),
    })
}

pub(super) fn activate(bucket: BucketId, version: u32) -> Command {
    activate_without(bucket, version, Vec::new())
}

fn activate_without(bucket: BucketId, version: u32, silent: Vec<SessionId>) -> Command {
    Command::ActivateKey(ActivateKey {
        bucket,
        version: KeyVersion(version),
        silent,
    })
}

pub(super) fn prove(bucket: BucketId, version: u32) -> Command {
    Command::ProveKey(ProveKey {
        bucket,
        version: KeyVersion(version),
    })
}

pub(super) fn keyring(machine: &Machine) -> Command {
    let revision = queries::revision(&machine.tables, Table::Keys).unwrap();
    Command::RecordKeyring(RecordKeyring {
        revision,
        backends: vec![BackendId(1)],
    })
}

pub(super) fn sealed(machine: &mut Machine, version: u32) -> Written {
    let mut written = machine.written(10);
    written.blobs[0].frame.suite = Suite::Aes256Gcm;
    written.blobs[0].frame.sealing = Some(Sealing {
        key_version: KeyVersion(version),
        wrapped: Bytes::from_static(&[1; 40]),
        commitment: Bytes::from_static(&[2; 32]),
    });
    written
}

#[test]
fn key_activation_needs_keyring_and_every_session_proof() {
    let mut machine = Machine::ready();
    let bucket = machine.bucket;
    machine.done(put(bucket, 1));
    let written = sealed(&mut machine, 1);
    let commit = machine.commit("key", written);
    let rejection = machine.rejection(Command::CommitObject(Box::new(commit)));
    assert_eq!(rejection, Rejection::NoSuchKeyVersion, "it is pending");
    assert_eq!(machine.rejection(activate(bucket, 1)), Rejection::KeyringBehind);
    let record = keyring(&machine);
    machine.done(record);
    let session = machine.session.id;
    assert_eq!(
        machine.rejection(activate(bucket, 1)),
        Rejection::SessionMissing(session)
    );
    machine.done(prove(bucket, 1));
    let mut other = machine.open_session(2, 1);
    assert_eq!(
        machine.rejection(activate(bucket, 1)),
        Rejection::SessionMissing(other.id)
    );
    machine.send(&mut other, prove(bucket, 1));
    machine.done(activate(bucket, 1));
    assert_eq!(machine.rejection(activate(bucket, 1)), Rejection::Changed);
    let written = sealed(&mut machine, 1);
    let commit = machine.commit("key", written);
    machine.committed(Command::CommitObject(Box::new(commit)));
    assert_eq!(
        queries::wrapped_blobs(&machine.tables, bucket, KeyVersion(1)).unwrap(),
        1
    );
    machine.delete("key", None);
    machine.collect();
    assert_eq!(
        queries::wrapped_blobs(&machine.tables, bucket, KeyVersion(1)).unwrap(),
        0
    );
}

#[test]
fn a_node_that_is_down_holds_up_no_key() {
    let mut machine = Machine::ready();
    let bucket = machine.bucket;
    machine.done(put(bucket, 1));
    let record = keyring(&machine);
    machine.done(record);
    machine.done(prove(bucket, 1));
    let third = RegisterNode {
        name: "node-3".parse().unwrap(),
        disk: DiskId([3; 16]),
        address: String::new(),
    };
    machine.command(Command::RegisterNode(third));
    let (down, other) = (machine.open_session(2, 1), machine.open_session(3, 1));
    assert_eq!(
        machine.rejection(activate_without(bucket, 1, vec![down.id])),
        Rejection::SessionMissing(other.id),
        "only who is silent is not asked"
    );
    machine.done(activate_without(bucket, 1, vec![down.id, other.id]));
}

/// A bucket whose first key is active.
fn encrypted() -> Machine {
    let mut machine = Machine::ready();
    let bucket = machine.bucket;
    machine.done(put(bucket, 1));
    let record = keyring(&machine);
    machine.done(record);
    machine.done(prove(bucket, 1));
    machine.done(activate(bucket, 1));
    machine
}

#[test]
fn a_bucket_with_a_key_takes_no_clear_blob_any_more() {
    let mut machine = encrypted();
    let written = machine.written(10);
    let commit = machine.commit("key", written);
    assert_eq!(
        machine.rejection(Command::CommitObject(Box::new(commit))),
        Rejection::Unsealed
    );
    let mut written = sealed(&mut machine, 1);
    written.blobs[0].frame.suite = Suite::Clear;
    let commit = machine.commit("key", written);
    assert!(matches!(
        machine.rejection(Command::CommitObject(Box::new(commit))),
        Rejection::Malformed(_)
    ));
    let mut written = sealed(&mut machine, 1);
    written.blobs[0].frame.sealing.as_mut().unwrap().wrapped = Bytes::new();
    let commit = machine.commit("key", written);
    assert!(matches!(
        machine.rejection(Command::CommitObject(Box::new(commit))),
        Rejection::Malformed(_)
    ));
    let target = machine.create_upload("key");
    let part = machine.part(&target, 1, 7);
    assert_eq!(
        machine.rejection(Command::CommitPart(Box::new(part))),
        Rejection::Unsealed
    );
}

#[test]
fn key_versions_are_sequential_and_old_one_stays_usable() {
    let mut machine = encrypted();
    let bucket = machine.bucket;
    assert_eq!(machine.rejection(put(bucket, 1)), Rejection::Changed);
    assert_eq!(machine.rejection(put(bucket, 3)), Rejection::Changed);
    machine.done(put(bucket, 2));
    let record = keyring(&machine);
    machine.done(record);
    machine.done(prove(bucket, 2));
    machine.done(activate(bucket, 2));
    assert_eq!(
        queries::bucket(&machine.tables, bucket)
            .unwrap()
            .unwrap()
            .key_version,
        Some(KeyVersion(2))
    );
    for version in [1, 2] {
        let written = sealed(&mut machine, version);
        let commit = machine.commit("key", written);
        machine.committed(Command::CommitObject(Box::new(commit)));
    }
}

#[test]
fn a_keyring_of_another_revision_than_any_that_was_is_refused() {
    let mut machine = Machine::ready();
    let bucket = machine.bucket;
    machine.done(put(bucket, 1));
    let old = keyring(&machine);
    let other = machine.create_bucket("other");
    machine.done(put(other, 1));
    let new = keyring(&machine);
    machine.done(new);
    assert_eq!(
        machine.rejection(old),
        Rejection::Changed,
        "an older one must not stand as the newest"
    );
    let future = RecordKeyring {
        revision: u64::MAX,
        backends: vec![BackendId(1)],
    };
    assert_eq!(
        machine.rejection(Command::RecordKeyring(future)),
        Rejection::Changed
    );
}

#[test]
fn deleting_a_bucket_destroys_its_keys() {
    let mut machine = encrypted();
    let bucket = machine.bucket;
    machine.done(Command::DeleteBucket(raft_types::commands::DeleteBucket {
        bucket,
    }));
    assert!(
        queries::bucket_keys(&machine.tables, Some(bucket))
            .unwrap()
            .is_empty()
    );
    assert_eq!(
        queries::revision(&machine.tables, Table::Keys).unwrap(),
        machine.index
    );
}

#[test]
fn deleted_bucket_reclaims_its_key_versions_in_steps() {
    let mut machine = Machine::ready();
    let bucket = machine.bucket;
    for version in 1..=300 {
        machine.done(put(bucket, version));
    }
    machine.done(Command::DeleteBucket(raft_types::commands::DeleteBucket {
        bucket,
    }));
    assert_eq!(
        queries::bucket_keys(&machine.tables, Some(bucket)).unwrap().len(),
        300 - 256
    );
    assert_eq!(machine.release_all(20), 3);
    assert!(
        queries::bucket_keys(&machine.tables, Some(bucket))
            .unwrap()
            .is_empty()
    );
}

/// A node's key cache is valid while the revision is unchanged, and it includes which key is active.
#[test]
fn every_key_change_bumps_the_key_table_revision() {
    let mut machine = Machine::ready();
    let bucket = machine.bucket;
    let revision = |machine: &Machine| queries::revision(&machine.tables, Table::Keys).unwrap();
    machine.done(put(bucket, 1));
    assert_eq!(revision(&machine), machine.index, "put");
    machine.done(prove(bucket, 1));
    assert_eq!(revision(&machine), machine.index, "proved");
    machine.done(prove(bucket, 1));
    assert!(revision(&machine) < machine.index, "proved before");
    let record = keyring(&machine);
    machine.done(record);
    assert!(revision(&machine) < machine.index, "a keyring is no key");
    machine.done(activate(bucket, 1));
    assert_eq!(revision(&machine), machine.index, "activated");
}

#[test]
fn a_data_key_moves_only_forward_and_only_to_an_active_version() {
    let mut machine = Machine::ready();
    let bucket = machine.bucket;
    let enable = |machine: &mut Machine, version| {
        let record = keyring(machine);
        for command in [record, prove(bucket, version), activate(bucket, version)] {
            machine.done(command);
        }
    };
    machine.done(put(bucket, 1));
    enable(&mut machine, 1);
    let written = sealed(&mut machine, 1);
    let blob = written.blobs[0].blob;
    let commit = machine.commit("key", written);
    machine.committed(Command::CommitObject(Box::new(commit)));
    let rewrap = |machine: &mut Machine, version| {
        let key = DataKey {
            blob,
            key_version: KeyVersion(version),
            wrapped: Bytes::from_static(&[3; 40]),
        };
        machine.done(Command::RewrapDataKeys(RewrapDataKeys { keys: vec![key] }));
        [1, 2].map(|version| queries::wrapped_blobs(&machine.tables, bucket, KeyVersion(version)).unwrap())
    };
    machine.done(put(bucket, 2));
    assert_eq!(rewrap(&mut machine, 2), [1, 0]);
    enable(&mut machine, 2);
    assert_eq!(
        [2, 2, 1].map(|version| rewrap(&mut machine, version)),
        [[0, 1]; 3]
    );
}

#[test]
fn bucket_keys_are_rewrapped_only_under_the_newest_master_key() {
    let mut machine = Machine::ready();
    let (bucket, version, new) = (machine.bucket, KeyVersion(1), Bytes::from_static(b"new"));
    let master = |version| {
        let (check, sealed) = Default::default();
        Command::PutMasterKey(Box::new(PutMasterKey {
            version,
            id: String::new(),
            check,
            provider: String::new(),
            sealed,
        }))
    };
    let rewrap = |master| {
        let keys = vec![PutBucketKey {
            bucket,
            version,
            wrapped: new.clone(),
            master: "n".to_owned(),
        }];
        Command::RewrapBucketKeys(RewrapBucketKeys {
            master,
            replaced: vec![1],
            keys,
        })
    };
    for command in [put(bucket, 1), master(1), master(2)] {
        machine.done(command);
    }
    assert_eq!(
        [master(2), rewrap(1)].map(|command| machine.rejection(command)),
        [Rejection::Changed, Rejection::Changed]
    );
    machine.done(rewrap(2));
    assert_eq!(
        queries::key_version(&machine.tables, bucket, version)
            .unwrap()
            .unwrap()
            .wrapped,
        new
    );
    let history = queries::master_keys(&machine.tables).unwrap();
    assert!(history[0].replaced.is_some() && history[1].replaced.is_none());
}

#[test]
fn blobs_are_replaced_once_and_a_key_outlives_what_it_wraps() {
    let mut machine = Machine::ready();
    let (bucket, (clear, committed)) = (machine.bucket, machine.put("key"));
    let before = machine.current("key").unwrap();
    machine.done(put(bucket, 1));
    for command in [keyring(&machine), prove(bucket, 1), activate(bucket, 1)] {
        machine.done(command);
    }
    let replace = |old, written| {
        let (key, version) = ("key".parse().unwrap(), committed.version);
        Command::ReplaceBlobs(Box::new(ReplaceBlobs {
            bucket,
            key,
            version,
            part: None,
            old: Some(old),
            etag: None,
            written,
        }))
    };
    let [first, second] = [(); 2].map(|()| sealed(&mut machine, 1));
    let (encrypted, late) = (first.blobs[0].blob, second.blobs[0].blob);
    machine.done(replace(clear, first));
    assert_eq!(machine.rejection(replace(clear, second)), Rejection::Changed);
    let live = [clear, encrypted, late].map(|blob| machine.blob(blob).unwrap().is_live());
    assert_eq!(live, [false, true, false]);
    let written = machine.written(10);
    assert_eq!(
        machine.rejection(replace(encrypted, written)),
        Rejection::Unsealed
    );

    let clear_key = |machine: &mut Machine| {
        machine.done(Command::ClearBucketKey(ClearBucketKey { bucket }));
        queries::bucket_keys(&machine.tables, None).unwrap().len()
    };
    assert_eq!(clear_key(&mut machine), 1);
    let written = machine.written(10);
    machine.done(replace(encrypted, written));
    assert_eq!(
        clear_key(&mut machine),
        1,
        "a read may still use the encrypted blob"
    );
    machine.collect();
    assert_eq!(clear_key(&mut machine), 0);
    assert_eq!(machine.rejection(put(bucket, 1)), Rejection::Changed);
    machine.done(put(bucket, 2));
    let mut after = machine.current("key").unwrap();
    assert_ne!(
        std::mem::replace(&mut after.content, before.content.clone()),
        before.content
    );
    assert_eq!(after, before);
}
