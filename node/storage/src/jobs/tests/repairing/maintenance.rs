//! Tests of rebalancing, scrubbing, cordons and per-bucket policies.

use node_common::{BucketOverrides, RebalanceSettings, ScrubMode, ScrubSettings};
use node_planner::RoutingStrategy;
use raft_types::commands::CordonBackend;
use raft_types::{BackendName, BucketName};

use super::*;
use crate::jobs::Progress;
use crate::jobs::integrity::scrub::Scrub;
use crate::jobs::tests::running_job::RunningJob;
use crate::testing::hit_limit;

fn set_bucket(world: &World, own: BucketOverrides) {
    world.change_policy(|policy| policy.buckets = [(BucketName::new("bucket").unwrap(), own)].into());
}

/// Requests a run and waits for its end.
pub(super) async fn run(world: &World, job: JobId) -> Progress {
    execute(world, job.control(JobChange::Run)).await;
    until("the run", || async {
        let record = job_record(world, job);
        let progress = Progress::of(&record);
        if progress.is_active(&record) {
            Err(format!("{progress:?}"))
        } else {
            Ok(())
        }
    })
    .await;
    Progress::of(&job_record(world, job))
}

#[tokio::test]
async fn rebalancing_spreads_replicas_across_domains_and_then_rests() {
    let mut world = world(4, 2).await;
    world.change_policy(|policy| {
        policy.maintenance.rebalance = RebalanceSettings {
            strategy: RoutingStrategy::Spread,
            batch_size: 5,
            concurrency: 2,
            ..RebalanceSettings::default()
        };
        for (listed, domain) in policy.backends.iter_mut().zip(["a", "b", "a", "b"]) {
            listed.domain = Some(domain.to_owned());
        }
    });
    let blobs = put_many(&world, 10).await;
    let jobs = Jobs::start(world.take_jobs());
    assert_eq!(run(&world, JobId::Rebalance).await.replicas, 10);
    let mut held = [0; 4];
    for blob in blobs {
        let backends = present(&world, blob);
        assert!(
            matches!(backends[..], [one, other] if one % 2 != other % 2),
            "{backends:?}"
        );
        backends.into_iter().for_each(|backend| held[backend] += 1);
    }
    assert_eq!(held, [5; 4]);
    assert_eq!(run(&world, JobId::Rebalance).await.replicas, 0);
    jobs.stop().await;
    world.finish().await;
}

#[tokio::test]
async fn scrubbing_hands_damaged_replicas_to_repair() {
    for mode in [ScrubMode::Full, ScrubMode::Sample] {
        let mut world = world(2, 2).await;
        world.change_policy(|policy| {
            policy.maintenance.scrub = ScrubSettings {
                interval: None,
                batch_size: 10,
                mode,
            }
        });
        let blob = put(&world, "key", 1_000).await;
        let damaged = key_on(&world, blob, 1);
        flip(&world, blob, 1);
        let jobs = Jobs::start(world.take_jobs());
        run(&world, JobId::Scrub).await;
        until("the repair", || async {
            let is_replaced = !world.attempts_on(1).contains(&damaged) && present(&world, blob) == [0, 1];
            is_replaced
                .then_some(())
                .ok_or_else(|| format!("{:?}", world.blob(blob)))
        })
        .await;
        jobs.stop().await;
        world.finish().await;
    }
}

#[tokio::test]
async fn scrubbing_and_repair_bypass_the_chunk_store() {
    let mut world = world(2, 2).await;
    world.change_policy(|policy| {
        policy.maintenance.scrub = ScrubSettings {
            interval: None,
            batch_size: 10,
            mode: ScrubMode::Full,
        }
    });
    let blob = put(&world, "cached", 1_000).await;
    put(&world, "unread", 1_000).await;
    world.cache_chunks();
    world.get("cached").await.unwrap();
    let damaged = key_on(&world, blob, 1);
    flip(&world, blob, 1);
    let jobs = Jobs::start(world.take_jobs());
    run(&world, JobId::Scrub).await;
    until("the repair", || async {
        let is_replaced = !world.attempts_on(1).contains(&damaged) && present(&world, blob) == [0, 1];
        is_replaced
            .then_some(())
            .ok_or_else(|| format!("{:?}", world.blob(blob)))
    })
    .await;
    jobs.stop().await;
    assert_eq!((world.chunks.lookups(), world.chunks.entries().len()), (1, 1));
    world.finish().await;
}

#[tokio::test]
async fn a_cordoned_backend_keeps_its_replicas_and_gets_no_new_ones() {
    let world = world(2, 1).await;
    let before = put(&world, "before", 100).await;
    execute(
        &world,
        Command::CordonBackend(CordonBackend {
            backend: world.backends[0].id,
            cordoned: true,
        }),
    )
    .await;
    let after = put(&world, "after", 100).await;
    world.jobs.replicate().await;
    assert_eq!([present(&world, before), present(&world, after)], [[0], [1]]);
    world.finish().await;
}

#[tokio::test]
async fn a_bucket_policy_applies_to_new_and_existing_objects() {
    let mut world = world(3, 1).await;
    let old = put(&world, "old", 100).await;
    let backends = Some(
        ["memory-2", "memory-3"]
            .map(|name| BackendName::new(name).unwrap())
            .into(),
    );
    set_bucket(
        &world,
        BucketOverrides {
            factor: Some(2),
            backends,
            ..BucketOverrides::default()
        },
    );
    let new = put(&world, "new", 100).await;
    assert_eq!(present(&world, new), [1, 2]);
    let jobs = Jobs::start(world.take_jobs());
    until_present(&world, &[old, new], &[1, 2]).await;
    jobs.stop().await;
    world.finish().await;
}

