//! Advances the clock by which retentions end.
//!
//! The clock follows agreed time, but never faster than time has passed on this node's monotonic clock. So it does
//! not follow a jump ahead, even if all nodes make it. It stands still while the whole cluster is down, and catches up
//! slowly afterwards.

use std::time::{Duration, Instant};

use api_s3::documents::Denial;
use api_s3::port::Error;
use parking_lot::Mutex;
use raft_machine::queries;
use raft_types::commands::AdvanceLockClock;
use raft_types::records::{ObjectRecord, Retention};
use raft_types::{Command, MillisUtc};

use crate::clocks::bounded_clock::BoundedClock;
use crate::metadata::lock_time::LockClockLead;
use crate::metadata::{AgreedTime, RequestView};
use crate::objects::errors::state_fault;
use crate::objects::gateway::Gateway;
use crate::objects::permissions::authorize::Guarded;

/// The clock may gain one part in this many while it is behind agreed time.
const CATCH_UP: u32 = 100;

#[derive(Debug, Default)]
pub(crate) struct LockClock(Mutex<BoundedClock>);

impl LockClock {
    fn estimate(&self, stored: MillisUtc, agreed: AgreedTime, now: Instant) -> MillisUtc {
        self.0
            .lock()
            .estimate(stored, agreed.timestamp(), now, |elapsed, _| elapsed / CATCH_UP)
    }
}

impl LockClockLead {
    /// Refuses a client's change that the lead [forbids](Self::forbids).
    pub(crate) fn check(
        self,
        object: &ObjectRecord,
        new: Option<Retention>,
        bypasses_governance: bool,
    ) -> Result<(), Error> {
        if !self.forbids(object, new, bypasses_governance) {
            return Ok(());
        }
        Err(Denial::ObjectLock.error(
            "Object Lock protects a version in this request; HeadObject shows when its retention ends.",
        ))
    }
}

impl Gateway {
    /// Notes the stored time. Returns the command that advances it, if it is more than `lag` behind.
    pub(crate) fn observe_lock_clock(&self, stored: Option<MillisUtc>, lag: Duration) -> Option<Command> {
        let stored = stored?;
        let agreed = self.parts.metadata.agreed_time();
        let to = self.lock_clock.estimate(stored, agreed, raft_time::monotonic());
        (to > stored.plus_millis(lag.as_millis() as u64))
            .then_some(Command::AdvanceLockClock(AdvanceLockClock { to }))
    }

    /// Brings the stored clock up to date before a command that a retention could reject. Returns its lead, if any.
    pub(crate) async fn update_lock_clock(
        &self,
        view: &RequestView,
        guarded: &Guarded,
    ) -> Result<Option<LockClockLead>, Error> {
        if guarded.bucket.record.lock.is_none() {
            return Ok(None);
        }
        let ((), stored) = view
            .query((), |view, ()| {
                queries::lock_clock(view.tables()).map_err(state_fault)
            })
            .await?;
        if let Some(command) = self.observe_lock_clock(stored, Duration::from_millis(250)) {
            self.execute(command).await?;
        }
        let agreed = self.parts.metadata.agreed_time();
        Ok(LockClockLead::of(stored, agreed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::ExpiryTime;

    #[test]
    fn a_jump_of_the_wall_clock_is_not_followed() {
        let clock = LockClock::default();
        let start = Instant::now();
        let at = |elapsed, wall: u64| {
            let now = start + Duration::from_secs(elapsed);
            clock
                .estimate(MillisUtc(1_000_000), ExpiryTime::assumed(wall * 1000).into(), now)
                .seconds()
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
