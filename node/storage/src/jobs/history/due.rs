//! Finds the regular work of the `history` job.

use std::collections::BTreeSet;

use raft::View;
use raft_machine::{Fault, history, queries};
use raft_types::history::{ExpireHistory, HistoryChange, HistoryRecord};
use raft_types::{BucketId, MillisUtc};

use super::snapshots;
use crate::metadata::{AgreedTime, ExpiryTime, Metadata};
use crate::rows;

/// Expiry may be late by a hundredth of the window, up to this many milliseconds, so that a command covers many versions.
const MAX_DELAY: u64 = 10 * 60 * 1000;

#[derive(Clone, Copy)]
pub(super) struct Now {
    /// Creates snapshots, and ends history that is turned off.
    agreed: AgreedTime,
    /// Ends snapshots and history.
    expiry: ExpiryTime,
}

impl Now {
    pub(super) fn of(metadata: &Metadata) -> Self {
        Self {
            agreed: metadata.agreed_time(),
            expiry: metadata.expiry_now(),
        }
    }
}

/// The buckets that may have work, and the number of rows read.
pub(super) fn buckets(
    view: &View,
    has_new_default: bool,
    now: Now,
) -> Result<(BTreeSet<BucketId>, usize), Fault> {
    let mut due = BTreeSet::new();
    if has_new_default {
        // A bucket that never had a window has no row in `history`.
        due.extend(
            queries::buckets_after(view, None, usize::MAX)?
                .into_iter()
                .map(|(id, _)| id),
        );
    }
    let mut scanned = due.len();
    for row in rows::histories(view) {
        let (bucket, record) = row?;
        scanned += 1;
        if changes(view, bucket, &record, now)?.is_empty() {
            due.remove(&bucket);
        } else {
            due.insert(bucket);
        }
    }
    Ok((due, scanned))
}

/// The changes that would be due in a bucket if all clocks showed `now`.
pub fn due_history_changes(
    view: &View,
    bucket: BucketId,
    record: &HistoryRecord,
    now: ExpiryTime,
) -> Result<Vec<HistoryChange>, Fault> {
    changes(
        view,
        bucket,
        record,
        Now {
            agreed: now.into(),
            expiry: now,
        },
    )
}

/// The changes that are due in a bucket. None depends on the success of another.
pub(super) fn changes(
    view: &View,
    bucket: BucketId,
    record: &HistoryRecord,
    now: Now,
) -> Result<Vec<HistoryChange>, Fault> {
    if !record.has_own_window && record.window() != history::default_window(view)? {
        return Ok(vec![HistoryChange::FollowDefault]);
    }
    let mut changes = Vec::new();
    if record.deleted.is_none() && (record.schedule.is_some() || record.newest_snapshot.is_some()) {
        changes = snapshots::due(
            record.schedule.unwrap_or_default(),
            &history::snapshots(view, bucket)?,
            now.agreed.timestamp(),
            now.expiry,
        );
    }
    // Without a window, nothing is kept for its age, so a wrong clock cannot end anything early. Agreed time covers
    // the removals that a lagging expiry clock has not reached. Snapshots hold their versions by log position.
    let time = if record.window_millis == 0 {
        now.agreed.timestamp()
    } else {
        now.expiry.timestamp()
    };
    let delay = (record.window_millis / 100).min(MAX_DELAY);
    let overdue = record.expires_before(MillisUtc(time.0.saturating_sub(delay)));
    if history::has_expired(view, bucket, record, overdue)? {
        changes.push(HistoryChange::Expire(ExpireHistory {
            before: record.expires_before(time),
            for_space: false,
        }));
    }
    if history::site_window_end(view, record)?.is_some_and(|end| end < now.expiry.timestamp()) {
        changes.push(HistoryChange::EndSiteWindow);
    }
    Ok(changes)
}
