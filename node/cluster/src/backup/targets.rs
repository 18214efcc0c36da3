//! Chooses the backends for backup files, and writes to them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use node_backend::meter::cost;
use node_backend::{Body, Operation, PutMode, PutOptions, Target};
use node_server::lifecycle::AssembleError as Error;
use node_storage::replicas::AttachedBackend;
use raft_machine::{Fault, queries};
use raft_time::ExponentialBackoff;
use raft_types::records::BackendState;
use raft_types::{BackendId, BackendName};

use super::archive::{self, Kind, Name};
use super::ledger::shortfall;
use super::position::Position;
use super::shipper::Shipper;

pub(super) const NO_TARGET: &str = "no backend is active and reachable";

/// The outcome of writing the copies of one file.
pub(super) struct Written {
    /// Each copy's backend, and what deletes it. An error if there is no copy.
    pub(super) stored: Result<Vec<(BackendId, Target)>, Error>,
    /// The bytes to free on each target that has refused the file.
    pub(super) shortfalls: BTreeMap<BackendId, u64>,
}

/// The provider with the lowest rank gets the copy that outlives the machines.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct ProviderRank {
    refuses_writes: bool,
    is_spent: bool,
    is_cold: bool,
    /// Each change of provider costs a snapshot, so the copy does not return to one that has recovered.
    lacks_backup: bool,
}

impl Shipper {
    /// The active backends, cold ones last.
    pub(super) fn active(&self) -> Result<Vec<BackendId>, Fault> {
        let policy = self.backends.policy();
        let mut listed = policy.backends.clone();
        listed.sort_by_key(|listed| policy.classes.is_cold(&listed.name));
        self.active_among(listed.iter().map(|listed| listed.name.as_str()))
    }

    /// The active ones of `backup.backends`.
    pub(super) fn named(&self) -> Result<Vec<BackendId>, Fault> {
        self.active_among(self.config.backends.iter().flatten().map(String::as_str))
    }

