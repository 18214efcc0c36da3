//! Status reports that nodes send to the leader.
//!
//! Reports are not replicated. They are hints for jobs, resent periodically, and lost when the receiving process
//! exits. Their content must be monotonic (how far a node's reads have advanced, what it has seen), so that a stale
//! report is still true.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use raft_types::SessionId;

/// Limit of stored reports, far above the number of nodes. The oldest report is evicted first.
const SESSIONS_KEPT: usize = 1024;

/// A report received by the leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    /// The session that sent it.
    pub session: SessionId,
    /// The encoded report.
    pub content: Bytes,
    /// Time since it was received, by the monotonic clock.
    pub age: Duration,
    /// The leader's applied index on receipt, for computing the sender's lag.
    pub leader_applied: u64,
}

/// Why a report was not delivered. The caller retries.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReportError {
    /// No leader is known.
    #[error("no leader is known")]
    NoLeader,
    /// The request to the leader failed.
    #[error("the leader did not accept the report: {0}")]
    NotTaken(String),
}

/// The newest report of each session.
#[derive(Debug, Default)]
pub(crate) struct Reports(Mutex<BTreeMap<SessionId, Taken>>);

#[derive(Debug)]
struct Taken {
    content: Bytes,
    at: Instant,
    applied: u64,
}

impl Reports {
    /// Stores a report with its time of receipt and this node's applied index.
    pub(crate) fn take(&self, session: SessionId, content: Bytes, now: Instant, applied: u64) {
        let mut reports = self.0.lock();
        let taken = Taken {
            content,
            at: now,
            applied,
        };
        reports.insert(session, taken);
        if reports.len() > SESSIONS_KEPT {
            let oldest = reports.iter().min_by_key(|(_, taken)| taken.at);
            let oldest = oldest.map(|(session, _)| *session);
            oldest.map(|session| reports.remove(&session));
        }
    }

    pub(crate) fn all(&self, now: Instant) -> Vec<Report> {
        let reports = self.0.lock();
        let reports = reports.iter().map(|(session, taken)| Report {
            session: *session,
            content: taken.content.clone(),
            age: now.saturating_duration_since(taken.at),
            leader_applied: taken.applied,
        });
        reports.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_report_of_each_session_is_kept_and_its_age_told() {
        let reports = Reports::default();
        let start = Instant::now();
        let later = start + Duration::from_secs(3);
        reports.take(SessionId(1), "old".into(), start, 7);
        reports.take(SessionId(2), "other".into(), start, 8);
        reports.take(SessionId(1), "new".into(), later, 9);
        let report = |session, content: &'static str, seconds, leader_applied| Report {
            session: SessionId(session),
            content: content.into(),
            age: Duration::from_secs(seconds),
            leader_applied,
        };
        assert_eq!(
            reports.all(later),
            [report(1, "new", 0, 9), report(2, "other", 3, 8)]
        );
    }

    #[test]
    fn of_too_many_sessions_the_longest_silent_one_is_forgotten() {
        let reports = Reports::default();
        let start = Instant::now();
        for number in 0..=SESSIONS_KEPT as u64 {
            // The third is the oldest.
            let seconds = if number == 2 { 0 } else { number + 1 };
            reports.take(
                SessionId(number),
                Bytes::new(),
                start + Duration::from_secs(seconds),
                0,
            );
        }
        let kept = reports.all(start);
        assert_eq!(kept.len(), SESSIONS_KEPT);
        assert!(kept.iter().all(|report| report.session != SessionId(2)));
    }
}
