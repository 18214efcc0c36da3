//! Tasks from the manual, each with the postcondition of promise 3.

use node_storage::objects::alias::{snapshot_alias, time_alias};
use raft_machine::invariants::World as Rows;
use raft_types::MillisUtc;
use raft_types::records::{BackendState, ReplicaState};
use serde_json::Value;

use super::super::node::elements;
use super::super::sim;
use super::super::world::{DAY, World};
use super::churn::put_and_read;
use super::faults::{await_service, can_write, end_faults, interrupt};
use super::promises::{is_public, read_everything, run_remedies};
use super::requests::{
    PATIENCE, admin, attempt, fail, insist, read, require, retry, send, write, write_small,
};
use super::time::{after, mark, timestamp};
use super::worlds::{GUARDED, KEPT_DAYS};
use super::{SECOND, excuses};

pub(super) const VERSIONING: &[u8] =
    b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
const WEBSITE: &[u8] = b"<WebsiteConfiguration><IndexDocument><Suffix>index.html</Suffix></IndexDocument></WebsiteConfiguration>";
const PUBLIC_POLICY: &str = r#"{"Version":"2012-10-17","Statement":[
    {"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::NAME/*"}]}"#;

pub(super) fn new_bucket(world: &mut World) -> Option<String> {
    can_write(world).then_some(())?;
    let bucket = world.new_name("task");
    insist(world, &format!("PUT /{bucket}"), &[], b"");
    Some(bucket)
}

/// A fault or a lack of space excuses a failure, which may leave the bucket in any state.
fn restore(world: &mut World, bucket: &str, words: &str) -> Option<Value> {
    if world.timed.faults.is_empty() && !world.timed.shape.is_tight {
        return Some(require(world, words));
    }
    let began = sim::now();
    let report = admin(world, words);
    if let Err(error) = &report {
        excuses::failed_command(world, began, &format!("{words}: {error}"));
        world.timed.oracle.forget_bucket(bucket);
    }
    report.ok()
}

fn expect(world: &mut World, target: &str, body: Option<&[u8]>) {
    world.timed.oracle.set(target, body);
    read(world, 3, target);
}

pub(super) fn keep_snapshot(world: &mut World) -> Option<()> {
    can_write(world).then_some(())?;
    let name = world.new_name("kept");
    let target = format!("/{GUARDED}/{name}");
    let body = write_small(world, &target);
    let days = KEPT_DAYS + 5;
    let until = after(DAY * days);
    attempt(
        world,
        &format!("snapshots create {GUARDED} {name} --expires {days}d"),
    )?;
    write(world, &target, &[], None);
    let alias = snapshot_alias(
        world.timed.guarded?,
        &GUARDED.parse().unwrap(),
        &name.parse().unwrap(),
    );
    let kept = format!("/{alias}/{name}");
    world.timed.oracle.keep(&kept, &body, until);
    read(world, 3, &kept);
    Some(())
}

pub(super) fn delete_protected(world: &mut World) -> Option<()> {
    can_write(world).then_some(())?;
    let key = world.new_name("protected");
    let target = format!("/{GUARDED}/{key}");
    let body = write_small(world, &target);
    let time = mark();
    let until = after(DAY * KEPT_DAYS);
    write(world, &target, &[], None);
    let alias = time_alias(world.timed.guarded?, &GUARDED.parse().unwrap(), MillisUtc(time));
    world.timed.oracle.keep(&format!("/{alias}/{key}"), &body, until);
    Some(())
}

pub(super) fn return_to_snapshot(world: &mut World) -> Option<()> {
    let bucket = new_bucket(world)?;
    let old = format!("/{bucket}/old");
    let new = format!("/{bucket}/new");
    let body = write_small(world, &old);
    attempt(world, &format!("snapshots create {bucket} good --expires 1d"))?;
    write_small(world, &old);
    write_small(world, &new);
    mark();
    restore(
        world,
        &bucket,
        &format!("snapshots restore {bucket} good --remove-new --yes"),
    )?;
    expect(world, &old, Some(&body));
    expect(world, &new, None);
    Some(())
}

fn version_ids(world: &mut World, bucket: &str) -> Vec<String> {
    let listing = insist(world, &format!("GET /{bucket}?versions"), &[], b"");
    elements(listing.text(), "VersionId")
}

