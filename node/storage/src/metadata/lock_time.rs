//! Reads the lock clock for checks above the state machine. It starts at cluster time, so it can be ahead.

use raft_machine::{Fault, ReadTables, queries};
use raft_types::MillisUtc;
use raft_types::records::{ObjectRecord, Retention};

use crate::metadata::AgreedTime;

/// The time by which retentions have ended: the lock clock, capped at agreed time.
pub(crate) fn lock_time(tables: &impl ReadTables, agreed: AgreedTime) -> Result<Option<MillisUtc>, Fault> {
    Ok(queries::lock_clock(tables)?.map(|stored| stored.min(agreed.timestamp())))
}

/// A lock clock that is ahead of agreed time. Until cluster time returns, the state machine takes the retentions that
/// end in between for ended, so the proposer of a command enforces them.
#[derive(Clone, Copy)]
pub(crate) struct LockClockLead {
    agreed: AgreedTime,
    stored: MillisUtc,
}

impl LockClockLead {
    pub(crate) fn of(stored: Option<MillisUtc>, agreed: AgreedTime) -> Option<Self> {
        stored
            .filter(|stored| *stored > agreed.timestamp())
            .map(|stored| Self { agreed, stored })
    }

    pub(crate) fn read(tables: &impl ReadTables, agreed: AgreedTime) -> Result<Option<Self>, Fault> {
        Ok(Self::of(queries::lock_clock(tables)?, agreed))
    }

    /// Whether a change weakens such a retention. `new` is `None` if the retention or the version would be removed.
    pub(crate) fn forbids(
        self,
        object: &ObjectRecord,
        new: Option<Retention>,
        bypasses_governance: bool,
    ) -> bool {
        let Some(old) = object.attributes().and_then(|attributes| attributes.retention) else {
            return false;
        };
        let is_extended = new.is_some_and(|new| new.mode == old.mode && new.until >= old.until);
        !is_extended
            && old.until <= self.stored
            && old.is_binding(Some(self.agreed.timestamp()), bypasses_governance)
    }
}
