//! The `lifecycle` job: deletes what the rules of buckets and of the configuration expire, and applies transitions.

mod baselines;
mod locks;
mod scan;
mod transition;

use std::time::{Duration, Instant};

use bytes::Bytes;
use node_common::names;
use raft_machine::queries::{self, Lookup};
use raft_time::Age as _;
use raft_types::commands::{AbortUpload, ExpireObjects, UploadTarget};
use raft_types::limits::DELETE_KEYS;
use raft_types::{BucketName, Command, DeleteResult, Feature, Outcome, Rejection};

pub(super) use baselines::Baselines;
pub use scan::{Expired, ExpiredItem, ExpiryScan};
pub use transition::DueTransition;

use super::scheduling::runner::{Job, JobContext, Scope};
use super::{AfterRecovery, JobError, JobId, Pass, Progress, Shared};
use crate::jobs::next_tick;
use crate::metadata::lock_time::LockClockLead;

/// How often a run saves its place for the next leader.
const SAVE_EVERY: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct Lifecycle {
    /// When a run last found no rules. Such a run is not recorded, so that an idle cluster writes nothing.
    idle_since: Option<Instant>,
    baselines: Option<Baselines>,
}

impl Job for Lifecycle {
    const SCOPE: Scope = Scope::Controlled(JobId::Lifecycle);
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Held;
    const TRACES_STEPS: bool = false;

    async fn wait(&mut self, shared: &Shared) {
        next_tick(shared.times.repair_tick).await;
    }

    async fn stand_by(&mut self, _: &mut JobContext) -> Result<(), JobError> {
        self.baselines = None;
        Ok(())
    }

    fn successor(&mut self) -> Option<Self> {
        Some(Self {
            idle_since: None,
            baselines: self.baselines.take(),
        })
    }

    async fn step(
        &mut self,
        JobContext {
            shared,
            stopped,
            requested,
            ..
        }: &mut JobContext,
    ) -> Result<(), JobError> {
        let interval = shared.backends.policy().automation.interval;
        let is_early = self
            .baselines
            .as_ref()
            .is_some_and(|baselines| baselines.wants_early_run(&shared.metadata));
        let interval = interval.map(|interval| if is_early { Duration::ZERO } else { interval });
        let record = shared.job_record(JobId::Lifecycle)?;
        let is_resting = !*requested
            && self
                .idle_since
                .zip(interval)
                .is_some_and(|(since, interval)| since.age() < interval);
        let now = shared.metadata.agreed_now();
        let Some(mut progress) =
            Progress::due(JobId::Lifecycle, &record, interval, now)?.filter(|_| !is_resting)
        else {
            return Ok(());
        };
        if !queries::has_feature(&shared.metadata.local(), Feature::BucketConfiguration)? {
            return Ok(());
        }
        let view = shared.metadata.local();
        let first = BucketName::new(&*progress.walk.after_bucket).ok();
        let buckets =
            raft_time::spawn_blocking(move || queries::buckets_after(&view, first.as_ref(), usize::MAX))
                .await??;
        let mut pass = None;
        let mut saved = raft_time::monotonic();
        // Only a run that reaches its end puts them back.
        let baselines = self
            .baselines
            .take()
            .filter(|_| !progress.requested && !progress.running);
        let mut baselines = baselines.unwrap_or_else(|| Baselines::new(&shared.metadata));
        for (id, bucket) in buckets {
            let after = if progress.walk.bucket == id.0 {
                progress.walk.after_key.clone()
            } else {
                Bytes::new()
            };
            let mut next = ExpiryScan::new(
                &shared.backends.policy().automation,
                &shared.metadata.local(),
                (id, &bucket),
                after,
                shared.metadata.expiry_now(),
            )?;
            if let Some(scan) = &mut next {
                scan.enable_transitions(
                    &shared.backends,
                    &shared.metadata.local(),
                    &shared.backends.policy(),
                    &bucket.name,
                )?;
                baselines.begin_scan(scan);
            }
            while let Some(mut scan) = next.take() {
                if *stopped.borrow() || !shared.may_run(JobId::Lifecycle) {
                    return Ok(());
                }
                let view = shared.metadata.local().for_scan();
                let pass = &*pass.get_or_insert_with(|| shared.begin_pass(JobId::Lifecycle, None));
                let (expired, mut scan) =
                    raft_time::spawn_blocking(move || (scan.next_page(&view), scan)).await?;
                let Some(expired) = expired? else {
                    baselines.end_scan(scan);
                    break;
                };
                JobId::Lifecycle.count_scanned(scan.page_rows);
                baselines.recheck(&scan, &expired);
                delete(shared, &scan, expired, pass).await?;
                transition::apply(shared, &mut scan, pass).await?;
                if saved.age() > SAVE_EVERY {
                    (progress.running, progress.walk.bucket, progress.walk.after_key) =
                        (true, id.0, scan.done.clone());
                    progress.save(shared, JobId::Lifecycle).await?;
                    saved = raft_time::monotonic();
                }
                next = Some(scan);
            }
            progress.walk.after_bucket = bucket.name.to_string();
        }
        baselines.end_run();
        self.baselines = Some(baselines);
        self.idle_since =
            (pass.is_none() && !progress.running && !progress.requested).then(raft_time::monotonic);
        if self.idle_since.is_some() {
            return Ok(());
        }
        progress.walk = Default::default();
        progress.finish(shared.metadata.agreed_now());
        metrics::counter!(names::LIFECYCLE_RUNS, "status" => "success").increment(1);
        progress.save(shared, JobId::Lifecycle).await
    }
}

