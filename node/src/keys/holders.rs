//! Which backends should hold the keyring, as backends come and go.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use raft_machine::{Fault, ReadTables, queries};
use raft_types::keys::Table;
use raft_types::records::BackendState;

use crate::replicas::{AttachedBackend, Backends};

/// Backends that hold the keyring; with fewer attached, all of them.
pub(super) const KEYRING_COPIES: usize = 2;

/// Decides when a keyring that says the right thing is written again.
#[derive(Debug, Default)]
pub(super) struct Holders {
    /// Revision of keys or backends at which a further copy was last tried for. Once each: a backend that refuses it
    /// must not cost the other a write at every turn.
    tried: AtomicU64,
}

impl Holders {
    /// Whether it lies on a backend that leaves, or on too few, and could lie better.
    pub(super) fn should_change(&self, tables: &impl ReadTables, backends: &Backends) -> Result<bool, Fault> {
        let Some(keyring) = queries::keyring(tables)? else {
            return Ok(false);
        };
        let (mut usable, mut has_leaving) = (Vec::new(), false);
        for (id, row) in queries::backends(tables)? {
            has_leaving |= is_leaving(row.state) && keyring.backends.contains(&id);
            if row.state == BackendState::Active && backends.is_usable(id) {
                usable.push(id);
            }
        }
        if has_leaving {
            return Ok(!usable.is_empty());
        }
        let revision = keyring.revision.max(queries::revision(tables, Table::Backends)?);
        let is_short = keyring.backends.len() < usable.len().min(KEYRING_COPIES);
        Ok(is_short && self.tried.swap(revision, Ordering::Relaxed) != revision)
    }
}

/// The attached backends that may take a keyring.
pub(super) fn eligible(
    tables: &impl ReadTables,
    backends: &Backends,
) -> Result<Vec<Arc<AttachedBackend>>, Fault> {
    let staying = queries::backends(tables)?
        .into_iter()
        .filter(|(_, row)| !is_leaving(row.state));
    Ok(staying.filter_map(|(id, _)| backends.get(id)).collect())
}

fn is_leaving(state: BackendState) -> bool {
    matches!(state, BackendState::Draining | BackendState::Removed)
}
