//! The place that a rebuild gives to a replicated version that has arrived after a newer one.

use raft_types::records::ObjectRecord;
use raft_types::replication::{Origin, ReplicationChange};
use raft_types::{ClusterId, ETag, MillisUtc, VersionId};

use super::replication::{BUCKET, demote, execute, replica_of};
use super::*;

const KEY: &str = "key";

async fn standby() -> Site {
    let site = Site::new(Options::default()).await;
    demote(&site).await;
    site
}

/// Receives the version that the other site has written at the time `seed`.
async fn receive(site: &Site, seed: u64) {
    let origin = Origin {
        time: MillisUtc(seed),
        cluster: ClusterId([9; 16]),
        version: VersionId {
            index: seed,
            ..VersionId::from_bytes([9; 16])
        },
    };
    let body = bytes(seed, LENGTH);
    let stored = site.old.put_replica(KEY, &body, replica_of(origin)).await;
    stored.unwrap();
}

/// All versions, oldest first.
fn versions(world: &World) -> Vec<ObjectRecord> {
    let rows = world.rows();
    let mut objects: Vec<_> = rows.objects().map(|(_, object)| object.clone()).collect();
    objects.sort_by_key(|object| object.version);
    objects
}

fn etags(world: &World) -> Vec<ETag> {
    versions(world).iter().map(|object| object.etag).collect()
}

/// The positions of the late replicas in [`versions`].
fn late_positions(world: &World) -> Vec<usize> {
    let versions = versions(world);
    (0..versions.len())
        .filter(|position| versions[*position].version.is_late())
        .collect()
}

async fn rebuild_in_same_order(site: Site) -> World {
    let before = etags(&site.old);
    let world = Box::pin(site.rebuild()).await;
    assert_eq!(etags(&world), before);
    world
}

/// Deletes the version at this position of [`versions`].
async fn delete_and_collect(site: &mut Site, position: usize) {
    let promote = Command::replication(BUCKET, ReplicationChange::Promote);
    execute(&site.old, promote).await;
    let mut kept = versions(&site.old);
    site.old.delete_version(KEY, &kept.remove(position)).await;
    assert_eq!(versions(&site.old), kept);
    site.old.settle().await;
}

/// A late replica between two local versions. The newer one began long before the older one was committed.
async fn between_overlapping_puts() -> Site {
    let site = Site::new(Options::default()).await;
    site.old.set_versioning(api_s3::port::Versioning::Enabled).await;
    let advance_log = || site.old.set_versioning(api_s3::port::Versioning::Enabled);
    let older = site.slow_put(KEY, 1, WriteConditions::default()).await;
    advance_log().await;
    let newer = site.slow_put(KEY, 3, WriteConditions::default()).await;
    advance_log().await;
    advance_log().await;
    older.await.unwrap();
    newer.await.unwrap();
    receive_above_oldest(&site).await;
    site
}

/// Receives a version that the other site has written directly after the oldest local one.
async fn receive_above_oldest(site: &Site) {
    demote(site).await;
    let older = versions(&site.old).remove(0);
    let origin = Origin {
        time: older.modified,
        cluster: site.old.identity.cluster,
        version: VersionId {
            position: older.version.position + 1,
            ..older.version
        },
    };
    let body = bytes(2, LENGTH);
    site.old
        .put_replica(KEY, &body, replica_of(origin))
        .await
        .unwrap();
    assert_eq!(late_positions(&site.old), [1]);
}

#[tokio::test]
async fn late_replica_returns_between_its_neighbours() {
    let site = standby().await;
    for seed in [1, 3, 4, 2] {
        receive(&site, seed).await;
    }
    assert_eq!(late_positions(&site.old), [1]);
    rebuild_in_same_order(site).await.shutdown().await;
}

#[tokio::test]
async fn late_replica_is_current_once_the_newer_version_is_collected() {
    let mut site = standby().await;
    for seed in [1, 3, 2] {
        receive(&site, seed).await;
    }
    delete_and_collect(&mut site, 2).await;
    let world = rebuild_in_same_order(site).await;
    assert_holds(&world, KEY, 2).await;
    world.shutdown().await;
}

#[tokio::test]
async fn late_replica_stays_beneath_the_remaining_newer_version() {
    let mut site = standby().await;
    for seed in [1, 3, 4, 2] {
        receive(&site, seed).await;
    }
    delete_and_collect(&mut site, 2).await;
    assert_eq!(late_positions(&site.old), [1]);
    rebuild_in_same_order(site).await.shutdown().await;
}

