//! Tests of key ids, grants and keys in Vault. The combined test covers objects, jobs and recoveries.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use node_crypto::keys::{KeyState, Keyring};
use raft_types::BucketId;
use raft_types::named_key::{Grantee, KeyName, MIN_WAIT};

use super::{NamedKeyError, authorize, parse_key_id};
use crate::testing::{World, bytes};

const BUCKET: BucketId = BucketId(1);

#[test]
fn key_ids_resolve_to_names() {
    for id in ["k", "alias/k", "arn:aws:kms:k", "arn:aws:kms:eu-west-1:123:key/k"] {
        assert_eq!(parse_key_id(Some(id)).unwrap().as_str(), "k");
    }
    for id in [None, Some(""), Some("alias/aws/s3")] {
        assert_eq!(parse_key_id(id).unwrap().as_str(), "default");
    }
    for id in ["..", "alias/", "a/b", "arn:aws:s3:::k", "k".repeat(65).as_str()] {
        assert!(parse_key_id(Some(id)).is_err(), "{id}");
    }
}

#[tokio::test]
async fn a_write_replaces_an_exposed_key_once() {
    let world = World::new().await;
    let keys = &world.keys;
    let name = KeyName::new("k").unwrap();
    keys.create_named(&name, None).await.unwrap();
    world.put("before", &bytes(1, 100)).await.unwrap();
    keys.mark_exposed().await.unwrap();
    for _ in 0..2 {
        world.put("after", &bytes(2, 100)).await.unwrap();
        keys.named_encryption(BUCKET, &name).await.unwrap();
        assert_eq!(keys.active_version(BUCKET).unwrap().unwrap().0, 2);
        assert_eq!(keys.named(&name).unwrap().versions, 2);
        keys.replace_exposed().await.unwrap();
    }
}

#[tokio::test]
async fn recovered_keys_take_no_writes_before_they_are_marked() {
    let world = World::new().await;
    let name = KeyName::new("k").unwrap();
    world.keys.create_named(&name, None).await.unwrap();
    world.put("before", &bytes(1, 100)).await.unwrap();
    world.keys.was_shut_out.store(true, Ordering::Relaxed);
    assert!(world.put("after", &bytes(2, 100)).await.is_err());
    assert!(world.keys.named_encryption(BUCKET, &name).await.is_err());
}

#[tokio::test]
async fn only_grantees_use_a_key_or_learn_its_state() {
    let world = World::new().await;
    let name = KeyName::new("k").unwrap();
    let check = |user| authorize(&world.metadata.local(), &name, user, BUCKET);
    let ann = Grantee::User("ann".parse().unwrap());
    world.keys.create_named(&name, None).await.unwrap();
    world.keys.grant_named(&name, ann.clone(), true).await.unwrap();
    check(Some("ann")).unwrap();
    world.keys.schedule_destruction(&name, MIN_WAIT).await.unwrap();
    let repeated = world.keys.check_destruction(&name, MIN_WAIT).await;
    assert!(matches!(repeated, Err(NamedKeyError::State(..))));
    assert!(!world.keys.destroy_named(&name).await.unwrap());
    assert!(matches!(check(Some("ann")), Err(NamedKeyError::State(..))));
    world.keys.grant_named(&name, ann, false).await.unwrap();
    for user in [None, Some("ann"), Some("bob")] {
        assert!(matches!(check(user), Err(NamedKeyError::NotGranted(_))));
    }
}

#[tokio::test]
async fn a_vault_outage_fails_only_its_key_after_an_hour() {
    let world = World::new().await;
    let keys = &world.keys;
    let vault = world.add_vault();
    let name = KeyName::new("k").unwrap();
    keys.create_named(&name, Some("transit")).await.unwrap();

    vault.is_down.store(true, Ordering::Relaxed);
    let after = |minutes| Instant::now() + Duration::from_mins(minutes);
    assert_eq!(keys.renew_shares(after(10)).await.unwrap(), ["k: down"]);
    keys.named_encryption(BUCKET, &name).await.unwrap();
    let with_master = Keyring::unlock(&keys.read_contents().unwrap(), &keys.masters.held()).unwrap();
    assert!(
        with_master
            .states()
            .any(|(_, state)| matches!(state, KeyState::Locked(_)))
    );

    keys.renew_shares(after(61)).await.unwrap();
    assert!(matches!(
        keys.named_encryption(BUCKET, &name).await,
        Err(NamedKeyError::Unavailable(_))
    ));
    assert_eq!(keys.locked(), 0);
    world.put("other", &bytes(1, 100)).await.unwrap();

    vault.is_down.store(false, Ordering::Relaxed);
    assert!(keys.renew_shares(after(62)).await.unwrap().is_empty());
    keys.named_encryption(BUCKET, &name).await.unwrap();
}

#[tokio::test]
async fn transit_key_must_exist() {
    let world = World::new().await;
    world.add_vault();
    let name = KeyName::new("k").unwrap();
    let refused = world.keys.create_named(&name, Some("missing")).await;
    assert!(matches!(refused, Err(NamedKeyError::Vault(_))));
    world.keys.create_named(&name, Some("transit")).await.unwrap();
}

#[tokio::test]
async fn a_reload_keeps_vault_for_named_keys() {
    let world = World::new().await;
    let without = crate::keys::MasterSources::clone(&world.keys.masters.sources.load_full());
    world.add_vault();
    let name = KeyName::new("k").unwrap();
    world.keys.create_named(&name, Some("transit")).await.unwrap();
    let refused = world.keys.reconfigure(without).unwrap_err().to_string();
    assert!(refused.contains("named key k"), "{refused}");
}

#[tokio::test]
async fn a_deleted_transit_key_stops_writes_before_reads() {
    let world = World::new().await;
    let keys = &world.keys;
    let vault = world.add_vault();
    let name = KeyName::new("k").unwrap();
    keys.create_named(&name, Some("transit")).await.unwrap();
    keys.fetch_shares().await.unwrap();
    let later = raft_time::monotonic() + Duration::from_mins(6);
    for is_lost in [true, false] {
        vault.has_lost_keys.store(is_lost, Ordering::Relaxed);
        keys.renew_shares(later).await.unwrap();
        assert_eq!(keys.named_encryption(BUCKET, &name).await.is_err(), is_lost);
        keys.check_share(&name, &keys.named(&name).unwrap()).unwrap();
    }
}

#[tokio::test]
async fn a_start_asks_vault_but_does_not_need_it() {
    let world = World::new().await;
    let keys = &world.keys;
    let vault = world.add_vault();
    let name = KeyName::new("k").unwrap();
    keys.create_named(&name, Some("transit")).await.unwrap();
    vault.is_down.store(true, Ordering::Relaxed);
    keys.renew_shares(Instant::now() + Duration::from_hours(2))
        .await
        .unwrap();
    keys.fetch_shares().await.unwrap();
    vault.is_down.store(false, Ordering::Relaxed);
    keys.fetch_shares().await.unwrap();
    keys.named_encryption(BUCKET, &name).await.unwrap();
}
