//! Deletes the events that no reader and no target needs, and the feeds of deleted or unwatched buckets.
//! More often, it keeps the event logs within their [limits](event_backlog).

use std::time::Instant;

use raft_machine::{feed, queries};
use raft_types::BucketId;
use raft_types::feed::FeedChange;

use super::event_backlog;
use crate::jobs::scheduling::runner::{Job, JobContext, Scope};
use crate::jobs::{AfterRecovery, JobError, Shared, next_tick};

const TICKS_BETWEEN_STEPS: u32 = 5;
const TICKS_BETWEEN_PASSES: u32 = 60;

#[derive(Default)]
pub(crate) struct TrimFeeds {
    next_pass: Option<Instant>,
}

impl Job for TrimFeeds {
    const SCOPE: Scope = Scope::Leader("trim-feeds");
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Harmless;

    async fn wait(&mut self, shared: &Shared) {
        next_tick(shared.times.repair_tick * TICKS_BETWEEN_STEPS).await;
    }

    async fn step(&mut self, JobContext { shared, stopped, .. }: &mut JobContext) -> Result<(), JobError> {
        event_backlog::drop_excess(shared, stopped).await?;
        let now = raft_time::monotonic();
        if self.next_pass.is_some_and(|at| now < at) {
            return Ok(());
        }
        let buckets = shared.metadata.local().query(feed::buckets).await?;
        for bucket in buckets {
            let mut last: Option<Due> = None;
            while !*stopped.borrow() {
                let reader = shared.clone();
                let found = raft_time::spawn_blocking(move || find_due(&reader, bucket)).await??;
                // Stop without progress, and leave what was delivered meanwhile to the next pass.
                let goes_on =
                    |due: &Due| last.is_none_or(|last| last.first < due.first && due.first < last.delivered);
                let Some(due) = found.filter(goes_on) else {
                    break;
                };
                shared
                    .compare_and_set(FeedChange::Trim(due.delivered).command(bucket))
                    .await?;
                last = Some(due);
            }
        }
        self.next_pass = Some(now + shared.times.repair_tick * TICKS_BETWEEN_PASSES);
        Ok(())
    }
}

#[derive(Clone, Copy)]
struct Due {
    first: u64,
    delivered: u64,
}

fn find_due(shared: &Shared, bucket: BucketId) -> Result<Option<Due>, JobError> {
    let view = shared.metadata.local();
    let Some(record) = feed::record(&view, bucket)? else {
        return Ok(None);
    };
    let targets = shared
        .gateway
        .deliveries(&view, bucket)
        .map_err(JobError::NotificationRules)?;
    let delivered = record.next - targets.iter().map(|target| target.pending).max().unwrap_or(0);
    let first = record.first;
    let now = queries::pruning_time(&view, shared.metadata.expiry_now().timestamp())?;
    let is_due = match feed::event(&view, bucket, first)? {
        Some(oldest) => first < delivered && !record.retains(&oldest, now),
        None => record.is_unused(now),
    };
    Ok(is_due.then_some(Due { first, delivered }))
}
