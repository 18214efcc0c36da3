//! Rebuilds with damaged or forged data, failing backends and interrupted runs.

use node_backend::fault::{Fault, KeyFilter, Rule, When};
use node_backend::memory::MemoryBackend;
use node_backend::{ErrorKind, Operation};
use raft::Condition;

use super::*;
use crate::rebuild::Unencrypted;

fn damage(memory: &MemoryBackend, key: &str) {
    let mut body = memory.bytes(key).unwrap().to_vec();
    body[100] ^= 1;
    memory.plant(key, body.into());
}

fn on_blobs(site: &Site, when: When, fault: Fault) -> Rule {
    Rule {
        operation: Some(Operation::Get),
        key: KeyFilter::Contains(site.old.identity.cluster.to_string()),
        when,
        fault,
    }
}

#[tokio::test]
async fn a_damaged_copy_is_not_adopted_and_brings_no_older_write_back() {
    let site = Site::new(Options {
        blob_bytes: 4_096,
        ..Options::two_copies()
    })
    .await;
    site.put("one copy", 1).await;
    site.put("both copies", 1).await;
    site.put("both copies", 2).await;
    for (key, backend) in [("one copy", 0), ("both copies", 0), ("both copies", 1)] {
        damage(&site.old.backends[backend].memory, &site.attempt(key, backend));
    }
    let world = site.rebuild().await;
    assert_holds(&world, "one copy", 1).await;
    let blob = world.blob(world.blobs_of("one copy")[0]);
    assert!(blob.short && blob.replicas.len() == 1, "{blob:?}");
    assert_absent(&world, "both copies").await;
    assert_eq!(
        found(&world, FindingKind::Unreadable),
        ["both copies", "both copies", "one copy"]
    );
    assert_eq!(found(&world, FindingKind::Incomplete), ["both copies"]);
    finish(world).await;
}

#[tokio::test]
async fn a_backend_that_falters_costs_no_object() {
    let site = Site::new(Options::default()).await;
    site.put("key", 1).await;
    let script = site.old.backends[0].script.clone();
    let rules = [
        script.on(
            Operation::List,
            When::First(2),
            Fault::FailBefore(|| ErrorKind::Unavailable),
        ),
        script.on(Operation::List, When::Always, Fault::Duplicate),
        script.add(on_blobs(&site, When::First(1), Fault::FlipBit { at: 100 })),
    ];
    let world = site.rebuild().await;
    assert!(rules.iter().all(|rule| script.fired(*rule) > 0));
    assert_eq!(found(&world, FindingKind::Object), ["key"]);
    assert_eq!(found(&world, FindingKind::Unreadable), [""; 0]);
    finish(world).await;
}

#[tokio::test]
async fn slow_interrupted_rebuild_leaves_no_cluster_and_resumes() {
    let site = Site::new(Options::two_copies()).await;
    // More than a page of a listing.
    let keys = 0..u64::from(node_backend::listing::MAX_PAGE) + 10;
    site.put("0", 0).await;
    let site_of_puts = &site;
    let puts = keys
        .clone()
        .skip(1)
        .map(|seed| async move { site_of_puts.put(&seed.to_string(), seed).await });
    futures_util::future::join_all(puts).await;
    let [first, second] = [0, 1].map(|backend| site.old.backends[backend].script.clone());
    let stall = second.add(on_blobs(&site, When::Always, Fault::Stall));
    tokio::select! {
        ended = site.run() => panic!("{ended:?}"),
        () = second.until_fired(stall, 1) => second.end_all(),
    }
    for script in [&first, &second] {
        script.add(on_blobs(
            &site,
            When::Always,
            Fault::FailBefore(|| ErrorKind::Denied),
        ));
    }
    let failed = site.run().await.unwrap_err().to_string();
    assert!(failed.contains("--without memory-2"), "{failed}");
    assert_eq!(open_store(&site.folder).condition(), Condition::Pristine);

    second.end_all();
    let world = site.rebuild().await;
    for seed in keys {
        assert_holds(&world, &seed.to_string(), seed).await;
    }
    assert!(world.rows().blobs.values().all(|blob| blob.present() == 2));
    finish(world).await;
}

#[tokio::test]
async fn without_its_keys_or_identities_no_empty_cluster_is_made() {
    let mut site = Site::new(Options::two_copies()).await;
    site.put("key", 1).await;
    for master in [None, Some(*MasterKey::generate().unwrap().expose())] {
        site.master = master;
        assert!(matches!(site.run().await, Err(RebuildError::Keyring { .. })));
    }
    site.master = site.old.master;
    let [first, second] = [0, 1].map(|backend| site.old.backends[backend].memory.clone());
    let keyring = first
        .keys()
        .into_iter()
        .find(|key| key.contains("keyring"))
        .unwrap();
    let identity = raft_types::address::IDENTITY_KEY;
    let (keys, own) = (first.bytes(&keyring).unwrap(), second.bytes(identity).unwrap());
    assert!(first.lose(&keyring) && second.lose(&keyring) && second.lose(identity));
    assert!(matches!(site.run().await, Err(RebuildError::NoIdentity(_))));
    second.plant(identity, first.bytes(identity).unwrap());
    assert!(
        matches!(site.run().await, Err(RebuildError::OtherBackend(_))),
        "one backend under two names"
    );
    second.plant(identity, own);
    assert!(matches!(site.run().await, Err(RebuildError::NoKeyring(_))));

    // One good copy of the keyring is enough.
    first.plant(&keyring, keys.slice(1..));
    second.plant(&format!("{keyring}.bak"), keys.slice(1..));
    second.plant(&keyring, keys);
    let world = site.rebuild().await;
    assert_holds(&world, "key", 1).await;
    finish(world).await;
}

#[tokio::test]
async fn unencrypted_blob_needs_an_explicit_adopt_or_skip() {
    for (choice, kind) in [
        (Unencrypted::Adopt, FindingKind::Object),
        (Unencrypted::Skip, FindingKind::Skipped),
    ] {
        let mut site = Site::new(Options {
            encrypted: false,
            ..Options::default()
        })
        .await;
        site.put("key", 1).await;
        site.options.encrypted = true;
        assert!(matches!(site.run().await, Err(RebuildError::Unencrypted(_))));
        site.choices.unencrypted = Some(choice);
        let world = site.rebuild().await;
        assert_eq!(found(&world, kind), ["key"]);
        assert_eq!(world.get("key").await.is_ok(), choice == Unencrypted::Adopt);
        finish(world).await;
    }
}

#[tokio::test]
async fn a_source_is_asked_for_versions_before_any_copy_is_read() {
    let world = World::new().await;
    let script = world.backends[0].script.clone();
    let listings = script.on(
        Operation::List,
        When::Always,
        Fault::FailBefore(|| ErrorKind::Denied),
    );
    let faulty = Arc::new(Faulty::new(world.backends[0].memory.clone(), script.clone()));
    Source::identify(faulty, "memory", KeyPrefix::root())
        .await
        .unwrap_err();
    assert!(script.fired(listings) > 0);
    world.shutdown().await;
}
