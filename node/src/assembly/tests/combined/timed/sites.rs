//! A bucket that is replicated to a second site.

use super::super::world::World;
use super::super::{clients, standby};
use super::churn::{during_requests, put_and_read};
use super::faults::end_faults;
use super::requests::{PATIENCE, compare, fail, require, retry};

pub(super) fn pair(world: &mut World) {
    if world.model.buckets.is_empty() {
        clients::create_bucket(world);
    }
    standby::replicate(world).unwrap();
    let bucket = world.any_bucket().unwrap();
    standby::set_peer_user(world, &bucket);
    world.timed.mirrored = Some(bucket);
}

/// The link stays cut until the next switch, or the end.
pub(super) fn cut_site_link(world: &mut World) -> Option<()> {
    world.standby.as_ref()?;
    during_requests(world, |world| standby::cut_link(world).unwrap());
    Some(())
}

/// A planned switch and back. Once `promote` succeeds, the second site must have every acknowledged write.
pub(super) fn switch_sites(world: &mut World) -> Option<()> {
    let bucket = world.timed.mirrored.clone()?;
    put_and_read(world);
    end_faults(world);
    standby::mend_link(world);
    require(world, &format!("buckets replication demote {bucket}"));
    change_role(world, "standby-data", "promote", &bucket);
    check_second_site(world, 3);
    change_role(world, "standby-data", "demote", &bucket);
    change_role(world, "data", "promote", &bucket);
    Some(())
}

fn change_role(world: &mut World, folder: &str, verb: &str, bucket: &str) {
    let line = format!(
        "holdfast admin --data-dir {} buckets replication {verb} {bucket}",
        world.path(folder).display()
    );
    world.note(&format!("{verb} at {folder}"));
    let mut refusal = String::new();
    let outcome = retry(world, PATIENCE, |_| {
        crate::cli::captured::run(&line)
            .map_err(|error| refusal = error)
            .ok()
    });
    if outcome.is_none() {
        fail(world, 5, "a planned switch does not finish", &refusal);
    }
}

pub(super) fn check_second_site(world: &mut World, promise: u8) {
    for target in world.timed.oracle.current_targets() {
        if target.split('/').nth(1) == world.timed.mirrored.as_deref() {
            world.note(&format!("read {target} at the second site"));
            let response = world.at_standby(|world| world.get(&target));
            compare(world, promise, &target, &response);
        }
    }
}
