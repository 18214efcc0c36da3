//! Fences sessions that have stopped reporting for a long time, so that their leftover data can be swept.
//!
//! Silence is measured on the current leader's monotonic clock, starting at its election, because reports to earlier
//! leaders are not available. The command carries the leader's term and applies only in a log entry of that term, so
//! a command from a deposed leader has no effect.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use raft_machine::queries;
use raft_types::SessionId;
use raft_types::commands::SealSession;
use raft_types::current::{Command, Outcome, Rejection};

use crate::jobs::scheduling::runner::{Job, Scope, Turn};
use crate::jobs::{AfterRecovery, JobError, Shared};

/// Since when this node leads, and in which term.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::jobs) struct LeaderTenure {
    term: u64,
    since: Instant,
}

impl LeaderTenure {
    /// What holds now, after what held before. A new term begins anew, whoever led before.
    pub(in crate::jobs) fn next(before: Option<Self>, term: Option<u64>, now: Instant) -> Option<Self> {
        let term = term?;
        match before {
            Some(before) if before.term == term => Some(before),
            _ => Some(Self { term, since: now }),
        }
    }
}

#[derive(Default)]
pub(in crate::jobs) struct FenceSilent(Option<LeaderTenure>);

impl Job for FenceSilent {
    const SCOPE: Scope = Scope::Leader("seal_silent");
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Harmless;

    async fn step(&mut self, turn: &mut Turn) -> Result<(), JobError> {
        self.0 = LeaderTenure::next(
            self.0,
            turn.shared.metadata.leading_term(),
            raft_time::monotonic(),
        );
        match self.0 {
            Some(tenure) => turn.shared.fence_silent(tenure, raft_time::monotonic()).await,
            None => Ok(()),
        }
    }
}

impl Shared {
    pub(in crate::jobs) async fn fence_silent(
        &self,
        reign: LeaderTenure,
        now: Instant,
    ) -> Result<(), JobError> {
        let sessions = queries::sessions(&self.metadata.local())?;
        let own = self.metadata.session().id();
        let others = sessions
            .into_iter()
            .filter(|(session, record)| record.seal.is_none() && *session != own)
            .map(|(session, _)| session);
        let led = now.saturating_duration_since(reign.since);
        for (session, silence) in silent(others, &self.metadata.silences(), led, self.times.silent_after) {
            tracing::warn!(%session, ?silence, "fencing a session that has stopped reporting");
            let term = reign.term;
            let seal = Command::SealSession(SealSession { session, term });
            match self.metadata.execute(seal).await? {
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

/// The sessions that have said nothing for `limit`, to a leader that has led for `led`.
fn silent(
    sessions: impl Iterator<Item = SessionId>,
    heard: &BTreeMap<SessionId, Duration>,
    led: Duration,
    limit: Duration,
) -> Vec<(SessionId, Duration)> {
    sessions
        .map(|session| (session, heard.get(&session).map_or(led, |ago| led.min(*ago))))
        .filter(|(_, silence)| *silence >= limit)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    #[test]
    fn silence_counts_from_the_election_and_ends_with_a_report() {
        let sessions = || [1, 2, 3].map(SessionId).into_iter();
        let heard = BTreeMap::from([
            (SessionId(1), Duration::from_secs(1)),
            // In an earlier term of this node.
            (SessionId(2), 5 * HOUR),
        ]);
        assert_eq!(silent(sessions(), &heard, HOUR / 2, HOUR), []);
        assert_eq!(
            silent(sessions(), &heard, 2 * HOUR, HOUR),
            [(SessionId(2), 2 * HOUR), (SessionId(3), 2 * HOUR)]
        );
    }

    #[test]
    fn a_reign_begins_with_its_term() {
        let start = Instant::now();
        let first = LeaderTenure::next(None, Some(4), start);
        assert_eq!(
            first,
            Some(LeaderTenure {
                term: 4,
                since: start
            })
        );
        assert_eq!(LeaderTenure::next(first, Some(4), start + HOUR), first);
        let later = start + HOUR;
        // Deposed and elected again between two looks.
        let second = Some(LeaderTenure {
            term: 6,
            since: later,
        });
        assert_eq!(LeaderTenure::next(first, Some(6), later), second);
        assert_eq!(LeaderTenure::next(first, None, later), None);
    }
}
