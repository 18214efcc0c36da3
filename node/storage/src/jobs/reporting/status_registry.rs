//! Job status registry: progress and deferred work of the leader's jobs, for operators.
//!
//! The status changes on every pass, so it is kept in memory and sent with the node report instead of through the
//! Raft log.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;

use node_common::chain;
use parking_lot::Mutex;
use raft_types::BackendId;

use crate::jobs::AfterRecovery;
use crate::jobs::{JobError, JobId, now};
use crate::node_report::JobReport;

/// Different reasons that one pass keeps: they travel in a report twice a second.
const REASONS: usize = 8;

/// Maximum number of passes that a job skips on a backend where it keeps failing: five minutes by default. A
/// provider that rejects deletes does not open the circuit breaker, and bills every try.
const LONGEST_REST: u32 = 31;

/// The backoff after three consecutive failed passes, from which on a failure counts as persistent.
const PERSISTENT_REST: u32 = 7;

type Lane = (JobId, Option<BackendId>);

/// The status of every job, by backend where it works on each for itself.
#[derive(Debug, Default)]
pub struct JobStatusRegistry {
    lanes: Mutex<BTreeMap<Lane, Status>>,
    /// How many of each job's requests to run this process has followed.
    runs: Mutex<BTreeMap<JobId, u64>>,
    holdable: Mutex<BTreeMap<&'static str, AfterRecovery>>,
}

#[derive(Debug, Default)]
struct Status {
    /// Holds what the last whole pass has held back.
    report: JobReport,
    /// What the pass under way has held back so far.
    held: BTreeMap<String, u64>,
    /// Its latest failure.
    failure: Option<String>,
    /// The number of that pass.
    current: Option<u64>,
    /// Passes that are not dropped: work that an earlier one began may still run.
    alive: usize,
    /// Turns to leave out after the next pass, if that fails too.
    next_rest: u32,
    /// Turns still to be left out.
    rest: u32,
}

impl Status {
    fn end_current(&mut self) {
        if self.current.take().is_none() {
            return;
        }
        (self.rest, self.next_rest) = match self.failure {
            Some(_) => (self.next_rest, (2 * self.next_rest + 1).min(LONGEST_REST)),
            None => (0, 0),
        };
        self.report.failing = self.failure.clone().filter(|_| self.next_rest >= PERSISTENT_REST);
        self.report.passes += 1;
        self.report.last_pass_ms = Some(now().0);
        self.report.held = std::mem::take(&mut self.held);
        self.report
            .held
            .extend(self.failure.take().map(|failure| (failure, 0)));
    }
}

/// One turn of a job; ends when it is dropped or the next one begins. What it holds back is shown until the next one
/// has ended.
#[derive(Debug)]
pub(crate) struct Pass {
    registry: Arc<JobStatusRegistry>,
    lane: Lane,
    number: u64,
}

impl JobStatusRegistry {
    /// Records what a job of this node does after a recovery.
    pub fn declare(&self, job: &'static str, behaviour: AfterRecovery) {
        if behaviour != AfterRecovery::Harmless {
            self.holdable.lock().insert(job, behaviour);
        }
    }

    /// The jobs that a recovery holds, wholly or in part.
    pub fn holdable(&self) -> BTreeMap<&'static str, AfterRecovery> {
        self.holdable.lock().clone()
    }

    pub(crate) fn begin(self: &Arc<Self>, job: JobId, backend: Option<BackendId>) -> Pass {
        let lane = (job, backend);
        let mut lanes = self.lanes.lock();
        let status = lanes.entry(lane).or_default();
        status.end_current();
        let number = status.report.passes;
        status.current = Some(number);
        status.alive += 1;
        Pass {
            registry: Arc::clone(self),
            lane,
            number,
        }
    }

    /// Whether `requested` exceeds the number of run requests handled so far. If so, resets the job's backoff.
    pub(crate) fn follow_runs(&self, job: JobId, requested: u64) -> bool {
        if self.runs.lock().insert(job, requested).unwrap_or(0) >= requested {
            return false;
        }
        for (_, status) in self.lanes.lock().iter_mut().filter(|(lane, _)| lane.0 == job) {
            status.rest = 0;
        }
        true
    }

    /// Counts a turn of a job on a backend; `false` where it is left out after failures.
    pub(crate) fn take_turn(&self, job: JobId, backend: BackendId) -> bool {
        let mut lanes = self.lanes.lock();
        let status = lanes.entry((job, Some(backend))).or_default();
        let is_due = status.rest == 0;
        status.rest = status.rest.saturating_sub(1);
        is_due
    }

    /// The items that a job has left on a backend where it keeps failing.
    pub(crate) fn stuck(&self, job: JobId, backend: BackendId) -> u64 {
        let lanes = self.lanes.lock();
        let report = lanes.get(&(job, Some(backend))).map(|status| &status.report);
        report
            .and_then(|report| report.failing.as_ref().and(report.remaining))
            .unwrap_or(0)
    }

    /// Forgets every status: another node leads.
    pub(crate) fn clear(&self) {
        self.lanes.lock().clear();
    }

    /// The status as it is now.
    pub fn reports(&self) -> Vec<JobReport> {
        let report = |((job, backend), status): (&Lane, &Status)| {
            let mut report = status.report.clone();
            job.name().clone_into(&mut report.job);
            report.running = status.alive > 0;
            report.backend = backend.map(|backend| backend.0);
            report.held.extend(status.held.clone());
            report
                .held
                .extend(status.failure.clone().map(|failure| (failure, 0)));
            report
        };
        self.lanes.lock().iter().map(report).collect()
    }
}