async fn delete(
    shared: &Shared,
    scan: &ExpiryScan,
    expired: Vec<Expired>,
    pass: &Pass,
) -> Result<(), JobError> {
    let count = |rejection: Option<&Rejection>, size| match rejection {
        None => {
            metrics::counter!(names::LIFECYCLE_DELETED).increment(1);
            pass.advance(1, size);
        }
        Some(rejection) => {
            metrics::counter!(names::LIFECYCLE_FAILED).increment(1);
            pass.hold(
                if *rejection == Rejection::Locked {
                    "protected by Object Lock"
                } else {
                    "changed since the scan"
                },
                1,
            );
        }
    };
    let bucket = scan.bucket;
    let mut versions = Vec::new();
    let lead = LockClockLead::read(&shared.metadata.local(), shared.metadata.agreed_time())?;
    for Expired { key, size, what, .. } in expired {
        if let Some(lead) = lead
            && let ExpiredItem::Noncurrent(name, _) = &what
        {
            let found = queries::lookup(&shared.metadata.local(), bucket, &key, Some(name))?;
            if matches!(&found, Lookup::Object(object) if lead.forbids(object, None, false)) {
                count(Some(&Rejection::Locked), size);
                continue;
            }
        }
        match what {
            ExpiredItem::Current(_, target)
            | ExpiredItem::Noncurrent(_, target)
            | ExpiredItem::Marker(_, target) => versions.push((target, size)),
            ExpiredItem::Upload(upload) => {
                let outcome = shared
                    .metadata
                    .execute(Command::AbortUpload(AbortUpload {
                        target: UploadTarget { bucket, key, upload },
                    }))
                    .await?;
                count((outcome != Outcome::Done).then_some(&Rejection::Changed), 0);
            }
        }
    }
    // With transfers each key can write more rows.
    for batch in versions.chunks(DELETE_KEYS / 2) {
        let targets = batch.iter().map(|(target, _)| target.clone()).collect();
        match shared
            .metadata
            .execute(Command::ExpireObjects(ExpireObjects {
                bucket,
                documents_revision: scan.sources.documents_revision,
                targets,
            }))
            .await?
        {
            Outcome::Deleted(deleted) => {
                for (result, (_, size)) in deleted.results.iter().zip(batch) {
                    count(
                        if let DeleteResult::Rejected(rejection) = result {
                            Some(rejection)
                        } else {
                            None
                        },
                        *size,
                    );
                }
            }
            Outcome::Rejected(rejection @ (Rejection::Changed | Rejection::NoSuchBucket)) => {
                batch.iter().for_each(|_| count(Some(&rejection), 0));
            }
            outcome => {
                return Err(JobError::Unexpected {
                    command: "ExpireObjects",
                    outcome,
                });
            }
        }
    }
    Ok(())
}
