//! Conditions that block the removal of a draining backend.

use std::collections::BTreeSet;
use std::fmt;

use raft_machine::queries::{self, EpochState};
use raft_machine::{Fault, ReadTables};
use raft_types::records::{BackendCounters, BackendRecord, Drain};
use raft_types::{BackendId, IncarnationCounter, MillisUtc, SessionId};

/// Something that still refers to a backend.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    /// This many replicas are stored on the backend.
    Replicas(u64),
    /// This many attempts are awaiting deletion.
    Garbage(u64),
    /// It holds a copy of the keyring.
    Keyring,
    /// This session has an epoch from before the drain that may still add a replica.
    Session(SessionId),
    /// This earlier incarnation may have left data on the backend that an operator still needs.
    Quarantine(IncarnationCounter),
    /// This many imported objects have not been copied from it.
    Imported(u64),
}

/// All that has to end before the last sweep of a draining backend, or before the removal of an abandoned one.
///
/// # Errors
/// The view could not be read.
pub fn obstacles(
    tables: &impl ReadTables,
    backend: BackendId,
    row: &BackendRecord,
) -> Result<BTreeSet<Obstacle>, Fault> {
    let BackendCounters {
        replicas, garbage, ..
    } = queries::backend_counters(tables, backend)?;
    let mut found = BTreeSet::new();
    found.extend((replicas > 0).then_some(Obstacle::Replicas(replicas)));
    found.extend((garbage > 0).then_some(Obstacle::Garbage(garbage)));
    if row.is_abandoned() {
        return Ok(found);
    }
    let imported = queries::external_on(tables, backend)?;
    found.extend((imported > 0).then_some(Obstacle::Imported(imported)));
    if queries::keyring(tables)?.is_some_and(|keyring| keyring.backends.contains(&backend)) {
        found.insert(Obstacle::Keyring);
    }
    found.extend(
        queries::quarantined_lives(tables)?
            .into_iter()
            .map(Obstacle::Quarantine),
    );
    for (_, epoch) in queries::epochs(tables)? {
        if epoch.opened_index > row.state_index {
            break;
        }
        let may_use = epoch
            .closing
            .as_ref()
            .is_none_or(|closing| closing.used.contains(&backend));
        found.extend(match queries::epoch_state(tables, &epoch)? {
            EpochState::Open | EpochState::Closing => may_use.then_some(Obstacle::Session(epoch.session)),
            EpochState::Quarantined | EpochState::Sealed(_) => None,
        });
    }
    Ok(found)
}

/// Milliseconds until the last copy has left, at the mean pace since the drain began; `None` while there is no pace.
///
/// Small blobs cost requests and large ones bandwidth, so copies and bytes each give an estimate; the longer counts.
#[must_use]
pub fn remaining_time(drain: &Drain, left: &BackendCounters, now: MillisUtc) -> Option<u64> {
    if left.replicas == 0 {
        return Some(0);
    }
    let elapsed = u128::from(now.0.checked_sub(drain.began.0)?);
    let estimate =
        |all: u64, left: u64| (elapsed * u128::from(left)).checked_div(all.checked_sub(left)?.into());
    let longer =
        estimate(drain.replicas, left.replicas).max(estimate(drain.stored_bytes, left.stored_bytes))?;
    longer.try_into().ok()
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Imported(count) => write!(
                f,
                "{count} imported objects are not copied yet; see `holdfast admin transfers`"
            ),
            Self::Replicas(count) => write!(f, "{count} replicas are still stored on the backend"),
            Self::Garbage(count) => write!(f, "{count} attempts are awaiting deletion"),
            Self::Keyring => f.write_str("the keyring has not been moved to other backends yet"),
            Self::Session(session) => write!(
                f,
                "session {session} has not stopped writing to the backend yet; this takes a few seconds, or longer \
                 if an upload is in progress or its node is down"
            ),
            Self::Quarantine(life) => write!(
                f,
                "cluster incarnation {life} is in quarantine; see `holdfast admin backups quarantine`"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use raft_types::records::DrainGoal;

    use super::*;

    #[test]
    fn the_remaining_time_follows_the_slower_of_copies_and_bytes() {
        let drain = Drain {
            goal: DrainGoal::Empty,
            began: MillisUtc(1000),
            replicas: 100,
            stored_bytes: 1000,
        };
        let at = |now, replicas, stored_bytes| {
            let left = BackendCounters {
                replicas,
                stored_bytes,
                ..BackendCounters::default()
            };
            remaining_time(&drain, &left, MillisUtc(now))
        };
        assert_eq!(at(2000, 50, 900), Some(9000));
        assert_eq!(at(2000, 75, 100), Some(3000));
        assert_eq!(at(2000, 0, 0), Some(0));
        assert_eq!(at(2000, 100, 1000), None, "nothing has moved");
        assert_eq!(at(2000, 101, 1010), None, "an upload from before has arrived");
        assert_eq!(at(999, 50, 500), None, "the clock is behind");
    }
}