impl Pass {
    /// Adds to the work that was done.
    pub(crate) fn advance(&self, items: u64, bytes: u64) {
        self.update(|Status { report, .. }| {
            report.items = report.items.saturating_add(items);
            report.bytes = report.bytes.saturating_add(bytes);
        });
    }

    pub(crate) fn set_remaining(&self, items: u64) {
        self.update(|status| status.report.remaining = Some(items));
    }

    /// Adds to what is held back for a reason; 0 where it is not counted.
    pub(crate) fn hold(&self, reason: impl Display, items: u64) {
        let reason = reason.to_string();
        self.update(|Status { held, .. }| {
            if held.len() < REASONS || held.contains_key(&reason) {
                *held.entry(reason).or_default() += items;
            }
        });
    }

    /// Logs and counts a failure, and shows it.
    pub(in crate::jobs) fn fail(&self, error: &JobError) {
        error.report(self.lane.0.name());
        let failure = format!("failed, will retry: {}", chain(error));
        self.update(|status| status.failure = Some(failure));
    }

    fn update(&self, change: impl FnOnce(&mut Status)) {
        change(self.registry.lanes.lock().entry(self.lane).or_default());
    }
}

impl Drop for Pass {
    fn drop(&mut self) {
        self.update(|status| {
            // The registry may have been cleared meanwhile.
            status.alive = status.alive.saturating_sub(1);
            if status.current == Some(self.number) {
                status.end_current();
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_double_the_rest_until_a_success_or_a_request_to_run() {
        let registry = Arc::new(JobStatusRegistry::default());
        let backend = BackendId(1);
        let error = JobError::LevelTooLow(raft_types::Feature::Drains);
        let fail = || registry.begin(JobId::Sweep, Some(backend)).fail(&error);
        let rest = || {
            (0..100)
                .take_while(|_| !registry.take_turn(JobId::Sweep, backend))
                .count()
        };
        for expected in [0, 1, 3, 7, 15, 31, 31] {
            fail();
            assert!(registry.take_turn(JobId::Sweep, BackendId(2)));
            assert_eq!(rest(), expected);
        }
        fail();
        assert!(registry.follow_runs(JobId::Sweep, 1));
        assert_eq!(rest(), 0);
        drop(registry.begin(JobId::Sweep, Some(backend)));
        fail();
        assert_eq!(rest(), 0);
    }

    #[test]
    fn work_that_outlasts_its_pass_neither_doubles_nor_wipes_the_reasons() {
        let registry = Arc::new(JobStatusRegistry::default());
        let shown = || {
            let report = registry.reports().remove(0);
            (report.running, report.held["full"])
        };
        let earlier = registry.begin(JobId::Repair, None);
        earlier.hold("full", 3);
        registry.begin(JobId::Repair, None).hold("full", 2);
        assert_eq!(shown(), (true, 2));
        drop(earlier);
        assert_eq!(shown(), (false, 2));
    }

    #[test]
    fn reasons_are_bounded_and_stay_until_a_whole_pass_has_not_met_them() {
        let registry = Arc::new(JobStatusRegistry::default());
        let held = || registry.reports().remove(0).held;
        let pass = registry.begin(JobId::Repair, None);
        for reason in (0..100).chain([0]) {
            pass.hold(reason, 2);
        }
        assert_eq!((held().len(), held()["0"]), (REASONS, 4));
        drop(pass);
        let pass = registry.begin(JobId::Repair, None);
        assert_eq!(held().len(), REASONS);
        drop(pass);
        assert_eq!(held(), BTreeMap::new());
    }
}
