//! Confirms that `replicate` still has nothing to do, without reading the whole blob table.
//!
//! A blob that needed nothing needs nothing while its row and the policy stay the same. The exception is free space,
//! which changes with every write and can open another failure domain to a blob. A rolling sample finds those.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use node_planner::repair::{Findings, Lane, Obstacle, Page, Policies, next_step};
use raft::{RowWatch, View};
use raft_machine::{Fault, queries};
use raft_types::BlobId;
use raft_types::keys::{BlobKey, KeyRange, Table, TableKey};
use raft_types::records::WorkKind;

use super::scan::Scan;
use super::worker_pool::Context;
use crate::jobs::{JobError, JobId};

/// Pages of the blob table in each round's sample.
const SAMPLE_PAGES: usize = 100;
/// With this many blobs awaiting repair, a full pass counts them.
const AWAITING_LIMIT: usize = 5_000;

/// What a full pass without work has established.
#[derive(Debug)]
pub(super) struct Baseline {
    watch: RowWatch,
    /// The policies under which every blob was checked.
    policies: Option<Policies>,
    /// The last blob of the previous sample.
    sampled: Option<BlobId>,
}

/// The result of a round that found no work.
pub(super) struct Confirmed {
    pub(super) awaiting_repair: u64,
    /// See [`Scan::rest`].
    pub(super) rest: Duration,
}

impl Baseline {
    /// Must precede the first page of the pass.
    pub(super) fn begin(context: &Context) -> Self {
        let baseline = Self {
            watch: context.shared.metadata.handle().watch_rows(),
            policies: None,
            sampled: None,
        };
        baseline.take_written();
        baseline
    }

    /// Whether the scan's latest page has no work and was planned like all earlier ones. A blob that awaits repair is
    /// checked when the repair writes its row.
    pub(super) fn accepts(&mut self, scan: &mut Scan, page: &Page) -> bool {
        page.due.is_empty()
            && page
                .held
                .keys()
                .all(|obstacle| *obstacle == Obstacle::AwaitsRepair)
            && scan
                .policies
                .take()
                .is_some_and(|used| self.accepts_policies(used))
    }

    /// `None` if a full pass is needed. After that or an error, the baseline must be dropped.
    pub(super) async fn confirm(&mut self, context: &Arc<Context>) -> Result<Option<Confirmed>, JobError> {
        let Some(written) = self.take_written() else {
            return Ok(None);
        };
        let view = context.shared.metadata.local();
        let policies = context.policies(&view)?;
        if !self.accepts_policies(policies.clone()) {
            return Ok(None);
        }
        JobId::Replicate.count_scanned(written.len());
        let check = tokio::task::spawn_blocking(move || -> Result<Option<u64>, Fault> {
            if has_work(&view, &policies, &written)? {
                return Ok(None);
            }
            count_awaiting(&view)
        });
        let Some(awaiting_repair) = check.await?? else {
            return Ok(None);
        };
        let mut scan = Scan::new(context, Lane::Walk, self.sampled);
        for _ in 0..SAMPLE_PAGES {
            let Some(page) = scan.next().await? else { break };
            if !self.accepts(&mut scan, &page) {
                return Ok(None);
            }
            self.sampled = page.next;
        }
        Ok(Some(Confirmed {
            awaiting_repair,
            rest: scan.rest(),
        }))
    }

    fn take_written(&self) -> Option<BTreeSet<Bytes>> {
        self.watch.take(&KeyRange::of_table(Table::Blobs).lower)
    }

    fn accepts_policies(&mut self, mut used: Policies) -> bool {
        // These quotas follow the free space of disks. The worker pool notices a change of the configured ones.
        for policy in used.buckets.values_mut().chain([&mut used.default]) {
            for backend in &mut policy.backends {
                backend.quota = None;
            }
        }
        let first = self.policies.get_or_insert_with(|| used.clone());
        !used.differs_from(first) && used.default.refusing == first.default.refusing
    }
}

fn has_work(view: &View, policies: &Policies, rows: &BTreeSet<Bytes>) -> Result<bool, Fault> {
    for row in rows {
        // The full pass reports a key that does not parse.
        let Ok(key) = BlobKey::parse(row) else {
            return Ok(true);
        };
        if let Some(record) = queries::blob(view, key.blob)?
            && Lane::of(&record) == Lane::Walk
            && next_step(policies.of(&record), &record, &[], &Findings::default()) != Ok(None)
        {
            return Ok(true);
        }
    }
    Ok(false)
}

fn count_awaiting(view: &View) -> Result<Option<u64>, Fault> {
    let mut blobs = BTreeSet::new();
    for kind in [WorkKind::Suspect, WorkKind::Missing] {
        let rows = queries::work(view, kind, None, AWAITING_LIMIT)?;
        blobs.extend(rows.into_iter().map(|(blob, _)| blob));
    }
    Ok((blobs.len() < AWAITING_LIMIT).then_some(blobs.len() as u64))
}
