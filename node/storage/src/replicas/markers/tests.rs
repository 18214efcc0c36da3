//! Tests of markers. Another history is simulated by planting the marker that it would write.

use std::sync::Arc;

use node_backend::fault::{Fault, KeyFilter, Rule, When};
use node_backend::listing::MAX_PAGE;
use node_backend::{Body, ErrorKind, Identity, ListRequest, Listing, Operation, PutMode, PutOptions, Target};
use raft_types::{BackendNonce, Incarnation};

use super::object::Stamp;
use super::{Conflict, ConflictState, DeletionWait, DiscardedHistory, MarkerError};
use crate::replicas::AttachedBackend;
use crate::testing::{Options, World, bytes};

const KEY: &str = ".holdfast/marker/current";

fn backend(world: &World) -> Arc<AttachedBackend> {
    world.attached.get(world.backends[0].id).unwrap()
}

async fn advance(world: &World) -> Result<(), MarkerError> {
    let backend = backend(world);
    let marker = backend.marker().unwrap();
    marker.advance(marker.check().await?).await
}

fn committed(world: &World) -> Stamp {
    Stamp::committed(&world.metadata.local(), world.backends[0].id).unwrap()
}

fn stored(world: &World) -> Option<Stamp> {
    Stamp::parse(&world.backends[0].memory.bytes(KEY)?, backend(world).identity())
}

fn plant_text(world: &World, text: String) {
    world.backends[0].memory.lose(KEY);
    world.backends[0].memory.plant(KEY, text.into());
}

fn stamp(counter: u64, index: u64) -> Stamp {
    Stamp {
        counter,
        random: 7,
        index,
    }
}

fn plant(world: &World, stamp: Stamp) {
    plant_text(world, stamp.to_text(backend(world).identity()));
}

fn conflict(world: &World) -> Option<Conflict> {
    Conflict::read(&world.metadata.local()).unwrap()
}

fn fail(world: &World, operation: Operation, kind: fn() -> ErrorKind) {
    world.backends[0].script.add(Rule {
        operation: Some(operation),
        key: KeyFilter::Contains(KEY.to_owned()),
        when: When::Always,
        fault: Fault::FailBefore(kind),
    });
}

async fn with_garbage() -> World {
    let world = World::with(Options::two_copies()).await;
    world.put("deleted", &bytes(1, 100)).await.unwrap();
    world.delete("deleted").await.unwrap();
    world.jobs.release().await;
    world
}

fn replicas(world: &World) -> [usize; 2] {
    [0, 1].map(|backend| world.attempts_on(backend).len())
}

#[tokio::test]
async fn a_foreign_marker_stops_deletes_and_keyrings_everywhere() {
    for (own_counter, foreign_counter) in [(0, 1), (1, 2), (1, 1)] {
        let world = with_garbage().await;
        for _ in 0..own_counter {
            advance(&world).await.unwrap();
        }
        plant(&world, stamp(foreign_counter, 1));
        let before = world.backends[0].memory.keys();
        world.jobs.collect().await;
        assert!(
            conflict(&world)
                .unwrap()
                .evidence
                .description
                .contains("memory-1")
        );
        assert_eq!(replicas(&world), [1, 1]);
        world.keys.write_keyring().await.unwrap_err();
        backend(&world).vacate().await.unwrap_err();
        assert_eq!(world.backends[0].memory.keys(), before);

        world.put("new", &bytes(2, 100)).await.unwrap();
        assert_eq!(world.get("new").await.unwrap(), bytes(2, 100));
        world.shutdown().await;
    }
}

#[tokio::test]
async fn a_wait_refuses_deletes_only_at_marked_shared_backends() {
    let world = with_garbage().await;
    let after_start =
        || DeletionWait::after_start(&world.metadata.local(), &world.attached.policy()).unwrap();
    advance(&world).await.unwrap();
    assert!(after_start().is_empty());
    world.change_policy(|policy| {
        for listed in &mut policy.backends {
            listed.outlives_machines = true;
        }
    });
    after_start().begin(&world.metadata).await.unwrap();

    world.jobs.collect().await;
    assert_eq!(replicas(&world), [1, 0]);
    let attached = backend(&world);
    let target = Target::current(attached.marker().unwrap().key.clone());
    assert!(attached.backend.delete(&[target]).await.unwrap_err().is_unsent());
    attached.vacate().await.unwrap_err();
    assert_eq!(stored(&world), Some(committed(&world)));

    DeletionWait::end(&world.metadata, |_| true).await.unwrap();
    world.jobs.collect().await;
    assert_eq!(replicas(&world), [0, 0]);
    world.finish().await;
}

#[tokio::test]
async fn old_damaged_and_unrelated_markers_are_rewritten() {
    let world = World::new().await;
    let own = *backend(&world).identity();
    let other_nonce = Identity {
        nonce: BackendNonce([9; 16]),
        ..own
    };
    let other_incarnation = Identity {
        incarnation: Incarnation {
            tag: own.incarnation.tag ^ 1,
            ..own.incarnation
        },
        ..own
    };
    for text in [
        stamp(90, 1).to_text(&other_nonce),
        stamp(90, 1).to_text(&other_incarnation),
        stamp(90, 1).to_text(&own).replace("counter 90", "counter 91"),
        stamp(1, 1).to_text(&own),
        "x".repeat(5_000),
        String::new(),
    ] {
        plant_text(&world, text);
        advance(&world).await.unwrap();
        assert_eq!(stored(&world), Some(committed(&world)));
    }
    assert_eq!(committed(&world).counter, 6);
    world.finish().await;
}

