//! Damaged bytes, which clients meet, or which stay unnoticed while another fault comes and goes.

use std::time::Duration;

use raft_machine::invariants::World as Rows;
use raft_machine::queries;
use raft_types::BlobId;
use raft_types::records::ReplicaState;

use super::super::sim;
use super::super::world::World;
use super::faults::{await_calm, can_write, interrupt_for};
use super::requests::{PATIENCE, admin, fail, read, retry, write};
use super::worlds::BULK;

const LENGTH: usize = 70_000;
/// Enough that one of them probably picks the damaged replica.
const READS: usize = 6;

/// Damages one of two replicas. The scrub must find it before the action ends, because until then status cannot be true.
pub(super) fn corrupt_replica(world: &mut World) -> Option<()> {
    let shape = world.timed.shape;
    // The scrub would spend a budget.
    (!shape.has_budget && shape.factor() > 1).then_some(())?;
    await_calm(world);
    can_write(world).then_some(())?;
    let target = format!("/{BULK}/damaged");
    let body = node_storage::testing::bytes(world.rng.u64(..), LENGTH);
    let before = Rows::read(&world.node().view()).unwrap().blobs;
    write(world, &target, &[], Some(&body[..]));
    let mut added = Rows::read(&world.node().view()).unwrap().blobs;
    added.retain(|key, _| !before.contains_key(key));
    // Otherwise a write with an unknown outcome has landed too.
    (added.len() == 1).then_some(())?;
    let blob = added.keys().next()?.blob;
    let intact = holders(world, blob).intact;
    (intact.len() > 1).then_some(())?;
    let store = world.rng.choice(intact)?;
    let position = world.rng.usize(..LENGTH);
    world.note(&format!("damage byte {position} of {blob:?} on store {store}"));
    world.timed.stores[store].damage(world, blob, position);
    sim::reach("replica damaged");
    // The other replica is intact, so nothing excuses a failed read.
    if position.is_multiple_of(2) {
        for _ in 0..READS {
            read(world, 1, &target);
        }
    }

    let minutes = world.rng.u64(..120);
    interrupt_for(world, Duration::from_mins(minutes));
    let found = holders(world, blob);
    if found.damaged.iter().any(|other| *other != store) {
        fail(
            world,
            1,
            "damage spreads to another replica",
            &format!("{blob:?}: {found:?}"),
        );
    }
    let is_detected = |world: &mut World| {
        admin(world, "jobs run scrub").ok()?;
        holders(world, blob).damaged.is_empty().then_some(())
    };
    if retry(world, PATIENCE, is_detected).is_none() {
        fail(
            world,
            3,
            "the scrub misses a damaged replica",
            &format!("{blob:?}: {found:?}"),
        );
    }
    read(world, 1, &target);
    Some(())
}

/// The stores on which the metadata lists a replica as present.
#[derive(Debug, Default)]
struct Holders {
    intact: Vec<usize>,
    damaged: Vec<usize>,
}

fn holders(world: &World, blob: BlobId) -> Holders {
    let view = world.node().view();
    let row = queries::blob(&view, blob).unwrap().unwrap();
    let stores = &world.timed.stores;
    let mut holders = Holders::default();
    for replica in row
        .replicas
        .iter()
        .filter(|replica| replica.state == ReplicaState::Present)
    {
        let backend = queries::backend(&view, replica.backend).unwrap().unwrap();
        let store = stores
            .iter()
            .position(|store| store.name == backend.name.as_str())
            .unwrap();
        let expected = replica.crc(row.content.as_ref().unwrap()).0;
        if stores[store].checksums(world, blob).contains(&expected) {
            holders.intact.push(store);
        } else {
            holders.damaged.push(store);
        }
    }
    holders
}
