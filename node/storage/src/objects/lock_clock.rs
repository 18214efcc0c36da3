//! Advances the clock by which retentions end.
//!
//! The clock follows the wall clock, but never faster than time has passed on this node's monotonic clock. So it does
//! not follow a jump ahead, even if all nodes make it. It stands still while the whole cluster is down, and catches up
//! slowly afterwards.

use std::time::{Duration, Instant};

use api_s3::port::Error;
use parking_lot::Mutex;
use raft_machine::queries;
use raft_types::MillisUtc;
use raft_types::commands::AdvanceLockClock;
use raft_types::current::Command;

use super::authorize::Guarded;
use super::errors::state_fault;
use super::gateway::Gateway;
use crate::metadata::RequestView;

/// The clock may gain one part in this many while it is behind the wall clock.
const CATCH_UP: u32 = 100;

/// The last estimate, and when it was made.
#[derive(Debug, Default)]
pub(crate) struct LockClock(Mutex<Option<(Duration, Instant)>>);

impl LockClock {
    /// Notes the stored time. Returns the command that advances it, if it is more than `lag` behind.
    pub(crate) fn observe(&self, stored: Option<MillisUtc>, lag: Duration) -> Option<Command> {
        let stored = Duration::from_millis(stored?.0);
        let estimate = self.estimate(stored, raft_time::since_epoch(), raft_time::monotonic());
        (estimate > stored + lag).then(|| {
            Command::AdvanceLockClock(AdvanceLockClock {
                to: MillisUtc(estimate.as_millis() as u64),
            })
        })
    }

    fn estimate(&self, stored: Duration, wall: Duration, now: Instant) -> Duration {
        let mut last = self.0.lock();
        let measured = last.map_or(stored, |(time, at)| {
            let elapsed = now.saturating_duration_since(at);
            time + elapsed + elapsed / CATCH_UP
        });
        let estimate = measured.min(wall).max(stored);
        *last = Some((estimate, last.map_or(now, |(_, at)| at.max(now))));
        estimate
    }
}

impl Gateway {
    /// Brings the stored clock up to date before a command that a retention could reject.
    pub(super) async fn update_lock_clock(&self, view: &RequestView, guarded: &Guarded) -> Result<(), Error> {
        if guarded.bucket.record.lock.is_none() {
            return Ok(());
        }
        let ((), stored) = view
            .decide((), |view, ()| {
                queries::lock_clock(view.tables()).map_err(state_fault)
            })
            .await?;
        match self.lock_clock.observe(stored, Duration::from_millis(250)) {
            Some(command) => self.execute(command).await,
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_jump_of_the_wall_clock_is_not_followed() {
        let clock = LockClock::default();
        let start = Instant::now();
        let secs = Duration::from_secs;
        let at = |elapsed, wall| {
            clock
                .estimate(secs(1000), secs(wall), start + secs(elapsed))
                .as_secs()
        };
        assert_eq!(
            at(0, 9_999_999),
            1000,
            "a starting node trusts only the stored time"
        );
        assert_eq!(at(50_000, 51_000), 51_000, "a right clock earns no credit");
        assert_eq!(at(50_100, 9_999_999), 51_101);
    }
}
