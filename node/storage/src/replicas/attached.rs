//! The backends that this node uses, by id.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use node_backend::breaker::{Breaker, Circuit, CircuitState};
use node_backend::identity::{Identity, Verdict};
use node_backend::{Backend, BackendKey, ErrorKind, Guard, KeyError, KeyPrefix, Operation};
use parking_lot::Mutex;
use raft_types::address::PhysicalKey;
use raft_types::ids::BackendId;
use raft_types::{BackendName, MillisUtc};

use super::policy::StoragePolicy;
use super::quotas::Quotas;
use crate::telemetry::copies;

/// A backend whose identity this node has read, with everything that is needed to address it.
#[derive(Debug)]
pub struct AttachedBackend {
    /// Its number in the state.
    pub id: BackendId,
    /// The prefix that its row fixes.
    pub prefix: KeyPrefix,
    /// The adapter with its decorators; refuses what is destructive while the identity is not ours.
    pub backend: Arc<dyn Backend>,
    /// Knows how its requests have ended.
    pub(super) circuit: Arc<Circuit>,
    pub(super) guard: Arc<Guard<Breaker<Arc<dyn Backend>>>>,
    /// When it was first noticed that the identity is not ours.
    not_ours_since: Mutex<Option<Instant>>,
    /// Whether the last check of the identity did not reach the backend.
    is_cut_off: AtomicBool,
}

impl AttachedBackend {
    /// Guards `adapter`, under whose prefix the identity `expected` was found.
    ///
    /// # Errors
    /// The prefix leaves no room for a key.
    pub fn new(adapter: Arc<dyn Backend>, prefix: KeyPrefix, expected: Identity) -> Result<Self, KeyError> {
        let id = expected.backend;
        let circuit = Arc::new(Circuit::new(Arc::clone(adapter.name()), copies::circuit_changed));
        let adapter = Breaker::new(adapter, Arc::clone(&circuit));
        let guard = Arc::new(Guard::new(adapter, prefix.clone(), expected)?);
        Ok(Self {
            id,
            prefix,
            backend: Arc::<Guard<_>>::clone(&guard),
            circuit,
            guard,
            not_ours_since: Mutex::default(),
            is_cut_off: AtomicBool::new(false),
        })
    }

    /// Reads the identity anew; from then on the backend is used as that allows.
    ///
    /// # Errors
    /// The backend could not be asked.
    pub async fn check_identity(&self) -> node_backend::Result<Verdict> {
        let checked = self.guard.check().await;
        // Not `Throttled`: a directory whose threads all hang must not be given new ones.
        let is_cut_off = checked
            .as_ref()
            .is_err_and(|error| matches!(error.kind(), ErrorKind::Unavailable));
        self.is_cut_off.store(is_cut_off, Ordering::Relaxed);
        checked
    }

    /// Whether it was ours when it was looked at last, so that something may be written to it.
    pub fn takes_writes(&self) -> bool {
        self.guard.verdict() == Some(Verdict::Ours)
    }

    /// For how long it has been known not to be ours, if it is not.
    pub(super) fn not_ours_for(&self) -> Option<Duration> {
        let mut since = self.not_ours_since.lock();
        *since = (!self.takes_writes()).then(|| since.unwrap_or_else(Instant::now));
        since.map(|since| since.elapsed())
    }

    /// Probes it if its circuit asks for that. A probe reads the identity: what comes back may be another place.
    pub(crate) async fn probe_if_due(&self) {
        if let Err(error) = self.circuit.probe_if_due(self.check_identity()).await {
            tracing::info!(
                backend = %self.backend.name(),
                error = &error as &dyn std::error::Error,
                "backend probe failed"
            );
        }
    }

    /// Whether the length of a put of `stored` bytes explains its `error`, which then says nothing about shorter ones.
    pub(crate) fn is_refusal_of_length(&self, error: &node_backend::Error, stored: u64) -> bool {
        error.operation() == Operation::Put
            && matches!(error.kind(), ErrorKind::Denied | ErrorKind::Invalid { .. })
            && stored > self.backend.capabilities().max_put
    }

    /// Where an attempt lies on this backend.
    pub fn key(&self, key: &PhysicalKey) -> Result<BackendKey, KeyError> {
        BackendKey::parse(&key.under(self.prefix.as_str().trim_end_matches('/')))
    }
}

