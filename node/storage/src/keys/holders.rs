//! Selects the backends that store the keyring: all that are not being removed, so the keyring is at least as
//! durable as any blob (ADR 5).

use std::sync::Arc;

use parking_lot::Mutex;
use raft_machine::{Fault, ReadTables, queries};
use raft_types::BackendId;
use raft_types::records::{BackendState, KeyringRecord};

use crate::replicas::{AttachedBackend, Backends};

/// Turns between two tries at most, 17 minutes by default: a provider that refuses for good bills every one.
const LONGEST_PAUSE: u64 = 1024;

/// Decides when backends that lack the keyring are offered it.
#[derive(Debug, Default)]
pub(super) struct Holders {
    shortage: Mutex<Shortage>,
}

/// For how many turns the same backends have lacked the same keyring.
#[derive(Debug, Default)]
struct Shortage {
    revision: u64,
    lacking: Vec<BackendId>,
    turns: u64,
}

impl Holders {
    /// The backends that are to get a copy at this turn: at once, then at pauses that double.
    pub(super) fn due(
        &self,
        tables: &impl ReadTables,
        backends: &Backends,
        keyring: &KeyringRecord,
    ) -> Result<Vec<Arc<AttachedBackend>>, Fault> {
        let mut targets = eligible(tables, backends)?;
        targets
            .retain(|attached| backends.is_usable(attached.id) && !keyring.backends.contains(&attached.id));
        if targets.is_empty() {
            return Ok(targets);
        }
        let lacking: Vec<_> = targets.iter().map(|attached| attached.id).collect();
        let mut shortage = self.shortage.lock();
        if shortage.revision != keyring.revision || shortage.lacking != lacking {
            *shortage = Shortage {
                revision: keyring.revision,
                lacking,
                turns: 0,
            };
        }
        shortage.turns += 1;
        let is_due = shortage.turns.is_power_of_two() || shortage.turns.is_multiple_of(LONGEST_PAUSE);
        Ok(if is_due { targets } else { Vec::new() })
    }
}

/// Whether the keyring lies on a backend that leaves, and another could take it.
pub(super) fn should_move(tables: &impl ReadTables, backends: &Backends) -> Result<bool, Fault> {
    let Some(keyring) = queries::keyring(tables)? else {
        return Ok(false);
    };
    let mut has_leaving = false;
    let mut has_usable = false;
    for (id, row) in queries::backends(tables)? {
        has_leaving |= is_leaving(row.state) && keyring.backends.contains(&id);
        has_usable |= row.state == BackendState::Active && backends.is_usable(id);
    }
    Ok(has_leaving && has_usable)
}

/// The attached backends that may take a keyring. One that the settings have dropped is still attached.
pub(super) fn eligible(
    tables: &impl ReadTables,
    backends: &Backends,
) -> Result<Vec<Arc<AttachedBackend>>, Fault> {
    let policy = backends.policy();
    let staying = queries::backends(tables)?
        .into_iter()
        .filter(|(_, row)| !is_leaving(row.state))
        .filter(|(_, row)| policy.backends.iter().any(|listed| listed.name == row.name));
    Ok(staying.filter_map(|(id, _)| backends.get(id)).collect())
}

fn is_leaving(state: BackendState) -> bool {
    matches!(state, BackendState::Draining | BackendState::Removed)
}
