//! What the replicated state says about a bucket's backlog.

use std::time::Duration;

use raft_machine::{Fault, ReadTables, replication};
use raft_types::replication::SiteRecord;
use raft_types::{BucketId, MillisUtc};

use super::Failure;

/// The rows at the head of the queue from which the lag is taken, and the failed rows that are passed over for it.
const SAMPLE: u64 = 100;
const MAX_PASSED: u64 = 10_000;

#[derive(Debug)]
pub struct Status {
    /// In a site pair, its counts leave out SSE-C versions, which the pair does not cover.
    pub site: SiteRecord,
    /// Whether the pending versions are not all known yet.
    pub is_comparing: bool,
    /// The age of the oldest pending version that has not failed.
    pub lag: Duration,
}

/// `None` if the bucket has never had a rule or a role. May wait for the disk.
pub fn status(tables: &impl ReadTables, bucket: BucketId, now: MillisUtc) -> Result<Option<Status>, Fault> {
    let Some(mut site) = replication::site(tables, bucket)? else {
        return Ok(None);
    };
    let mut oldest = now;
    if site.has_rule && site.pending > site.failed {
        let rows = replication::pending(
            tables,
            bucket,
            None,
            (SAMPLE + site.failed.min(MAX_PASSED)) as usize,
        )?;
        let first = rows
            .iter()
            .map(|(_, row)| (row.failure.is_some(), row.since))
            .min();
        oldest = first.map_or(now, |(_, since)| since);
    }
    if site.is_covered() {
        let left_out = count_sse_c(tables, bucket, site.failed)?;
        site.pending = site.pending.saturating_sub(left_out);
        site.failed = site.failed.saturating_sub(left_out);
    }
    Ok(Some(Status {
        is_comparing: replication::is_comparing(tables, &site)?,
        lag: Duration::from_millis(now.0.saturating_sub(oldest.0)),
        site,
    }))
}

/// Reads the queue up to the last of its `failed` rows.
fn count_sse_c(tables: &impl ReadTables, bucket: BucketId, mut failed: u64) -> Result<u64, Fault> {
    let mut count = 0;
    let mut after = None;
    while failed > 0 {
        let rows = replication::pending(tables, bucket, after, SAMPLE as usize)?;
        let Some((last, _)) = rows.last() else { break };
        after = Some(*last);
        for failure in rows.iter().filter_map(|(_, row)| row.failure.as_deref()) {
            failed = failed.saturating_sub(1);
            count += u64::from(Failure::decode(failure) == Failure::CustomerKey);
        }
    }
    Ok(count)
}
