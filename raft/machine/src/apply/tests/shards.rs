//! Erasure-coded and compressed blobs.

use raft_types::checksum::Crc64;
use raft_types::commands::{
    AbandonReplicas, AddReplica, AddShards, Adopt, ClearSuspect, DeleteObjects, DeleteTarget, DrainBackend,
    MarkSuspect, NewShard, RemoveReplica, RetireReplica,
};
use raft_types::records::{Coding, Compression, DrainGoal, Shard, WorkKind};
use raft_types::{
    AttemptAddress, BackendId, BlobId, Command, EpochId, FeatureLevel, Outcome, Rejection, limits,
};

use super::fixture::{Machine, key, replica, written_of};
use super::lives::begin;
use crate::apply::recovery::RecoveryStep;
use crate::memory::MemoryTables;
use crate::{invariants, queries};

const CODING: Coding = Coding { data: 2, parity: 1 };
/// The fixture's first epoch.
const EPOCH: EpochId = EpochId(1);
const WHOLE_LEN: u64 = 110;
const SHARD_LEN: u64 = 60;

fn with_backends(count: u32) -> Machine {
    let mut machine = Machine::ready();
    for number in 3..=count {
        machine.attach_active(&format!("backend-{number}"));
    }
    machine
}

fn whole_on(backend: u32) -> AttemptAddress {
    replica(backend, EPOCH, 0).address()
}

fn shard_on(backend: u32) -> AttemptAddress {
    replica(backend, EPOCH, 1).address()
}

/// `places` holds the backend and the index of each shard.
fn shards(blob: BlobId, coding: Coding, places: &[(u32, u8)]) -> AddShards {
    let shards = places.iter().map(|&(backend, index)| NewShard {
        replica: replica(backend, EPOCH, 1),
        shard: Shard {
            coding,
            index,
            stored: SHARD_LEN,
            crc: Crc64(u64::from(index)),
        },
    });
    AddShards {
        blob,
        shards: shards.collect(),
    }
}

fn add(blob: BlobId, places: &[(u32, u8)]) -> Command {
    Command::AddShards(shards(blob, CODING, places))
}

fn retire(blob: BlobId, address: AttemptAddress, keep: &[AttemptAddress]) -> Command {
    Command::RetireReplica(RetireReplica {
        blob,
        address,
        keep: keep.to_vec(),
    })
}

fn suspect(blob: BlobId, address: AttemptAddress) -> Command {
    Command::MarkSuspect(MarkSuspect { blob, address })
}

/// Four backends, and a blob that has only shards, on the first three.
fn coded() -> (Machine, BlobId) {
    let mut machine = with_backends(4);
    let (blob, _) = machine.put("key");
    machine.done(add(blob, &[(1, 0), (2, 1), (3, 2)]));
    machine.done(retire(blob, whole_on(1), &[]));
    machine.done(retire(blob, whole_on(2), &[]));
    (machine, blob)
}

fn work(tables: &MemoryTables, kind: WorkKind) -> usize {
    queries::work(tables, kind, None, usize::MAX).unwrap().len()
}

fn abandon(machine: &mut Machine, backend: BackendId, blob: BlobId) {
    for goal in [DrainGoal::Fence, DrainGoal::Abandon] {
        machine.done(Command::DrainBackend(DrainBackend {
            backend,
            goal,
            keep: 1,
        }));
    }
    machine.done(Command::AbandonReplicas(AbandonReplicas {
        backend,
        blobs: vec![blob],
    }));
}

/// Applies a step to a copy of the tables.
fn recovered(machine: &Machine, step: RecoveryStep) -> (Outcome, MemoryTables) {
    let ([outcome], tables) = machine.recover_copy([step]);
    assert_eq!(invariants::violations(&tables).unwrap(), vec![]);
    (outcome, tables)
}

#[test]
fn counters_use_the_shard_length() {
    let (mut machine, _) = coded();
    let bytes = |machine: &Machine| {
        let counters = queries::backend_counters(&machine.tables, BackendId(1)).unwrap();
        (counters.stored_bytes, counters.garbage_bytes)
    };
    assert_eq!(bytes(&machine), (SHARD_LEN, WHOLE_LEN));
    machine.delete("key", None);
    assert_eq!(bytes(&machine), (0, WHOLE_LEN + SHARD_LEN));
}

#[test]
fn last_replica_needs_distinct_shards_of_one_coding() {
    let mut machine = with_backends(4);
    let (blob, _) = machine.put("key");
    machine.done(retire(blob, whole_on(2), &[]));
    machine.done(add(blob, &[(1, 0), (2, 0)]));
    let other = Coding { data: 2, parity: 2 };
    machine.done(Command::AddShards(shards(blob, other, &[(3, 1)])));
    assert_eq!(
        machine.rejection(retire(blob, whole_on(1), &[])),
        Rejection::TooFewReplicas
    );
    machine.done(add(blob, &[(4, 2)]));
    machine.done(retire(blob, whole_on(1), &[]));
}

#[test]
fn removal_does_not_rely_on_suspects() {
    let (mut machine, blob) = coded();
    machine.done(suspect(blob, shard_on(3)));
    assert_eq!(
        machine.rejection(retire(blob, shard_on(1), &[])),
        Rejection::TooFewReplicas
    );
    machine.done(add(blob, &[(4, 0)]));
    for kept in [shard_on(1), shard_on(3), whole_on(2)] {
        assert_eq!(
            machine.rejection(retire(blob, shard_on(1), &[kept])),
            Rejection::TooFewReplicas
        );
    }
    machine.done(retire(blob, shard_on(1), &[shard_on(4)]));
}