#[tokio::test]
async fn failed_writes_block_nothing_and_hide_no_other_history() {
    let world = with_garbage().await;
    fail(&world, Operation::Put, || ErrorKind::Full);
    for _ in 0..3 {
        assert!(matches!(advance(&world).await, Err(MarkerError::Write(_))));
    }
    world.jobs.collect().await;
    assert_eq!(replicas(&world), [0, 0]);
    plant(&world, stamp(1, 1));
    assert!(matches!(advance(&world).await, Err(MarkerError::Conflict)));
    world.shutdown().await;
}

#[tokio::test]
async fn an_unreadable_marker_postpones_only_its_backend() {
    let world = with_garbage().await;
    fail(&world, Operation::Get, || ErrorKind::Unavailable);
    world.jobs.collect().await;
    assert_eq!(replicas(&world), [1, 0]);
    assert_eq!(conflict(&world), None);
    world.finish().await;
}

#[tokio::test]
async fn a_versioned_bucket_keeps_one_marker() {
    let options = Options {
        versioned: true,
        ..Options::default()
    };
    let world = World::with(options).await;
    for _ in 0..3 {
        advance(&world).await.unwrap();
    }
    let request = ListRequest::first(
        Listing::Versions,
        backend(&world).marker().unwrap().folder.clone(),
    );
    let page = backend(&world).backend.list(&request).await.unwrap();
    assert_eq!(page.entries.len(), 1);
    assert_eq!(stored(&world), Some(committed(&world)));
    backend(&world).vacate().await.unwrap();
    assert_eq!(world.backends[0].memory.keys(), [""; 0]);
    world.shutdown().await;
}

#[tokio::test]
async fn a_page_of_locked_versions_does_not_hide_older_ones() {
    let options = Options {
        versioned: true,
        ..Options::default()
    };
    let world = World::with(options).await;
    let attached = backend(&world);
    let marker = attached.marker().unwrap();
    for _ in 0..MAX_PAGE + 5 {
        let options = PutOptions {
            mode: PutMode::Replace,
            checksum: None,
        };
        let body = Body::from_bytes(bytes(1, 10));
        attached.backend.put(&marker.key, body, options).await.unwrap();
    }
    let first = ListRequest::first(Listing::Versions, marker.folder.clone());
    let end = attached.backend.list(&first).await.unwrap().next.unwrap();
    let second = first.after(end);
    let second_page = async || {
        let entries = attached.backend.list(&second).await.unwrap().entries;
        Vec::from_iter(entries.iter().map(|entry| entry.target().unwrap()))
    };
    let hidden = second_page().await;
    assert_eq!(hidden.len(), 5);

    world.backends[0].script.add(Rule {
        operation: Some(Operation::Delete),
        key: KeyFilter::Any,
        when: When::Always,
        fault: Fault::FailBefore(|| ErrorKind::Denied),
    });
    advance(&world).await.unwrap();
    world.backends[0].script.end_all();
    advance(&world).await.unwrap();
    assert!(second_page().await.iter().all(|target| !hidden.contains(target)));
    assert_eq!(stored(&world), Some(committed(&world)));
    world.shutdown().await;
}

#[tokio::test]
async fn a_conflict_ends_with_its_incarnation() {
    let old = World::new().await;
    plant(&old, stamp(5, 1));
    advance(&old).await.unwrap_err();
    let found = conflict(&old).unwrap();
    backend(&old).marker().unwrap().block(&found).await.unwrap();
    assert!(stored(&old).unwrap().is_blocking());

    let new = old
        .next_life(&mut &old.back_up().await[..], 0, Options::default())
        .await;
    advance(&new).await.unwrap();
    backend(&old).marker().unwrap().block(&found).await.unwrap_err();
    assert_eq!(stored(&new), Some(committed(&new)));
    old.shutdown().await;
    new.shutdown().await;
}

#[tokio::test]
async fn a_discarded_history_excuses_only_its_own_marker_and_only_once() {
    let world = World::new().await;
    let discarded = DiscardedHistory {
        last_index: 500,
        discarded_at: world.metadata.applied_index(),
        ..DiscardedHistory::default()
    };
    ConflictState::update(&world.metadata, |state| state.discarded = Some(discarded))
        .await
        .unwrap();
    let is_foreign = async || {
        backend(&world)
            .marker()
            .unwrap()
            .inspect()
            .await
            .unwrap()
            .is_some()
    };
    plant(&world, stamp(9, 501));
    assert!(is_foreign().await);
    plant(&world, stamp(9, 500));
    fail(&world, Operation::Put, || ErrorKind::Full);
    assert!(matches!(advance(&world).await, Err(MarkerError::Write(_))));
    assert!(!is_foreign().await);
    plant(&world, stamp(11, 500));
    assert!(is_foreign().await);
    world.shutdown().await;
}

#[test]
fn a_diverged_node_ends_a_halt_only_if_it_has_the_later_changes() {
    let mut conflict = Conflict {
        halted_at: Some(100),
        ..Conflict::default()
    };
    conflict.evidence.index = 500;
    for (diverged_index, is_halted) in [(None, true), (Some(499), true), (Some(500), false)] {
        let state = ConflictState {
            conflict: Some(conflict.clone()),
            diverged_index,
            ..ConflictState::default()
        };
        assert_eq!(state.is_halted(), is_halted);
    }
}
