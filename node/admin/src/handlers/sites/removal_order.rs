//! Decides which of a bucket's removals may go to the standby.
//!
//! A removal waits for earlier uploads, which may hold the removed data in a new form. If such an upload is itself
//! removed before it is sent, it leaves a *gap*, and its data may be in any upload up to then. So removals wait for
//! those too, and take the standby from one state that the primary had to another.

use node_storage::replication::is_retried;
use raft::View;
use raft_machine::{Fault, pair, replication};
use raft_types::history::Point;
use raft_types::pair::completeness::Frontiers;
use raft_types::pair::removals::{Removal, RemovalOrder, UnsentRemovalKey};
use raft_types::replication::PendingRecord;
use raft_types::{BucketId, Command, MillisUtc, VersionId};

use super::frontier;

/// The removals of each bucket that one step reads, and the failed versions that it passes over.
pub(super) const STEP: usize = 4096;
/// A busy bucket may open new gaps faster than it closes them.
pub(super) const LONGEST_WAIT_MS: u64 = 24 * 60 * 60_000;

#[derive(Default)]
pub(super) struct Plan {
    pub(super) due: Vec<(UnsentRemovalKey, Removal)>,
    pub(super) obsolete: Vec<(UnsentRemovalKey, Removal)>,
    /// The standby must have these before `due`.
    pub(super) frontiers: Frontiers,
    pub(super) new_order: Option<Command>,
}

/// Role and period come from the same view as the rows. `now` must precede the view.
pub(super) fn plan(view: &View, bucket: BucketId, now: MillisUtc) -> Result<Plan, Fault> {
    let sender = pair::get(view)?.filter(|pair| pair.state.sends());
    let period = sender.map(|pair| pair.period);
    let site = replication::site(view, bucket)?.unwrap_or_default();
    let order = pair::removal_order(view, bucket)?;
    let pending = replication::pending(view, bucket, None, STEP.min(site.failed as usize) + 1)?;
    let head = pending.iter().find(|(_, row)| row.failure.is_none());
    let is_queue_known =
        !replication::is_comparing(view, &site)? && (site.pending == site.failed || head.is_some());
    let is_full = order.refused.is_some();
    let has_gap = !is_full && head.is_some_and(|(version, _)| Some(*version) < site.gap_end);
    let mut plan = Plan::default();
    let mut first_waiting = None;
    for (row, removal) in pair::removals_of(view, bucket, STEP)? {
        let precedes = |(version, upload): &(VersionId, PendingRecord)| {
            let holds_key = |failure: &str| upload.key == removal.key && is_retried(failure);
            *version < row.position && upload.failure.as_deref().map_or(!is_full, holds_key)
        };
        if period != Some(removal.period) {
            plan.obsolete.push((row, removal));
        } else if !is_queue_known || pending.iter().any(precedes) {
            continue;
        } else if has_gap && Some(row.position) >= order.released_before {
            first_waiting = first_waiting.or(Some(row.position));
        } else if replication::entry_by_origin(view, bucket, &removal.key, removal.origin)?.is_some() {
            plan.obsolete.push((row, removal));
        } else {
            plan.due.push((row, removal));
        }
    }
    if let Some(position) = first_waiting {
        plan.new_order = limit_wait(view, bucket, order, Point { position, time: now })?;
    }
    if let Some((last, removal)) = plan.due.last()
        && pair::accepts_level_9(view)?
    {
        let mut frontier = frontier::read(view, bucket, removal.bucket.clone(), now)?;
        if frontier.complete_at.is_none() || frontier.sent_before < Some(last.position) {
            frontier.sent_before = None;
        }
        plan.frontiers.period = removal.period;
        plan.frontiers.buckets.push(frontier);
    }
    Ok(plan)
}

/// The wait starts when a step first sees it. Steps need the link, so removals from a long outage get their full wait.
fn limit_wait(
    view: &View,
    bucket: BucketId,
    mut order: RemovalOrder,
    seen: Point,
) -> Result<Option<Command>, Fault> {
    let known = order
        .waiting
        .filter(|start| start.position == seen.position && start.time <= seen.time);
    let start = known.unwrap_or(seen);
    if start.time.plus_millis(LONGEST_WAIT_MS) <= seen.time {
        return release(view, bucket);
    }
    order.waiting = Some(start);
    pair::set_removal_order(view, bucket, order)
}

/// The command after which the removals that are queued now ignore gaps.
pub(super) fn release(view: &View, bucket: BucketId) -> Result<Option<Command>, Fault> {
    if pair::removals_of(view, bucket, 1)?.is_empty() {
        return Ok(None);
    }
    let mut order = pair::removal_order(view, bucket)?;
    order.released_before = Some(frontier::next_position(view)?);
    pair::set_removal_order(view, bucket, order)
}
