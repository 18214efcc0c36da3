//! Tests that a new key costs work for its own bucket only.

use std::sync::Arc;

use node_backend::KeyPrefix;
use node_crypto::keys::{KeyringContents, StoredKeyring};
use raft_types::BucketId;

use super::delta::{self, MAX_DELTA_BUCKETS};
use super::{KeyringName, keyring_object};
use crate::testing::{World, bytes};

/// A full keyring with two keys, and a delta with the key of the default bucket.
async fn with_delta() -> (World, Vec<BucketId>) {
    let world = World::new().await;
    let buckets = world.create_buckets("a", MAX_DELTA_BUCKETS).await;
    world.keys.rotate(buckets[100]).await.unwrap();
    world.keys.rotate(buckets[200]).await.unwrap();
    world.keys.write_keyring().await.unwrap();
    world.put("k", &bytes(1, 100)).await.unwrap();
    world.keys.keep_keyring().await.unwrap();
    (world, buckets)
}

/// The keyring objects on the backend, oldest first.
fn stored(world: &World) -> Vec<KeyringContents> {
    let memory = &world.backends[0].memory;
    let folder = keyring_object::folder(&KeyPrefix::root()).unwrap();
    let mut found = Vec::new();
    for key in memory.keys() {
        if KeyringName::parse(&folder, &key).is_some() {
            let object = StoredKeyring::parse(&memory.bytes(&key).unwrap()).unwrap();
            found.push(object.claims().clone());
        }
    }
    found.sort_by_key(|contents| contents.revision);
    found
}

#[tokio::test]
async fn new_key_writes_and_unwraps_only_what_changed() {
    let (world, buckets) = with_delta().await;
    let before = world.keys.refresh().unwrap();
    world.keys.rotate(buckets[200]).await.unwrap();
    world.keys.keep_keyring().await.unwrap();
    let after = world.keys.refresh().unwrap();
    assert!(Arc::ptr_eq(before.of(buckets[100]), after.of(buckets[100])));
    assert!(!Arc::ptr_eq(before.of(buckets[200]), after.of(buckets[200])));
    assert_eq!(world.keys.masters.versions().unwrap()[0].bucket_keys, 4);

    let [base, changes]: [KeyringContents; 2] = stored(&world).try_into().unwrap();
    assert_eq!(changes.buckets.len(), 2);
    assert_eq!(delta::apply(base, changes), world.keys.read_contents().unwrap());
    world.finish().await;
}

#[tokio::test]
async fn new_key_leaves_the_earlier_delta_to_the_leader() {
    let (world, buckets) = with_delta().await;
    world.keys.rotate(buckets[0]).await.unwrap();
    assert_eq!(stored(&world).len(), 3);
    world.keys.keep_keyring().await.unwrap();
    assert_eq!(stored(&world).len(), 2);
    world.finish().await;
}

#[tokio::test]
async fn deleting_a_bucket_writes_a_full_keyring() {
    let (world, _) = with_delta().await;
    world.delete("k").await.unwrap();
    world.delete_bucket().await.unwrap();
    world.keys.keep_keyring().await.unwrap();
    assert_eq!(stored(&world), [world.keys.read_contents().unwrap()]);
    assert_eq!(world.keys.masters.versions().unwrap()[0].bucket_keys, 2);
    world.finish().await;
}

#[tokio::test]
async fn oversized_delta_becomes_a_full_keyring() {
    let (world, _) = with_delta().await;
    let more = world.create_buckets("b", MAX_DELTA_BUCKETS).await;
    world.keys.rotate(more[0]).await.unwrap();
    assert_eq!(stored(&world).len(), 1);
    world.finish().await;
}

#[tokio::test]
async fn full_keyring_overtaken_by_a_delta_stays() {
    let (world, _) = with_delta().await;
    let before = stored(&world);
    keyring_object::take_back(&world.attached.all()[0], KeyringName::of(&before[0], None)).await;
    assert_eq!(stored(&world), before);
    world.finish().await;
}

#[tokio::test]
async fn delta_never_extends_a_keyring_without_keys() {
    let world = World::new().await;
    let buckets = world.create_buckets("a", MAX_DELTA_BUCKETS).await;
    world.put("k", &bytes(1, 100)).await.unwrap();
    world.delete("k").await.unwrap();
    world.delete_bucket().await.unwrap();
    world.keys.keep_keyring().await.unwrap();
    world.keys.rotate(buckets[0]).await.unwrap();
    assert_eq!(stored(&world).len(), 1);
    world.finish().await;
}

#[tokio::test]
async fn key_change_replaces_an_old_corrupt_base() {
    let (world, buckets) = with_delta().await;
    let base = KeyringName::of(&stored(&world)[0], None);
    let memory = &world.backends[0].memory;
    memory.plant(&format!(".holdfast/keyring/{base}"), bytes(1, 100));
    *world.keys.last_full_write.lock() = None;
    world.keys.rotate(buckets[0]).await.unwrap();
    world.keys.keep_keyring().await.unwrap();
    assert_eq!(stored(&world), [world.keys.read_contents().unwrap()]);
    world.finish().await;
}
