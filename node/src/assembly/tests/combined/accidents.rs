//! Restarts, and faults of one backend at a time.

use std::fs;
use std::path::{Path, PathBuf};

use cluster_tests_kit::replica;
use node_crypto::Crc64Nvme;
use raft_machine::invariants::World as Rows;
use raft_machine::queries;
use raft_types::BlobId;
use raft_types::records::{Replica, ReplicaState};
use serde_json::json;

use super::audit::stored_attempts;
use super::coverage::{Event, is_encoded};
use super::world::{Fault, World};

pub(super) fn restart(world: &mut World) -> Option<()> {
    world.start();
    Some(())
}

pub(super) fn heal(world: &mut World) {
    match world.fault.take() {
        Some(Fault::Away(name)) => {
            world.node = None;
            fs::rename(world.path("away"), world.path(&name)).unwrap();
            world.start();
        }
        Some(Fault::Limit(index, key)) => {
            world.backends()[index].as_object_mut().unwrap().remove(key);
            world.reload();
        }
        None => {}
    }
}

/// Leaves an empty mount point.
pub(super) fn take_backend_away(world: &mut World) -> Option<()> {
    heal(world);
    let name = world.any_backend();
    world.note(&name);
    world.node = None;
    fs::rename(world.path(&name), world.path("away")).unwrap();
    world.new_folder(&name);
    world.fault = Some(Fault::Away(name));
    world.start();
    Some(())
}

pub(super) fn fill_backend(world: &mut World) -> Option<()> {
    world.span_cut = u64::MAX;
    limit(world, "quota_bytes")
}

pub(super) fn spend_budget(world: &mut World) -> Option<()> {
    limit(world, "ingress_byte_limit")
}

fn limit(world: &mut World, key: &'static str) -> Option<()> {
    heal(world);
    let index = world.rng.usize(..2);
    world.backends()[index][key] = json!("80KiB");
    world.fault = Some(Fault::Limit(index, key));
    world.reload();
    Some(())
}

/// Damages a replica that has a sound twin. Reads must fail over, and the scrub must lead to a repair.
pub(super) fn corrupt_replica(world: &mut World) -> Option<()> {
    heal(world);
    (world.config["replication"]["factor"] == 2).then_some(())?;
    world.settle();
    let backend = world.any_backend();
    let view = world.node().view();
    let mut files = stored_attempts(&world.path(&backend));
    files.retain(|(blob, _)| {
        queries::blob(&view, *blob)
            .unwrap()
            .is_some_and(|row| row.present() == 2)
    });
    let (_, path) = world.rng.choice(files)?;
    flip_bit(world, &path);
    world.check();
    world.admin("jobs run scrub");
    world.settle();
    Some(())
}

/// Damages both replicas of a blob, in different chunks. Reads must combine them, and so must the repair.
pub(super) fn corrupt_both_replicas(world: &mut World) -> Option<()> {
    heal(world);
    scrub_all(world);
    let rows = Rows::read(&world.node().view()).unwrap();
    let (key, _) = rows.blobs.iter().find(|(_, row)| {
        let has_two_chunks = row
            .content
            .as_ref()
            .is_some_and(|content| content.stored > 70_000);
        has_two_chunks && row.present() == 2 && row.replicas.len() == 2
    })?;
    let folders = rows.backends.values().map(|row| world.path(row.name.as_str()));
    let mut files: Vec<_> = folders.flat_map(|folder| stored_attempts(&folder)).collect();
    files.retain(|(blob, _)| *blob == key.blob);
    (files.len() == 2).then_some(())?;
    for ((_, path), position) in files.iter().zip([1_000, 68_000]) {
        replica::damage(path, position);
    }
    world.check();
    scrub_all(world);
    // Earlier states would refer to the damaged files.
    super::operators::wait_a_month(world);
    assert!(files.iter().all(|(_, path)| replica::read(path).is_none()));
    world.coverage.events.insert(Event::Merged);
    Some(())
}

/// Damages one shard of an encoded blob. Reads must decode around it, and the scrub must lead to its reconstruction.
pub(super) fn corrupt_shard(world: &mut World) -> Option<()> {
    heal(world);
    world.allow_class_moves();
    // A restore may have brought back a shard that was damaged earlier.
    scrub_all(world);
    let mut blobs = Vec::from_iter(Rows::read(&world.node().view()).unwrap().blobs);
    blobs.retain(|(_, row)| is_encoded(row));
    // Blob ids are random.
    blobs.sort_by_key(|(_, row)| row.content.as_ref().map(|content| content.stored));
    let (key, mut row) = world.rng.choice(blobs)?;
    row.replicas
        .retain(|replica| replica.state == ReplicaState::Present);
    let damaged = world.rng.choice(row.replicas)?;
    for path in shard_files(world, key.blob, &damaged) {
        flip_bit(world, &path);
    }
    world.check();
    scrub_all(world);
    let row = queries::blob(&world.node().view(), key.blob).unwrap()?;
    assert!(is_encoded(&row) && !row.replicas.contains(&damaged), "{row:?}");
    world.coverage.events.insert(Event::Reconstructed);
    Some(())
}

/// The attempts on a shard's backend that have its checksum.
pub(super) fn shard_files(world: &World, blob: BlobId, replica: &Replica) -> Vec<PathBuf> {
    let view = world.node().view();
    let backend = queries::backend(&view, replica.backend).unwrap().unwrap();
    let crc = replica.shard.unwrap().crc.0;
    let mut files = stored_attempts(&world.path(backend.name.as_str()));
    files.retain(|(found, path)| *found == blob && Crc64Nvme::of(&replica::read(path).unwrap()) == crc);
    files.into_iter().map(|(_, path)| path).collect()
}

fn scrub_all(world: &mut World) {
    run_scrub(world);
    world.settle();
}

/// Checks two batches.
pub(super) fn run_scrub(world: &mut World) {
    for _ in 0..2 {
        world.admin("jobs run scrub");
        world.node().run_job("scrub");
    }
}

fn flip_bit(world: &mut World, path: &Path) {
    let length = replica::read(path).unwrap().len();
    replica::damage(path, world.rng.usize(..length));
}
