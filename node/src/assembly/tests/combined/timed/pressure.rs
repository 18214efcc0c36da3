//! Clients that use up space and budgets.

use super::super::sim;
use super::super::world::{DAY, World};
use super::faults::{Fault, Impairment, await_delayed_requests, can_write, end_faults, inject, sound_stores};
use super::promises::{budgeted_egress, read_everything, survivable};
use super::requests::{PATIENCE, admin, fail, read, retry, write, write_small};
use super::tasks::new_bucket;
use super::time::{mark, pass, timestamp};
use super::worlds::{BULK, EGRESS_BUDGET, SCRATCH};
use super::{MIB, SECOND, disks};

fn write_large(world: &mut World, target: &str) {
    let body = node_storage::testing::bytes(world.rng.u64(..), MIB as usize);
    write(world, target, &[], Some(&body[..]));
}

/// Overwrites one key until its history must give way. A bucket that writes little must keep its own history.
pub(super) fn flood(world: &mut World) -> Option<()> {
    world.timed.shape.is_tight.then_some(())?;
    let bystander = new_bucket(world)?;
    let deleted = format!("/{bystander}/deleted");
    write_small(world, &deleted);
    let target = format!("/{BULK}/large");
    write_large(world, &target);
    let before = timestamp(mark());
    write(world, &deleted, &[], None);

    let stores = sound_stores(world);
    let capacity: u64 = stores
        .iter()
        .map(|store| world.timed.stores[*store].capacity)
        .sum();
    let replicas = world.timed.shape.factor().min(stores.len()) as u64;
    for _ in 0..capacity / replicas / MIB + 3 {
        write_large(world, &target);
        write_small(world, &format!("/{bystander}/heartbeat"));
    }
    read(world, 1, &target);
    write(world, &target, &[], None);

    if admin(world, &format!("undelete {BULK} --at {before} --dry-run")).is_err() {
        sim::reach("history evicted");
    }
    let preview = admin(world, &format!("undelete {bystander} --at {before} --dry-run"));
    if world.timed.faults.is_empty() && !preview.as_ref().is_ok_and(|preview| preview["restored"] == 1) {
        fail(
            world,
            1,
            "a bucket loses its history to another's writes",
            &format!("{preview:?}"),
        );
    }
    Some(())
}

/// Another program fills one of two disks between their reports, so a write ends with one replica. Unprotected history
/// must give way to the second replica within minutes.
pub(super) fn fill_disk_between_reports(world: &mut World) -> Option<()> {
    let shape = world.timed.shape;
    (shape.is_tight && shape.disks == 2 && shape.providers == 0).then_some(())?;
    let target = format!("/{BULK}/large");
    for _ in 0..4 {
        write_large(world, &target);
    }
    sim::sleep(SECOND * 90);

    let folder = world.path(&world.timed.stores[0].name);
    disks::fill_to_reserve(&folder);
    let before = world.timed.stores[0].contents(world);
    write_large(world, &target);
    let is_new = |replica: &_| !before.contains(replica);
    let has_new_replica = |world: &World| world.timed.stores[0].contents(world).iter().any(is_new);
    if !has_new_replica(world) {
        sim::reach("replica refused between reports");
    }
    if retry(world, PATIENCE, |world| has_new_replica(world).then_some(())).is_none() {
        fail(world, 5, "history keeps a live object from its replica", &target);
    }

    disks::remove_foreign_files(&folder);
    read_everything(world, 1);
    write(world, &target, &[], None);
    Some(())
}

/// Reads a month's egress budget from an object that also has a replica without a budget.
pub(super) fn read_hot_object(world: &mut World) -> Option<()> {
    world.timed.shape.has_budget.then_some(())?;
    end_faults(world);
    let target = format!("/{BULK}/large");
    write_large(world, &target);
    // A backend that was slow ranks last for a while. A request that spans the jump in time would renew that.
    await_delayed_requests(world);
    pass(world, DAY / 24);
    retry(world, SECOND * 30, |world| survivable(world, "backend"))?;
    let before = budgeted_egress(world);
    for _ in 0..EGRESS_BUDGET / MIB {
        read(world, 1, &target);
        sim::sleep(SECOND / 4);
    }
    let spent = budgeted_egress(world);
    if spent > before.max(EGRESS_BUDGET / 4 * 3) + 2 * MIB {
        fail(
            world,
            5,
            "reads spend a budget needlessly",
            &format!("from {before} to {spent} bytes"),
        );
    }
    write(world, &target, &[], None);
    Some(())
}

/// All backends are providers at their caps, so they refuse backups too. Deleting objects must make room.
pub(super) fn delete_at_cap(world: &mut World) -> Option<()> {
    (world.timed.shape.disks == 0).then_some(())?;
    end_faults(world);
    can_write(world).then_some(())?;
    let targets = [0, 1].map(|key| format!("/{SCRATCH}/large{key}"));
    for target in &targets {
        write_large(world, target);
    }
    for store in 0..world.timed.stores.len() {
        inject(world, Fault::Backend(store, Impairment::Full));
    }
    for target in &targets {
        write(world, target, &[], None);
    }
    sim::sleep(SECOND * 3);
    pass(world, DAY / 12);
    for _ in 0..3 {
        let body = node_storage::testing::bytes(world.rng.u64(..), 100_000);
        write(world, &format!("/{SCRATCH}/small"), &[], Some(&body[..]));
    }
    end_faults(world)
}
