//! Tests of bucket key creation, including under failures.

use api_s3::port::Error;
use node_backend::fault::{Fault, KeyFilter, Rule, When};
use node_backend::{ErrorKind, Operation};
use node_crypto::keys::{KeyringContents, MasterKey, StoredKeyring};
use node_crypto::{Encryption, EncryptionDisabled, MasterVersion};
use raft_types::records::KeyState;

use super::{BucketKeys, Master, Sealing};
use crate::keys::make::KeysError;
use crate::testing::{Fate, Options, World, bytes, poll_times};

fn keyrings(world: &World, backend: usize) -> Vec<String> {
    let keys = world.backends[backend].memory.keys().into_iter();
    keys.filter(|key| key.starts_with(".holdfast/keyring/")).collect()
}

fn on_keyrings(world: &World, backend: usize, operation: Operation, when: When, fault: Fault) {
    world.backends[backend].script.add(Rule {
        operation: Some(operation),
        key: KeyFilter::Contains("/keyring/".to_owned()),
        when,
        fault,
    });
}

/// The versions of all bucket keys, and their states.
fn versions(world: &World) -> Vec<(u32, KeyState)> {
    let rows = world.rows().keys.into_iter();
    rows.map(|(place, row)| (place.version.0, row.state)).collect()
}

fn disabled(master: Option<Master>) -> Sealing {
    Sealing::Disabled {
        disabled: EncryptionDisabled::by_settings(),
        master,
    }
}

fn open(world: &World, sealing: Sealing) -> Result<BucketKeys, KeysError> {
    BucketKeys::open(
        world.metadata.clone(),
        std::sync::Arc::clone(&world.attached),
        world.identity.clone(),
        sealing,
    )
}

#[tokio::test]
async fn a_key_wraps_nothing_before_its_keyring_was_verified_on_a_backend() {
    let wrong = [
        Fault::FailBefore(|| ErrorKind::Unavailable),
        Fault::FailAfter(|| ErrorKind::Unavailable),
        Fault::Lie,
        Fault::FlipBit { at: 90 },
        Fault::Truncate { keep: 50 },
    ];
    for fault in wrong {
        let world = World::new().await;
        on_keyrings(&world, 0, Operation::Put, When::First(1), fault.clone());
        let put = world.put("k", &bytes(1, 100)).await;
        assert!(
            matches!(put, Err(Error::Unavailable { .. })),
            "{fault:?}: {put:?}"
        );
        assert_eq!(versions(&world), [(1, KeyState::Pending)], "{fault:?}");
        assert_eq!(world.attempts_on(0).len(), 0);
        // The next write goes on with the same version.
        world.put("k", &bytes(1, 100)).await.unwrap();
        assert_eq!(versions(&world), [(1, KeyState::Active)], "{fault:?}");
        assert_eq!(keyrings(&world, 0).len(), 1);
        assert!(world.get("k").await.unwrap() == bytes(1, 100));
        world.finish().await;
    }
}

#[tokio::test]
async fn the_keyring_lies_on_every_backend_that_takes_it() {
    let world = World::with(Options {
        backends: 4,
        ..Options::default()
    })
    .await;
    on_keyrings(
        &world,
        0,
        Operation::Put,
        When::Always,
        Fault::FailBefore(|| ErrorKind::Full),
    );
    world.put("k", &bytes(1, 100)).await.unwrap();
    let found: Vec<_> = (0..4).map(|backend| keyrings(&world, backend).len()).collect();
    assert_eq!(found, [0, 1, 1, 1]);
    world.finish().await;
}

#[tokio::test]
async fn failed_keyring_write_keeps_the_old_one_and_backs_off() {
    let world = World::with(Options::two_copies()).await;
    world.put("k", &bytes(1, 100)).await.unwrap();
    let earlier = keyrings(&world, 1);
    let [healthy, refusing] = [0, 1].map(|backend| world.backends[backend].script.clone());
    let full = Fault::FailBefore(|| ErrorKind::Full);
    let tries = refusing.on(Operation::Put, When::Always, full.clone());
    let turns = async |count: u32| {
        for _ in 0..count {
            world.keys.keep_keyring().await.unwrap();
        }
    };
    // The activation of the key has left a keyring to write.
    turns(1).await;
    assert_ne!(keyrings(&world, 0), earlier);
    let needless = healthy.on(Operation::Put, When::Always, full.clone());
    turns(8).await;
    assert_eq!(refusing.fired(tries), 1 + 4);
    assert_eq!(keyrings(&world, 1), earlier);

    refusing.end_all();
    turns(8).await;
    assert_eq!(keyrings(&world, 1), keyrings(&world, 0));
    let further = refusing.on(Operation::Put, When::Always, full);
    turns(16).await;
    assert_eq!((healthy.fired(needless), refusing.fired(further)), (0, 0));
    world.finish().await;
}