    fn active_among<'a>(&self, names: impl Iterator<Item = &'a str>) -> Result<Vec<BackendId>, Fault> {
        let view = self.backup.metadata.local();
        let rows = view.backends()?;
        let find = |name| {
            rows.iter()
                .find(|(_, row)| row.name.as_str() == name && row.state == BackendState::Active)
        };
        Ok(names.filter_map(find).map(|(id, _)| *id).collect())
    }

    fn candidates(&self) -> Result<Vec<BackendId>, Fault> {
        let named = self.named()?;
        if named.is_empty() {
            self.active()
        } else {
            Ok(named)
        }
    }

    /// The largest m of any erasure-coded class.
    fn parity(&self) -> Option<usize> {
        let classes = self.backends.policy().class_placements(None);
        classes
            .iter()
            .filter_map(|class| class.coding)
            .map(|coding| usize::from(coding.parity))
            .max()
    }

    /// Backups survive as many losses as erasure-coded data does.
    pub(super) fn copies(&self) -> usize {
        let copies = self.config.copies.max(self.parity().unwrap_or(0) + 1);
        copies.max(self.provider_factor())
    }

    fn wanted(&self) -> Result<usize, Fault> {
        Ok(self.copies().min(self.candidates()?.len()))
    }

    /// The candidates that are reachable. The reserve of a spent budget is used only if all budgets are spent, or if
    /// too few other providers are left.
    pub(super) fn targets(&self) -> Result<Vec<Arc<AttachedBackend>>, Fault> {
        let usable = self
            .candidates()?
            .into_iter()
            .filter(|id| self.backends.is_usable(*id));
        let (funded, spent): (Vec<_>, Vec<_>) = usable
            .filter_map(|id| self.backends.get(id))
            .partition(|target| self.backends.affords(target.id, cost(Operation::Put, 1)));
        let mut targets = if funded.is_empty() { spent } else { funded };
        let policy = self.backends.policy();
        if self.named()?.is_empty() {
            self.prefer_provider(&mut targets)?;
            targets.sort_by_key(|target| !policy.is_offsite(target.backend.name()));
        }
        let machine = |target: &Arc<AttachedBackend>| Some(policy.locate(target.backend.name())?.1.machine);
        let targets = distinct_domains_first(targets, machine);
        self.with_required_providers(distinct_domains_first(targets, |target| self.domain_of(target)))
    }

    /// Puts the required providers before `others`, and the remaining ones last, to stand in for one that fails.
    fn with_required_providers(
        &self,
        others: Vec<Arc<AttachedBackend>>,
    ) -> Result<Vec<Arc<AttachedBackend>>, Fault> {
        let required = self.required_providers()?;
        if required == 0 {
            return Ok(others);
        }
        let position = Position::read(&self.backup.metadata.local())?;
        let mut providers = self.reachable_providers()?;
        let policy = self.backends.policy();
        providers.sort_by_cached_key(|provider| {
            let is_offsite = policy.is_offsite(provider.backend.name());
            (!is_offsite, self.rank(provider, &position))
        });
        let mut targets = distinct_domains_first(providers, |provider| self.domain_of(provider));
        let spares = targets.split_off(required.min(targets.len()));
        for target in others.into_iter().chain(spares) {
            if targets.iter().all(|listed| listed.id != target.id) {
                targets.push(target);
            }
        }
        Ok(targets)
    }

    fn rank(&self, provider: &AttachedBackend, position: &Position) -> ProviderRank {
        let name: &BackendName = provider.backend.name();
        let account = self.backends.usage().account(name);
        ProviderRank {
            refuses_writes: self.backends.condition(provider.id).refuses_writes,
            is_spent: account.is_spent_for(cost(Operation::Put, 1)),
            is_cold: self.backends.policy().classes.is_cold(name),
            lacks_backup: !position.holders.contains(&provider.id.0),
        }
    }

    /// In a cluster with node disks, one copy goes to a provider.
    fn prefer_provider(&self, targets: &mut [Arc<AttachedBackend>]) -> Result<(), Fault> {
        let view = self.backup.metadata.local();
        if self.provider_factor() == 0
            && queries::backends(&view)?
                .iter()
                .all(|(_, row)| row.kind != "node")
        {
            return Ok(());
        }
        let position = Position::read(&view)?;
        best_provider_first(targets, |target| {
            self.is_preferred(target).then(|| self.rank(target, &position))
        });
        Ok(())
    }

    pub(super) fn is_provider(&self, target: &AttachedBackend) -> bool {
        let name: &BackendName = target.backend.name();
        let policy = self.backends.policy();
        policy
            .backends
            .iter()
            .any(|listed| listed.name == *name && listed.is_provider)
    }

    fn domain_of(&self, target: &AttachedBackend) -> Option<String> {
        let name: &BackendName = target.backend.name();
        let policy = self.backends.policy();
        policy
            .backends
            .iter()
            .find(|listed| listed.name == *name)?
            .domain
            .clone()
    }

    /// Whether requests to the backend are neither billed nor budgeted.
    pub(super) fn is_free(&self, target: &AttachedBackend) -> bool {
        let name: &BackendName = target.backend.name();
        !self.is_provider(target) && self.backends.usage().account(name).settings().budgets.is_empty()
    }

    /// Where a file on `holders` needs copies to be in as many backends and failure domains as a new file.
    pub(super) fn further_targets(
        &self,
        mut holders: Vec<Arc<AttachedBackend>>,
        bytes: u64,
    ) -> Result<Vec<Arc<AttachedBackend>>, Fault> {
        let domains = |holders: &[Arc<AttachedBackend>]| -> BTreeSet<_> {
            holders
                .iter()
                .map(|holder| self.domain_of(holder).ok_or(holder.id))
                .collect()
        };
        let existing = holders.len();
        let mut targets = self.targets()?;
        targets.retain(|target| self.backends.accepts_size(target.id, bytes));
        for target in &targets {
            let covered = domains(&holders);
            if covered.len() < self.copies() && !covered.contains(&self.domain_of(target).ok_or(target.id)) {
                holders.push(Arc::clone(target));
            }
        }
        for target in targets {
            if holders.len() < self.copies() && holders.iter().all(|holder| holder.id != target.id) {
                holders.push(target);
            }
        }
        Ok(holders.split_off(existing))
    }

    /// Whether a new snapshot may get more copies than the files have now.
    pub(super) fn can_add_copies(&self, position: &Position, age: Duration) -> Result<bool, Fault> {
        let wanted = self.wanted()?;
        let usable = position
            .holders
            .iter()
            .filter(|holder| self.backends.is_usable(BackendId(**holder)));
        let is_short = position.is_short || usable.count() < position.holders.len().max(wanted);
        // A backend can look usable and still refuse writes.
        let backoff =
            ExponentialBackoff::new(self.config.log_interval, self.config.interval).delay(position.retries);
        Ok(age >= backoff
            && ((is_short && self.targets()?.len() >= wanted) || self.awaits_provider(position)?))
    }

    /// Whether files of the newest backup are out of reach, or on a backend that is leaving.
    pub(super) fn has_lost_files(&self, position: &Position) -> Result<bool, Fault> {
        let active = self.active()?;
        let is_incomplete = position.since_ms == 0 && !position.surveyed.is_empty();
        Ok(is_incomplete
            || position
                .holders
                .iter()
                .any(|holder| !active.contains(&BackendId(*holder))))
    }

    /// Writes a file of the newest backup.
    ///
    /// Returns the backends that hold the file.
    pub(super) async fn put(
        &self,
        name: Name,
        bytes: Bytes,
        position: &mut Position,
    ) -> Result<BTreeSet<BackendId>, Error> {
        let targets = self.targets()?;
        // A target whose size limit excludes the file is not full, but cannot stand in for a full one either.
        let count = targets
            .iter()
            .filter(|target| self.backends.accepts_size(target.id, bytes.len() as u64))
            .count();
        // An unreachable backend may have room when it returns.
        let is_all_reachable = self.candidates()?.iter().all(|id| self.backends.is_usable(*id));
        let Written { stored, shortfalls } = self.put_copies(targets, name, bytes).await;
        let refusing = if is_all_reachable && shortfalls.len() == count {
            shortfalls.keys().copied().collect()
        } else {
            Vec::new()
        };
        self.ledger.set_refusing(refusing);
        self.ledger.set_full(shortfalls.keys().copied().collect());
        self.ledger.add_shortfalls(shortfalls);
        let holders = stored?.into_iter().map(|(holder, _)| holder).collect();
        self.record_holders(name.kind, &holders, position)?;
        self.record_providers(name.index, &holders, position)?;
        position.written_ms = self.now_ms();
        Ok(holders)
    }

    pub(super) fn record_holders(
        &self,
        kind: Kind,
        holders: &BTreeSet<BackendId>,
        position: &mut Position,
    ) -> Result<(), Fault> {
        position.is_short |= holders.len() < self.wanted()?;
        for &BackendId(holder) in holders {
            if !position.holders.contains(&holder) {
                // The log is of no use there without its snapshot.
                position.is_short |= kind == Kind::Log;
                position.holders.push(holder);
            }
        }
        Ok(())
    }

    /// Writes all copies at once, so that a backend that hangs does not hold up the others.
    pub(super) async fn put_copies(
        &self,
        targets: Vec<Arc<AttachedBackend>>,
        name: Name,
        bytes: Bytes,
    ) -> Written {
        let copies = self.copies();
        let mut targets = VecDeque::from(targets);
        let mut writing = FuturesUnordered::new();
        let mut holders = Vec::new();
        let mut shortfalls = BTreeMap::new();
        let mut failure = Error::from(NO_TARGET);
        let stored = loop {
            while holders.len() + writing.len() < copies
                && let Some(target) = targets.pop_front()
            {
                let id = target.id;
                let write = self.put_copy(target, name, bytes.clone());
                writing.push(async move { (id, write.await) });
            }
            match writing.next().await {
                Some((id, Ok(copy))) => holders.push((id, copy)),
                Some((id, Err(error))) => {
                    if let Some(missing) = shortfall(&error, bytes.len() as u64) {
                        shortfalls.insert(id, missing);
                    }
                    failure = error;
                    // The view shows refusals only after several files, which an idle cluster does not write.
                    if self.config.backends.is_none()
                        && self
                            .backends
                            .get(id)
                            .is_some_and(|failed| self.is_preferred(&failed))
                        && let Err(fault) = self.prefer_provider(targets.make_contiguous())
                    {
                        failure = fault.into();
                    }
                }
                None if holders.is_empty() => break Err(failure),
                None => break Ok(holders),
            }
        };
        Written { stored, shortfalls }
    }

    /// Returns what deletes the copy.
    pub(super) async fn put_copy(
        &self,
        target: Arc<AttachedBackend>,
        name: Name,
        bytes: Bytes,
    ) -> Result<Target, Error> {
        if !self.backends.accepts_size(target.id, bytes.len() as u64) {
            let message = format!(
                "a backup file of {} bytes exceeds the max_object_size of backend {}; list others in \
                 backup.backends",
                bytes.len(),
                target.backend.name()
            );
            return Err(message.into());
        }
        Box::pin(self.markers.take_over(&target)).await?;
        let key = name.key(&archive::folder(&target.prefix, self.identity.cluster)?)?;
        let options = PutOptions {
            mode: PutMode::Replace,
            checksum: None,
        };
        let stored = target.backend.put(&key, Body::from_bytes(bytes), options).await?;
        if name != Name::HEAD {
            self.resize(target.id, |size| size + stored.size)?;
        }
        Ok(Target::stored(key, stored.version))
    }
}

