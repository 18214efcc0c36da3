//! Confirms that `replicate` still has nothing to do, without reading the whole blob table.
//!
//! A blob that needed nothing needs nothing while its row and the policy stay the same. The exception is free space,
//! which changes with every write and can open another failure domain to a blob. A rolling sample finds those.
//!
//! With storage classes, new and transitioned blobs need work all the time. So work does not end the baseline: those
//! blobs stay in the watch, and each round plans them again until they need nothing.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use node_planner::repair::{Batch, Goals, Lane};
use raft::{RowWatch, View};
use raft_machine::{Fault, queries};
use raft_time::Age as _;
use raft_types::BlobId;
use raft_types::keys::{BlobKey, KeyRange, RowKey, Table};
use raft_types::records::WorkKind;

use super::scan::{REST_PER_READING, Scan};
use super::worker_pool::RepairContext;
use crate::jobs::{JobError, JobId};

/// Pages of the blob table in each round's sample.
const SAMPLE_PAGES: usize = 100;
/// With this many blobs awaiting repair, a full pass counts them.
const AWAITING_LIMIT: usize = 5_000;
/// Written blobs are checked once they take this share of the watch. In unit tests that is 19 blobs.
const CATCH_UP_AT: f64 = if cfg!(test) { 0.0002 } else { 0.25 };

/// What a full pass without work has established.
#[derive(Debug)]
pub(super) struct Baseline {
    watch: RowWatch,
    /// How full the last check left the watch, with blobs that need work.
    left_over: f64,
    /// The policies under which every blob was checked.
    policies: Option<Goals>,
    /// The last blob of the previous sample.
    sampled: Option<BlobId>,
}

/// The result of a round that needs no full pass.
pub(super) struct Confirmed {
    /// The watched blobs that need work. `None` without storage classes.
    pub(super) work: Option<Batch>,
    pub(super) awaiting_repair: u64,
    /// See [`Scan::rest`].
    pub(super) rest: Duration,
}

impl Baseline {
    /// Must precede the first page of the pass.
    pub(super) fn begin(context: &RepairContext) -> Self {
        let baseline = Self {
            watch: context.shared.metadata.handle().watch_rows(),
            left_over: 0.0,
            policies: None,
            sampled: None,
        };
        baseline.take_written();
        baseline
    }

    /// Whether the scan's latest page has no unwatched work and was planned like all earlier ones. A blob that awaits repair is
    /// checked when the repair writes its row.
    pub(super) fn accepts(&mut self, scan: &mut Scan, page: &Batch) -> bool {
        let used = scan.policies.take();
        used.is_some_and(|used| self.accepts_policies(used)) && self.accepts_work(page)
    }

    fn has_classes(&self) -> bool {
        self.policies.as_ref().is_some_and(Goals::has_classes)
    }

    fn accepts_work(&self, page: &Batch) -> bool {
        if !self.has_classes() {
            return page.due.is_empty() && page.waiting.is_empty();
        }
        for blob in page.due.iter().chain(&page.waiting) {
            self.watch.mark(&BlobKey { blob: *blob }.to_bytes());
        }
        true
    }

    /// `None` if a full pass is needed. After that or an error, the baseline must be dropped.
    pub(super) async fn confirm(
        &mut self,
        context: &Arc<RepairContext>,
    ) -> Result<Option<Confirmed>, JobError> {
        let began = raft_time::monotonic();
        let Some((work, awaiting_repair)) = self.check_written(context).await? else {
            return Ok(None);
        };
        let reading = began.age();
        let mut scan = Scan::new(context, Lane::Walk, self.sampled);
        for _ in 0..SAMPLE_PAGES {
            let Some(page) = scan.next().await? else { break };
            if !self.accepts(&mut scan, &page) {
                return Ok(None);
            }
            self.sampled = page.next;
        }
        Ok(Some(Confirmed {
            work: self.has_classes().then_some(work),
            awaiting_repair,
            rest: scan.rest() + reading * REST_PER_READING,
        }))
    }

    /// Checks the written blobs early if they threaten to overflow the watch, which would cost a full pass. Drops the
    /// baseline if they need one anyway.
    pub(super) async fn catch_up(slot: &mut Option<Self>, context: &RepairContext) -> Result<(), JobError> {
        let is_filling = |baseline: &mut Self| baseline.watch.fullness() >= baseline.left_over + CATCH_UP_AT;
        if let Some(mut baseline) = slot.take_if(is_filling)
            && baseline.check_written(context).await?.is_some()
        {
            *slot = Some(baseline);
        }
        Ok(())
    }

    /// The work of the watched blobs, and how many blobs await repair. `None` if a full pass is needed.
    async fn check_written(&mut self, context: &RepairContext) -> Result<Option<(Batch, u64)>, JobError> {
        let Some(written) = self.take_written() else {
            return Ok(None);
        };
        let view = context.shared.metadata.local().for_scan();
        let policies = context.policies(&view)?;
        if !self.accepts_policies(policies.clone()) {
            return Ok(None);
        }
        JobId::Replicate.count_scanned(written.len());
        let check = raft_time::spawn_blocking(move || -> Result<Option<(Batch, u64)>, Fault> {
            Ok(plan_rows(&view, &policies, &written)?.zip(count_awaiting(&view)?))
        });
        let checked = check.await??.filter(|(work, _)| self.accepts_work(work));
        self.left_over = self.watch.fullness();
        Ok(checked)
    }

    fn take_written(&self) -> Option<BTreeSet<Bytes>> {
        self.watch.take(&KeyRange::of_table(Table::Blobs).lower)
    }

    fn accepts_policies(&mut self, mut used: Goals) -> bool {
        // These quotas follow the free space of disks. The worker pool notices a change of the configured ones.
        for policy in used.policies_mut() {
            for backend in &mut policy.backends {
                backend.quota = None;
            }
        }
        let first = self.policies.get_or_insert_with(|| used.clone());
        !used.differs_from(first) && used.policies.default.refusing == first.policies.default.refusing
    }
}

fn plan_rows(view: &View, goals: &Goals, rows: &BTreeSet<Bytes>) -> Result<Option<Batch>, Fault> {
    let mut batch = Batch::default();
    for row in rows {
        // The full pass reports a key that does not parse.
        let Ok(key) = BlobKey::parse(row) else {
            return Ok(None);
        };
        if let Some(record) = queries::blob(view, key.blob)?
            && Lane::of(&record) == Lane::Walk
        {
            batch.add(goals.of(&record), key.blob, &record, &[]);
        }
    }
    Ok(Some(batch))
}

fn count_awaiting(view: &View) -> Result<Option<u64>, Fault> {
    let mut blobs = BTreeSet::new();
    for kind in [WorkKind::Suspect, WorkKind::Missing] {
        let rows = queries::work(view, kind, None, AWAITING_LIMIT)?;
        blobs.extend(rows.into_iter().map(|(blob, _)| blob));
    }
    Ok((blobs.len() < AWAITING_LIMIT).then_some(blobs.len() as u64))
}
