//! The `history` job follows the settings, and shortens a window only as far as a write needs it. Its garbage is
//! backdated.

use std::cell::Cell;
use std::time::Duration;

use api_s3::port::WriteConditions;
use node_backend::fault::{Fault, When};
use node_backend::{BodyMemory, ErrorKind, Operation};
use node_common::Shortage;
use node_common::findings::Code;
use raft_machine::{history, queries};
use raft_types::commands::{DeleteObjects, DeleteTarget};
use raft_types::history::{CreateSnapshot, DeleteSnapshot, HistoryChange, HistoryRecord, Schedule, Window};
use raft_types::limits::CONFIRM_ROWS;
use raft_types::records::ReplicaState;
use raft_types::{BucketId, Command, Outcome};
use tokio::sync::watch;

use crate::disk_gauge::file_system_id;
use crate::jobs::JobTimes;
use crate::jobs::history::History;
use crate::jobs::scheduling::runner::{Job, JobContext};
use crate::node_report::{About, CacheReport, DiskSpace, SpaceDemand};
use crate::objects::BodyBudget;
use crate::objects::history::{RestoreEntry, RestoreLog, RestoreStage};
use crate::testing::{Options, TestBody, World, bytes, hit_limit};

fn bucket(world: &World) -> BucketId {
    queries::buckets_after(&world.metadata.local(), None, 1).unwrap()[0].0
}

/// Runs the job in a later millisecond than the last command.
async fn run(world: &World, job: &mut History) {
    tokio::time::sleep(Duration::from_millis(2)).await;
    let (_stop, stopped) = watch::channel(false);
    let mut turn = JobContext::new(world.jobs.shared.clone(), stopped);
    job.step(&mut turn).await.unwrap();
}

async fn step(world: &World) -> HistoryRecord {
    run(world, &mut History::default()).await;
    record(world, bucket(world))
}

fn record(world: &World, bucket: BucketId) -> HistoryRecord {
    history::record(&world.metadata.local(), bucket).unwrap()
}

/// Demands space on the first backend, as a write that lacks a replica does.
fn demand(world: &World, bucket: BucketId, bytes: u64) {
    let view = world.metadata.local();
    let backend = world.attached.candidates(&view).unwrap()[0].backend;
    let space = SpaceDemand {
        bucket: bucket.0,
        backends: vec![backend.0],
        missing: 1,
        bytes,
        is_unsent: false,
    };
    world.attached.demands.record(space, view.applied_index());
}

async fn set_window(world: &World, is_protected: bool) {
    let window = Window {
        millis: 3_600_000,
        is_protected,
    };
    let command = Command::history(bucket(world), HistoryChange::SetWindow(window));
    assert_eq!(world.metadata.execute(command).await.unwrap(), Outcome::Done);
}

#[tokio::test]
async fn buckets_follow_the_default_window() {
    let world = World::new().await;
    world.change_policy(|policy| policy.history_window = Duration::from_hours(1));
    assert_eq!(step(&world).await.window_millis, 3_600_000);
    world.put("k", &bytes(0, 10)).await.unwrap();
    world.delete("k").await.unwrap();
    assert_eq!(step(&world).await.versions, 1);
    world.change_policy(|policy| policy.history_window = Duration::ZERO);
    assert_eq!(step(&world).await.versions, 0);
    world.finish().await;
}

#[tokio::test]
async fn recorded_restores_end_with_the_window_and_the_bucket() {
    let world = World::new().await;
    set_window(&world, false).await;
    let now = queries::clock(&world.metadata.local()).unwrap();
    let gone = BucketId(99);
    for id in [bucket(&world), gone] {
        let command = RestoreLog::update(&world.metadata.local(), id, |log| {
            for (plan, time) in [
                (1, raft_types::MillisUtc(now.0 - 7_200_000)),
                (2, now.plus_millis(1_000)),
            ] {
                let entry = RestoreEntry {
                    plan,
                    ..RestoreEntry::default()
                };
                log.add(entry, RestoreStage::BeforeCommit, time);
            }
        });
        let stored = world.metadata.execute(command.unwrap().unwrap()).await;
        assert_eq!(stored, Ok(Outcome::Done));
    }
    step(&world).await;
    for (id, plans) in [(bucket(&world), vec![2]), (gone, Vec::new())] {
        let entries = RestoreLog::read(&world.metadata.local(), id).unwrap().entries;
        assert_eq!(Vec::from_iter(entries.iter().map(|entry| entry.plan)), plans);
    }
    world.shutdown().await;
}

