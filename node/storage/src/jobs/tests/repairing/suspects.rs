//! Tests of suspect replicas.

use raft_types::commands::MarkSuspect;

use super::*;
use crate::jobs::integrity::scrub::Scrub;
use crate::jobs::tests::running_job::RunningJob;

async fn suspect(world: &World, blob: BlobId, backend: usize) {
    let replicas = world.blob(blob).replicas;
    let replica = replicas
        .iter()
        .find(|replica| replica.backend == world.backends[backend].id);
    let address = replica.unwrap().address();
    execute(world, Command::MarkSuspect(MarkSuspect { blob, address })).await;
}

#[tokio::test]
async fn what_a_read_finds_missing_or_damaged_is_replaced_from_another_copy() {
    for damage in [lose, flip] {
        let mut world = world(2, 2).await;
        let blob = put(&world, "k", SMALL).await;
        damage(&world, blob, 0);
        // Whichever copy is read first, the read comes to the damaged one.
        let other = on_reads(&world, blob, 1, FULL);
        world.get("k").await.unwrap_err();
        world.backends[1].script.end(other);
        assert_eq!(world.jobs.report().await, 1);
        world.jobs.repair().await;
        assert_eq!(present(&world, blob), [0, 1]);
        assert_eq!(holders(&world, blob, ReplicaState::Removing), [0]);
        assert!(world.rows().work.is_empty());
        world.finish().await;
    }
}

#[tokio::test]
async fn a_sound_suspect_is_present_again_and_mends_the_other() {
    let world = world(2, 2).await;
    let blob = put(&world, "k", SMALL).await;
    flip(&world, blob, 0);
    suspect(&world, blob, 0).await;
    suspect(&world, blob, 1).await;
    world.jobs.repair().await;
    assert_eq!(present(&world, blob), [0, 1]);
    assert_eq!(holders(&world, blob, ReplicaState::Removing), [0]);
    world.finish().await;
}

#[tokio::test]
async fn suspect_stays_until_its_replacement_is_added() {
    let world = world(2, 2).await;
    let blob = put(&world, "k", SMALL).await;
    flip(&world, blob, 0);
    suspect(&world, blob, 0).await;
    let refusal = world.backends[0].script.on(Operation::Put, When::Always, FULL);
    world.jobs.repair().await;
    assert_eq!(holders(&world, blob, ReplicaState::Suspect), [0]);
    world.backends[0].script.end(refusal);
    world.jobs.repair().await;
    assert!(world.rows().work.is_empty());
    world.finish().await;
}

#[tokio::test]
async fn an_only_copy_that_is_missing_stays_and_is_not_asked_for_in_every_pass() {
    let mut world = world(1, 1).await;
    let blobs = put_many(&world, 4).await;
    let reads = on_reads(&world, blobs[0], 0, Fault::FailBefore(|| ErrorKind::NotFound));
    suspect(&world, blobs[0], 0).await;
    let mut parts = world.take_jobs();
    parts.times.repair_tick = Duration::from_secs(3600);
    let jobs = Jobs::start(parts);
    for blob in &blobs[1..] {
        suspect(&world, *blob, 0).await;
        until_present(&world, &[*blob], &[0]).await;
    }
    jobs.stop().await;
    assert_eq!(world.backends[0].script.fired(reads), 1);
    assert_eq!(holders(&world, blobs[0], ReplicaState::Suspect), [0]);
    world.finish().await;
}

/// Each step is that of a job without memory, as on a new leader.
#[tokio::test]
async fn safety_stop_pauses_repair_until_resumed() {
    let world = world(2, 2).await;
    let blobs = put_many(&world, 33).await;
    for blob in &blobs {
        lose(&world, *blob, 0);
        suspect(&world, *blob, 0).await;
    }
    world.jobs.repair().await;
    world.jobs.replicate().await;
    let record = job_record(&world, JobId::Repair);
    assert!(
        record.paused && record.pause_reason.contains("mass suspicion"),
        "{record:?}"
    );
    assert_eq!((world.rows().work.len(), world.attempts_on(0).len()), (33, 0));
    resume(&world, JobId::Repair).await;
    world.jobs.repair().await;
    assert!(!job_record(&world, JobId::Repair).paused);
    assert!(world.rows().work.is_empty());
    world.finish().await;
}