#[tokio::test]
async fn hung_keyring_write_does_not_block_the_first_put() {
    let world = World::with(Options::two_copies()).await;
    on_keyrings(&world, 1, Operation::Put, When::First(1), Fault::Stall);
    // Less than a backend may go without progress.
    let patience = std::time::Duration::from_secs(25);
    let body = bytes(1, 100);
    tokio::time::timeout(patience, world.put("k", &body))
        .await
        .unwrap()
        .unwrap();
    assert!(keyrings(&world, 1).is_empty());
    world.keys.keep_keyring().await.unwrap();
    assert_eq!(keyrings(&world, 1), keyrings(&world, 0));
    world.finish().await;
}

#[tokio::test]
async fn a_new_key_leaves_the_older_keyring_to_the_leader() {
    let world = World::new().await;
    let others = world.create_buckets("other", 1).await;
    world.keys.rotate(others[0]).await.unwrap();
    world.keys.keep_keyring().await.unwrap();

    world.put("k", &bytes(1, 100)).await.unwrap();
    assert_eq!(keyrings(&world, 0).len(), 2);
    world.keys.keep_keyring().await.unwrap();
    assert_eq!(stored_keyring(&world).keys.len(), 2);
    world.finish().await;
}

#[tokio::test]
async fn a_new_key_removes_a_keyring_with_a_deleted_key_at_once() {
    let world = World::new().await;
    world.put("k", &bytes(1, 100)).await.unwrap();
    world.keys.keep_keyring().await.unwrap();
    world.delete("k").await.unwrap();
    world.delete_bucket().await.unwrap();

    world.create_bucket().await;
    world.put("k", &bytes(2, 100)).await.unwrap();
    assert_eq!(stored_keyring(&world).keys.len(), 1);
    world.finish().await;
}

#[tokio::test]
async fn older_keyrings_that_cannot_be_removed_do_not_hold_up_a_new_key() {
    let world = World::new().await;
    world.put("k", &bytes(1, 100)).await.unwrap();
    world.delete("k").await.unwrap();
    world.delete_bucket().await.unwrap();
    world.create_bucket().await;
    on_keyrings(
        &world,
        0,
        Operation::Delete,
        When::First(1),
        Fault::FailBefore(|| ErrorKind::Denied),
    );
    world.put("k", &bytes(2, 100)).await.unwrap();
    assert_eq!(keyrings(&world, 0).len(), 2);
    world.keys.write_keyring().await.unwrap();
    assert_eq!(keyrings(&world, 0).len(), 1, "the next write removes them");
    world.finish().await;
}

#[tokio::test]
async fn what_a_node_that_died_has_left_of_an_earlier_keyring_goes_with_it() {
    let world = World::new().await;
    world.put("k", &bytes(1, 100)).await.unwrap();
    world.keys.write_keyring().await.unwrap();
    let present = keyrings(&world, 0).remove(0);
    world.backends[0].memory.plant_unfinished(&present, 300);
    world.keys.write_keyring().await.unwrap();
    assert_eq!(
        world.backends[0].memory.unfinished(),
        1,
        "another node may be writing the present one"
    );
    world.delete("k").await.unwrap();
    world.delete_bucket().await.unwrap();
    world.keys.keep_keyring().await.unwrap();
    assert_eq!(world.backends[0].memory.unfinished(), 0);
    assert_ne!(keyrings(&world, 0), [present]);
    world.finish().await;
}

