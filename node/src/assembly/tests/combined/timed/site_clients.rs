//! The work of clients and operators at whichever site is the primary.

use std::time::Duration;

use node_storage::objects::alias::time_alias;
use raft_types::MillisUtc;

use super::super::model::digest;
use super::super::world::{DAY, OWNER, SECRET, World};
use super::super::{sim, standby};
use super::access::User;
use super::faults::{can_write, end_faults};
use super::site_oracle::{Removed, await_object, check_history};
use super::site_requests::Site;
use super::tasks::VERSIONING;
use super::time::{after, mark};
use super::worlds::PLAIN;

/// The protected window at a standby.
pub(super) const HISTORY_DAYS: u32 = 7;
const WRITES_DURING_SWITCH: u64 = 12;

pub(super) fn any_bucket(world: &mut World) -> String {
    world.rng.choice(&world.timed.sites.buckets).unwrap().clone()
}

pub(super) fn create_bucket(world: &mut World, site: Site, is_versioned: bool) -> String {
    let bucket = world.new_name("site");
    site.insist(world, &format!("PUT /{bucket}"), b"");
    if is_versioned {
        site.insist(world, &format!("PUT /{bucket}?versioning"), VERSIONING);
    }
    world.timed.sites.buckets.push(bucket.clone());
    put(world, site, &format!("/{bucket}/item0"));
    bucket
}

pub(super) fn put(world: &mut World, site: Site, target: &str) -> Vec<u8> {
    let body = world.new_text(500);
    let response = site.write(world, target, Some(&body));
    world.timed.sites.record_put(target, &body, &response);
    body
}

fn destroy(world: &mut World, site: Site, version: &str) {
    site.insist(world, &format!("DELETE {version}"), b"");
    if let Some(content) = world.timed.sites.versions.get_mut(version) {
        *content = None;
    }
}

/// Overwrites the key first, so that its current version is known.
fn prune_version(world: &mut World, site: Site) -> Option<()> {
    let version = world.rng.choice(world.timed.sites.versions.keys())?.clone();
    let target = version.split_once('?')?.0;
    if world.timed.sites.tagged.as_deref() == Some(target) {
        return None;
    }
    put(world, site, target);
    destroy(world, site, &version);
    Some(())
}

pub(super) fn create_user(world: &mut World, site: Site) -> Option<()> {
    let name = world.new_name("user");
    site.admin(world, &format!("users create {name} --buckets {PLAIN}"))
        .ok()?;
    let created = site.admin(world, &format!("access-keys create {name}")).ok()?;
    world.timed.sites.users.push(User::with_key(name, &created));
    Some(())
}

/// After a failure, nothing is expected of the user.
pub(super) fn revoke_user(world: &mut World, site: Site) -> Option<()> {
    let index = world.rng.choice(0..world.timed.sites.users.len())?;
    let user = world.timed.sites.users.remove(index);
    let words = match world.rng.u8(..4) {
        0 => format!("users disable {}", user.name),
        1 => format!("users delete {} --yes", user.name),
        _ => format!("access-keys delete {} --yes", user.key),
    };
    site.admin(world, &words).ok()?;
    world.timed.revoked.push(user);
    Some(())
}

/// Makes changes of each kind that follows, and does not wait for the other site.
pub(super) fn work(world: &mut World, site: Site) {
    for _ in 0..world.rng.u8(2..8) {
        let bucket = any_bucket(world);
        let target = format!("/{bucket}/item{}", world.rng.u8(..3));
        if world.rng.u8(..4) == 0 {
            site.write(world, &target, None);
        } else {
            put(world, site, &target);
        }
    }
    if !world.timed.shape.has_site_pair {
        return;
    }
    if world.rng.bool() {
        prune_version(world, site);
    }
    if world.rng.u8(..4) == 0 {
        let is_versioned = world.rng.bool();
        create_bucket(world, site, is_versioned);
    }
    if world.rng.bool() {
        revoke_user(world, site);
        create_user(world, site);
    }
}

pub(super) fn work_at_primary(world: &mut World) -> Option<()> {
    can_write(world).then(|| work(world, Site::First))
}

