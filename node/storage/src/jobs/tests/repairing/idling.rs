//! What `replicate` reads and notices after a pass without work.

use node_planner::repair::Obstacle;
use tokio::sync::watch;

use super::*;
use crate::jobs::repair::{BlobClaims, ReplicateJob};
use crate::jobs::scheduling::runner::Job as _;
use crate::jobs::tests::scanned_rows::{rows_of, rows_when_stepped};

const BLOBS: u64 = 110;
/// The rows of a sample, at one row per page.
const SAMPLE: u64 = 100;

/// Fills the world and makes the first pass. The next sample misses the blob that is returned.
async fn settled(world: &World, stopped: &watch::Receiver<bool>) -> (ReplicateJob, BlobId) {
    world.change_policy(|policy| policy.replication.batch_size = 1);
    let blobs = put_many(world, BLOBS as usize).await;
    let mut walk = ReplicateJob::new(&world.jobs.shared, &BlobClaims::default(), stopped);
    assert_eq!(rows_of(Box::pin(walk.turn(false))).await, BLOBS);
    (walk, *blobs.last().unwrap())
}

async fn round(walk: &mut ReplicateJob) -> u64 {
    rows_of(Box::pin(walk.round())).await
}

#[tokio::test]
async fn idle_round_reads_a_sample_and_the_writes() {
    let world = world(1, 1).await;
    let (_stop, stopped) = watch::channel(false);
    let (mut walk, _) = settled(&world, &stopped).await;
    assert_eq!(round(&mut walk).await, SAMPLE);
    assert_eq!(round(&mut walk).await, BLOBS - SAMPLE);
    put(&world, "new", 1).await;
    assert_eq!(round(&mut walk).await, SAMPLE + 1);

    assert_eq!(rows_of(Box::pin(walk.turn(true))).await, BLOBS + 1);
    execute(
        &world,
        JobId::Replicate.control(JobChange::Pause("test".to_owned())),
    )
    .await;
    assert_eq!(rows_of(Box::pin(walk.turn(false))).await, 0);
    resume(&world, JobId::Replicate).await;
    assert_eq!(round(&mut walk).await, BLOBS + 1);
    walk.finish().await;
    world.finish().await;
}

#[tokio::test]
async fn write_outside_the_sample_is_noticed() {
    let world = world(2, 1).await;
    let (_stop, stopped) = watch::channel(false);
    let (mut walk, last) = settled(&world, &stopped).await;
    world.copy(last, 1).await;
    round(&mut walk).await;
    walk.finish().await;
    assert_eq!(present(&world, last), [0]);
    world.finish().await;
}

#[tokio::test]
async fn changed_policy_and_held_work_cause_full_passes() {
    let world = world(2, 1).await;
    let (_stop, stopped) = watch::channel(false);
    let (mut walk, _) = settled(&world, &stopped).await;
    world.take_down(1).await;
    assert_eq!(round(&mut walk).await, BLOBS);
    set_factor(&world, 2);
    for _ in 0..2 {
        assert_eq!(round(&mut walk).await, BLOBS);
        assert_eq!(world.jobs.shown(JobId::Replicate).remaining, Some(BLOBS));
    }
    walk.finish().await;
    world.bring_up(1).await;
    world.finish().await;
}

#[tokio::test]
async fn idle_round_reports_blobs_awaiting_repair() {
    let world = world(2, 2).await;
    let (_stop, stopped) = watch::channel(false);
    let (mut walk, _) = settled(&world, &stopped).await;
    world.take_down(1).await;
    put(&world, "short", 1).await;
    assert_eq!(round(&mut walk).await, BLOBS + 1);
    assert_eq!(round(&mut walk).await, SAMPLE);
    let report = world.jobs.shown(JobId::Replicate);
    assert_eq!(report.remaining, Some(1));
    assert_eq!(report.held[&Obstacle::AwaitsRepair.to_string()], 1);
    walk.finish().await;
    world.bring_up(1).await;
    world.jobs.repair().await;
    world.finish().await;
}

#[tokio::test]
async fn stepped_job_keeps_its_baseline() {
    let world = world(1, 1).await;
    world.change_policy(|policy| policy.replication.batch_size = 1);
    put_many(&world, BLOBS as usize).await;
    let rows = rows_when_stepped(&world, |with| {
        ReplicateJob::new(&with.shared, &with.claims, &with.stopped)
    })
    .await;
    assert_eq!(rows, [BLOBS, SAMPLE]);
    world.finish().await;
}

#[tokio::test]
async fn many_writes_are_checked_between_rounds() {
    let world = world(1, 1).await;
    let (_stop, stopped) = watch::channel(false);
    let (mut walk, _) = settled(&world, &stopped).await;
    for (keys, checked) in [(0..1, 0), (1..20, 20)] {
        for key in keys {
            put(&world, &format!("new{key}"), 1).await;
        }
        assert_eq!(rows_of(Box::pin(walk.catch_up())).await, checked);
    }
    assert_eq!(round(&mut walk).await, SAMPLE);
    walk.finish().await;
    world.finish().await;
}
