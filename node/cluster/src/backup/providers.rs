//! Keeps the backups at the providers if the objects are stored only there, so that every machine can be lost.
//!
//! As many providers as the class `STANDARD` has replicas get each file, from the reserve of a spent budget if need be.
//! If a file reaches fewer, the log still advances on the other backends, and the position records where the providers
//! fell behind. While more providers respond than have every file, deletions and the expiry of backups wait at that
//! index, and snapshots are retried. A snapshot that reaches enough of them ends this.
//!
//! A shared directory counts as a provider here, because it outlives the machines too.

use std::collections::BTreeSet;
use std::sync::Arc;

use node_storage::replicas::AttachedBackend;
use raft_machine::Fault;
use raft_types::BackendId;
use raft_types::records::StorageClass;

use super::position::Position;
use super::shipper::Shipper;

impl Shipper {
    /// How many providers it takes to survive as many losses as the objects do. 0 unless `STANDARD` has only providers.
    pub(super) fn provider_factor(&self) -> usize {
        let policy = self.backends.policy();
        let Some(class) = policy.class_placement(None, StorageClass::Standard) else {
            return 0;
        };
        // With only shared directories, every backup already outlives the machines.
        let mut all = policy.backends.iter();
        if all.all(|listed| listed.outlives_machines && !listed.is_provider) {
            return 0;
        }
        let mut disks = policy.backends.iter().filter(|listed| !listed.outlives_machines);
        if disks.any(|disk| class.backends.contains(&disk.name)) {
            return 0;
        }
        let parity = class.coding.map_or(0, |coding| usize::from(coding.parity));
        (class.factor as usize).max(parity + 1).min(class.backends.len())
    }

    /// How many providers must get each file. `backup.backends` overrides this.
    pub(super) fn required_providers(&self) -> Result<usize, Fault> {
        let factor = self.provider_factor();
        Ok(if factor > 0 && self.named()?.is_empty() {
            factor
        } else {
            0
        })
    }

    fn outlives_machines(&self, target: &AttachedBackend) -> bool {
        self.backends.policy().outlives_machines(target.backend.name())
    }

    /// Whether a backup file goes there before it goes to a disk. While the disks hold objects too, a shared directory
    /// must not displace a provider, which is at another site.
    pub(super) fn is_preferred(&self, target: &AttachedBackend) -> bool {
        self.is_provider(target) || (self.outlives_machines(target) && self.provider_factor() > 0)
    }

    pub(super) fn reachable_providers(&self) -> Result<Vec<Arc<AttachedBackend>>, Fault> {
        let usable = self
            .active()?
            .into_iter()
            .filter(|id| self.backends.is_usable(*id));
        let attached = usable.filter_map(|id| self.backends.get(id));
        Ok(attached.filter(|target| self.outlives_machines(target)).collect())
    }

    pub(super) fn count_providers(&self, holders: &BTreeSet<BackendId>) -> u32 {
        let attached = holders.iter().filter_map(|id| self.backends.get(*id));
        attached.filter(|holder| self.outlives_machines(holder)).count() as u32
    }

    /// Records the holders of a file that begins at the log index `index`.
    pub(super) fn record_providers(
        &self,
        index: u64,
        holders: &BTreeSet<BackendId>,
        position: &mut Position,
    ) -> Result<(), Fault> {
        let copies = self.count_providers(holders);
        position.provider_copies = position.provider_copies.map(|fewest| fewest.min(copies));
        if (copies as usize) < self.required_providers()? {
            let index = position
                .providers_behind_from
                .map_or(index, |known| known.min(index));
            position.providers_behind_from = Some(index);
        }
        Ok(())
    }

    /// Whether a provider that must have the newest backup responds, but lacks some of it.
    pub(super) fn awaits_provider(&self, position: &Position) -> Result<bool, Fault> {
        let required = self.required_providers()?;
        let Some(copies) = position
            .provider_copies
            .filter(|copies| (*copies as usize) < required)
        else {
            return Ok(false);
        };
        Ok((copies as usize) < self.reachable_providers()?.len())
    }

    /// The providers among the backends that get the next file.
    pub(super) fn target_providers(&self) -> Result<BTreeSet<BackendId>, Fault> {
        let targets = self.targets()?.into_iter().take(self.copies());
        let providers = targets.filter(|target| self.is_preferred(target));
        Ok(providers.map(|provider| provider.id).collect())
    }

    /// Whether too few providers have the newest backup, and one that was not `tried` can take it. Its snapshot does not
    /// wait for a change or a backoff, because the objects that go there cannot be restored without one.
    pub(super) fn has_new_provider(
        &self,
        position: &Position,
        tried: &BTreeSet<BackendId>,
    ) -> Result<bool, Fault> {
        let needed = self.required_providers()?.max(1);
        let is_short = position
            .provider_copies
            .is_some_and(|copies| (copies as usize) < needed);
        // This runs at every tick, and most clusters without a copy there have no provider.
        if !is_short || self.reachable_providers()?.is_empty() {
            return Ok(false);
        }
        Ok(!self.target_providers()?.is_subset(tried))
    }

    /// The first log index that an awaited provider lacks, or `u64::MAX`.
    pub(super) fn awaited_from(&self, position: &Position) -> Result<u64, Fault> {
        match position.providers_behind_from {
            Some(index) if self.awaits_provider(position)? => Ok(index),
            _ => Ok(u64::MAX),
        }
    }

    pub(super) fn provider_problem(&self, position: &Position) -> Result<Option<String>, Fault> {
        let factor = self.provider_factor();
        let Some(copies) = position.provider_copies.filter(|_| factor > 0) else {
            return Ok(None);
        };
        let state = if copies == 0 {
            "is only on disks, and would be lost with the machines".to_owned()
        } else if self.awaits_provider(position)? {
            format!("is complete at only {copies} of {factor} providers, and deletions wait for it")
        } else {
            return Ok(None);
        };
        let remedy = if self.required_providers()? == 0 {
            "list the providers first in backup.backends"
        } else {
            "check the providers' budgets, space and keys"
        };
        Ok(Some(format!(
            "the newest metadata backup {state}; {remedy}, then run `holdfast admin jobs run backup`"
        )))
    }
}
