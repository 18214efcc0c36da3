//! Commits at `write_copies`, and the attempts that are still running at that point.

use super::*;
use crate::testing::{Fate, TestBody, conditions, until};

async fn until_holding(world: &World, backend: usize, attempts: usize) {
    until("the arrival of a copy", || async {
        let found = world.attempts_on(backend).len();
        (found == attempts)
            .then_some(())
            .ok_or(format!("{found} are there"))
    })
    .await;
}

/// Lets the puts that stall on a backend go on, and waits until the state knows of every attempt.
async fn release(world: &mut World, backend: usize) {
    world.backends[backend].script.end_all();
    world.backends[backend].script.release().await;
    world.assert_handed_over().await;
}

#[tokio::test]
async fn a_write_is_acknowledged_at_write_copies_and_the_last_copy_is_added() {
    let mut world = world(3, 3, 2).await;
    on_puts(&world, 0, Fault::Stall);
    assert_eq!(store(&world, "k", SMALL).await, [1, 2]);
    assert_eq!(work(&world), [(3, 1)]);
    release(&mut world, 0).await;
    assert_eq!(holders(&world, "k"), [1, 2, 0]);
    assert_eq!(work(&world), []);
    world.finish().await;
}

#[tokio::test]
async fn every_blob_of_a_streamed_body_gets_all_its_copies() {
    let options = Options {
        write_copies: Some(1),
        blob_bytes: 100_000,
        ..Options::two_copies()
    };
    let mut world = prepared(options).await;
    store(&world, "k", MEDIUM).await;
    world.quiet().await;
    let copies: Vec<_> = world
        .blobs_of("k")
        .into_iter()
        .map(|blob| world.blob(blob).present())
        .collect();
    assert_eq!(copies, [2; 6]);
    world.finish().await;
}

#[tokio::test]
async fn write_quorum_counts_distinct_failure_domains() {
    for backends in [2, 3] {
        let mut world = world(backends, backends as usize, 2).await;
        if backends == 3 {
            share_a_domain(&world, [1, 2]);
        }
        let stall = world.backends[0]
            .script
            .on(Operation::Put, When::First(1), Fault::Stall);
        let put = world
            .begin_put("k", TestBody::of(&bytes(1, SMALL)), conditions())
            .await;
        world.backends[0].script.until_fired(stall, 1).await;
        // Had it not waited, it would have committed before a write that began later.
        store(&world, "later", SMALL).await;
        assert_eq!(world.get("k").await, Err(Error::NoSuchKey { marker: None }));
        release(&mut world, 0).await;
        put.await.unwrap().unwrap();
        world.finish().await;
    }
}

#[tokio::test]
async fn the_end_of_an_attempt_never_overtakes_its_commit() {
    for (fault, left) in [(None, vec![]), (Some(Fault::WrongEvidence), vec![(2, 0)])] {
        let mut world = world(2, 2, 1).await;
        if let Some(fault) = fault {
            on_puts(&world, 1, fault);
        }
        world.wire.next("CommitObject", Fate::Held);
        let put = world
            .begin_put("k", TestBody::of(&bytes(1, SMALL)), conditions())
            .await;
        world.wire.until_met(1).await;
        until_holding(&world, 1, 2).await;
        assert_eq!(world.jobs.discard().await, 0);
        world.wire.release();
        put.await.unwrap().unwrap();
        world.assert_handed_over().await;
        assert_eq!(work(&world), left);
        world.finish().await;
    }
}

#[tokio::test]
async fn an_attempt_that_runs_on_shares_the_fate_of_its_commit() {
    for (fate, copies) in [(Fate::AnswerLost, 1), (Fate::Lost, 0), (Fate::NotTaken, 0)] {
        let mut world = world(2, 2, 1).await;
        on_puts(&world, 1, Fault::Stall);
        world.wire.next("CommitObject", fate.clone());
        assert_unavailable(&world.put("k", &bytes(1, SMALL)).await);
        world.wire.release();
        release(&mut world, 1).await;
        world.jobs.collect().await;
        assert_eq!(
            [0, 1].map(|backend| world.attempts_on(backend).len()),
            [1 + copies; 2],
            "{fate:?}"
        );
        assert_eq!(work(&world), [], "{fate:?}");
        world.finish().await;
    }
}

#[tokio::test]
async fn a_copy_that_arrives_after_its_object_was_deleted_is_garbage() {
    let mut world = world(2, 2, 1).await;
    on_puts(&world, 1, Fault::Stall);
    store(&world, "k", SMALL).await;
    world.delete("k").await.unwrap();
    world.jobs.release().await;
    world.jobs.collect().await;
    release(&mut world, 1).await;
    world.jobs.collect().await;
    assert_eq!(world.attempts_on(1).len(), 1);
    world.finish().await;
}

#[tokio::test]
async fn sweep_waits_for_running_attempt_of_a_cancelled_commit() {
    let world = world(2, 2, 1).await;
    on_puts(&world, 1, Fault::Stall);
    world.wire.next("CommitObject", Fate::Lost);
    assert_unavailable(&world.put("k", &bytes(1, SMALL)).await);
    world.wire.release();
    world.until_under_way(1).await;
    world.jobs.collect().await;
    world.epochs.rotate();
    world.jobs.advance().await.unwrap();
    world.jobs.sweep().await;
    world.jobs.sweep().await;
    assert_eq!(world.rows().epochs.len(), 1);
    world.finish().await;
}

#[tokio::test]
async fn slow_a_stream_goes_on_without_a_backend_that_stalls_and_is_not_needed() {
    let mut world = world(2, 2, 1).await;
    on_puts(&world, 0, Fault::Stall);
    assert_eq!(store(&world, "k", LARGE).await, [1]);
    assert_eq!(work(&world), [(2, 0)]);
    release(&mut world, 0).await;
    assert_eq!(world.attempts_on(0).len(), 1);
    world.finish().await;
}

#[tokio::test]
async fn repair_does_not_wait_for_a_put_that_never_left() {
    let mut world = world(2, 2, 1).await;
    on_puts(&world, 1, Fault::Unsent);
    assert_eq!(store(&world, "k", SMALL).await, [0]);
    world.assert_handed_over().await;
    assert_eq!(work(&world), [(2, 0)]);
    world.finish().await;
}
