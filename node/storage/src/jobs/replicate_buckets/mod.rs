//! The `replicate-buckets` job: runs a worker for each bucket that has a replication rule, and reports on them.

mod comparer;
mod queue;
mod retries;
mod worker;

use std::collections::BTreeMap;
use std::sync::Arc;

use node_backend::meter::housekeeping;
use node_common::findings::Code;
use node_common::names;
use raft::View;
use raft_machine::{Fault, queries};
use raft_types::BucketId;
use raft_types::replication::SiteRecord;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::scheduling::runner::{Job, JobContext, Scope};
use super::{AfterRecovery, JobError, JobId, Shared, next_tick, now};
use crate::replication::{BucketHold, Status, status};
use worker::{BucketWorker, TargetSlots, WorkerStatus};

const JOB: JobId = JobId::ReplicateBuckets;
const NAMED_BUCKETS: usize = 20;
const REMEDY: &str = "to retry now, run `holdfast admin jobs run replicate-buckets`";

#[derive(Default)]
pub(super) struct ReplicateBuckets {
    running: BTreeMap<BucketId, Running>,
    targets: Arc<TargetSlots>,
    /// The buckets that have gauges, with their names.
    shown: BTreeMap<BucketId, (String, Status)>,
}

struct Running {
    /// Dropping it ends the worker and its uploads.
    task: JoinSet<()>,
    state: watch::Sender<WorkerStatus>,
    /// Another leader may have sent versions between two terms.
    term: Option<u64>,
}

impl Running {
    /// A standby with nothing to send needs no access to its primary.
    fn problem(&self, site: &SiteRecord) -> Option<String> {
        let problem = self.state.borrow().problem.clone();
        problem.filter(|_| !site.is_standby() || site.pending > 0)
    }
}

impl Job for ReplicateBuckets {
    const SCOPE: Scope = Scope::Controlled(JOB);
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Held;
    const TRACES_STEPS: bool = false;

    async fn wait(&mut self, shared: &Shared) {
        next_tick(shared.times.repair_tick).await;
    }

    async fn step(
        &mut self,
        JobContext {
            shared, requested, ..
        }: &mut JobContext,
    ) -> Result<(), JobError> {
        self.measure(shared).await?;
        let term = shared.metadata.leading_term();
        self.running.retain(|bucket, running| {
            self.shown.contains_key(bucket) && running.term == term && running.task.try_join_next().is_none()
        });
        let pass = shared.begin_pass(JOB, None);
        pass.set_remaining(self.shown.values().map(|(_, status)| status.site.pending).sum());
        let mut first_problem = None;
        let mut failing = Vec::new();
        for (bucket, (name, status)) in &self.shown {
            let running = self.running.entry(*bucket).or_insert_with(|| {
                let state = watch::Sender::new(WorkerStatus::default());
                let worker = BucketWorker::new(shared, *bucket, name, &self.targets, state.clone());
                let mut task = JoinSet::new();
                task.spawn(housekeeping(Box::pin(worker.run())));
                task.spawn(housekeeping(Box::pin(comparer::run(
                    shared.clone(),
                    *bucket,
                    state.clone(),
                ))));
                Running { task, state, term }
            });
            running.state.send_modify(|state| {
                state.is_retry_requested |= *requested;
                pass.advance(std::mem::take(&mut state.sent), std::mem::take(&mut state.bytes));
            });
            let failed = status.site.failed;
            let uncompared = running.state.borrow().comparison_problem.clone();
            let uncompared = uncompared.filter(|_| !status.site.is_standby());
            let blocked = running.problem(&status.site).or(uncompared);
            if let Some(reason) =
                blocked.or_else(|| (failed > 0).then(|| format!("failed versions: {failed}")))
            {
                let hold = BucketHold {
                    bucket: name.as_str(),
                    reason: &reason,
                };
                pass.hold(format_args!("{hold}; {REMEDY}"), status.site.pending);
                failing.push(name.as_str());
                first_problem.get_or_insert_with(|| {
                    format!("bucket {name} is not fully replicated: {reason}; {REMEDY}")
                });
            }
        }
        if failing.len() > 1 {
            let count = failing.len();
            let names = failing[..count.min(NAMED_BUCKETS)].join(", ");
            first_problem = first_problem.map(|first| format!("{count} buckets fail ({names}); {first}"));
        }
        shared
            .local_status
            .set_problem(Code::ReplicationFailing, first_problem);
        Ok(())
    }

    async fn settle(&mut self, _: &Shared) {
        for running in self.running.values_mut() {
            let mut state = running.state.subscribe();
            tokio::select! {
                _ = running.task.join_next() => {}
                () = async { drop(state.wait_for(|state| state.is_settled).await) } => {}
            }
        }
    }

    async fn stand_by(&mut self, JobContext { shared, .. }: &mut JobContext) -> Result<(), JobError> {
        self.running.clear();
        shared.local_status.set_problem(Code::ReplicationFailing, None);
        self.measure(shared).await
    }
}

impl ReplicateBuckets {
    /// Updates the gauges, also while the job is paused or held. A follower reports 0.
    async fn measure(&mut self, shared: &Shared) -> Result<(), JobError> {
        let view = shared.metadata.local();
        let mut buckets = BTreeMap::new();
        if shared.metadata.leads() {
            buckets = raft_time::spawn_blocking(move || with_rules(&view)).await??;
        }
        for (bucket, (name, _)) in &self.shown {
            if !buckets.contains_key(bucket) {
                set_gauges(name, [0.0; 4]);
            }
        }
        for (bucket, (name, Status { site, lag, .. })) in &buckets {
            let is_blocked = self
                .running
                .get(bucket)
                .is_none_or(|running| running.problem(site).is_some());
            set_gauges(
                name,
                [
                    site.pending as f64,
                    site.failed as f64,
                    lag.as_secs_f64(),
                    f64::from(is_blocked),
                ],
            );
        }
        self.shown = buckets;
        Ok(())
    }
}

fn with_rules(view: &View) -> Result<BTreeMap<BucketId, (String, Status)>, Fault> {
    let mut buckets = BTreeMap::new();
    for (bucket, site) in raft_machine::replication::sites(view)? {
        if site.has_rule
            && let Some(record) = queries::bucket(view, bucket)?
            && let Some(status) = status(view, bucket, now())?
        {
            buckets.insert(bucket, (record.name.to_string(), status));
        }
    }
    Ok(buckets)
}

fn set_gauges(bucket: &str, [pending, failed, lag, blocked]: [f64; 4]) {
    metrics::gauge!(names::BUCKET_REPLICATION_PENDING, "bucket" => bucket.to_owned()).set(pending);
    metrics::gauge!(names::BUCKET_REPLICATION_FAILED, "bucket" => bucket.to_owned()).set(failed);
    metrics::gauge!(names::BUCKET_REPLICATION_LAG, "bucket" => bucket.to_owned()).set(lag);
    metrics::gauge!(names::BUCKET_REPLICATION_BLOCKED, "bucket" => bucket.to_owned()).set(blocked);
}
