//! What a rebuild and a restore know of versions and of copies by reference.

use api_s3::port::Versioning::{Enabled, Suspended};

use super::*;

/// The bucket's versioning state, and every version's ETag and whether it is the version `null`.
fn history(world: &World) -> impl PartialEq + std::fmt::Debug + use<> {
    let rows = world.rows();
    let states: Vec<_> = rows.buckets.values().map(|bucket| bucket.versioning).collect();
    let versions: Vec<_> = rows
        .objects()
        .map(|(_, object)| (object.etag, object.is_null))
        .collect();
    (states, versions)
}

#[tokio::test]
async fn versions_return_in_order_without_a_backup() {
    for (encrypted, suspend) in [(true, false), (false, false), (true, true)] {
        let site = Site::new(Options {
            encrypted,
            ..Options::default()
        })
        .await;
        // The keyring is written now, and says that the bucket is unversioned.
        for (key, seed) in [("key", 0), ("key", 1), ("unversioned", 2), ("unversioned", 3)] {
            site.put(key, seed).await;
        }
        site.old.set_versioning(Enabled).await;
        for seed in 4..8 {
            site.put("key", seed).await;
        }
        if suspend {
            site.old.set_versioning(Suspended).await;
            site.put("key", 8).await;
        }
        let before = history(&site.old);
        assert_eq!(site.old.rows().objects().count(), 6);
        let world = site.rebuild().await;
        assert_eq!(history(&world), before);
        finish(world).await;
    }
}

#[tokio::test]
async fn versions_and_delete_markers_survive_a_backup() {
    let mut site = Site::new(Options::default()).await;
    site.old.set_versioning(Enabled).await;
    for (key, seed) in [("key", 1), ("key", 2), ("deleted", 3)] {
        site.put(key, seed).await;
    }
    site.old.delete("deleted").await.unwrap();
    site.back_up().await;
    let (_, backup) = site.backup.as_ref().unwrap();
    let at_backup = site.old.rows();
    let restored = site
        .old
        .next_life(&mut backup.as_slice(), 1, Options::default())
        .await;
    assert_eq!(
        (restored.rows().current, restored.rows().versions),
        (at_backup.current, at_backup.versions)
    );
    restored.shutdown().await;
}

#[tokio::test]
async fn later_versions_are_added_to_those_of_the_backup() {
    let mut site = Site::new(Options::default()).await;
    site.old.set_versioning(Enabled).await;
    for (key, seed) in [("key", 1), ("key", 2), ("deleted", 3)] {
        site.put(key, seed).await;
    }
    let marker = site.old.delete("deleted").await.unwrap().marker;
    site.back_up().await;
    site.put("key", 4).await;
    let before = history(&site.old);
    let world = site.rebuild().await;
    assert_eq!(history(&world), before);
    assert_eq!(
        world.get("deleted").await,
        Err(api_s3::port::Error::NoSuchKey { marker })
    );
    assert_eq!(found(&world, FindingKind::Restored), ["deleted", "key", "key"]);
    finish(world).await;
}

#[tokio::test]
async fn copied_object_returns_from_backup_or_under_source_key() {
    let mut site = Site::new(Options::default()).await;
    site.put("replaced", 1).await;
    site.old.copy_object("replaced", "backed-up").await;
    site.back_up().await;
    site.put("replaced", 2).await;
    site.put("moved", 3).await;
    site.old.copy_object("moved", "unknown").await;
    site.old.delete("moved").await.unwrap();
    site.old.settle().await;
    let world = site.rebuild().await;
    for (key, seed) in [("backed-up", 1), ("replaced", 2), ("moved", 3)] {
        assert_holds(&world, key, seed).await;
    }
    assert_absent(&world, "unknown").await;
    finish(world).await;
}
