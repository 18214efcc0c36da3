//! What the replicated state says about a bucket's backlog.

use std::time::Duration;

use raft_machine::{Fault, ReadTables, replication};
use raft_types::replication::SiteRecord;
use raft_types::{BucketId, MillisUtc};

/// The rows at the head of the queue from which the lag is taken, and the failed rows that are passed over for it.
const SAMPLE: u64 = 100;
const MAX_PASSED: u64 = 10_000;

#[derive(Debug)]
pub struct Status {
    pub site: SiteRecord,
    /// Whether the pending versions are not all known yet.
    pub is_comparing: bool,
    /// The age of the oldest pending version that has not failed.
    pub lag: Duration,
}

/// `None` if the bucket has never had a rule or a role. May wait for the disk.
pub fn status(tables: &impl ReadTables, bucket: BucketId, now: MillisUtc) -> Result<Option<Status>, Fault> {
    let Some(site) = replication::site(tables, bucket)? else {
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
    Ok(Some(Status {
        is_comparing: replication::is_comparing(tables, &site)?,
        lag: Duration::from_millis(now.0.saturating_sub(oldest.0)),
        site,
    }))
}
