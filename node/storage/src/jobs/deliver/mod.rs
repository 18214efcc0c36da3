//! Delivers the change feeds to the targets of notification rules. Pausing `notify` pauses this job too.
//!
//! Each pair of bucket and target has its own cursor, task and backoff, so none delays another.

mod payload;
mod worker;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use node_common::findings::Code;
use node_common::names;
use raft::{RowWatch, View};
use raft_machine::{feed, queries};
use raft_time::ExponentialBackoff;
use raft_types::feed::{FeedKey, RETENTION};
use raft_types::keys::{KeyRange, RowKey, Table};
use raft_types::{BucketId, BucketName};
use tokio::task::JoinSet;

use self::worker::Worker;
use super::scheduling::runner::{Job, JobContext, Scope};
use super::{AfterRecovery, JobError, JobId, Shared, StatePoll, now};
use crate::objects::{DeliveryStatus, Gateway};

const POLL: Duration = Duration::from_millis(250);
const BACKOFF: ExponentialBackoff = ExponentialBackoff::new(POLL, Duration::from_secs(30));

#[derive(Default)]
pub(super) struct Deliver {
    /// `None` while this node does not lead.
    watch: Option<RowWatch>,
    buckets: BTreeMap<BucketId, Vec<Delivery>>,
    poll: StatePoll,
}

struct Delivery {
    bucket_name: BucketName,
    status: DeliveryStatus,
    attempts: Attempts,
}

#[derive(Default)]
struct Attempts {
    /// At most one worker, which is aborted when this is dropped.
    running: JoinSet<Result<(), worker::Failure>>,
    backoff: Duration,
    acknowledged: worker::Acknowledged,
    /// When to retry, and why.
    failure: Option<(Instant, String)>,
}

impl Job for Deliver {
    const SCOPE: Scope = Scope::Leader("deliver-events");
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Harmless;
    const TRACES_STEPS: bool = false;

    async fn wait(&mut self, shared: &Shared) {
        let interval = POLL.min(shared.times.repair_tick);
        self.poll.next(&shared.metadata, interval).await;
    }

    async fn step(&mut self, JobContext { shared, .. }: &mut JobContext) -> Result<(), JobError> {
        self.refresh(shared).await?;
        let may_run = !self.buckets.is_empty() && shared.may_run(JobId::Notify);
        for (bucket, deliveries) in &mut self.buckets {
            for delivery in deliveries {
                if may_run {
                    delivery.drive(shared, *bucket);
                } else {
                    delivery.attempts = Attempts::default();
                }
            }
        }
        self.report(shared);
        if self.buckets.is_empty() {
            self.poll.set_idle();
        }
        Ok(())
    }

    async fn settle(&mut self, _: &Shared) {
        for delivery in self.buckets.values_mut().flatten() {
            delivery.attempts.running.join_next().await;
        }
    }

    async fn stand_by(&mut self, JobContext { shared, .. }: &mut JobContext) -> Result<(), JobError> {
        if self.watch.is_some() || !self.buckets.is_empty() {
            *self = Self::default();
            self.report(shared);
        }
        self.poll.set_idle();
        Ok(())
    }
}

impl Deliver {
    /// Reloads the buckets whose feeds were written. A failure drops the watch, so the next step reloads all.
    async fn refresh(&mut self, shared: &Shared) -> Result<(), JobError> {
        let watch = self
            .watch
            .take()
            .unwrap_or_else(|| shared.metadata.handle().watch_rows());
        let written = watch.take(&KeyRange::of_table(Table::Feeds).lower);
        let view = shared.metadata.local();
        let changed: BTreeSet<BucketId> = match written {
            Some(keys) => keys
                .iter()
                .filter_map(|key| Some(FeedKey::parse(key).ok()?.bucket))
                .collect(),
            None => {
                let all = view.query(feed::buckets).await?;
                self.buckets.keys().copied().chain(all).collect()
            }
        };
        for bucket in changed {
            let gateway = shared.gateway.clone();
            let view = view.clone();
            let mut deliveries = raft_time::spawn_blocking(move || load(&gateway, &view, bucket)).await??;
            for old in self.buckets.remove(&bucket).unwrap_or_default() {
                if let Some(new) = deliveries
                    .iter_mut()
                    .find(|new| new.status.target == old.status.target)
                {
                    new.attempts = old.attempts;
                }
            }
            if !deliveries.is_empty() {
                self.buckets.insert(bucket, deliveries);
            }
        }
        self.watch = Some(watch);
        Ok(())
    }