#[tokio::test]
async fn deleted_bucket_key_is_purged_from_retired_backend() {
    let world = World::with(Options {
        backends: 3,
        ..Options::default()
    })
    .await;
    world.put("k", &bytes(1, 100)).await.unwrap();
    assert_eq!(keyrings(&world, 2).len(), 1);
    world.change_policy(|policy| policy.backends.truncate(2));
    world.delete("k").await.unwrap();
    world.delete_bucket().await.unwrap();
    world.keys.keep_keyring().await.unwrap();
    let found: Vec<_> = (0..3).map(|backend| keyrings(&world, backend).len()).collect();
    assert_eq!(found, [1, 1, 0]);
    world.finish().await;
}

/// The keyring that lies on a backend, as a rebuild would read it.
fn stored_keyring(world: &World) -> KeyringContents {
    let names = keyrings(world, 0);
    let [name] = names.as_slice() else {
        panic!("{names:?}");
    };
    let bytes = world.backends[0].memory.bytes(name).unwrap();
    let Sealing::Enabled(master) = world.sealing() else {
        panic!("worlds encrypt");
    };
    StoredKeyring::parse(&bytes)
        .unwrap()
        .authenticate(&[master.key])
        .unwrap()
}

#[tokio::test]
async fn the_key_of_a_deleted_bucket_leaves_the_backends() {
    let world = World::new().await;
    world.put("k", &bytes(1, 100)).await.unwrap();
    world.keys.keep_keyring().await.unwrap();
    let before = stored_keyring(&world);
    assert_eq!(before.keys.len(), 1);
    assert!(
        before.buckets[0].active.is_some(),
        "it says which version is active"
    );
    world.delete("k").await.unwrap();
    world.delete_bucket().await.unwrap();
    // What could not be written is written at the next turn.
    let refused = Fault::FailBefore(|| ErrorKind::Full);
    on_keyrings(&world, 0, Operation::Put, When::First(1), refused);
    world.keys.keep_keyring().await.unwrap_err();
    assert_eq!(stored_keyring(&world).keys.len(), 1);
    world.keys.keep_keyring().await.unwrap();
    let after = stored_keyring(&world);
    assert_eq!((after.keys.len(), after.buckets.len()), (0, 0));
    // Then there is nothing to do.
    let name = keyrings(&world, 0);
    on_keyrings(
        &world,
        0,
        Operation::Put,
        When::Always,
        Fault::FailBefore(|| ErrorKind::Full),
    );
    world.keys.keep_keyring().await.unwrap();
    assert_eq!(keyrings(&world, 0), name);
    world.finish().await;
}

#[tokio::test]
async fn where_there_never_was_a_key_there_is_no_keyring() {
    let world = World::new().await;
    world.keys.keep_keyring().await.unwrap();
    assert_eq!(keyrings(&world, 0), Vec::<String>::new());
    world.finish().await;
}

#[tokio::test]
async fn a_first_write_dropped_anywhere_leaves_one_key_at_most() {
    for polls in 0..200 {
        let mut world = World::new().await;
        let ended = poll_times(world.put("k", &bytes(1, 100)), polls).await.is_some();
        world.assert_handed_over().await;
        world.put("k", &bytes(2, 100)).await.unwrap();
        assert_eq!(versions(&world), [(1, KeyState::Active)], "{polls}");
        assert!(world.get("k").await.unwrap() == bytes(2, 100));
        world.finish().await;
        if ended {
            return;
        }
    }
    panic!("it never ends");
}

#[tokio::test]
async fn many_first_writes_make_one_key() {
    let world = World::new().await;
    let bodies: Vec<_> = (0..20).map(|n| bytes(n, 100)).collect();
    let puts = bodies.iter().enumerate().map(|(n, body)| {
        let world = &world;
        async move { world.put(&format!("k{n}"), body).await.unwrap() }
    });
    futures_util::future::join_all(puts).await;
    assert_eq!(versions(&world), [(1, KeyState::Active)]);
    world.finish().await;
}

