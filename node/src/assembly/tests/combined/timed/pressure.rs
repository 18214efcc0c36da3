//! Clients that use up space and budgets.

use super::super::sim;
use super::super::world::{DAY, World};
use super::faults::{
    Fault, Impairment, await_calm, await_delayed_requests, can_write, end_faults, inject, sound_stores,
};
use super::promises::{budgeted_egress, read_everything, survivable};
use super::requests::{Pending, admin, any_node, fail, read, retry, write, write_small};
use super::tasks::new_bucket;
use super::time::{mark, pass, timestamp};
use super::worlds::{BULK, EGRESS_BUDGET, SCRATCH};
use super::{MIB, SECOND, disks};

const HALVED: &str = "a full backend halves the replicas of a write";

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

/// Another program fills one of two disks between their reports, so a write finds it full only when it sends the
/// bytes. Unprotected history must give way to the second replica before the write is acknowledged.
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
    let after = world.timed.stores[0].contents(world);
    if after.iter().all(|replica| before.contains(replica)) {
        fail(world, 1, HALVED, &target);
    }

    disks::remove_foreign_files(&folder);
    read_everything(world, 1);
    write(world, &target, &[], None);
    Some(())
}

/// Every backend but one is full. A write needs a second replica, and a refusal must name the cause.
pub(super) fn write_beside_full_backends(world: &mut World) -> Option<()> {
    const SIZE: usize = 100_000;
    (world.timed.shape.factor() > 1).then_some(())?;
    await_calm(world);
    can_write(world).then_some(())?;
    let node = any_node(world)?;
    let mut full = Vec::from_iter(0..world.timed.stores.len());
    full.remove(world.rng.usize(..full.len()));
    name_caps(world, true);
    for store in &full {
        inject(world, Fault::Backend(*store, Impairment::Full));
    }
    let held = |world: &World| {
        let contents = full
            .iter()
            .flat_map(|store| world.timed.stores[*store].contents(world));
        Vec::from_iter(contents.filter(|(_, size)| *size >= SIZE as u64))
    };

    // More refusals than open a circuit breaker.
    let target = format!("/{SCRATCH}/beside-full");
    for _ in 0..8 {
        let body = node_storage::testing::bytes(world.rng.u64(..), SIZE);
        let before = held(world);
        world.timed.oracle.begin_write(&target, Some(&body[..]));
        let put = Pending::begin(world, node, &format!("PUT {target}"), &[], &body);
        let Some(response) = put.finish(world) else {
            continue;
        };
        if response.status == 200 {
            world.timed.oracle.acknowledge(&target);
            if held(world).iter().all(|replica| before.contains(replica)) {
                fail(world, 1, HALVED, &target);
            }
        } else if response.status == 507 {
            let message = String::from_utf8_lossy(&response.body);
            if !message.contains("full, and a write needs space on 2 backends") {
                fail(world, 2, "a refusal does not name the full backends", &message);
            }
            sim::reach("full backend named");
        }
    }
    name_caps(world, false);
    end_faults(world);
    write(world, &target, &[], None);
    Some(())
}

fn name_caps(world: &World, names_cap: bool) {
    for provider in world
        .timed
        .stores
        .iter()
        .filter_map(|store| store.provider.as_ref())
    {
        provider.account.lock().names_cap = names_cap;
    }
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
