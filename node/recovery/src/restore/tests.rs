//! Matches a backup with shards and keys that were written after it.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

use node_backend::fault::{Fault, Faulty, Script, When};
use node_backend::{ErrorKind, KeyPrefix, Operation};
use node_storage::testing::{World, bytes, open_store};
use raft::Beginning;
use raft_machine::invariants::violations;
use raft_types::named_key::KeyName;

use super::*;
use crate::rebuild::Source;
use crate::rebuild::tests::shards::{ALL, Encoded, options};

#[tokio::test]
async fn adopts_later_shards_of_the_same_blob() {
    let world = World::with(options()).await;
    world.put("one", &bytes(1, 5_000)).await.unwrap();
    let mut copy = world.handle().copy_state().await.unwrap();
    let mut encoded = Encoded::take(&world, "one");
    encoded.shards[0] = bytes(2, encoded.shards[0].len());
    encoded.store(&world, ALL);

    let folder = tempfile::tempdir().unwrap();
    let beginning = Beginning {
        address: String::new(),
        above: world.identity.incarnation.counter,
    };
    let (staging, before) = open_store(&folder).stage_restore(&mut copy, &beginning).unwrap();
    drop(copy);
    let catalog = Catalog::open(staging.scratch().unwrap()).unwrap();
    let backup = Backup::new(before).unwrap();
    let mut draft = Draft::new(staging);
    let mut sources = Vec::new();
    for backend in &world.backends {
        let memory = Arc::new(backend.memory.clone());
        sources.push(
            Source::identify(memory, "memory", KeyPrefix::root())
                .await
                .unwrap(),
        );
    }
    let warnings = RefCell::new(Vec::new());
    let report = Report {
        warn: &|line| warnings.borrow_mut().push(line),
        lost: &|_| {},
        left_out: &|_| {},
    };
    let listing = replicas::list(&sources, &backup, &catalog, None, &mut draft, &report)
        .await
        .unwrap();
    assert_eq!(
        replicas::update(&listing.backends, &catalog, &mut draft).unwrap(),
        2
    );

    let record = queries::blob(&draft.view(), world.blobs_of("one")[0])
        .unwrap()
        .unwrap();
    assert_eq!(record.present(), 0);
    assert!(record.has_copy());
    assert_eq!(warnings.take().len(), 1);
    assert_eq!(violations(&draft.view()).unwrap(), []);
    world.shutdown().await;
}

#[tokio::test]
async fn backends_are_listed_together_and_fail_separately() {
    let world = World::with(options()).await;
    let mut copy = world.handle().copy_state().await.unwrap();
    let folder = tempfile::tempdir().unwrap();
    let beginning = Beginning {
        address: String::new(),
        above: world.identity.incarnation.counter,
    };
    let (staging, before) = open_store(&folder).stage_restore(&mut copy, &beginning).unwrap();
    drop(copy);
    let catalog = Catalog::open(staging.scratch().unwrap()).unwrap();
    let backup = Backup::new(before).unwrap();
    let mut draft = Draft::new(staging);

    let stalling = Script::seeded(1);
    let refusing = Script::seeded(1);
    let mut sources = Vec::new();
    for (backend, script) in world.backends.iter().zip([&stalling, &refusing, &stalling]) {
        let faulty = Arc::new(Faulty::new(backend.memory.clone(), script.clone()));
        sources.push(
            Source::identify(faulty, "memory", KeyPrefix::root())
                .await
                .unwrap(),
        );
    }
    let stall = stalling.on(Operation::List, When::First(2), Fault::Stall);
    refusing.on(
        Operation::List,
        When::Always,
        Fault::FailBefore(|| ErrorKind::Denied),
    );
    let warnings = RefCell::new(Vec::new());
    let report = Report {
        warn: &|line| warnings.borrow_mut().push(line),
        lost: &|_| {},
        left_out: &|_| {},
    };
    let list = Box::pin(replicas::list(
        &sources, &backup, &catalog, None, &mut draft, &report,
    ));
    let release = async {
        let both_sent = tokio::time::timeout(Duration::from_secs(30), stalling.until_fired(stall, 2));
        both_sent.await.unwrap();
        stalling.release().await;
    };
    let (listing, ()) = tokio::join!(list, release);

    assert_eq!(
        listing.unwrap().backends,
        [world.backends[0].id, world.backends[2].id]
    );
    assert_eq!(warnings.take().len(), 1);
    world.shutdown().await;
}

#[tokio::test]
async fn reports_only_rotations_after_the_backup() {
    let world = World::new().await;
    let [early, late] = ["early", "late"].map(|name| KeyName::new(name).unwrap());
    world.keys.create_named(&early, None).await.unwrap();
    world.keys.create_named(&late, None).await.unwrap();
    world.keys.rotate_named(&early).await.unwrap();
    let mut copy = world.handle().copy_state().await.unwrap();
    world.keys.rotate_named(&late).await.unwrap();

    let folder = tempfile::tempdir().unwrap();
    let beginning = Beginning {
        address: String::new(),
        above: world.identity.incarnation.counter,
    };
    let (staging, _) = open_store(&folder).stage_restore(&mut copy, &beginning).unwrap();
    drop(copy);
    let later = raft_machine::named_keys::all(&world.metadata.local()).unwrap();
    let warnings = named_keys::lost_rotations(&Draft::new(staging), &later).unwrap();
    assert_eq!(warnings.len(), 1, "{warnings:?}");
    assert!(warnings[0].contains("rotate late"), "{warnings:?}");
    world.shutdown().await;
}

#[tokio::test]
async fn objects_under_an_unusable_named_key_are_lost_unless_it_was_destroyed() {
    let world = World::new().await;
    world.add_vault();
    let name = KeyName::new("tenant").unwrap();
    world.keys.create_named(&name, Some("transit")).await.unwrap();
    Box::pin(world.put_under(&name, "one", &bytes(1, 5_000))).await;
    let base = raft_machine::named_keys::all(&world.metadata.local()).unwrap()[0]
        .1
        .base;
    let mut copy = world.handle().copy_state().await.unwrap();

    let folder = tempfile::tempdir().unwrap();
    let beginning = Beginning {
        address: String::new(),
        above: world.identity.incarnation.counter,
    };
    let (staging, _) = open_store(&folder).stage_restore(&mut copy, &beginning).unwrap();
    drop(copy);
    let catalog = Catalog::open(staging.scratch().unwrap()).unwrap();
    let without_keys = node_config::Loader::new().text("test", "backends: [{name: memory, type: memory}]");
    let config = without_keys.load().unwrap().config;
    let listed = Vec::from_iter(world.backends.iter().map(|backend| backend.id));
    let report = Report {
        warn: &|_| {},
        lost: &|loss| assert!(loss.to_string().contains("its named key"), "{loss}"),
        left_out: &|_| {},
    };
    for (destroyed, lost) in [(Vec::new(), 1), (vec![base], 0)] {
        let totals = losses::list(
            &config,
            &world.metadata.local(),
            &catalog,
            &listed,
            &destroyed,
            &report,
        );
        assert_eq!(totals.unwrap().lost_versions, lost);
    }
    world.shutdown().await;
}