/// Calls `event` while writes arrive for some seconds. The site may refuse them.
pub(super) fn during_writes<T>(world: &mut World, site: Site, event: impl FnOnce(&mut World) -> T) -> T {
    let bucket = any_bucket(world);
    let pause = world.rng.u64(10..500);
    let mut writes = Vec::new();
    for index in 0..WRITES_DURING_SWITCH {
        let target = format!("/{bucket}/late{index}");
        let body = world.new_text(500);
        let delay = Duration::from_millis(index * pause);
        let line = format!("PUT {target}");
        let task = site.with(world, |world| {
            world.node().begin_after(delay, (OWNER, SECRET), &line, &body)
        });
        writes.push((target, body, task));
    }
    let result = event(world);
    for (target, body, task) in writes {
        match sim::finish(task) {
            Some(response) if response.status < 300 => {
                world.timed.oracle.set(&target, Some(&body));
                world.timed.sites.record_put(&target, &body, &response);
            }
            Some(response) if response.status < 500 => {}
            _ => world.timed.oracle.begin_write(&target, Some(&body)),
        }
    }
    result
}

pub(super) fn reconnect(world: &mut World) {
    end_faults(world);
    standby::mend_link(world);
}

/// Removes a delete marker that may have reached the standby. The next switch, or the end, checks the result.
pub(super) fn undo_delete(world: &mut World) -> Option<()> {
    let bucket = world.timed.mirrored.clone()?;
    reconnect(world);
    let key = world.new_name("undone");
    let target = format!("/{bucket}/{key}");
    let body = put(world, Site::First, &target);
    await_object(world, Site::Second, &target);
    Site::First.write(world, &target, None);
    if world.rng.u8(..4) > 0 {
        await_object(world, Site::Second, &target);
    }
    if world.rng.bool() {
        standby::cut_link_after(world, 0);
    }
    for marker in Site::First.list(world, &bucket, &key, "DeleteMarker") {
        destroy(world, Site::First, &marker);
    }
    world.timed.oracle.set(&target, Some(&body));
    Some(())
}

pub(super) fn remove_replicated(world: &mut World) -> Option<()> {
    world.timed.shape.has_site_pair.then_some(())?;
    reconnect(world);
    remove_into_history(world, Site::First);
    Some(())
}

/// Destroys or overwrites an object that the standby has.
pub(super) fn remove_into_history(world: &mut World, primary: Site) {
    remove_shared_object(world, primary, true);
}

/// Returns a bucket that has lost a version at the standby. An overwrite would take none from a versioned bucket.
pub(super) fn destroy_into_history(world: &mut World, primary: Site) -> String {
    remove_shared_object(world, primary, false)
}

fn remove_shared_object(world: &mut World, primary: Site, may_overwrite: bool) -> String {
    let standby = primary.other();
    let bucket = any_bucket(world);
    let key = world.new_name("removed");
    let target = format!("/{bucket}/{key}");
    let body = put(world, primary, &target);
    await_object(world, standby, &target);
    expect_in_history(world, standby, &bucket, &key, &body);
    if may_overwrite && world.rng.u8(..3) == 0 {
        put(world, primary, &target);
    } else {
        destroy_key(world, primary, &bucket, &key);
    }
    await_object(world, standby, &target);
    check_history(world);
    // A noncurrent version is not in the history, so it does not make the window outlast a promotion. Each switch
    // reads it by its id.
    if world.timed.sites.has_version(&target, &body) {
        let suffix = format!("/{key}");
        let expected = &mut world.timed.sites.removed;
        expected.retain(|removed| !removed.target.ends_with(&suffix));
        sim::reach("overwritten version kept at the standby");
    }
    bucket
}

/// The standby has this object now, and must keep it for its window, whatever the primary does.
pub(super) fn expect_in_history(world: &mut World, standby: Site, bucket: &str, key: &str, body: &[u8]) {
    let id = standby.with(world, |world| world.bucket_id(bucket));
    let alias = time_alias(id, &bucket.parse().unwrap(), MillisUtc(mark()));
    world.timed.sites.removed.push(Removed {
        site: standby,
        target: format!("/{alias}/{key}"),
        digest: digest(body),
        until: after(DAY * HISTORY_DAYS - DAY / 24),
    });
}

pub(super) fn destroy_key(world: &mut World, site: Site, bucket: &str, key: &str) {
    for version in site.list(world, bucket, key, "Version") {
        destroy(world, site, &version);
    }
    world.timed.oracle.set(&format!("/{bucket}/{key}"), None);
}