#[test]
fn remove_replica_does_not_count_shards() {
    let (mut machine, blob) = coded();
    let remove = RemoveReplica {
        blob,
        address: shard_on(1),
        keep: 0,
    };
    assert_eq!(
        machine.rejection(Command::RemoveReplica(remove)),
        Rejection::TooFewReplicas
    );
}

#[test]
fn rejected_shards_all_become_garbage() {
    let (mut machine, blob) = coded();
    let mut command = shards(blob, CODING, &[(4, 0), (3, 1)]);
    command.shards[1].replica = replica(3, EPOCH, 2);
    assert_eq!(
        machine.rejection(Command::AddShards(command)),
        Rejection::ReplicaExists
    );
    for backend in [3, 4] {
        assert_eq!(machine.garbage(backend)[0].1.stored, SHARD_LEN);
    }
}

#[test]
fn whole_replica_and_shard_share_a_backend() {
    let (mut machine, blob) = coded();
    machine.done(Command::AddReplica(AddReplica {
        blob,
        replica: replica(3, EPOCH, 0),
        stored: WHOLE_LEN,
    }));
    for address in [shard_on(3), whole_on(3)] {
        machine.done(suspect(blob, address));
        machine.done(Command::ClearSuspect(ClearSuspect { blob, address }));
    }
    assert_eq!(machine.blob(blob).unwrap().present(), 1);
}

#[test]
fn parity_ends_under_replication() {
    let mut machine = with_backends(3);
    let mut written = written_of(vec![machine.new_blob(10, &[1])]);
    written.wanted = 2;
    let blob = written.blobs[0].blob;
    let commit = machine.commit("key", written);
    machine.committed(Command::CommitObject(Box::new(commit)));
    machine.done(add(blob, &[(1, 0), (2, 1)]));
    assert_eq!(work(&machine.tables, WorkKind::Missing), 1);
    machine.done(add(blob, &[(3, 2)]));
    assert_eq!(work(&machine.tables, WorkKind::Missing), 0);
}

#[test]
fn losses_begin_above_the_parity() {
    let (machine, _) = coded();
    let losses = |gone: &[BackendId]| {
        queries::losses(&machine.tables, gone, &[], 100)
            .unwrap()
            .losses
            .len()
    };
    assert_eq!(losses(&[BackendId(1)]), 0);
    assert_eq!(losses(&[BackendId(1), BackendId(3)]), 1);
}

#[test]
fn lost_blob_keeps_its_shards() {
    let (mut machine, blob) = coded();
    machine.done(suspect(blob, shard_on(3)));
    abandon(&mut machine, BackendId(1), blob);
    assert_eq!(work(&machine.tables, WorkKind::Lost), 0);
    abandon(&mut machine, BackendId(2), blob);
    assert_eq!(work(&machine.tables, WorkKind::Lost), 1);
    assert_eq!(
        machine.rejection(retire(blob, shard_on(3), &[])),
        Rejection::TooFewReplicas
    );
    machine.done(add(blob, &[(4, 0)]));
    assert_eq!(work(&machine.tables, WorkKind::Lost), 0);
}

#[test]
fn widest_coding_is_deleted_within_the_row_limit() {
    let mut machine = with_backends(12);
    let coding = Coding { data: 8, parity: 4 };
    let places: Vec<(u32, u8)> = (1..=12).zip(0..12).collect();
    let mut targets = Vec::new();
    for number in 0..limits::DELETE_KEYS {
        let name = format!("key-{number}");
        let (blob, _) = machine.put(&name);
        machine.done(Command::AddShards(shards(blob, coding, &places)));
        targets.push(DeleteTarget {
            key: key(&name),
            version: None,
            conditions: None,
        });
    }
    let delete = DeleteObjects {
        bucket: machine.bucket,
        targets,
        owner: None,
    };
    assert!(matches!(
        machine.command(Command::DeleteObjects(delete)),
        Outcome::Deleted(_)
    ));
    machine.release_all(100);
    assert_eq!(machine.garbage(12).len(), limits::DELETE_KEYS);
}

#[test]
fn recovery_adopts_a_blob_from_shards_alone() {
    let mut machine = Machine::ready();
    let written = written_of(vec![machine.new_blob(10, &[])]);
    let blob = written.blobs[0].blob;
    let commit = Box::new(machine.commit("key", written));
    machine.propose(begin(1, 9, "node-1", 1));
    let object = || RecoveryStep::Adopt(Adopt::Object(commit.clone()));
    let (outcome, _) = recovered(&machine, object());
    assert!(
        matches!(outcome, Outcome::Rejected(Rejection::Malformed(_))),
        "{outcome:?}"
    );

    for (places, lost) in [(vec![(1, 0), (2, 2)], 0), (vec![(1, 0)], 1)] {
        let step = RecoveryStep::WithShards(Box::new(object()), vec![shards(blob, CODING, &places)]);
        let (outcome, tables) = recovered(&machine, step);
        assert!(matches!(outcome, Outcome::Committed(_)), "{outcome:?}");
        assert_eq!(work(&tables, WorkKind::Lost), lost);
        assert_eq!(work(&tables, WorkKind::Missing), 0);
    }
}

#[test]
fn shards_and_compression_need_level_6() {
    for level in [5, 6] {
        let mut machine = Machine::ready_at(FeatureLevel(level));
        let (blob, _) = machine.put("key");
        let mut written = machine.written(10);
        written.blobs[0].frame.compression = Some(Compression { frames: vec![5] });
        let compressed = Command::CommitObject(Box::new(machine.commit("other", written)));
        for command in [compressed, add(blob, &[(1, 0)]), retire(blob, whole_on(1), &[])] {
            let outcome = machine.command(command);
            assert_eq!(matches!(outcome, Outcome::Rejected(_)), level == 5, "{outcome:?}");
        }
    }
}
