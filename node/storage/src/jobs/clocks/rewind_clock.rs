//! Brings cluster time back once the clocks agree on an earlier time, and then orders each bucket's history again.

use std::time::Duration;

use raft::View;
use raft_machine::{Fault, history, job_rows, queries};
use raft_time::spawn_blocking;
use raft_types::commands::{JobChange, MergeTimeMarks, MoveCursor, RewindClock};
use raft_types::rules::JobRow;
use raft_types::{BucketId, Command, Feature, Record};
use tokio::time::Instant;

use crate::jobs::scheduling::runner::{Job, JobContext, Scope};
use crate::jobs::{AfterRecovery, JobError, Shared, next_tick};
use crate::metadata::{ClockReading, Metadata};
use crate::rows;

const NAME: &str = "rewind-clock";
const TOLERATED_LEAD_MILLIS: u64 = ClockReading::TOLERATED_LEAD.as_millis() as u64;
/// How long a rewind must stay due: the interval at which peers' clocks are read.
const CONFIRMATION: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(crate) struct RewindClusterTime {
    pub(crate) due_since: Option<Instant>,
}

impl Job for RewindClusterTime {
    const SCOPE: Scope = Scope::Leader(NAME);
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Harmless;

    async fn wait(&mut self, shared: &Shared) {
        next_tick(shared.times.repair_tick).await;
    }

    async fn stand_by(&mut self, _: &mut JobContext) -> Result<(), JobError> {
        self.due_since = None;
        Ok(())
    }

    async fn step(&mut self, turn: &mut JobContext) -> Result<(), JobError> {
        let due_since = self.due_since.take();
        let view = turn.shared.metadata.local();
        // Another rewind would hide which marks the last one has left stale.
        if let Some(cursor) = unmerged_rewind(&view)? {
            turn.shared.rewind_floor().await?;
            return merge_buckets(turn, view, cursor).await;
        }
        let Some(rewind) = due_rewind(&turn.shared.metadata, &view)? else {
            return Ok(());
        };
        let due_since = due_since.unwrap_or_else(Instant::now);
        if due_since.elapsed() < CONFIRMATION {
            self.due_since = Some(due_since);
        } else if turn.shared.compare_and_set(Command::RewindClock(rewind)).await? {
            tracing::warn!(
                from_ms = rewind.from.0,
                to_ms = rewind.to.0,
                "cluster time was ahead of the clocks and has been set back"
            );
        }
        Ok(())
    }
}

fn due_rewind(metadata: &Metadata, view: &View) -> Result<Option<RewindClock>, Fault> {
    let from = queries::clock(view)?;
    let to = metadata.agreed_now();
    let is_due = from > to.plus_millis(TOLERATED_LEAD_MILLIS)
        && metadata.handle().clocks_agree()
        && queries::has_feature(view, Feature::ClockRewind)?
        && queries::expiry_clock(view)?.is_some_and(|expiry| expiry <= to);
    Ok(is_due.then_some(RewindClock { from, to }))
}

/// The change of the job's row that records the latest rewind as merged, unless it is already.
fn unmerged_rewind(view: &View) -> Result<Option<MoveCursor>, Fault> {
    let Some(rewind) = queries::clock_rewind(view)? else {
        return Ok(None);
    };
    let from = job_rows::record(view, JobRow::MergedRewind)?.cursor;
    let to = rewind.encode();
    Ok((from != to).then_some(MoveCursor { from, to }))
}

async fn merge_buckets(
    JobContext { shared, stopped, .. }: &mut JobContext,
    view: View,
    cursor: MoveCursor,
) -> Result<(), JobError> {
    let buckets = spawn_blocking(move || buckets_with_history(&view)).await??;
    for bucket in buckets {
        loop {
            if *stopped.borrow() || !shared.metadata.leads() {
                return Ok(());
            }
            let view = shared.metadata.local();
            if !spawn_blocking(move || history::needs_merge(&view, bucket)).await?? {
                break;
            }
            shared
                .compare_and_set(Command::MergeTimeMarks(MergeTimeMarks { bucket }))
                .await?;
        }
    }
    let finish = JobRow::MergedRewind.control(JobChange::MoveCursor(cursor));
    shared.compare_and_set(finish).await?;
    Ok(())
}

fn buckets_with_history(view: &View) -> Result<Vec<BucketId>, Fault> {
    rows::histories(view)
        .map(|row| row.map(|(bucket, _)| bucket))
        .collect()
}
