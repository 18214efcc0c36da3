//! Paginated scan of a lane, off the threads that serve clients and with bounded CPU use.

use std::sync::Arc;
use std::time::Duration;

use node_planner::repair::{Batch, Goals, Lane, plan_batch};
use raft_time::Age as _;
use raft_types::BlobId;

use super::worker_pool::RepairContext;
use crate::jobs::{JobError, JobId, Pass};

/// A scan pauses after so much reading, for as long as that took.
const BURST: Duration = Duration::from_millis(2);

/// The minimum pause before a scan repeats, as a multiple of its read time: a million unrepairable rows use a tenth
/// of one CPU.
pub(super) const REST_PER_READING: u32 = 9;

/// One reading of a lane. Each page is read from the state and under the policy of its own moment.
#[derive(Debug)]
pub(super) struct Scan {
    context: Arc<RepairContext>,
    lane: Lane,
    /// After which blob the next page begins; `None` at both ends.
    after: Option<BlobId>,
    has_ended: bool,
    /// Work rows so far.
    pub(super) rows: u64,
    /// The policies under which the latest page was planned.
    pub(super) policies: Option<Goals>,
    reading: Duration,
    burst: Duration,
}

impl Scan {
    pub(super) fn new(context: &Arc<RepairContext>, lane: Lane, after: Option<BlobId>) -> Self {
        Self {
            context: Arc::clone(context),
            lane,
            after,
            has_ended: false,
            rows: 0,
            policies: None,
            reading: Duration::ZERO,
            burst: Duration::ZERO,
        }
    }

    /// The next page; `None` after the last, and when the node stops.
    pub(super) async fn next(&mut self) -> Result<Option<Batch>, JobError> {
        if self.has_ended || self.context.is_stopping() {
            return Ok(None);
        }
        // Read before the view, so that a row which the view lacks changes the index.
        let applied = self.context.shared.metadata.applied_index();
        if self.context.empty_lanes.lock().get(&self.lane) == Some(&applied) {
            self.has_ended = true;
            return Ok(Some(Batch::default()));
        }
        if self.burst >= BURST {
            tokio::time::sleep(std::mem::take(&mut self.burst)).await;
        }
        let context = Arc::clone(&self.context);
        let lane = self.lane;
        let after = self.after;
        let limit = context.settings().batch_size.max(1);
        let read = raft_time::spawn_blocking(move || {
            let began = raft_time::monotonic();
            let view = context.shared.metadata.local().for_scan();
            let policies = context.policies(&view)?;
            let page = plan_batch(&view, &policies, lane, after, limit)?;
            let shared = &context.shared;
            let noted = shared
                .shortage
                .note_page(&shared.backends, &view, &policies, &page);
            noted.map(|()| (page, policies, began.age()))
        });
        let (page, policies, took) = read.await??;
        if lane == Lane::Walk && page.next.is_some() {
            JobId::Replicate.count_scanned(limit);
        }
        if lane != Lane::Walk && after.is_none() && page.work.is_empty() {
            self.context.empty_lanes.lock().insert(lane, applied);
        }
        self.policies = Some(policies);
        self.reading += took;
        self.burst += took;
        self.rows += page.work.len() as u64;
        self.after = page.next;
        self.has_ended = page.next.is_none();
        Ok(Some(page))
    }

    /// How long to wait at least before the lane is read again.
    pub(super) fn rest(&self) -> Duration {
        self.reading * REST_PER_READING
    }
}

/// Tells operators what a page holds back; returns how many blobs that is.
pub(super) fn show_held(page: &Batch, pass: &Pass) -> u64 {
    for (obstacle, blobs) in &page.held {
        pass.hold(obstacle, *blobs);
    }
    page.held.values().sum()
}

#[cfg(test)]
mod tests {
    use raft_types::commands::JobChange;

    use super::*;
    use crate::jobs::repair::BlobClaims;
    use crate::jobs::repair::worker_pool::WorkerPool;
    use crate::testing::World;

    /// Scans an empty lane, and returns whether that has read the state.
    async fn reads_state(pool: &WorkerPool) -> bool {
        let mut scan = Scan::new(&pool.context, Lane::Missing, None);
        assert_eq!(scan.next().await.unwrap(), Some(Batch::default()));
        assert_eq!(scan.next().await.unwrap(), None);
        scan.policies.is_some()
    }

    #[tokio::test]
    async fn an_empty_lane_is_read_again_only_after_a_command() {
        let world = World::new().await;
        let (_stop, stopped) = tokio::sync::watch::channel(false);
        let claims = BlobClaims::default();
        let pool = WorkerPool::new(JobId::Repair, &world.jobs.shared, &claims, &stopped);
        let applied = world.metadata.applied_index();
        assert!(reads_state(&pool).await);
        // The session may still be settling its commands.
        assert!(!reads_state(&pool).await || world.metadata.applied_index() > applied);

        let command = JobId::Lifecycle.control(JobChange::Run);
        world.metadata.execute(command).await.unwrap();
        assert!(reads_state(&pool).await);
        world.shutdown().await;
    }
}