/// Every destroyed version must return, or be counted as left out.
pub(super) fn undelete_objects(world: &mut World) -> Option<()> {
    let bucket = new_bucket(world)?;
    if world.rng.bool() {
        insist(world, &format!("PUT /{bucket}?versioning"), &[], VERSIONING);
    }
    let target = format!("/{bucket}/key");
    write_small(world, &target);
    let body = write_small(world, &target);
    let before = timestamp(mark());
    let destroyed = version_ids(world, &bucket);
    for id in &destroyed {
        insist(world, &format!("DELETE {target}?versionId={id}"), &[], b"");
    }
    mark();
    let report = restore(world, &bucket, &format!("undelete {bucket} --at {before} --yes"))?;
    expect(world, &target, Some(&body));
    let left_out = report["noncurrent_left_out"].as_u64().unwrap() as usize;
    if version_ids(world, &bucket).len() + left_out < destroyed.len() {
        fail(world, 3, "undelete omits versions silently", &report.to_string());
    }
    Some(())
}

/// The bucket must return as it was, or the command must warn of the difference.
pub(super) fn undelete_bucket(world: &mut World) -> Option<()> {
    let bucket = new_bucket(world)?;
    let target = format!("/{bucket}/private");
    let body = write_small(world, &target);
    let had_website = world.rng.bool();
    if had_website {
        insist(world, &format!("PUT /{bucket}?website"), &[], WEBSITE);
    }
    let before = timestamp(mark());
    write(world, &target, &[], None);
    if world.rng.bool() {
        insist(world, &format!("DELETE /{bucket}?publicAccessBlock"), &[], b"");
        let policy = PUBLIC_POLICY.replace("NAME", &bucket);
        insist(world, &format!("PUT /{bucket}?policy"), &[], policy.as_bytes());
    }
    insist(world, &format!("DELETE /{bucket}"), &[], b"");
    mark();
    let report = restore(world, &bucket, &format!("undelete {bucket} --at {before} --yes"))?;
    expect(world, &target, Some(&body));
    let warnings = report["warnings"].to_string();
    let website = send(world, &format!("GET /{bucket}?website"), &[], b"");
    if had_website && website.is_some_and(|response| response.status == 404) && !warnings.contains("website")
    {
        fail(world, 3, "undelete drops a website silently", &warnings);
    }
    let remedy = format!("buckets block-public-access {bucket}");
    if warnings.contains(&remedy) {
        restore(world, &bucket, &remedy)?;
    }
    if is_public(world, &target) {
        fail(world, 1, "undelete publishes a private object", &warnings);
    }
    Some(())
}

/// Empties a backend while clients write, and puts it back into use.
pub(super) fn drain_backend(world: &mut World) -> Option<()> {
    let shape = world.timed.shape;
    let needed = if shape.has_coding { 4 } else { 2 };
    (!shape.is_tight && shape.disks > needed).then_some(())?;
    end_faults(world);
    let store = world.rng.usize(..world.timed.stores.len());
    let name = world.timed.stores[store].name.clone();
    attempt(world, &format!("backends drain {name} --detach"))?;
    interrupt(world);
    put_and_read(world);
    let is_empty = |world: &mut World| {
        let rows = Rows::read(&world.node().view()).unwrap();
        let (key, _) = rows
            .backends
            .iter()
            .find(|(_, row)| row.name.as_str() == name && row.state != BackendState::Removed)?;
        // A moved replica stays listed as garbage for `garbage.min_age`.
        let is_used = rows
            .blobs
            .values()
            .flat_map(|blob| &blob.replicas)
            .any(|replica| replica.backend == key.backend && replica.state != ReplicaState::Removing);
        (!is_used).then_some(())
    };
    if retry(world, SECOND * 20, is_empty).is_none() {
        run_remedies(world);
        if retry(world, PATIENCE, is_empty).is_none() {
            fail(world, 3, "a drain does not finish", &name);
        }
    }
    read_everything(world, 3);
    require(world, &format!("backends cancel {name}"));
    Some(())
}

/// Every node loses its metadata after a clean stop, so the automatic backup must have every change.
pub(super) fn restore_backup(world: &mut World) -> Option<()> {
    let shape = world.timed.shape;
    // Full backends may refuse the last backup, and no node counts what an offline command downloads.
    (!shape.is_tight && !shape.has_budget && !shape.has_second_site).then_some(())?;
    end_faults(world);
    put_and_read(world);
    world.node().back_up();
    world.lose_metadata();
    if let Err(report) = world.offline("restore") {
        // `fail` needs a node.
        panic!("promise 1: the backup cannot be restored\nin {shape:?}\n{report}");
    }
    world.start();
    world.timed.excuses.allow_failures("a restore", excuses::RECOVERY);
    await_service(world);
    read_everything(world, 3);
    require(world, "jobs held --resume --yes");
    world.end_quarantines();
    Some(())
}