#[tokio::test]
async fn turning_history_off_does_not_wait_for_the_expiry_clock() {
    let world = World::with(Options {
        bounded_expiry: true,
        ..Options::default()
    })
    .await;
    world.change_policy(|policy| policy.history_window = Duration::from_hours(1));
    step(&world).await;
    world.clock.set_ahead(Duration::from_hours(60));
    world.put("k", &bytes(0, 10)).await.unwrap();
    world.delete("k").await.unwrap();
    world.clock.set_ahead(Duration::from_hours(62));
    assert_eq!(step(&world).await.versions, 1);
    world.change_policy(|policy| policy.history_window = Duration::ZERO);
    assert_eq!(step(&world).await.versions, 0);
    world.shutdown().await;
}

#[tokio::test]
async fn a_lagging_expiry_clock_keeps_only_protected_history_from_writes() {
    let world = World::with(Options {
        bounded_expiry: true,
        ..Options::default()
    })
    .await;
    set_window(&world, true).await;
    step(&world).await;
    world.clock.set_ahead(Duration::from_hours(1000));
    for seed in 0..4 {
        step(&world).await;
        world.put("k", &bytes(seed, 10_000)).await.unwrap();
    }
    world.clock.set_ahead(Duration::from_hours(2000));
    leave_free(&world, 0);
    demand(&world, bucket(&world), 5_000);
    assert_eq!(step(&world).await.versions, 3);

    set_window(&world, false).await;
    assert!(step(&world).await.versions < 3);
    world.shutdown().await;
}

#[tokio::test]
async fn only_a_sent_write_that_can_fit_shortens_an_unprotected_window() {
    let world = with_history(Options::default(), 3).await;
    leave_free(&world, 0);
    assert_eq!(step(&world).await.versions, 3);
    for size in [39_000, 100_000] {
        world.put("large", &bytes(0, size)).await.unwrap_err();
        assert_eq!(step(&world).await.versions, 3);
    }

    let (feeder, partial) = TestBody::fed(25_000);
    feeder.send(bytes(0, 10));
    drop(feeder);
    // This one never ends, so it must be refused unread.
    let (_feeder, oversized) = TestBody::fed(100_000);
    for body in [partial, oversized] {
        world
            .put_body("unsent", body, WriteConditions::default())
            .await
            .unwrap_err();
        assert_eq!(step(&world).await.versions, 3);
    }

    set_window(&world, true).await;
    let refused = world.put("small", &bytes(0, 5_000)).await;
    assert!(hit_limit(&refused, "Protected history"), "{refused:?}");
    assert_eq!(step(&world).await.versions, 3);
    let problems = world.jobs.shared.own_report().about.problems;
    assert!(problems.concat().contains("protected history"), "{problems:?}");
    let findings = world.local_status.describe(0, 0).findings();
    assert!(
        findings
            .iter()
            .any(|found| found.code.name() == "history-blocks-writes")
    );

    set_window(&world, false).await;
    served(&world, world.put("small", &bytes(0, 5_000)))
        .await
        .unwrap();
    assert!(step(&world).await.shortened.is_some());
    // One version went for the write, and one for the headroom.
    assert_eq!(step(&world).await.versions, 1);
    world.finish().await;
}

#[tokio::test]
async fn backdated_garbage_is_collected_behind_a_page_of_young_rows() {
    let mut world = World::with(Options {
        times: JobTimes {
            min_age: Duration::from_hours(1),
            max_age: Duration::from_hours(2),
            ..Options::default().times
        },
        clock_behind: Duration::from_hours(2),
        ..Options::default()
    })
    .await;
    set_window(&world, false).await;
    world.put("old", &bytes(0, 50)).await.unwrap();
    world.delete("old").await.unwrap();
    let old = world.attempts_on(0);

    world.clock.set_behind(Duration::ZERO);
    // A replaced part becomes garbage at once.
    let upload = world.create_upload("young", None).await;
    for _ in 0..=CONFIRM_ROWS {
        let body = TestBody::of(&bytes(1, 50));
        world.part("young", &upload, 1, body).await.unwrap();
    }
    assert_eq!(step(&world).await.versions, 0);
    assert_eq!(world.rows().garbage.len(), CONFIRM_ROWS + 1);

    let young = &world.attempts_on(0) - &old;
    world.jobs.collect().await;
    assert_eq!(world.attempts_on(0), young);
    world.jobs.set_times(Options::default().times);
    world.finish().await;
}