#[tokio::test]
async fn several_late_replicas_keep_their_order() {
    let site = standby().await;
    for seed in [1, 4, 6, 5, 3, 2] {
        receive(&site, seed).await;
    }
    assert_eq!(late_positions(&site.old), [1, 2, 4]);
    rebuild_in_same_order(site).await.shutdown().await;
}

#[tokio::test]
async fn late_replica_returns_between_overlapping_puts() {
    let site = Box::pin(between_overlapping_puts()).await;
    rebuild_in_same_order(site).await.shutdown().await;
}

#[tokio::test]
async fn late_replica_stays_beneath_a_put_that_overlapped_a_delete() {
    let site = Site::new(Options::default()).await;
    site.old.set_versioning(api_s3::port::Versioning::Enabled).await;
    site.put(KEY, 1).await;
    let current = site.slow_put(KEY, 3, WriteConditions::default()).await;
    site.old.set_versioning(api_s3::port::Versioning::Enabled).await;
    site.old.delete(KEY).await.unwrap();
    current.await.unwrap();
    receive_above_oldest(&site).await;
    let world = site.rebuild().await;
    assert_holds(&world, KEY, 3).await;
    world.shutdown().await;
}

#[tokio::test]
async fn late_replica_returns_above_a_version_that_was_copied_over_it() {
    let site = Site::new(Options::default()).await;
    site.old.set_versioning(api_s3::port::Versioning::Enabled).await;
    site.put(KEY, 1).await;
    site.old.copy_object(KEY, KEY).await;
    receive_above_oldest(&site).await;
    let before = etags(&site.old);
    // A copy by reference has no footer.
    let world = site.rebuild().await;
    assert_eq!(etags(&world), before[..2]);
    world.shutdown().await;
}

#[tokio::test]
async fn rewrites_keep_the_order() {
    for (rewritten, collects) in [(1..2, true), (0..3, true), (1..3, false)] {
        let mut site = Box::pin(between_overlapping_puts()).await;
        for object in versions(&site.old)[rewritten].iter().rev() {
            site.old.rewrite(KEY, object).await;
        }
        if collects {
            site.old.settle().await;
        }
        rebuild_in_same_order(site).await.shutdown().await;
    }
}

#[tokio::test]
async fn only_a_newer_version_of_the_backup_supersedes_a_late_replica() {
    let mut site = standby().await;
    receive(&site, 2).await;
    site.back_up().await;
    for seed in [4, 3, 1] {
        receive(&site, seed).await;
    }
    let before = etags(&site.old);
    let world = site.rebuild().await;
    assert_eq!(etags(&world), before[1..]);
    assert_eq!(found(&world, FindingKind::Superseded), [KEY]);
    world.shutdown().await;
}

/// The first rebuild gives the newer versions ids that their footers do not show.
#[tokio::test]
async fn late_replica_stays_beneath_rebuilt_versions() {
    let site = standby().await;
    receive(&site, 2).await;
    let next = site.old.blobs_of(KEY)[0];
    receive(&site, 3).await;
    let world = site.rebuild().await;
    accept(&world).await;
    world.keys.keep_keyring().await.unwrap();

    let mut site = Site::of(world, Options::default());
    demote(&site).await;
    receive(&site, 1).await;
    let mut expected = etags(&site.old);
    expected.remove(1);
    site.choices.skip.insert(next);
    let world = site.rebuild().await;
    assert_eq!(etags(&world), expected);
    assert_holds(&world, KEY, 3).await;
    world.shutdown().await;
}

#[tokio::test]
async fn late_replica_from_below_level_11_returns_beneath_all_versions() {
    let world = Box::pin(World::with_level(10, Options::default())).await;
    let site = Site::of(world, Options::default());
    demote(&site).await;
    for seed in [1, 3, 2] {
        receive(&site, seed).await;
    }
    let mut expected = etags(&site.old);
    expected.swap(0, 1);
    let world = site.rebuild().await;
    assert_eq!(etags(&world), expected);
    world.shutdown().await;
}

/// The rebuild orders 1,000 writes of a key at a time.
#[tokio::test]
async fn slow_late_replica_returns_above_a_thousand_versions() {
    let site = standby().await;
    for seed in (1..=1_001).chain([1_003, 1_002]) {
        receive(&site, seed).await;
    }
    assert_eq!(late_positions(&site.old), [1_001]);
    rebuild_in_same_order(site).await.shutdown().await;
}
