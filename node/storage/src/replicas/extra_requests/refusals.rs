//! Why extra requests are refused, and the metrics and log lines for their use and their refusal.
//!
//! A kind of extra request is *stopped* for a reason from its first refusal, until it is used again after `QUIET_TIME`
//! without that refusal. Only these two transitions are logged. A busy node alternates between use and refusal from one
//! request to the next, so without the quiet time it would log a line for each.

use std::collections::BTreeMap;
use std::time::Duration;

use node_common::names;
use parking_lot::Mutex;
use raft_types::BackendId;
use tokio::time::Instant;

use crate::replicas::attached::Backends;

/// How long a refusal must not recur before its stop may end.
const QUIET_TIME: Duration = Duration::from_mins(5);

/// A mechanism that sends extra requests. Hedged writes have a counter of their own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ExtraKind {
    ParallelRanges,
    ReadAhead,
    CutPut,
}

/// Why a transfer gets no extra requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ExtraRefusal {
    /// The setting is off, or the transfer does not qualify, for example because it goes to a disk. Never reported.
    NotApplicable,
    TightBudget(BackendId),
    ShareSpent(BackendId),
    Memory,
    Connections(BackendId),
    RequestBudget(BackendId),
    Quota(BackendId),
    SlowUplink,
}

/// The current stops, each with the time of its last refusal.
#[derive(Debug, Default)]
pub(super) struct ExtraStops(Mutex<BTreeMap<(ExtraKind, ExtraRefusal), Instant>>);

impl ExtraKind {
    fn label(self) -> &'static str {
        match self {
            Self::ParallelRanges => "parallel_ranges",
            Self::ReadAhead => "read_ahead",
            Self::CutPut => "cut_put",
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::ParallelRanges => "parallel ranges",
            Self::ReadAhead => "read-ahead",
            Self::CutPut => "cut PUTs",
        }
    }

    fn counter(self) -> &'static str {
        match self {
            Self::ParallelRanges => names::PARALLEL_RANGES,
            Self::ReadAhead => names::READ_AHEAD_BLOCKS,
            Self::CutPut => names::CUT_PUTS,
        }
    }
}

impl ExtraRefusal {
    fn label(self) -> &'static str {
        match self {
            Self::NotApplicable => "not_applicable",
            Self::TightBudget(_) => "tight_budget",
            Self::ShareSpent(_) => "share_spent",
            Self::Memory => "memory",
            Self::Connections(_) => "connections",
            Self::RequestBudget(_) => "request_budget",
            Self::Quota(_) => "quota",
            Self::SlowUplink => "slow_uplink",
        }
    }

    fn explanation(self) -> &'static str {
        match self {
            Self::NotApplicable => "the transfer does not qualify",
            Self::TightBudget(_) => {
                "a budget of the backend is ahead of its month, or has a quarter or less left"
            }
            Self::ShareSpent(_) => "this node has used its share of the backend's budgets for extra requests",
            Self::Memory => "too little of server.body_memory is free",
            Self::Connections(_) => "too few of the backend's max_connections are spare",
            Self::RequestBudget(_) => "the backend has a request budget",
            Self::Quota(_) => "the backend's quota is nearly full",
            Self::SlowUplink => {
                "a blob waited too long for its response, as on a slow uplink; no PUT is cut for an hour"
            }
        }
    }

    /// `None` if the refusal applies to all backends.
    fn backend(self) -> Option<BackendId> {
        match self {
            Self::TightBudget(id)
            | Self::ShareSpent(id)
            | Self::Connections(id)
            | Self::RequestBudget(id)
            | Self::Quota(id) => Some(id),
            Self::NotApplicable | Self::Memory | Self::SlowUplink => None,
        }
    }
}

impl Backends {
    /// Counts one range, block or cut PUT, which `backends` have allowed. Ends the stops that have been quiet.
    pub(crate) fn note_extra_used(&self, kind: ExtraKind, backends: &[BackendId]) {
        metrics::counter!(kind.counter()).increment(1);
        let mut stops = self.extra_requests.stops.0.lock();
        stops.retain(|&(stopped, refusal), refused_at| {
            let has_ended = stopped == kind
                && refusal.backend().is_none_or(|id| backends.contains(&id))
                && refused_at.elapsed() >= QUIET_TIME;
            if has_ended {
                let backend = self.name_for_refusal(refusal);
                tracing::info!(
                    reason = refusal.label(),
                    backend = backend.as_deref(),
                    "{} resumed",
                    kind.name()
                );
            }
            !has_ended
        });
    }