    fn report(&self, shared: &Shared) {
        let all = || self.buckets.values().flatten();
        let oldest = all().filter_map(|delivery| delivery.status.oldest).min();
        let lag = oldest.map_or(0, |oldest| now().0.saturating_sub(oldest.0));
        metrics::gauge!(names::EVENTS_LAG).set(lag as f64 / 1e3);
        let status = &shared.local_status;
        status.set_problem(Code::TargetFailing, summary(all(), Delivery::failure_problem));
        status.set_problem(Code::EventsDropped, summary(all(), Delivery::drop_problem));
    }
}

/// The first problem in full, and the targets of the others.
fn summary<'a>(
    deliveries: impl Iterator<Item = &'a Delivery>,
    problem: fn(&Delivery) -> Option<String>,
) -> Option<String> {
    let mut affected = deliveries.filter(|delivery| problem(delivery).is_some());
    let first = problem(affected.next()?)?;
    let mut targets: Vec<_> = affected.map(|other| other.status.target.as_str()).collect();
    let count = targets.len();
    if count == 0 {
        return Some(first);
    }
    targets.sort_unstable();
    targets.dedup();
    Some(format!("{first} (and {count} more, for {})", targets.join(", ")))
}

fn load(gateway: &Gateway, view: &View, bucket: BucketId) -> Result<Vec<Delivery>, JobError> {
    let Some(record) = queries::bucket(view, bucket)? else {
        return Ok(Vec::new());
    };
    let statuses = gateway
        .deliveries(view, bucket)
        .map_err(JobError::NotificationRules)?;
    let delivery = |status| Delivery {
        bucket_name: record.name.clone(),
        status,
        attempts: Attempts::default(),
    };
    Ok(statuses.into_iter().map(delivery).collect())
}

impl Delivery {
    /// Collects the result of the last worker, and starts the next one when it is due.
    fn drive(&mut self, shared: &Shared, bucket: BucketId) {
        let attempts = &mut self.attempts;
        let target = &self.status.target;
        match attempts.running.try_join_next() {
            Some(Ok(Err(failure))) => {
                metrics::counter!(names::EVENTS_FAILURES, "target" => target.clone()).increment(1);
                tracing::warn!(bucket = %self.bucket_name, destination = %target, error = %failure.reason, "event delivery failed; will retry");
                attempts.backoff = if failure.made_progress {
                    POLL
                } else {
                    BACKOFF.after(attempts.backoff)
                };
                attempts.failure = Some((raft_time::monotonic() + attempts.backoff, failure.reason));
            }
            Some(_) => *attempts = Attempts::default(),
            None => {}
        }
        let is_due = match &attempts.failure {
            Some((retry_at, _)) => *retry_at <= raft_time::monotonic(),
            None => self.status.pending > 0,
        };
        if is_due && attempts.running.is_empty() {
            let worker = Worker {
                shared: shared.clone(),
                bucket,
                target: target.clone(),
                acknowledged: attempts.acknowledged.clone(),
            };
            attempts.running.spawn(worker.run(attempts.failure.is_some()));
        }
    }

    fn failure_problem(&self) -> Option<String> {
        let (_, reason) = self.attempts.failure.as_ref()?;
        Some(format!(
            "events of bucket {} cannot be delivered to target {}: {reason}",
            self.bucket_name, self.status.target
        ))
    }

    fn drop_problem(&self) -> Option<String> {
        self.status
            .dropped_at
            .filter(|at| now() < at.plus_millis(RETENTION))?;
        Some(format!(
            "{} events of bucket {} were dropped because target {} fell too far behind; its consumer must list the bucket",
            self.status.dropped, self.bucket_name, self.status.target
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summary_names_every_failing_target() {
        let all = ["healthy", "a", "c", "b", "c"].map(|target| Delivery {
            bucket_name: "photos".parse().unwrap(),
            status: DeliveryStatus {
                target: target.to_owned(),
                pending: 1,
                oldest: None,
                dropped: 0,
                dropped_at: None,
            },
            attempts: Attempts {
                failure: (target != "healthy").then(|| (Instant::now(), "refused".to_owned())),
                ..Attempts::default()
            },
        });
        let of_first = |count| summary(all.iter().take(count), Delivery::failure_problem);
        assert_eq!(of_first(1), None);
        assert!(of_first(2).unwrap().ends_with("target a: refused"));
        assert!(of_first(5).unwrap().ends_with("(and 3 more, for b, c)"));
    }
}