/// Moves the first target with the lowest rank to the front. Disks have no rank.
fn best_provider_first<T>(targets: &mut [T], rank: impl Fn(&T) -> Option<ProviderRank>) {
    let best = targets
        .iter()
        .enumerate()
        .filter_map(|(place, target)| Some((rank(target)?, place)))
        .min();
    if let Some((_, place)) = best {
        targets[..=place].rotate_right(1);
    }
}

/// Moves a target to the end if an earlier one is in its failure domain. `None` is a domain of its own.
fn distinct_domains_first<T, D: Ord>(targets: Vec<T>, domain: impl Fn(&T) -> Option<D>) -> Vec<T> {
    let mut seen = BTreeSet::new();
    let (mut first, rest): (Vec<_>, Vec<_>) = targets
        .into_iter()
        .partition(|target| domain(target).is_none_or(|domain| seen.insert(domain)));
    first.extend(rest);
    first
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_copy_leaves_a_refusing_provider_and_does_not_return() {
        let order = |refusing: &[u32], holder: u32| {
            let mut targets = [1, 2, 11, 12, 13];
            best_provider_first(&mut targets, |id: &u32| {
                (*id > 10).then_some(ProviderRank {
                    refuses_writes: refusing.contains(id),
                    is_spent: false,
                    is_cold: false,
                    lacks_backup: *id != holder,
                })
            });
            targets
        };
        assert_eq!(order(&[], 1), [11, 1, 2, 12, 13]);
        assert_eq!(order(&[11], 11), [12, 1, 2, 11, 13]);
        assert_eq!(order(&[], 12), [12, 1, 2, 11, 13]);
        assert_eq!(order(&[11, 12, 13], 1), [11, 1, 2, 12, 13]);
    }

    #[test]
    fn a_domain_is_repeated_last() {
        let ordered =
            distinct_domains_first(vec![11, 12, 1, 21, 2], |id: &u32| (*id > 10).then_some(id / 10));
        assert_eq!(ordered, [11, 1, 21, 2, 12]);
    }
}