    /// Counts a refusal, and logs it if it begins a stop. Call it at most once for a client's request.
    pub(crate) fn note_extra_refused(&self, kind: ExtraKind, refusal: ExtraRefusal) {
        if refusal == ExtraRefusal::NotApplicable {
            return;
        }
        metrics::counter!(names::EXTRA_REFUSALS, "kind" => kind.label(), "reason" => refusal.label())
            .increment(1);
        self.note_extra_stopped(kind, refusal);
    }

    /// Begins and logs a stop, or extends it.
    pub(crate) fn note_extra_stopped(&self, kind: ExtraKind, refusal: ExtraRefusal) {
        let earlier = self
            .extra_requests
            .stops
            .0
            .lock()
            .insert((kind, refusal), Instant::now());
        if earlier.is_some() {
            return;
        }
        let reason = refusal.label();
        let why = refusal.explanation();
        if refusal == ExtraRefusal::SlowUplink {
            // The other refusals are limits that work as configured. This one can have failed a PUT.
            tracing::warn!(reason, "{} stopped: {why}", kind.name());
        } else {
            let backend = self.name_for_refusal(refusal);
            tracing::info!(
                reason,
                backend = backend.as_deref(),
                "{} stopped: {why}",
                kind.name()
            );
        }
    }

    fn name_for_refusal(&self, refusal: ExtraRefusal) -> Option<String> {
        let attached = self.get(refusal.backend()?)?;
        Some(attached.backend.name().to_string())
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::ExtraKind::{CutPut, ReadAhead};
    use super::ExtraRefusal::{Memory, NotApplicable, TightBudget};
    use super::*;
    use crate::testing::counters::Counters;
    use crate::testing::log;

    const FIRST: BackendId = BackendId(1);
    const SECOND: BackendId = BackendId(2);

    #[tokio::test(start_paused = true)]
    async fn alternating_use_and_refusal_is_one_stop() {
        let _log = log::keep();
        let counters = Counters::default();
        let _recording = counters.record();
        let backends = Backends::default();
        for _ in 0..10 {
            backends.note_extra_refused(ReadAhead, Memory);
            advance(QUIET_TIME / 2).await;
            backends.note_extra_used(ReadAhead, &[FIRST]);
        }
        assert_eq!(log::reasons("read-ahead stopped"), ["memory"]);
        assert_eq!(log::lines().len(), 1);
        assert_eq!(counters.get(names::EXTRA_REFUSALS, &["read_ahead", "memory"]), 10);
        assert_eq!(counters.get(names::READ_AHEAD_BLOCKS, &[]), 10);

        advance(QUIET_TIME / 2).await;
        backends.note_extra_used(ReadAhead, &[FIRST]);
        backends.note_extra_used(ReadAhead, &[FIRST]);
        assert_eq!(log::reasons("read-ahead resumed"), ["memory"]);

        backends.note_extra_refused(ReadAhead, Memory);
        assert_eq!(log::reasons("read-ahead stopped"), ["memory", "memory"]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stop_ends_only_with_a_use_of_its_kind_and_backend() {
        let _log = log::keep();
        let backends = Backends::default();
        backends.note_extra_refused(ReadAhead, TightBudget(FIRST));
        backends.note_extra_refused(ReadAhead, Memory);
        assert_eq!(log::reasons("read-ahead stopped"), ["tight_budget", "memory"]);

        advance(QUIET_TIME).await;
        backends.note_extra_used(CutPut, &[FIRST]);
        assert_eq!(log::lines().len(), 2);
        backends.note_extra_used(ReadAhead, &[SECOND]);
        assert_eq!(log::reasons("read-ahead resumed"), ["memory"]);
        backends.note_extra_used(ReadAhead, &[FIRST]);
        assert_eq!(log::reasons("read-ahead resumed"), ["memory", "tight_budget"]);
    }

    #[tokio::test]
    async fn a_transfer_that_does_not_qualify_is_not_reported() {
        let _log = log::keep();
        let counters = Counters::default();
        let _recording = counters.record();
        Backends::default().note_extra_refused(CutPut, NotApplicable);
        assert_eq!(counters.get(names::EXTRA_REFUSALS, &[]), 0);
        assert!(log::lines().is_empty());
    }
}
