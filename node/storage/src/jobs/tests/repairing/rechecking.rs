//! Tests of the check of a disk that has lost a replica.

use std::sync::Arc;

use node_backend::KeyPrefix;
use node_backend::memory::MemoryBackend;
use node_common::findings::Code;
use raft_types::{BackendId, BackendName};

use super::*;
use crate::jobs::integrity::recheck_disks::{RecheckDisks, lacks_sampled_replica};
use crate::jobs::integrity::recheck_requests::Requests;
use crate::jobs::tests::running_job::RunningJob;
use crate::jobs::{is_rechecking, request_recheck};
use crate::replicas::{Attachment, SuspectReport};

async fn report(world: &World, blob: BlobId, backend: usize) {
    let replicas = world.blob(blob).replicas;
    let replica = replicas
        .iter()
        .find(|replica| replica.backend == world.backends[backend].id);
    let address = replica.unwrap().address();
    world
        .jobs
        .shared
        .report(SuspectReport { blob, address })
        .await
        .unwrap();
}

fn is_open(world: &World, backend: usize) -> bool {
    is_rechecking(&world.metadata.local(), world.backends[backend].id).unwrap()
}

async fn check(world: &World, backend: usize) {
    check_disk(world, world.backends[backend].id).await;
}

/// Runs a job without memory, as after a restart, until the disk is checked.
async fn check_disk(world: &World, disk: BackendId) {
    let job = RunningJob::start(world, RecheckDisks::default());
    until("the check", || async {
        world.jobs.shared.epochs.advance().await.unwrap();
        let is_done = !is_rechecking(&world.metadata.local(), disk).unwrap();
        is_done.then_some(()).ok_or_else(String::new)
    })
    .await;
    job.stop().await;
}

#[tokio::test]
async fn a_missing_replica_starts_a_check_of_its_disk() {
    let world = world(2, 2).await;
    own_disks(&world);
    let blobs = put_many(&world, 4).await;
    flip(&world, blobs[0], 0);
    report(&world, blobs[0], 0).await;
    assert!(!is_open(&world, 0), "damage starts no check");

    lose(&world, blobs[1], 0);
    lose(&world, blobs[2], 0);
    report(&world, blobs[1], 0).await;
    assert!(is_open(&world, 0) && !is_open(&world, 1));
    check(&world, 0).await;
    assert_eq!(present(&world, blobs[2]), [1]);
    assert_eq!(present(&world, blobs[3]), [0, 1]);
    assert!(
        job_record(&world, JobId::Repair).cursor.is_empty(),
        "the safety stop stays on"
    );

    world.jobs.repair().await;
    assert!(!is_open(&world, 0), "known suspects start no check");
    world.finish().await;
}

#[tokio::test]
async fn a_start_on_an_old_copy_checks_the_disk() {
    let world = world(2, 2).await;
    own_disks(&world);
    let old = put(&world, "old", SMALL).await;
    let new = put(&world, "new", SMALL).await;
    lose(&world, new, 0);
    let intact = world.backends[1].id;
    assert!(!lacks_sampled_replica(&world.jobs.shared, intact).await.unwrap());

    let job = RunningJob::start(&world, RecheckDisks::default());
    until("the loss is found", || async {
        world.jobs.shared.epochs.advance().await.unwrap();
        (present(&world, new) == [1])
            .then_some(())
            .ok_or_else(String::new)
    })
    .await;
    job.stop().await;
    assert_eq!(present(&world, old), [0, 1]);
    assert!(!is_open(&world, 1));
    world.shutdown().await;
}

#[tokio::test]
async fn an_unusable_disk_does_not_block_the_others() {
    let world = world(3, 3).await;
    own_disks(&world);
    let blob = put(&world, "k", SMALL).await;
    for backend in [0, 1] {
        lose(&world, blob, backend);
        report(&world, blob, backend).await;
    }
    world.take_down(0).await;
    check(&world, 1).await;
    assert!(is_open(&world, 0));
    world.shutdown().await;
}

#[tokio::test]
async fn a_request_during_a_scan_causes_another_scan() {
    let world = world(2, 2).await;
    own_disks(&world);
    let blobs = put_many(&world, 3).await;
    for blob in &blobs {
        lose(&world, *blob, 0);
    }
    report(&world, blobs[0], 0).await;
    let mut requests = Requests::read(&world.metadata.local(), world.backends[0].id).unwrap();
    world.jobs.shared.epochs.rotate();
    world.jobs.shared.epochs.advance().await.unwrap();
    requests.begin(&world.jobs.shared).await.unwrap();
    requests.advance(&world.jobs.shared, blobs[2]).await.unwrap();
    report(&world, blobs[1], 0).await;
    check(&world, 0).await;
    assert_eq!(present(&world, blobs[2]), [1]);
    world.shutdown().await;
}

#[tokio::test]
async fn a_check_outlasts_the_writes_that_began_before_it() {
    let world = world(2, 2).await;
    own_disks(&world);
    let shared = &world.jobs.shared;
    let disk = world.backends[0].id;
    let blobs = put_many(&world, 2).await;
    let (ticket, _) = shared.epochs.begin(BlobId([7; 16]), disk, 100).await.unwrap();
    lose(&world, blobs[0], 0);
    report(&world, blobs[0], 0).await;
    let mut requests = Requests::read(&world.metadata.local(), disk).unwrap();
    requests.begin(shared).await.unwrap();
    requests.finish(shared).await.unwrap();
    assert!(is_open(&world, 0));
    assert!(!requests.are_due(&world.metadata.local()).unwrap());

    // A missing replica appears behind the first scan.
    lose(&world, blobs[1], 0);
    ticket.withdraw();
    check(&world, 0).await;
    assert_eq!(present(&world, blobs[1]), [1]);
    world.shutdown().await;
}

#[tokio::test]
async fn the_leader_checks_an_fs_backend() {
    let world = world(1, 1).await;
    let name: BackendName = "folder".parse().unwrap();
    world.change_policy(|policy| {
        let mut listed = policy.backends[0].clone();
        listed.name = name.clone();
        policy.backends.push(listed);
    });
    let attachment = Attachment {
        metadata: &world.metadata,
        identity: &world.identity,
        backends: &world.attached,
    };
    let adapter = Arc::new(MemoryBackend::new(name.clone()));
    attachment
        .attach(&name, "fs", KeyPrefix::root(), adapter)
        .await
        .unwrap();
    let (disk, _) = queries::backend_by_name(&world.metadata.local(), &name)
        .unwrap()
        .unwrap();
    assert!(request_recheck(&world.metadata, &name).await);
    assert!(is_rechecking(&world.metadata.local(), disk).unwrap());
    check_disk(&world, disk).await;
    world.shutdown().await;
}

#[tokio::test]
async fn a_failing_check_is_reported_until_the_disk_responds() {
    let world = world(2, 2).await;
    own_disks(&world);
    put(&world, "k", SMALL).await;
    let script = &world.backends[0].script;
    let fault = Fault::FailBefore(|| ErrorKind::Unavailable);
    let rule = script.on(Operation::Head, When::Always, fault);
    let job = RunningJob::start(&world, RecheckDisks::default());
    world.until_code(Code::RecheckFailing, true).await;
    script.end(rule);
    world.until_code(Code::RecheckFailing, false).await;
    job.stop().await;
    world.shutdown().await;
}
