//! What the leader's own writes have shown about the space on the backup targets.

use std::collections::{BTreeMap, BTreeSet};

use node_backend::ErrorKind;
use node_server::lifecycle::AssembleError as Error;
use node_storage::replicas::BackupSizes;
use parking_lot::Mutex;
use raft_machine::Fault;
use raft_types::BackendId;

use super::archive::Name;
use super::shipper::Shipper;

/// Kept apart from the shipper's progress, because concurrent writes and the collector use it while that is locked.
#[derive(Debug, Default)]
pub struct Ledger(Mutex<Entries>);

#[derive(Debug, Default)]
struct Entries {
    /// The bytes to free on each target that has refused a file.
    shortfalls: BTreeMap<BackendId, u64>,
    /// The targets that have refused the last file for lack of space.
    full: BTreeSet<BackendId>,
    /// The targets, if all of them have refused the last file.
    refusing: Vec<BackendId>,
    /// The oldest snapshot that pruning has left on each target.
    oldest: BTreeMap<BackendId, Name>,
    /// The sizes that [`BackupSizes`] lacks.
    sizes: BTreeMap<BackendId, u64>,
}

impl Ledger {
    pub(super) fn clear(&self) {
        *self.0.lock() = Entries::default();
    }

    pub(super) fn add_shortfalls(&self, shortfalls: BTreeMap<BackendId, u64>) {
        self.0.lock().shortfalls.extend(shortfalls);
    }

    pub(super) fn take_shortfalls(&self) -> BTreeMap<BackendId, u64> {
        std::mem::take(&mut self.0.lock().shortfalls)
    }

    pub(super) fn is_full(&self, backend: BackendId) -> bool {
        self.0.lock().full.contains(&backend)
    }

    pub(super) fn set_full(&self, targets: BTreeSet<BackendId>) {
        self.0.lock().full = targets;
    }

    pub(super) fn refusing(&self) -> Vec<BackendId> {
        self.0.lock().refusing.clone()
    }

    pub(super) fn set_refusing(&self, targets: Vec<BackendId>) {
        self.0.lock().refusing = targets;
    }

    pub(super) fn set_oldest(&self, backend: BackendId, snapshot: Name) {
        self.0.lock().oldest.insert(backend, snapshot);
    }

    pub(super) fn was_pruned(&self, backend: BackendId, name: &Name) -> bool {
        let oldest = self.0.lock().oldest.get(&backend).copied();
        oldest.is_some_and(|oldest| !name.is_needed_from(&oldest))
    }
}

/// The bytes to free after a write of `size` bytes has failed. `None` if more space would not help.
pub(super) fn shortfall(error: &Error, size: u64) -> Option<u64> {
    let error = error.downcast_ref::<node_backend::Error>()?;
    match error.kind() {
        _ if error.budget_refusal().is_some() => None,
        ErrorKind::Full => Some(size),
        // A storage cap and a wrong policy look the same, so as little as possible goes.
        ErrorKind::Denied => Some(1),
        _ => None,
    }
}

impl Shipper {
    /// Changes the known size of the backups on a backend.
    pub(super) fn resize(&self, backend: BackendId, change: impl FnOnce(u64) -> u64) -> Result<(), Fault> {
        let saved = BackupSizes::read(&self.backup.metadata.local())?.on(backend);
        let mut entries = self.ledger.0.lock();
        let size = entries.sizes.entry(backend).or_insert(saved);
        *size = change(*size);
        Ok(())
    }

    /// Like the position, the sizes are bookkeeping: saving them causes no further log file.
    pub(super) async fn save_sizes(&self) -> Result<(), Error> {
        let sizes = self.ledger.0.lock().sizes.clone();
        if sizes.is_empty() {
            return Ok(());
        }
        let update = BackupSizes::update(&self.backup.metadata.local(), &sizes)?;
        if let Some(command) = update {
            self.backup.metadata.execute(command).await?;
        }
        self.ledger.0.lock().sizes.clear();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use node_backend::Operation;
    use node_backend::meter::Refusal;
    use raft_types::BackendName;

    use super::*;

    #[test]
    fn outages_and_spent_budgets_are_no_lack_of_space() {
        let name = Arc::new(BackendName::new("store").unwrap());
        let error = |kind| node_backend::Error::new(kind, Operation::Put, &name);
        let over_budget = error(ErrorKind::Full).with_source(Refusal::Spent("requests".into()));
        assert_eq!(shortfall(&over_budget.into(), 9), None);
        assert_eq!(shortfall(&error(ErrorKind::Unavailable).into(), 9), None);
        assert_eq!(shortfall(&error(ErrorKind::Denied).into(), 9), Some(1));
        assert_eq!(shortfall(&error(ErrorKind::Full).into(), 9), Some(9));
    }
}
