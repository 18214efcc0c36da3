//! Tests of blobs that their present files cannot recover.

use node_crypto::shard::BLOCK_LEN;
use raft_types::commands::MarkSuspect;
use raft_types::records::BackendState::{Active, Draining};
use raft_types::records::{Coding, StorageClass};

use super::classes::{MIN_SIZE, define};
use super::coding::{CODING, assert_coded};
use super::walking::set_state;
use super::*;

const NARROW: Coding = Coding { data: 2, parity: 1 };
const LENGTH: usize = 250_000;

/// Shard `i` is on backend `i`, and the whole replicas await collection.
async fn just_encoded(coding: Coding, length: usize) -> (World, BlobId) {
    let world = world(u32::from(coding.data + coding.parity), 1).await;
    let factor = u32::from(coding.parity) + 1;
    define(&world, StorageClass::Standard, None, factor, Some(coding));
    let blob = put(&world, "k", length).await;
    world.until_under_way(0).await;
    world.jobs.replicate().await;
    assert_coded(&world, blob, coding);
    (world, blob)
}

/// Flips a bit in one block of a backend's live file, and marks the file as suspect. A second call restores the bit.
async fn corrupt(world: &World, blob: BlobId, backend: usize, block: usize) {
    let backend = &world.backends[backend];
    let mut files = world.blob(blob).replicas;
    files.retain(|file| file.backend == backend.id && file.state != ReplicaState::Removing);
    let key = world.key_of_replica(blob, &files[0]);
    let mut stored = backend.memory.bytes(&key).unwrap().to_vec();
    stored[block * BLOCK_LEN as usize + 1_000] ^= 1;
    backend.memory.plant(&key, Bytes::from(stored));
    let address = files[0].address();
    execute(world, Command::MarkSuspect(MarkSuspect { blob, address })).await;
}

async fn assert_heals(world: World, blob: BlobId, coding: Coding, length: usize) {
    world.jobs.repair().await;
    world.jobs.replicate().await;
    world.jobs.collect().await;
    assert_coded(&world, blob, coding);
    assert_eq!(world.blob(blob).replicas.len(), coding.shards());
    assert!(world.get("k").await.unwrap() == bytes(1, length));
    world.finish().await;
}

#[tokio::test]
async fn removed_replica_restores_shards() {
    let (world, blob) = just_encoded(NARROW, LENGTH).await;
    // The first removed replica is corrupt too.
    flip(&world, blob, 0);
    corrupt(&world, blob, 0, 0).await;
    corrupt(&world, blob, 1, 0).await;
    world.jobs.collect().await;
    assert_eq!(holders(&world, blob, ReplicaState::Removing), [0, 1]);
    assert_heals(world, blob, NARROW, LENGTH).await;
}

#[tokio::test]
async fn drained_replica_is_kept_and_copied() {
    let world = world(2, 1).await;
    let blob = put(&world, "k", SMALL).await;
    let other = put(&world, "other", SMALL).await;
    set_state(&world, 0, Active, Draining).await;
    world.jobs.replicate().await;
    corrupt(&world, blob, 1, 0).await;
    world.jobs.collect().await;
    assert_eq!(holders(&world, blob, ReplicaState::Removing), [0]);
    assert_eq!(world.blob(other).replicas.len(), 1);
    world.jobs.repair().await;
    world.jobs.collect().await;
    assert_eq!(present(&world, blob), [1]);
    assert_eq!(world.blob(blob).replicas.len(), 1);
    world.finish().await;
}

#[tokio::test]
async fn replica_is_kept_while_shards_are_down() {
    let (world, blob) = just_encoded(NARROW, LENGTH).await;
    world.take_down(1).await;
    world.take_down(2).await;
    world.jobs.collect().await;
    assert_eq!(holders(&world, blob, ReplicaState::Removing), [0, 1]);
    assert!(world.get("k").await.unwrap() == bytes(1, LENGTH));
    world.bring_up(2).await;
    world.jobs.collect().await;
    assert_eq!(holders(&world, blob, ReplicaState::Removing), [1]);
    world.bring_up(1).await;
    assert_heals(world, blob, NARROW, LENGTH).await;
}

#[tokio::test]
async fn drained_replica_is_kept_while_its_target_is_down() {
    let world = world(2, 1).await;
    let blob = put(&world, "k", SMALL).await;
    set_state(&world, 0, Active, Draining).await;
    world.jobs.replicate().await;
    world.take_down(1).await;
    world.jobs.collect().await;
    assert_eq!(holders(&world, blob, ReplicaState::Removing), [0]);
    world.bring_up(1).await;
    world.jobs.collect().await;
    assert_eq!(world.blob(blob).replicas.len(), 1);
    world.finish().await;
}

#[tokio::test]
async fn intact_blocks_restore_shards() {
    let (world, blob) = just_encoded(CODING, LENGTH).await;
    world.jobs.collect().await;
    for (backend, block) in [(0, 0), (1, 0), (2, 1)] {
        corrupt(&world, blob, backend, block).await;
    }
    assert_heals(world, blob, CODING, LENGTH).await;
}

#[tokio::test]
async fn survives_many_corrupt_blocks() {
    let length = 40 * BLOCK_LEN as usize;
    let (world, blob) = just_encoded(NARROW, length).await;
    world.jobs.collect().await;
    for block in 0..20 {
        corrupt(&world, blob, block % 2, block).await;
    }
    assert_heals(world, blob, NARROW, length).await;
}

#[tokio::test]
async fn failed_salvage_writes_nothing() {
    let (world, blob) = just_encoded(NARROW, LENGTH).await;
    world.jobs.collect().await;
    corrupt(&world, blob, 0, 1).await;
    corrupt(&world, blob, 1, 1).await;
    let before = world.blob(blob);
    let puts = world.backends[0].script.on(Operation::Put, When::Always, FULL);
    world.jobs.repair().await;
    assert_eq!(world.backends[0].script.fired(puts), 0);
    assert_eq!(world.blob(blob), before);
    world.backends[0].script.end(puts);
    corrupt(&world, blob, 1, 1).await;
    assert_heals(world, blob, NARROW, LENGTH).await;
}

#[tokio::test]
async fn minimum_size_counts_stored_bytes() {
    let (world, blob) = just_encoded(NARROW, MIN_SIZE - 1).await;
    assert!(world.blob(blob).content.unwrap().stored >= MIN_SIZE as u64);
    world.finish().await;
}
