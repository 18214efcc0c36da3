//! Probes a doubted node disk ahead of its circuit breaker's schedule, because its node may have returned (ADR 62).

use std::sync::Arc;
use std::time::Duration;

use node_backend::identity::Verdict;
use node_planner::Availability;
use raft_types::BackendId;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use crate::replicas::attached::{AttachedBackend, Backends};

/// Writes wait for a probe until it is this old. It then continues without them, so a hung machine delays few.
const PATIENCE: Duration = Duration::from_secs(1);

/// A result is reused for this multiple of the time that the probe took, within the bounds below.
const REST: u32 = 10;
const SHORTEST_REST: Duration = Duration::from_millis(100);
const LONGEST_REST: Duration = Duration::from_secs(10);

/// One read of a disk's identity, shared by all writes.
#[derive(Clone, Debug)]
pub(crate) struct Probe {
    began: Instant,
    result: watch::Receiver<Option<ProbeResult>>,
}

#[derive(Clone, Copy, Debug)]
struct ProbeResult {
    has_passed: bool,
    expires: Instant,
}

impl Probe {
    /// Joins the disk's running or recent probe, or else starts one.
    pub(crate) fn of(disk: &Arc<AttachedBackend>) -> Self {
        let mut latest = disk.latest_probe.lock();
        latest.take_if(|probe| probe.has_expired());
        latest
            .get_or_insert_with(|| Self::start(Arc::clone(disk)))
            .clone()
    }

    fn start(disk: Arc<AttachedBackend>) -> Self {
        let began = Instant::now();
        let (sender, result) = watch::channel(None);
        tokio::spawn(async move {
            let has_passed = matches!(disk.check_identity().await, Ok(Verdict::Ours));
            let expires = Instant::now() + (began.elapsed() * REST).clamp(SHORTEST_REST, LONGEST_REST);
            sender.send_replace(Some(ProbeResult { has_passed, expires }));
        });
        Self { began, result }
    }

    fn has_expired(&self) -> bool {
        let result = *self.result.borrow();
        result.is_some_and(|result| result.expires <= Instant::now())
    }

    pub(crate) async fn passes(mut self) -> bool {
        let deadline = self.began + PATIENCE;
        if Instant::now() < deadline {
            // The disk's own receiver marks nothing as seen, so this also returns for an earlier result.
            let _ = timeout_at(deadline, self.result.changed()).await;
        }
        let result = *self.result.borrow();
        result.is_some_and(|result| result.has_passed)
    }
}

impl Backends {
    fn node_disk(&self, id: BackendId) -> Option<Arc<AttachedBackend>> {
        self.get(id)
            .filter(|disk| self.policy().is_node_disk(disk.backend.name()))
    }

    /// The node disk, if a probe can end a doubt about it. A slow or read-only disk would pass one too.
    pub(crate) fn worth_probing(&self, id: BackendId) -> Option<Arc<AttachedBackend>> {
        self.node_disk(id)
            .filter(|disk| !disk.condition.is_stalling() && !self.condition(id).refuses_writes)
    }

    /// Probes a doubted node disk that some node has just begun to use.
    pub(crate) fn probe_returned(&self, id: BackendId) {
        if let Some(disk) = self.node_disk(id)
            && self.condition(id).writes != Availability::Up
        {
            // A starting node serves the identity before it takes replicas, so no probe would clear those refusals.
            disk.circuit.write_succeeded();
            *disk.latest_probe.lock() = Some(Probe::start(Arc::clone(&disk)));
        }
    }
}
