//! What the replicated state says about a bucket's backlog.

use std::time::Duration;

use raft_machine::{Fault, ReadTables, replication};
use raft_types::replication::SiteRecord;
use raft_types::{BucketId, MillisUtc, ObjectKey};

use super::Failure;

/// The rows at the head of the queue from which the lag is taken, and the failed rows that are passed over for it.
const SAMPLE: u64 = 100;
const MAX_PASSED: u64 = 10_000;
const MAX_NAMED_KEYS: usize = 10;

#[derive(Debug)]
pub struct Status {
    /// In a site pair, its counts leave out SSE-C versions, which the pair does not cover.
    pub site: SiteRecord,
    /// Whether the pending versions are not all known yet.
    pub is_comparing: bool,
    /// The age of the oldest pending version that has not failed.
    pub lag: Duration,
    /// In a site pair, the versions that the counts leave out.
    pub sse_c: SseCVersions,
}

/// The SSE-C versions of a bucket. They cannot be sent, because only their clients have the keys.
#[derive(Debug, Default)]
pub struct SseCVersions {
    pub count: u64,
    /// The first distinct keys, at most ten.
    pub keys: Vec<ObjectKey>,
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
    let mut sse_c = SseCVersions::default();
    if site.is_covered() {
        sse_c = find_sse_c(tables, bucket, site.failed)?;
        site.pending = site.pending.saturating_sub(sse_c.count);
        site.failed = site.failed.saturating_sub(sse_c.count);
    }
    Ok(Some(Status {
        is_comparing: replication::is_comparing(tables, &site)?,
        lag: Duration::from_millis(now.0.saturating_sub(oldest.0)),
        site,
        sse_c,
    }))
}

/// Reads the queue up to the last of its `failed` rows.
fn find_sse_c(tables: &impl ReadTables, bucket: BucketId, mut failed: u64) -> Result<SseCVersions, Fault> {
    let mut found = SseCVersions::default();
    let mut after = None;
    while failed > 0 {
        let rows = replication::pending(tables, bucket, after, SAMPLE as usize)?;
        let Some((last, _)) = rows.last() else { break };
        after = Some(*last);
        for (_, row) in rows {
            let Some(failure) = row.failure.as_deref() else {
                continue;
            };
            failed = failed.saturating_sub(1);
            if Failure::decode(failure) != Failure::CustomerKey {
                continue;
            }
            found.count += 1;
            if found.keys.len() < MAX_NAMED_KEYS && !found.keys.contains(&row.key) {
                found.keys.push(row.key);
            }
        }
    }
    Ok(found)
}