#[tokio::test]
async fn a_full_bucket_takes_only_writes_that_do_not_grow_it() {
    let world = world(1, 1).await;
    set_bucket(
        &world,
        BucketOverrides {
            quota: Some(150),
            ..BucketOverrides::default()
        },
    );
    for length in [100, 150] {
        put(&world, "key", length).await;
    }
    let refused = world.put("other", &bytes(1, 1)).await;
    assert!(hit_limit(&refused, "bucket's quota"), "{refused:?}");
    world.finish().await;
}

#[tokio::test]
async fn scrubbing_by_period_takes_as_many_batches_as_it_needs() {
    Box::pin(scrub_seven_blobs(false, 7)).await;
}

#[tokio::test]
async fn a_requested_scrub_also_covers_what_is_due() {
    // Its last batch wraps around.
    Box::pin(scrub_seven_blobs(true, 8)).await;
}

async fn scrub_seven_blobs(is_requested: bool, checks: u64) {
    let mut world = world(1, 1).await;
    let hour = Some(Duration::from_hours(1));
    world.change_policy(|policy| {
        policy.maintenance.scrub = ScrubSettings {
            interval: hour,
            batch_size: 2,
            mode: ScrubMode::Full,
        }
    });
    let background = node_common::BackgroundSettings {
        scrub_period: hour,
        ..node_common::BackgroundSettings::default()
    };
    world.jobs.shared.backends.pace().configure(background);
    put_many(&world, 7).await;
    if is_requested {
        execute(&world, JobId::Scrub.control(JobChange::Run)).await;
    }
    let jobs = Jobs::start(world.take_jobs());
    until("the run", || async {
        let reports = world.local_status.job_status.reports();
        let verified = reports
            .iter()
            .find(|report| report.job == JobId::Scrub.name())
            .map_or(0, |report| report.items);
        (verified == checks).then_some(()).ok_or(verified.to_string())
    })
    .await;
    jobs.stop().await;
    world.finish().await;
}

#[tokio::test]
async fn scrubbing_replaces_a_corrupt_keyring() {
    let mut world = world(1, 1).await;
    put(&world, "key", 1_000).await;
    world.keys.keep_keyring().await.unwrap();
    let jobs = Jobs::start(world.take_jobs());
    let memory = &world.backends[0].memory;
    let key = memory
        .keys()
        .into_iter()
        .find(|key| key.contains("/keyring/"))
        .unwrap();
    let intact = memory.bytes(&key).unwrap();
    memory.plant(&key, intact.slice(..10));
    run(&world, JobId::Scrub).await;
    assert_eq!(memory.bytes(&key).unwrap().len(), intact.len());
    jobs.stop().await;
    world.finish().await;
}

#[tokio::test]
async fn scrubbing_reads_backends_in_parallel_and_reports_a_missed_period() {
    let world = world(2, 2).await;
    let blob = put(&world, "key", 1_000).await;
    let stalls = [0, 1].map(|disk| {
        (
            &world.backends[disk].script,
            on_reads(&world, blob, disk, Fault::Stall),
        )
    });
    let interval = Duration::from_millis(10);
    world.change_policy(|policy| {
        policy.maintenance.scrub = ScrubSettings {
            interval: Some(interval),
            batch_size: 10,
            mode: ScrubMode::Full,
        };
    });
    let set_period = |period| {
        let background = node_common::BackgroundSettings {
            scrub_period: Some(period),
            ..node_common::BackgroundSettings::default()
        };
        world.jobs.shared.backends.pace().configure(background);
    };
    set_period(interval / 10);
    let job = RunningJob::start(&world, Scrub::default());
    for (script, stall) in stalls {
        script.until_fired(stall, 1).await;
    }
    for (script, stall) in stalls {
        script.end(stall);
        script.release().await;
    }
    for expected in [true, false] {
        until("the status", || async {
            let findings = world.local_status.describe(0, 0).findings();
            let late = findings.iter().find(|found| found.code.name() == "scrub-late");
            (late.is_some_and(|found| found.what.contains("scrubber_period")) == expected)
                .then_some(())
                .ok_or(format!("{findings:?}"))
        })
        .await;
        // The problem must go before the next run.
        world.change_policy(|policy| policy.maintenance.scrub.interval = Some(Duration::from_mins(10)));
        set_period(Duration::from_hours(1));
    }
    job.stop().await;
    world.finish().await;
}

#[tokio::test]
async fn disabling_scrub_ends_its_run_and_keeps_the_position() {
    let world = world(1, 1).await;
    let blobs = put_many(&world, 3).await;
    let hour = Some(Duration::from_hours(1));
    world.change_policy(|policy| {
        policy.maintenance.scrub = ScrubSettings {
            interval: hour,
            batch_size: 1,
            mode: ScrubMode::Full,
        };
    });
    let background = node_common::BackgroundSettings {
        scrub_period: hour,
        ..node_common::BackgroundSettings::default()
    };
    world.jobs.shared.backends.pace().configure(background);
    let script = &world.backends[0].script;
    let stall = on_reads(&world, blobs[0], 0, Fault::Stall);
    let job = RunningJob::start(&world, Scrub::default());
    script.until_fired(stall, 1).await;
    world.change_policy(|policy| policy.maintenance.scrub.interval = None);
    script.end(stall);
    script.release().await;
    until("the saved position", || async {
        let after = Progress::of(&job_record(&world, JobId::Scrub)).after();
        (after == Some(blobs[0]))
            .then_some(())
            .ok_or(format!("{after:?}"))
    })
    .await;
    job.stop().await;
    world.finish().await;
}
