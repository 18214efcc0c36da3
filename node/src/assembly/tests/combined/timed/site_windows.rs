//! The history window of a site that was a standby for a while.

use super::super::sim;
use super::super::world::{DAY, World};
use super::SECOND;
use super::promises::run_remedies;
use super::requests::{PATIENCE, fail, retry};
use super::site_clients::{HISTORY_DAYS, destroy_into_history, put, reconnect};
use super::site_oracle::{await_object, check_history};
use super::site_requests::Site::{First, Second};
use super::sites::switch_to;
use super::time::pass;

/// Expiry can be behind the true time after the cluster was off.
const GRACE_DAYS: u32 = 10;

/// A bucket that has lost nothing gets its own window back at once, and another when its loss has had its protection.
pub(super) fn switch_and_regain_window(world: &mut World) -> Option<()> {
    world.timed.shape.has_site_pair.then_some(())?;
    reconnect(world);
    let intact = world.new_name("intact");
    First.insist(world, &format!("PUT /{intact}"), b"");
    switch_to(world, Second);
    let target = format!("/{intact}/item");
    put(world, Second, &target);
    await_object(world, First, &target);
    let pruned = destroy_into_history(world, Second);
    check_protected(world, &intact);
    switch_to(world, First);
    await_own_window(world, &intact);

    pass(world, DAY * (HISTORY_DAYS - 1));
    check_protected(world, &pruned);
    check_history(world);
    for _ in 0..=GRACE_DAYS {
        run_remedies(world);
        pass(world, DAY);
        sim::sleep(SECOND * 3);
        if has_own_window(world, &pruned) {
            break;
        }
    }
    await_own_window(world, &pruned);
    Some(())
}

/// These buckets follow the cluster's default.
fn has_own_window(world: &World, bucket: &str) -> bool {
    let record = world.history_of(bucket);
    !record.is_protected && u128::from(record.window_millis) == DAY.as_millis()
}

#[track_caller]
fn await_own_window(world: &mut World, bucket: &str) {
    if retry(world, PATIENCE, |world| {
        has_own_window(world, bucket).then_some(())
    })
    .is_none()
    {
        let detail = format!("{bucket}: {:?}", world.history_of(bucket));
        fail(world, 5, "a primary keeps the window of a standby", &detail);
    }
}

#[track_caller]
fn check_protected(world: &mut World, bucket: &str) {
    let record = world.history_of(bucket);
    if !record.is_protected || u128::from(record.window_millis) < (DAY * HISTORY_DAYS).as_millis() {
        fail(
            world,
            1,
            "a bucket lacks the pair's protected window",
            &format!("{bucket}: {record:?}"),
        );
    }
}