/// All attached backends. Cheap to read on every request; changed by the attach job.
#[derive(Debug, Default)]
pub struct Backends {
    by_id: ArcSwap<BTreeMap<BackendId, Arc<AttachedBackend>>>,
    policy: ArcSwap<StoragePolicy>,
    quotas: Quotas,
    /// Held while circuits are given their settings, so that none is left with earlier ones.
    configuring: Mutex<()>,
    /// When each backend that is not attached here was first missed.
    missed: Mutex<BTreeMap<BackendId, Instant>>,
}

impl Backends {
    /// How they are used.
    pub fn policy(&self) -> Arc<StoragePolicy> {
        self.policy.load_full()
    }

    /// How much they may hold.
    pub fn quotas(&self) -> &Quotas {
        &self.quotas
    }

    /// Goes by this policy from now on. Writes under way keep theirs.
    pub fn set_policy(&self, policy: StoragePolicy) {
        let _configuring = self.configuring.lock();
        for attached in self.all() {
            attached.circuit.configure(policy.breaker);
        }
        self.policy.store(Arc::new(policy));
    }

    /// The backend of this id, if it is ours and the settings name it.
    pub(super) fn writable(&self, id: BackendId) -> Option<Arc<AttachedBackend>> {
        let attached = self.get(id)?;
        let is_listed = self.policy.load().locate(attached.backend.name()).is_some();
        (is_listed && attached.takes_writes()).then_some(attached)
    }

    /// For how long a backend that is not attached has been missed.
    pub(super) fn unattached_for(&self, id: BackendId) -> Duration {
        self.missed
            .lock()
            .entry(id)
            .or_insert_with(Instant::now)
            .elapsed()
    }

    /// The backend of this id, if this node has attached it.
    pub fn get(&self, id: BackendId) -> Option<Arc<AttachedBackend>> {
        self.by_id.load().get(&id).cloned()
    }

    /// All attached backends, by id.
    pub fn all(&self) -> Vec<Arc<AttachedBackend>> {
        self.by_id.load().values().cloned().collect()
    }

    /// The time that each server has told last, and when. Several buckets on one server are one clock, and
    /// must not outvote the nodes.
    pub(crate) fn clocks(&self) -> Vec<(MillisUtc, Instant)> {
        let policy = self.policy();
        let mut latest = BTreeMap::new();
        for attached in self.all() {
            if let Some(reading) = attached.backend.capabilities().clock
                && let Some(listed) = policy
                    .backends
                    .iter()
                    .find(|listed| listed.name == **attached.backend.name())
            {
                let known = latest.entry(&listed.host).or_insert(reading);
                if known.at < reading.at {
                    *known = reading;
                }
            }
        }
        latest
            .into_values()
            .map(|reading| (reading.shown, reading.at))
            .collect()
    }

    /// Whether something may be written to the backend of this name.
    pub fn takes_writes(&self, name: &BackendName) -> bool {
        let attached = self.by_id.load();
        attached
            .values()
            .any(|attached| **attached.backend.name() == *name && attached.takes_writes())
    }

    /// Whether the adapter of this name did not even reach the identity when that was checked last.
    pub fn is_cut_off(&self, name: &BackendName) -> bool {
        let attached = self.by_id.load();
        attached
            .values()
            .any(|attached| **attached.backend.name() == *name && attached.is_cut_off.load(Ordering::Relaxed))
    }

    /// Drops the adapter of a backend that was removed. Reads under way keep theirs.
    pub fn remove(&self, id: BackendId) {
        let Some(attached) = self.get(id) else { return };
        copies::circuit_is(attached.backend.name(), CircuitState::Closed);
        self.by_id.rcu(|map| {
            let mut map = BTreeMap::clone(map);
            map.remove(&id);
            map
        });
    }

    /// Adds a backend, or takes the place of an earlier adapter of the same id.
    pub fn insert(&self, attached: AttachedBackend) {
        let _configuring = self.configuring.lock();
        attached.circuit.configure(self.policy.load().breaker);
        copies::circuit_is(attached.backend.name(), CircuitState::Closed);
        self.missed.lock().remove(&attached.id);
        let attached = Arc::new(attached);
        self.by_id.rcu(|map| {
            let mut map = BTreeMap::clone(map);
            map.insert(attached.id, Arc::clone(&attached));
            map
        });
    }
}
