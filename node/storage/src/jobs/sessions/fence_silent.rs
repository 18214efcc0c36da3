//! Fences sessions that have stopped reporting for a long time, so that their leftover data can be swept.
//!
//! Silence is measured on the current leader's monotonic clock. It starts no earlier than the leader first saw the
//! session in its term: reports to earlier leaders are not available, and a new session needs time for its first report.
//! The command carries the leader's term and applies only in a log entry of that term, so a command from a deposed
//! leader has no effect.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use raft_machine::queries;
use raft_types::commands::SealSession;
use raft_types::{Command, Outcome, Rejection, SessionId};

use crate::jobs::scheduling::runner::{Job, JobContext, Scope};
use crate::jobs::{AfterRecovery, JobError};

#[derive(Default)]
pub(crate) struct FenceSilent {
    /// The latest term that this node has led.
    term: u64,
    /// When this node first saw each open session in that term.
    first_seen: BTreeMap<SessionId, Instant>,
}

impl Job for FenceSilent {
    const SCOPE: Scope = Scope::Leader("seal_silent");
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Harmless;

    async fn step(&mut self, JobContext { shared, .. }: &mut JobContext) -> Result<(), JobError> {
        let Some(term) = shared.metadata.leading_term() else {
            return Ok(());
        };
        let now = raft_time::monotonic();
        let sessions = queries::sessions(&shared.metadata.local())?;
        let own = shared.metadata.session().id();
        let others = sessions
            .into_iter()
            .filter(|(session, record)| record.seal.is_none() && *session != own)
            .map(|(session, _)| session);
        self.observe(term, others, now);
        for (session, silence) in self.silent(&shared.metadata.silences(), now, shared.times.silent_after) {
            tracing::warn!(%session, ?silence, "fencing a session that has stopped reporting");
            let seal = Command::SealSession(SealSession { session, term });
            match shared.metadata.execute(seal).await? {
                // It has ended meanwhile, or another node leads.
                Outcome::Done | Outcome::Rejected(Rejection::NoSuchSession | Rejection::OtherTerm) => {}
                outcome => {
                    return Err(JobError::Unexpected {
                        command: "SealSession",
                        outcome,
                    });
                }
            }
        }
        Ok(())
    }
}

impl FenceSilent {
    /// Records the open sessions. A new term starts over, because another node may have led in between.
    fn observe(&mut self, term: u64, open: impl IntoIterator<Item = SessionId>, now: Instant) {
        if term != self.term {
            self.term = term;
            self.first_seen.clear();
        }
        self.first_seen = open
            .into_iter()
            .map(|session| (session, *self.first_seen.get(&session).unwrap_or(&now)))
            .collect();
    }

    /// The observed sessions that have been silent for `limit`, given the ages of their latest reports.
    fn silent(
        &self,
        report_ages: &BTreeMap<SessionId, Duration>,
        now: Instant,
        limit: Duration,
    ) -> Vec<(SessionId, Duration)> {
        self.first_seen
            .iter()
            .map(|(session, first_seen)| {
                let observed = now.saturating_duration_since(*first_seen);
                let report_age = report_ages.get(session);
                (*session, report_age.map_or(observed, |age| observed.min(*age)))
            })
            .filter(|(_, silence)| *silence >= limit)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    #[test]
    fn silence_counts_from_first_sight_or_the_latest_report() {
        let start = Instant::now();
        let mut job = FenceSilent::default();
        job.observe(4, [1, 2, 3].map(SessionId), start);
        let report_ages = BTreeMap::from([
            (SessionId(1), Duration::from_secs(1)),
            // In an earlier term of this node.
            (SessionId(2), 5 * HOUR),
        ]);
        assert_eq!(job.silent(&report_ages, start + HOUR / 2, HOUR), []);
        assert_eq!(
            job.silent(&report_ages, start + 2 * HOUR, HOUR),
            [(SessionId(2), 2 * HOUR), (SessionId(3), 2 * HOUR)]
        );
    }

    #[test]
    fn a_new_session_has_the_whole_limit_for_its_first_report() {
        let start = Instant::now();
        let later = start + 5 * HOUR;
        let mut job = FenceSilent::default();
        job.observe(4, [1, 2].map(SessionId), start);
        job.observe(4, [2, 3].map(SessionId), later);
        let no_reports = BTreeMap::new();
        assert_eq!(job.silent(&no_reports, later, HOUR), [(SessionId(2), 5 * HOUR)]);
        assert_eq!(
            job.silent(&no_reports, later + HOUR, HOUR),
            [(SessionId(2), 6 * HOUR), (SessionId(3), HOUR)]
        );
    }

    #[test]
    fn silence_starts_over_in_a_new_term() {
        let start = Instant::now();
        let later = start + 5 * HOUR;
        let mut job = FenceSilent::default();
        job.observe(4, [SessionId(1)], start);
        // Deposed and elected again between two steps.
        job.observe(6, [SessionId(1)], later);
        assert_eq!(job.silent(&BTreeMap::new(), later, HOUR), []);
    }
}