/// A world whose writes wait for space, with one object and `removed` earlier versions of 10,000 bytes.
async fn with_history(options: Options, removed: u64) -> World {
    let world = World::with(options).await;
    world.attached.demands.start_serving();
    set_window(&world, false).await;
    for seed in 0..=removed {
        step(&world).await;
        world.put("k", &bytes(seed, 10_000)).await.unwrap();
    }
    world
}

/// Like [`with_history`], on two backends, of which a write needs only one.
async fn accepting_one_replica(options: Options, removed: u64) -> World {
    let world = with_history(options, removed).await;
    world.change_policy(|policy| policy.replication.shortage = Shortage::Recorded);
    world
}

/// Sets a quota on the first backend.
fn leave_free(world: &World, free: u64) {
    let name = world.attached.policy().backends[0].name.clone();
    let used = world.attached.candidates(&world.metadata.local()).unwrap()[0].used;
    world.attached.quotas().adopt(0, [(name, used + free)].into());
}

/// Runs the jobs that free space until a request has ended.
async fn served<T>(world: &World, request: impl Future<Output = T>) -> T {
    let has_ended = Cell::new(false);
    let request = async {
        let response = request.await;
        has_ended.set(true);
        response
    };
    let jobs = async {
        while !has_ended.get() {
            step(world).await;
            world.jobs.release().await;
            world.jobs.collect().await;
        }
    };
    tokio::join!(Box::pin(request), Box::pin(jobs)).0
}

#[tokio::test]
async fn a_small_write_takes_only_part_of_a_batch_delete() {
    let world = with_history(Options::default(), 0).await;
    let mut targets = Vec::new();
    for key in ["a", "b", "c", "d"] {
        world.put(key, &bytes(1, 10_000)).await.unwrap();
        targets.push(DeleteTarget {
            key: key.parse().unwrap(),
            version: None,
            conditions: None,
        });
    }
    let delete = Command::DeleteObjects(DeleteObjects {
        bucket: bucket(&world),
        targets,
        owner: None,
    });
    world.metadata.execute(delete).await.unwrap();
    leave_free(&world, 0);
    demand(&world, bucket(&world), 1_000);
    assert!(step(&world).await.is_partly_evicted());
    assert_eq!(step(&world).await.versions, 3);
    world.shutdown().await;
}

/// Reports the first backend as a disk.
fn report_disk(world: &World, usable: u64, deficit: u64) {
    let name = world.attached.policy().backends[0].name.to_string();
    let disk = DiskSpace {
        usable,
        deficit,
        reserve: 1_000_000,
        ..DiskSpace::default()
    };
    let node = About {
        disks: [(name, disk)].into(),
        ..About::default()
    };
    world.jobs.shared.follow_load(&[node]).unwrap();
}

/// The versions left of three after a demand on a disk that seems full, and is then measured again.
async fn versions_after_measurement(usable: u64, deficit: u64) -> u64 {
    let world = with_history(Options::default(), 3).await;
    report_disk(&world, 1_000_000, 0);
    // The estimate subtracts this write from the next two reports.
    world.put("recent", &bytes(9, 20_000)).await.unwrap();
    report_disk(&world, 0, deficit);
    demand(&world, bucket(&world), 1_000);
    let mut job = History::default();
    run(&world, &mut job).await;
    assert_eq!(record(&world, bucket(&world)).versions, 3);

    tokio::time::sleep(Duration::from_millis(2_100)).await;
    report_disk(&world, usable, deficit);
    job.skip_rest();
    run(&world, &mut job).await;
    let left = record(&world, bucket(&world)).versions;
    world.shutdown().await;
    left
}

#[tokio::test]
async fn eviction_needs_a_new_measurement_of_the_shortage() {
    assert_eq!(Box::pin(versions_after_measurement(15_000, 0)).await, 3);
}