#[tokio::test]
async fn cleared_suspects_count_toward_the_safety_stop() {
    let mut world = world(2, 2).await;
    let blobs = put_many(&world, 33).await;
    let jobs = Jobs::start(world.take_jobs());
    for blob in &blobs[1..] {
        suspect(&world, *blob, 0).await;
    }
    until_present(&world, &blobs, &[0, 1]).await;
    suspect(&world, blobs[0], 0).await;
    until("the pause", || async {
        let record = job_record(&world, JobId::Repair);
        record.paused.then_some(()).ok_or(format!("{record:?}"))
    })
    .await;
    assert_eq!(present(&world, blobs[0]), [1]);
    resume(&world, JobId::Repair).await;
    until_present(&world, &blobs, &[0, 1]).await;
    jobs.stop().await;
    world.finish().await;
}

#[tokio::test]
async fn safety_stop_blocks_surplus_removal_until_resumed() {
    let world = world(2, 2).await;
    let sound = put(&world, "sound", SMALL).await;
    for blob in put_many(&world, 33).await {
        suspect(&world, blob, 0).await;
    }
    world.jobs.repair().await;
    set_factor(&world, 1);
    world.jobs.replicate().await;
    assert_eq!(present(&world, sound), [0, 1]);
    resume(&world, JobId::Repair).await;
    world.jobs.repair().await;
    world.jobs.replicate().await;
    assert_eq!(present(&world, sound).len(), 1);
    world.finish().await;
}

#[tokio::test]
async fn scrubbing_reports_the_suspects_that_it_skips() {
    let world = world(2, 2).await;
    let blob = put(&world, "k", SMALL).await;
    suspect(&world, blob, 0).await;
    let job = RunningJob::start(&world, Scrub::default());
    maintenance::run(&world, JobId::Scrub).await;
    job.stop().await;
    let report = world.jobs.shown(JobId::Scrub);
    let skipped = report.held.iter().find(|(reason, _)| reason.contains("suspect"));
    assert_eq!((report.items, skipped.map(|(_, count)| *count)), (1, Some(1)));
    world.jobs.repair().await;
    world.finish().await;
}

#[tokio::test]
async fn a_requested_scrub_wraps_around_once() {
    let world = world(1, 1).await;
    put_many(&world, 5).await;
    let job = RunningJob::start(&world, Scrub::default());
    for (batch_size, total) in [(3, 3), (3, 6), (100, 11)] {
        world.change_policy(|policy| {
            policy.maintenance.scrub.interval = None;
            policy.maintenance.scrub.batch_size = batch_size;
        });
        maintenance::run(&world, JobId::Scrub).await;
        until("the report", || async {
            let items = world.jobs.shown(JobId::Scrub).items;
            (items == total).then_some(()).ok_or(items.to_string())
        })
        .await;
    }
    job.stop().await;
    world.finish().await;
}

#[tokio::test]
async fn the_suspects_of_one_pack_do_not_pause_repair() {
    let world = world(2, 2).await;
    own_disks(&world);
    for blob in put_many(&world, 33).await {
        suspect(&world, blob, 0).await;
    }
    world.jobs.repair().await;
    assert!(!job_record(&world, JobId::Repair).paused);
    assert!(world.rows().work.is_empty());
    world.finish().await;
}

#[tokio::test]
async fn an_acceptance_from_a_wrong_clock_is_ignored() {
    let world = world(2, 2).await;
    let future = Bytes::copy_from_slice(&u64::MAX.to_be_bytes());
    let saved = world
        .jobs
        .shared
        .save_cursor(JobId::Repair, Bytes::new(), future)
        .await;
    assert!(saved.unwrap());
    for blob in put_many(&world, 33).await {
        suspect(&world, blob, 0).await;
    }
    world.jobs.repair().await;
    assert!(job_record(&world, JobId::Repair).paused);
    world.shutdown().await;
}
