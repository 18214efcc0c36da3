//! Corruption of more shards than the coding tolerates. Only a salvage can repair such a blob.

use std::time::Duration;

use cluster_tests_kit::replica;
use cluster_tests_kit::wait::SOON;
use node_crypto::shard::STORED_BLOCK_LEN;
use raft_machine::invariants::World as Rows;
use raft_machine::queries;
use raft_types::BlobId;
use raft_types::records::{BlobRecord, ReplicaState};
use serde_json::json;

use super::accidents::{heal, run_scrub, shard_files};
use super::audit::check_invariants;
use super::classes::{CLASSES, CODED};
use super::clients::put_coded_text;
use super::coverage::{Event, is_encoded};
use super::operators::wait_a_month;
use super::sim;
use super::world::World;

/// Each shard has a second block, even after compression.
const LENGTH: usize = 300_000;
const POLL: Duration = Duration::from_millis(5);

/// Corrupts the same block of two shards, so that only the replicas that await collection have the data.
pub(super) fn salvage_from_replica(world: &mut World) -> Option<()> {
    let blob = put_and_encode(world)?;
    corrupt_data_shards(world, blob, [0, 0]);
    // Garbage is not due before it is in the backup.
    world.node().back_up();
    world.node().run_job("collect");
    assert!(has_whole_replica(world, blob), "{:?}", row(world, blob));
    // A recent backup file also holds garbage.
    let jobs = world.admin("jobs").to_string();
    if jobs.contains("last copy of a damaged object") {
        world.coverage.events.insert(Event::Spared);
    }
    expect_salvage(world, blob);
    Some(())
}

/// Corrupts different blocks of two shards after the replicas are deleted.
pub(super) fn salvage_from_blocks(world: &mut World) -> Option<()> {
    let blob = put_and_encode(world)?;
    wait_a_month(world);
    assert!(!has_whole_replica(world, blob), "{:?}", row(world, blob));
    corrupt_data_shards(world, blob, [0, 1]);
    expect_salvage(world, blob);
    Some(())
}

#[test]
fn restore_announces_a_salvage() {
    let mut world = World::new(CLASSES + 1);
    let blob = put_and_encode(&mut world).unwrap();
    let mut shards = row(&world, blob).replicas;
    shards.retain(|file| file.shard.is_some());
    let files = shards.iter().flat_map(|shard| shard_files(&world, blob, shard));
    let files: Vec<_> = files.collect();
    world.lose_metadata();
    for path in files {
        replica::remove(&path);
    }

    let report = world.offline("restore").unwrap_err();
    assert!(report.contains("which repair will try to salvage"), "{report}");
    world.offline("restore --accept-loss").unwrap();
    world.begin_incarnation();
    world.settle();
    assert_eq!(world.admin("backends lost"), json!([]));
    world.check();
}

/// Returns a new, encoded blob whose replicas are not collected yet.
fn put_and_encode(world: &mut World) -> Option<BlobId> {
    world.is_coded(CODED).then_some(())?;
    heal(world);
    world.allow_class_moves();
    world.settle();
    let before = Rows::read(&world.node().view()).unwrap().blobs;
    put_coded_text(world, LENGTH)?;
    let after = Rows::read(&world.node().view()).unwrap().blobs;
    let blob = after.keys().find(|key| !before.contains_key(*key)).unwrap().blob;
    // The PUT may still be writing its second replica.
    let encoded = sim::wait(SOON, POLL, || {
        world.node().run_job("repair");
        world.node().run_job("replicate");
        is_encoded(&row(world, blob)).then_some(())
    });
    assert!(encoded.is_some(), "not encoded: {:?}", row(world, blob));
    Some(blob)
}

/// Flips a bit in the given block of each data shard, and waits until both are suspect. Reads must keep working.
fn corrupt_data_shards(world: &mut World, blob: BlobId, blocks: [u64; 2]) {
    let mut shards = row(world, blob).replicas;
    shards.retain(|file| file.state == ReplicaState::Present);
    shards.sort_by_key(|file| file.shard.map(|shard| shard.index));
    for (shard, block) in shards.iter().zip(blocks) {
        for path in shard_files(world, blob, shard) {
            replica::damage(&path, (block * STORED_BLOCK_LEN) as usize + 1_000);
        }
    }
    world.check();
    run_scrub(world);
    // A background task marks the suspects.
    let marked = sim::wait(SOON, POLL, || (row(world, blob).redundancy() == 0).then_some(()));
    assert!(marked.is_some(), "still recoverable: {:?}", row(world, blob));
    world.check();
}

/// The jobs must replace both suspect shards, and delete them and every whole replica.
fn expect_salvage(world: &mut World, blob: BlobId) {
    let mut suspects = row(world, blob).replicas;
    suspects.retain(|file| file.state == ReplicaState::Suspect);
    assert_eq!(suspects.len(), 2);
    wait_a_month(world);
    let salvaged = row(world, blob);
    assert!(is_encoded(&salvaged), "{salvaged:?}");
    assert!(!has_whole_replica(world, blob), "{salvaged:?}");
    for suspect in suspects {
        assert_eq!(salvaged.replica(&suspect.address()), None);
    }
    check_invariants(world);
    world.coverage.events.insert(Event::Salvaged);
}

fn row(world: &World, blob: BlobId) -> BlobRecord {
    queries::blob(&world.node().view(), blob).unwrap().unwrap()
}

/// Replicas that await collection count.
fn has_whole_replica(world: &World, blob: BlobId) -> bool {
    row(world, blob).replicas.iter().any(|file| file.shard.is_none())
}