#[tokio::test]
async fn slow_history_stays_until_the_cache_has_given_way() {
    let world = with_history(Options::default(), 3).await;
    let name = world.attached.policy().backends[0].name.to_string();
    let report = |holds_cache| {
        let disk = DiskSpace {
            reserve: 1_000_000,
            holds_cache,
            ..DiskSpace::default()
        };
        let node = About {
            disks: [(name.clone(), disk)].into(),
            ..About::default()
        };
        world.jobs.shared.follow_load(&[node]).unwrap();
    };
    report(true);
    demand(&world, bucket(&world), 1_000);
    let mut job = History::default();
    run(&world, &mut job).await;
    for (holds_cache, versions) in [(true, 3), (false, 2)] {
        tokio::time::sleep(Duration::from_millis(2_100)).await;
        report(holds_cache);
        job.skip_rest();
        run(&world, &mut job).await;
        assert_eq!(record(&world, bucket(&world)).versions, versions);
    }
    world.shutdown().await;
}

#[tokio::test]
async fn a_demand_on_its_disk_makes_the_cache_give_way() {
    let world = with_history(Options::default(), 1).await;
    let shared = &world.jobs.shared;
    let status = &shared.local_status;
    let name = world.attached.policy().backends[0].name.to_string();
    let folder = tempfile::tempdir().unwrap();
    status.watch_disks(None, [(name.clone(), folder.path().to_owned())].into());
    status.set_cache_file_system(file_system_id(folder.path()));
    status.set_cache(CacheReport {
        disk_bytes: 1,
        ..CacheReport::default()
    });
    // The disk is measured in the background.
    let is_reported = || {
        status
            .describe(0, 0)
            .disks
            .get(&name)
            .is_some_and(|disk| disk.holds_cache)
    };
    for _ in 0..1000 {
        if is_reported() {
            break;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert!(is_reported());
    let is_demanded = || {
        shared.follow_demands(&[]).unwrap();
        status.is_cache_demanded()
    };

    report_disk(&world, 0, 0);
    assert!(!is_demanded());
    demand(&world, bucket(&world), 1_000);
    assert!(is_demanded());
    status.set_cache_file_system(Some("another".to_owned()));
    assert!(!is_demanded() && !is_reported());
    world.shutdown().await;
}

#[tokio::test]
async fn eviction_also_refills_the_reserve() {
    assert_eq!(Box::pin(versions_after_measurement(0, 10_000)).await, 1);
}

#[tokio::test]
async fn history_stays_if_it_cannot_refill_the_reserve() {
    assert_eq!(Box::pin(versions_after_measurement(0, 40_000)).await, 3);
}

#[tokio::test]
async fn a_demand_that_cannot_fit_adds_nothing_to_another() {
    let world = with_history(Options::default(), 3).await;
    leave_free(&world, 0);
    demand(&world, bucket(&world), 1_000);
    demand(&world, bucket(&world), 38_000);
    assert_eq!(step(&world).await.versions, 2);
    world.shutdown().await;
}

#[tokio::test]
async fn a_write_waits_for_its_second_replica() {
    let world = with_history(Options::two_copies(), 3).await;
    leave_free(&world, 0);
    let body = bytes(9, 5_000);
    served(&world, world.put("new", &body)).await.unwrap();
    assert_eq!(world.blob(world.blobs_of("new")[0]).replicas.len(), 2);
    assert_eq!(world.get("new").await.unwrap(), body);
    world.finish().await;
}

#[tokio::test]
async fn an_unbuffered_body_gets_both_replicas_on_its_retry() {
    let options = Options {
        budget: BodyBudget::new(BodyMemory::new(25_000)),
        ..Options::two_copies()
    };
    let world = with_history(options, 3).await;
    leave_free(&world, 0);
    let body = bytes(9, 5_000);
    let refusal = served(&world, world.put("new", &body)).await.unwrap_err();
    assert!(refusal.to_string().contains("being freed"), "{refusal}");
    world.put("new", &body).await.unwrap();
    assert_eq!(world.blob(world.blobs_of("new")[0]).replicas.len(), 2);
    world.finish().await;
}

#[tokio::test]
async fn a_disk_that_refuses_before_its_first_report_gets_a_retry() {
    let world = with_history(Options::two_copies(), 3).await;
    let full = Fault::FailBefore(|| ErrorKind::Full);
    world.backends[0].script.on(Operation::Put, When::Always, full);
    let body = bytes(9, 5_000);
    for _ in 0..2 {
        let refusal = world.put("new", &body).await.unwrap_err();
        assert!(refusal.to_string().contains("being freed"), "{refusal}");
    }
    let refused = world.put("new", &body).await;
    assert!(hit_limit(&refused, "Backend memory-1 is full"), "{refused:?}");
    world.shutdown().await;
}

#[tokio::test]
async fn a_replica_that_is_refused_before_the_first_report_demands_space() {
    let full = Fault::FailBefore(|| ErrorKind::Full);
    let denied = Fault::FailBefore(|| ErrorKind::Denied);
    for (fault, costs_history) in [(full, true), (denied, false)] {
        let world = accepting_one_replica(Options::two_copies(), 3).await;
        world.backends[0].script.on(Operation::Put, When::First(1), fault);
        world.put("new", &bytes(9, 5_000)).await.unwrap();
        let replicas = world.blob(world.blobs_of("new")[0]).replicas;
        let present = replicas.iter().filter(|one| one.state == ReplicaState::Present);
        assert_eq!(present.count(), 1);

        leave_free(&world, 0);
        assert_eq!(step(&world).await.versions < 3, costs_history);
        world.shutdown().await;
    }
}

#[tokio::test]
async fn a_refused_replica_demands_space_while_the_other_backend_is_nearly_full() {
    let world = accepting_one_replica(Options::two_copies(), 3).await;
    let name = world.attached.policy().backends[1].name.clone();
    let used = world.attached.candidates(&world.metadata.local()).unwrap()[1].used;
    world.attached.quotas().adopt(0, [(name, used + 10_000)].into());
    let full = Fault::FailBefore(|| ErrorKind::Full);
    world.backends[0].script.on(Operation::Put, When::First(1), full);
    world.put("new", &bytes(9, 5_000)).await.unwrap();

    leave_free(&world, 0);
    assert!(step(&world).await.versions < 3);
    world.shutdown().await;
}

#[tokio::test]
async fn a_refusal_costs_no_history_if_the_backend_has_space() {
    let world = accepting_one_replica(Options::two_copies(), 3).await;
    let full = Fault::FailBefore(|| ErrorKind::Full);
    world.backends[0].script.on(Operation::Put, When::First(1), full);
    world.put("new", &bytes(9, 5_000)).await.unwrap();
    assert!(!world.attached.demands.report().demands.is_empty());
    assert_eq!(step(&world).await.versions, 3);
    world.shutdown().await;
}

#[tokio::test]
async fn only_the_blobs_that_lack_a_replica_demand_space() {
    let options = Options {
        blob_bytes: 200_000,
        ..Options::two_copies()
    };
    let world = accepting_one_replica(options, 0).await;
    let full = Fault::FailBefore(|| ErrorKind::Full);
    world.backends[0].script.on(Operation::Put, When::Nth(3), full);
    world.put("new", &bytes(9, 600_000)).await.unwrap();

    let demands = world.attached.demands.report().demands;
    let demanded: u64 = demands.iter().map(|demand| demand.space.bytes).sum();
    assert!((200_000..220_000).contains(&demanded), "{demands:?}");
    world.shutdown().await;
}

#[tokio::test]
async fn space_on_a_backend_that_is_down_does_not_count() {
    let world = with_history(Options::two_copies(), 3).await;
    leave_free(&world, 0);
    world.take_down(1).await;
    let body = TestBody::of(&bytes(9, 5_000));
    let put = world.begin_put("new", body, WriteConditions::default()).await;
    served(&world, put).await.unwrap().unwrap();
    assert!(step(&world).await.shortened.is_some());
    world.shutdown().await;
}

#[tokio::test]
async fn a_part_waits_for_garbage_without_any_history() {
    let world = World::new().await;
    world.attached.demands.start_serving();
    let upload = world.create_upload("new", None).await;
    world.put("k", &bytes(0, 20_000)).await.unwrap();
    world.delete("k").await.unwrap();
    leave_free(&world, 0);
    let part = world
        .begin_part("new", &upload, 1, TestBody::of(&bytes(1, 5_000)))
        .await;
    while !world.attached.capacity.load().has_pressure() {
        assert!(!part.is_finished());
        step(&world).await;
    }
    served(&world, part).await.unwrap().unwrap();
    world.finish().await;
}

#[tokio::test]
async fn a_body_that_cannot_be_buffered_fits_on_its_retry() {
    let options = Options {
        budget: BodyBudget::new(BodyMemory::new(25_000)),
        ..Options::default()
    };
    let world = with_history(options, 3).await;
    leave_free(&world, 0);
    let body = bytes(9, 5_000);
    let refusal = served(&world, world.put("new", &body)).await.unwrap_err();
    assert!(refusal.to_string().contains("being freed"), "{refusal}");
    world.put("new", &body).await.unwrap();
    world.finish().await;
}

#[tokio::test]
async fn a_streamed_body_that_seemed_to_fit_demands_space() {
    let world = with_history(Options::default(), 3).await;
    leave_free(&world, 60_000);
    let full = Fault::FailBefore(|| ErrorKind::Full);
    world.backends[0].script.on(Operation::Put, When::Always, full);
    let body = TestBody::of(&bytes(9, 5_000));
    let put = world.begin_put("new", body, WriteConditions::default()).await;
    while !world.attached.capacity.load().has_pressure() {
        assert!(!put.is_finished());
        step(&world).await;
    }
    let refusal = put.await.unwrap().unwrap_err();
    assert!(refusal.to_string().contains("being freed"), "{refusal}");
    world.shutdown().await;
}

#[tokio::test]
async fn a_provider_that_is_full_below_its_quota_refuses_at_once() {
    let world = with_history(Options::default(), 3).await;
    world.change_policy(|policy| policy.backends[0].is_provider = true);
    leave_free(&world, 60_000);
    let full = Fault::FailBefore(|| ErrorKind::Full);
    world.backends[0].script.on(Operation::Put, When::Always, full);
    let refusal = world.put("new", &bytes(9, 5_000)).await.unwrap_err();
    assert!(refusal.to_string().contains("lower its quota_bytes"), "{refusal}");
    world.shutdown().await;
}

#[tokio::test]
async fn headroom_is_freed_early_but_costs_no_later_removal() {
    let world = with_history(Options::default(), 1).await;
    leave_free(&world, 307_000);
    world.put("large", &bytes(9, 300_000)).await.unwrap();
    assert_eq!(step(&world).await.versions, 0);
    // The demand remains, and is not met.
    world.delete("large").await.unwrap();
    assert_eq!(step(&world).await.versions, 1);
    world.finish().await;
}

#[tokio::test]
async fn an_old_demand_takes_another_buckets_history_only_for_its_own_replica() {
    for (lacking, kept) in [(0, 1), (1_000, 0)] {
        let world = with_history(Options::default(), 0).await;
        let bystander = bucket(&world);
        world.delete("k").await.unwrap();
        world.delete_bucket().await.unwrap();
        world.create_bucket().await;
        set_window(&world, false).await;
        let writer = bucket(&world);
        world.put("k", &bytes(1, 200_000)).await.unwrap();
        demand(&world, writer, lacking);
        world.delete("k").await.unwrap();
        leave_free(&world, 0);
        assert_eq!(step(&world).await.versions, 1);
        assert_eq!(record(&world, bystander).versions, kept);
        world.shutdown().await;
    }
}

#[tokio::test]
async fn a_full_metadata_disk_shortens_history() {
    let world = with_history(Options::default(), 3).await;
    let report = |disk_free| {
        let node = About {
            disk_free,
            disk_reserve: 4_000,
            ..About::default()
        };
        world.jobs.shared.follow_load(&[node]).unwrap();
    };
    report(900);
    let body = TestBody::of(&bytes(9, 100));
    let put = world.begin_put("new", body, WriteConditions::default()).await;
    while step(&world).await.versions == 3 {
        assert!(!put.is_finished());
    }
    report(4_000);
    put.await.unwrap().unwrap();
    assert_eq!(step(&world).await.versions, 2);
    world.finish().await;
}

#[tokio::test]
async fn a_shared_disk_keeps_history_that_would_free_space_only_for_metadata() {
    let world = with_history(Options::default(), 3).await;
    let disk = DiskSpace {
        reserve: 100_000,
        deficit: 80_000,
        ..DiskSpace::default()
    };
    let node = About {
        disk_free: 20_000,
        disk_reserve: 100_000,
        disks: [("memory-1".to_owned(), disk)].into(),
        ..About::default()
    };
    world.jobs.shared.follow_load(&[node]).unwrap();
    served(&world, world.put("new", &bytes(9, 1))).await.unwrap_err();
    assert_eq!(step(&world).await.versions, 3);
    world.shutdown().await;
}

#[tokio::test]
async fn repair_takes_garbage_at_once_and_only_announced_history() {
    let world = with_blocked_repair().await;
    let versions = || record(&world, bucket(&world)).versions;
    let mut job = History::default();
    run(&world, &mut job).await;
    assert_eq!(versions(), 1);
    assert!(world.attached.capacity.load().has_pressure());
    let problems = world.jobs.shared.own_report().about.problems.concat();
    assert!(problems.contains("will be shortened in 6h"), "{problems}");
    let findings = world.local_status.describe(0, 0).findings();
    assert!(
        findings
            .iter()
            .any(|found| found.code.name() == "history-blocks-repair")
    );

    world.delete("k").await.unwrap();
    job.skip_notice();
    let eviction = async {
        while versions() == 2 {
            run(&world, &mut job).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), Box::pin(eviction))
        .await
        .unwrap();
    assert_eq!(versions(), 1);
    world.shutdown().await;
}

#[tokio::test]
async fn uploads_of_a_deleted_bucket_give_way_unless_protected() {
    for is_protected in [false, true] {
        let world = with_history(Options::default(), 0).await;
        set_window(&world, is_protected).await;
        let id = bucket(&world);
        let upload = world.create_upload("open", None).await;
        let body = TestBody::of(&bytes(1, 50_000));
        world.part("open", &upload, 1, body).await.unwrap();
        world.delete("k").await.unwrap();
        world.delete_bucket().await.unwrap();
        leave_free(&world, 0);
        demand(&world, id, 30_000);
        run(&world, &mut History::default()).await;
        assert_eq!(record(&world, id).deleted.is_some(), is_protected);
        world.shutdown().await;
    }
}

#[tokio::test]
async fn repair_frees_nothing_on_a_backend_that_refuses_the_size() {
    let world = with_blocked_repair().await;
    world.change_policy(|policy| {
        let name = policy.backends[0].name.clone();
        policy.size_limits.insert(name, 1_000);
    });
    assert!(world.jobs.shared.shortage.has_unplaced());
    step(&world).await;
    assert!(!world.jobs.shared.shortage.has_unplaced());
    world.shutdown().await;
}

/// The first backend is full, and its one removed version makes space for only some of the replicas that it lacks.
async fn with_blocked_repair() -> World {
    let world = with_history(Options::two_copies(), 1).await;
    world.take_down(0).await;
    for key in ["a", "b", "c", "d"] {
        world.put(key, &bytes(9, 4_000)).await.unwrap();
    }
    world.bring_up(0).await;
    leave_free(&world, 0);
    world.jobs.repair().await;
    world
}

#[tokio::test]
async fn an_empty_put_waits_for_space() {
    let world = with_history(Options::default(), 3).await;
    leave_free(&world, 0);
    served(&world, world.put("marker/", &bytes(0, 0))).await.unwrap();
    world.finish().await;
}

#[tokio::test]
async fn a_new_upload_waits_while_history_exceeds_the_quota() {
    let world = with_history(Options::default(), 3).await;
    let name = world.attached.policy().backends[0].name.clone();
    world.attached.quotas().adopt(0, [(name, 35_000)].into());
    served(&world, world.create_upload("new", None)).await;
    assert!(step(&world).await.shortened.is_some());
    world.finish().await;
}

#[tokio::test]
async fn a_scheduled_snapshot_whose_name_is_taken_is_reported() {
    let world = World::new().await;
    let id = bucket(&world);
    let apply = async |change: HistoryChange| {
        let outcome = Box::pin(world.metadata.execute(Command::history(id, change))).await;
        assert_eq!(outcome.unwrap(), Outcome::Done);
    };
    let deletion = || {
        let (name, snapshot) = history::snapshots(&world.metadata.local(), id).unwrap().remove(0);
        DeleteSnapshot {
            name,
            position: snapshot.at.position,
        }
    };
    let schedule = Schedule {
        monthly: 1,
        ..Schedule::default()
    };
    apply(HistoryChange::SetSchedule(schedule)).await;
    step(&world).await;
    let manual = CreateSnapshot {
        name: deletion().name,
        at: None,
        expires: None,
        is_scheduled: false,
    };
    apply(HistoryChange::DeleteSnapshot(deletion())).await;
    apply(HistoryChange::CreateSnapshot(manual)).await;
    step(&world).await;
    assert!(world.local_status.is_set(Code::HistoryFailing));

    apply(HistoryChange::DeleteSnapshot(deletion())).await;
    step(&world).await;
    assert!(!world.local_status.is_set(Code::HistoryFailing));
    world.shutdown().await;
}