#[tokio::test]
async fn failed_key_commands_are_retried_by_the_next_write() {
    for command in ["PutBucketKey", "ProveKey", "RecordKeyring", "ActivateKey"] {
        for fate in [Fate::NotTaken, Fate::Lost, Fate::AnswerLost] {
            let world = World::new().await;
            world.wire.next(command, fate.clone());
            let put = world.put("k", &bytes(1, 100)).await;
            assert!(
                matches!(put, Err(Error::Unavailable { .. })),
                "{command} {fate:?}: {put:?}"
            );
            assert_eq!(world.attempts_on(0).len(), 0);
            world.put("k", &bytes(1, 100)).await.unwrap();
            assert_eq!(versions(&world), [(1, KeyState::Active)], "{command} {fate:?}");
            assert!(world.get("k").await.unwrap() == bytes(1, 100));
            world.finish().await;
        }
    }
}

#[tokio::test]
async fn keys_are_found_again_and_only_under_their_master_key() {
    let world = World::new().await;
    world.put("k", &bytes(1, 100)).await.unwrap();
    let again = open(&world, world.sealing()).unwrap();
    let content = world.blob(world.blobs_of("k")[0]).content.unwrap();
    assert!(again.current().knows(&content));
    let another = || Master {
        key: MasterKey::generate().unwrap(),
        provider: "test".to_owned(),
        sealed: Vec::new(),
    };
    for other in [Sealing::Enabled(another()), disabled(Some(another()))] {
        let refused = open(&world, other);
        assert!(
            matches!(refused, Err(KeysError::WrongMaster(MasterVersion(1), _))),
            "{refused:?}"
        );
    }
    world.finish().await;
}

#[tokio::test]
async fn without_a_master_key_an_encrypted_bucket_takes_no_plaintext() {
    let world = World::new().await;
    world.put("k", &bytes(1, 100)).await.unwrap();
    let keys = std::sync::Arc::new(open(&world, disabled(None)).unwrap());
    assert_eq!(keys.locked(), 1);
    let rows = world.rows();
    let (id, record) = rows.buckets.iter().next().unwrap();
    let sealed = keys.encryption(id.bucket, record).await;
    assert!(matches!(sealed, Err(KeysError::NoMaster(bucket)) if bucket == id.bucket));
    world.finish().await;
}

#[tokio::test]
async fn bucket_with_a_key_encrypts_even_when_disabled() {
    let world = World::new().await;
    let (id, without) = world.rows().buckets.into_iter().next().unwrap();
    world.put("k", &bytes(1, 100)).await.unwrap();
    let (_, with) = world.rows().buckets.into_iter().next().unwrap();
    let Sealing::Enabled(master) = world.sealing() else {
        panic!("worlds encrypt");
    };
    let keys = std::sync::Arc::new(open(&world, disabled(Some(master))).unwrap());
    assert_eq!(keys.locked(), 0);
    for (record, encrypts) in [(&without, false), (&with, true)] {
        assert_eq!(keys.encrypts(record), encrypts);
        let chosen = keys.encryption(id.bucket, record).await.unwrap();
        assert_eq!(matches!(chosen, Encryption::Enabled(_)), encrypts);
    }
    world.finish().await;
}

#[tokio::test]
async fn a_key_that_another_node_made_is_read_when_a_blob_names_it() {
    let world = World::new().await;
    // As another node has it that read the keys before there were any.
    let stale = open(&world, world.sealing()).unwrap();
    world.put("k", &bytes(1, 100)).await.unwrap();
    let content = world.blob(world.blobs_of("k")[0]).content.unwrap();
    assert!(!stale.current().knows(&content));
    assert!(stale.for_reading(&content).knows(&content));
    world.finish().await;
}

#[tokio::test]
async fn a_reload_activates_no_exposed_master_key() {
    let world = World::new().await;
    let keys = &world.keys;
    let mut sources = super::MasterSources::clone(&keys.masters.sources.load_full());
    let old = MasterKey::generate().unwrap();
    let ids = [keys.masters.primary().unwrap(), old.id(keys.masters.domain)];
    keys.revoke(&ids.map(|id| super::exposed_master(&id).id()))
        .await
        .unwrap();

    sources.previous.push(old.clone());
    keys.check_reload(&sources).unwrap();
    sources.primary.as_mut().unwrap().key = old;
    let refusal = keys.check_reload(&sources).unwrap_err().to_string();
    assert!(refusal.contains("lost machine"), "{refusal}");
    sources.primary.as_mut().unwrap().key = MasterKey::generate().unwrap();
    keys.check_reload(&sources).unwrap();
}
