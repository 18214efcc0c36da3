//! Rebuilds with keyrings of several incarnations on one backend.

use node_storage::keys::{KeyringName, keyring_folder};
use raft_types::IncarnationCounter;

use super::*;

/// The incarnation of each keyring on the first backend.
fn keyring_lives(world: &World) -> Vec<u64> {
    let folder = keyring_folder(&KeyPrefix::root()).unwrap();
    let keys = world.backends[0].memory.keys();
    let mut incarnations: Vec<_> = keys
        .iter()
        .filter_map(|key| KeyringName::parse(&folder, key))
        .map(|name| name.incarnation)
        .collect();
    incarnations.sort_unstable();
    incarnations
}

/// Destroys the key of the bucket, and leaves the bytes of its only object.
async fn shred(world: &World) {
    world.delete("key").await.unwrap();
    world.delete_bucket().await.unwrap();
    world.keys.keep_keyring().await.unwrap();
}

/// A second incarnation whose keyring cannot decrypt the first one's data.
async fn second_life_without_the_key() -> Site {
    let mut site = Site::new(Options::default()).await;
    // Only its owner deletes a bucket.
    let buckets = queries::buckets_after(&site.old.metadata.local(), None, 1).unwrap();
    site.choices.owners = buckets
        .into_iter()
        .map(|(_, bucket)| (bucket.name, bucket.owner))
        .collect();
    site.put("key", 1).await;
    let overtaken = ".holdfast/keyring/00000001-0000000000000000";
    site.old.backends[0].memory.plant(overtaken, bytes(1, 10));
    let world = site.rebuild().await;
    accept(&world).await;
    shred(&world).await;
    assert_eq!(keyring_lives(&world), [1, 2]);
    Site::of(world, Options::default())
}

#[tokio::test]
async fn the_keyring_of_a_life_in_quarantine_opens_what_the_newest_does_not() {
    let mut site = Box::pin(second_life_without_the_key()).await;
    site.choices.keyring_of = Some(1);
    site.back_up().await;
    assert!(matches!(
        site.run().await,
        Err(RebuildError::BackupAfterKeyring(1))
    ));
    site.backup = None;
    let world = site.rebuild().await;
    assert_holds(&world, "key", 1).await;
    finish(world).await;
}

#[tokio::test]
async fn the_keyring_of_a_life_goes_with_its_quarantine() {
    let mut site = Box::pin(second_life_without_the_key()).await;
    let end = Command::EndQuarantine(EndQuarantine {
        incarnation: IncarnationCounter::FIRST,
    });
    assert_eq!(site.old.metadata.execute(end).await, Ok(Outcome::Done));
    site.old.keys.keep_keyring().await.unwrap();
    assert_eq!(keyring_lives(&site.old), [2]);
    site.choices.keyring_of = Some(1);
    assert!(matches!(site.run().await, Err(RebuildError::NoKeyringOf(1))));
    site.old.shutdown().await;
}

/// A second incarnation with a key from its backup that the keyring on the backends has lost.
async fn second_life_with_a_destroyed_key() -> Site {
    let mut site = Site::new(Options::default()).await;
    site.put("key", 1).await;
    site.old.keys.keep_keyring().await.unwrap();
    site.back_up().await;
    shred(&site.old).await;
    let world = site.rebuild().await;
    accept(&world).await;
    Site::of(world, Options::default())
}

#[tokio::test]
async fn a_keyring_that_an_earlier_life_recorded_is_written_anew() {
    let site = Box::pin(second_life_with_a_destroyed_key()).await;
    site.old.keys.keep_keyring().await.unwrap();
    let world = site.rebuild().await;
    assert_holds(&world, "key", 1).await;
    finish(world).await;
}

#[tokio::test]
async fn the_first_write_of_a_life_waits_for_its_keyring() {
    let site = Box::pin(second_life_with_a_destroyed_key()).await;
    site.put("new", 2).await;
    let world = site.rebuild().await;
    assert_holds(&world, "new", 2).await;
    finish(world).await;
}

#[tokio::test]
async fn rebuild_applies_a_keyring_delta() {
    let site = Site::new(Options::default()).await;
    let buckets = site.old.create_buckets("a", 256).await;
    site.put("key", 1).await;
    site.old.keys.restore_keyring().await.unwrap();
    site.old.keys.rotate(buckets[0]).await.unwrap();
    assert_eq!(keyring_lives(&site.old), [1, 1]);
    let world = site.rebuild().await;
    assert_holds(&world, "key", 1).await;
    assert_eq!(
        queries::bucket_keys(&world.metadata.local(), None).unwrap().len(),
        2
    );
    accept(&world).await;
    world.keys.keep_keyring().await.unwrap();
    assert_eq!(keyring_lives(&world), [1, 1, 2], "quarantine keeps both objects");
    finish(world).await;
}

/// The full keyring has the key of the object `old`, and the delta that of another bucket.
async fn site_with_delta() -> (Site, [KeyringName; 2]) {
    let site = Site::new(Options::default()).await;
    let buckets = site.old.create_buckets("a", 256).await;
    site.put("old", 1).await;
    site.old.keys.restore_keyring().await.unwrap();
    site.old.keys.rotate(buckets[0]).await.unwrap();
    let folder = keyring_folder(&KeyPrefix::root()).unwrap();
    let keys = site.old.backends[0].memory.keys();
    let mut names: Vec<_> = keys
        .iter()
        .filter_map(|key| KeyringName::parse(&folder, key))
        .collect();
    names.sort_unstable();
    (site, names.try_into().unwrap())
}

fn corrupt(site: &Site, name: KeyringName) {
    let memory = &site.old.backends[0].memory;
    memory.plant(&format!(".holdfast/keyring/{name}"), bytes(1, 100));
}

#[tokio::test]
async fn quarantine_keeps_every_base_of_a_delta() {
    let (site, [_, delta]) = Box::pin(site_with_delta()).await;
    corrupt(&site, KeyringName { since: None, ..delta });
    let world = site.rebuild().await;
    assert!(found(&world, FindingKind::Unreadable).is_empty());
    accept(&world).await;
    world.keys.keep_keyring().await.unwrap();
    assert_eq!(keyring_lives(&world), [1, 1, 1, 2]);
    finish(world).await;
}

#[tokio::test]
async fn corrupt_delta_loses_only_its_own_keys() {
    let (site, [_, delta]) = Box::pin(site_with_delta()).await;
    corrupt(&site, delta);
    let world = site.rebuild().await;
    assert_holds(&world, "old", 1).await;
    assert_eq!(found(&world, FindingKind::Unreadable).len(), 1);
    finish(world).await;
}

#[tokio::test]
async fn corrupt_base_loses_only_its_own_keys() {
    let (site, [base, _]) = Box::pin(site_with_delta()).await;
    corrupt(&site, base);
    let world = site.rebuild().await;
    assert_eq!(world.rows().keys.len(), 1);
    assert_eq!(
        found(&world, FindingKind::Unreadable).len(),
        2,
        "the keyring and `old`"
    );
    world.shutdown().await;
}
