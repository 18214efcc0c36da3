//! The backends that this node uses, by id.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use node_backend::backoff::without_retries;
use node_backend::breaker::{Breaker, Circuit, CircuitState};
use node_backend::identity::{Identity, Verdict, read_identity};
use node_backend::request_clock::RequestClock;
use node_backend::s3::ProviderResponse;
use node_backend::{Backend, BackendKey, ErrorKind, Guard, KeyError, KeyPrefix, Operation};
use node_common::MinSpread;
use parking_lot::Mutex;
use raft_time::Age as _;
use raft_types::address::PhysicalKey;
use raft_types::ids::BackendId;
use raft_types::{BackendName, MillisUtc};
use tokio::sync::Notify;

use super::connections::ConnectionShares;
use super::extra_requests::ExtraRequests;
use super::health::doubts::Probe;
use super::health::idle_check::IdleCheck;
use super::health::outage::OutageCause;
use super::health::probes::ProbeSchedule;
use super::health::provider_health::ProviderHealth;
use super::health::retry_budget::RetryBudget;
use super::health::slowness::DiskCondition;
use super::markers::{Marker, MarkerGuard};
use super::placement::capacity::Capacity;
use super::placement::demand::DemandRegistry;
use super::placement::policy::StoragePolicy;
use super::placement::quotas::Quotas;
use super::read::hedge::ResponseTimes;
use super::write::hedge::PutHedging;
use crate::metadata::Metadata;
use crate::pace::Pace;
use crate::telemetry::copies;
use crate::usage::Usage;

/// A backend whose identity this node has read, with its adapter and key prefix.
#[derive(Debug)]
pub struct AttachedBackend {
    /// The backend's id in the metadata.
    pub id: BackendId,
    /// The key prefix from the backend record.
    pub prefix: KeyPrefix,
    /// The decorated adapter. Rejects writes and deletes while the identity does not match.
    pub backend: Arc<dyn Backend>,
    /// The adapter without the guard and the circuit breaker.
    adapter: Arc<dyn Backend>,
    /// The circuit breaker, which tracks request outcomes.
    pub(super) circuit: Arc<Circuit>,
    pub(super) guard: Arc<Guard<Breaker<Arc<dyn Backend>>>>,
    marker: Option<Arc<Marker>>,
    /// When the identity mismatch was first observed.
    not_ours_since: Mutex<Option<Instant>>,
    /// Whether the last identity check failed to reach or read the backend.
    is_cut_off: AtomicBool,
    /// When reopening it first failed too. Unlike an open circuit, this outlasts a successful write.
    pub(super) unreadable_since: Mutex<Option<Instant>>,
    /// Whether the backend denied the last identity check. A successful read clears it, but a write does not.
    pub(super) was_denied: AtomicBool,
    /// Whether a spent budget or an outage prevented the identity check at attachment. The guard checks before the first request.
    pub(super) is_check_deferred: bool,
    pub(super) latest_probe: Mutex<Option<Probe>>,
    pub(super) idle_check: Mutex<Option<IdleCheck>>,
    pub(super) probes: Mutex<ProbeSchedule>,
    pub(super) retries: RetryBudget,
    pub(crate) response_times: ResponseTimes,
    pub(crate) put_hedging: PutHedging,
    pub(crate) condition: DiskCondition,
    /// Ignored for disks.
    pub(crate) provider: Mutex<ProviderHealth>,
}

impl AttachedBackend {
    /// Wraps `adapter` in a circuit breaker and in a guard that requires the identity `expected`.
    ///
    /// # Errors
    /// The prefix is too long to form a key.
    pub fn new(adapter: Arc<dyn Backend>, prefix: KeyPrefix, expected: Identity) -> Result<Self, KeyError> {
        let id = expected.backend;
        let circuit = Arc::new(Circuit::new(Arc::clone(adapter.name()), copies::circuit_changed));
        let breaker = Breaker::new(Arc::clone(&adapter), Arc::clone(&circuit));
        let guard = Arc::new(Guard::new(breaker, prefix.clone(), expected)?);
        Ok(Self {
            id,
            prefix,
            backend: Arc::<Guard<_>>::clone(&guard),
            adapter,
            circuit,
            guard,
            marker: None,
            not_ours_since: Mutex::default(),
            is_cut_off: AtomicBool::new(false),
            unreadable_since: Mutex::default(),
            was_denied: AtomicBool::new(false),
            is_check_deferred: false,
            latest_probe: Mutex::default(),
            idle_check: Mutex::default(),
            probes: Mutex::default(),
            retries: RetryBudget::default(),
            response_times: ResponseTimes::default(),
            put_hedging: PutHedging::default(),
            condition: DiskCondition::default(),
            provider: Mutex::default(),
        })
    }

    /// Also refuses deletes and overwrites while the backend is ahead of `metadata`.
    ///
    /// # Errors
    /// The prefix is too long to form a key.
    pub fn with_marker(mut self, metadata: &Metadata) -> Result<Self, KeyError> {
        let marker = Arc::new(Marker::new(
            metadata.clone(),
            Arc::clone(&self.guard),
            &self.prefix,
        )?);
        self.backend = Arc::new(MarkerGuard::new(Arc::clone(&marker), &self.prefix));
        self.marker = Some(marker);
        Ok(self)
    }

    /// `None` for a backend that an offline command reads.
    pub fn marker(&self) -> Option<&Marker> {
        self.marker.as_deref()
    }

    /// Whether deletions wait after a cold start. A row that cannot be read is left for the deletion to report.
    pub fn delays_deletions(&self) -> bool {
        self.marker()
            .is_some_and(|marker| marker.delays_deletions().unwrap_or(false))
    }

    /// The identity that the backend must have.
    pub fn identity(&self) -> &Identity {
        self.guard.expected()
    }

    /// Rereads the identity. The result determines which operations the guard permits.
    ///
    /// # Errors
    /// The request to the backend failed.
    pub async fn check_identity(&self) -> node_backend::Result<Verdict> {
        let checked = self.guard.check().await;
        // Exclude `Throttled`: reopening a directory whose threads are all hung would start more threads.
        let is_cut_off = checked
            .as_ref()
            .is_err_and(|error| matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Corrupt { .. }));
        self.is_cut_off.store(is_cut_off, Ordering::Relaxed);
        let was_denied = checked
            .as_ref()
            .is_err_and(|error| matches!(error.kind(), ErrorKind::Denied) && !error.is_over_budget());
        self.was_denied.store(was_denied, Ordering::Relaxed);
        self.provider.lock().identity_checked(checked.as_ref().err());
        if was_denied {
            // The key explains them.
            self.provider.lock().forget_refusals();
        }
        checked
    }

    /// Sends a small request for the date of its response, which the adapter takes from a refusal too.
    /// It does not count for the circuit breaker, or a briefly wrong clock would open the circuit of a sound provider.
    pub(crate) async fn sample_clock(&self) {
        if let Err(error) = without_retries(read_identity(&*self.adapter, &self.prefix)).await {
            tracing::debug!(%error, "request for the provider's time failed");
        }
    }

    /// Records the time from a get to its successful response. Only `time` includes the wait for a connection.
    pub(super) fn time_read(&self, time: Duration, clock: &RequestClock) {
        self.was_denied.store(false, Ordering::Relaxed);
        self.response_times.record(time.min(clock.elapsed()));
        self.provider.lock().time_read(time);
    }

    /// Whether the identity matched at the last check, which permits writes.
    pub fn takes_writes(&self) -> bool {
        self.guard
            .verdict()
            .map_or(self.is_check_deferred, |verdict| verdict == Verdict::Ours)
    }

    /// How long the identity has been known not to match; `None` if it matches.
    pub(super) fn not_ours_for(&self) -> Option<Duration> {
        let mut since = self.not_ours_since.lock();
        *since = (!self.takes_writes()).then(|| since.unwrap_or_else(raft_time::monotonic));
        since.map(|since| since.age())
    }

    /// How long neither this adapter nor a new one has been able to read the identity.
    pub(super) fn unreadable_for(&self) -> Option<Duration> {
        let mut since = self.unreadable_since.lock();
        *since = since.filter(|_| self.is_cut_off.load(Ordering::Relaxed));
        since.map(|since| since.age())
    }

    /// Whether a put of `stored` bytes was probably rejected for its size. Shorter puts may then still succeed.
    pub(crate) fn is_refusal_of_length(&self, error: &node_backend::Error, stored: u64) -> bool {
        error.operation() == Operation::Put
            && matches!(error.kind(), ErrorKind::Denied | ErrorKind::Invalid { .. })
            && stored > self.backend.capabilities().max_put
    }

    /// The key of an attempt on this backend.
    pub fn key(&self, key: &PhysicalKey) -> Result<BackendKey, KeyError> {
        BackendKey::parse(&key.under(self.prefix.as_str().trim_end_matches('/')))
    }
}

/// All attached backends. Cheap to read on every request; changed by the attach job.
#[derive(Debug, Default)]
pub struct Backends {
    by_id: ArcSwap<BTreeMap<BackendId, Arc<AttachedBackend>>>,
    policy: ArcSwap<StoragePolicy>,
    pub(super) min_spread: ArcSwap<MinSpread>,
    /// Seeds the placement of each body.
    pub(super) routes_drawn: std::sync::atomic::AtomicU64,
    /// Set once a write has found `Feature::FullBackends`.
    pub(super) has_space_rule: AtomicBool,
    quotas: Quotas,
    pub(crate) capacity: ArcSwap<Capacity>,
    pub(crate) demands: DemandRegistry,
    pub(super) connections: ConnectionShares,
    pub(super) extra_requests: ExtraRequests,
    /// The disks of silent nodes, and when this node learned of the silence.
    pub(super) silent_since: ArcSwap<BTreeMap<BackendId, Instant>>,
    /// Notified when an attached disk is suspected of being slow.
    pub(crate) disk_suspicions: Arc<Notify>,
    pace: Arc<Pace>,
    usage: Usage,
    /// Serializes the configuration of circuit breakers, so that none keeps outdated settings.
    configuring: Mutex<()>,
    /// When each unattached backend was first found to be missing on this node.
    missed: Mutex<BTreeMap<BackendId, Instant>>,
    /// The backends whose attachment may be retried ahead of its schedule.
    pub(super) attachment_requests: Mutex<BTreeSet<BackendName>>,
    /// Why the last attachment of each backend failed. Ignored once it is attached.
    pub(super) attach_failures: Mutex<BTreeMap<BackendId, OutageCause>>,
    /// The backends that denied a read in their last failed attachment, and their responses.
    pub(super) denied_attachment: Mutex<BTreeMap<BackendName, (BackendId, Option<ProviderResponse>)>>,
}

impl Backends {
    pub fn usage(&self) -> &Usage {
        &self.usage
    }

    /// The pace of background work.
    pub fn pace(&self) -> &Arc<Pace> {
        &self.pace
    }

    /// The current storage policy.
    pub fn policy(&self) -> Arc<StoragePolicy> {
        self.policy.load_full()
    }

    /// Whether these backends are disks without a monthly budget. One that is not attached gets no requests.
    pub(crate) fn are_disks(&self, ids: impl Iterator<Item = BackendId>) -> bool {
        let policy = self.policy();
        ids.filter_map(|id| self.get(id)).all(|attached| {
            let name = &**attached.backend.name();
            let usage = policy.budgets.get(name);
            usage.is_none_or(|usage| usage.budgets.is_empty())
                && policy
                    .backends
                    .iter()
                    .any(|listed| listed.name == *name && !listed.is_provider)
        })
    }

    /// The backend quotas.
    pub fn quotas(&self) -> &Quotas {
        &self.quotas
    }

    /// Sets how many machines and zones a write must reach.
    pub fn set_min_spread(&self, spread: MinSpread) {
        self.min_spread.store(Arc::new(spread));
    }

    /// Replaces the policy. Writes in progress keep the previous one.
    pub fn set_policy(&self, policy: StoragePolicy) {
        let _configuring = self.configuring.lock();
        for attached in self.all() {
            attached.circuit.configure(policy.breaker);
        }
        self.usage.configure(&policy.budgets);
        self.policy.store(Arc::new(policy));
    }

    /// The backend with this id, if its identity matches and the settings list it.
    pub(super) fn writable(&self, id: BackendId) -> Option<Arc<AttachedBackend>> {
        let attached = self.get(id)?;
        let is_listed = self.policy.load().locate(attached.backend.name()).is_some();
        (is_listed && attached.takes_writes()).then_some(attached)
    }

    /// How long an unattached backend has been missing on this node.
    pub(super) fn unattached_for(&self, id: BackendId) -> Duration {
        self.missed
            .lock()
            .entry(id)
            .or_insert_with(raft_time::monotonic)
            .age()
    }

    /// The backend of this id, if this node has attached it.
    pub fn get(&self, id: BackendId) -> Option<Arc<AttachedBackend>> {
        self.by_id.load().get(&id).cloned()
    }

    /// All attached backends, by id.
    pub fn all(&self) -> Vec<Arc<AttachedBackend>> {
        self.by_id.load().values().cloned().collect()
    }

    /// The latest clock reading of each server, and when it was taken. Buckets on the same server count as one clock,
    /// so that they cannot outvote the nodes.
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

    /// Whether the named backend accepts writes.
    pub fn takes_writes(&self, name: &BackendName) -> bool {
        let attached = self.by_id.load();
        attached
            .values()
            .any(|attached| **attached.backend.name() == *name && attached.takes_writes())
    }

    /// Whether the settings list backends, and each has an open circuit breaker or could not be attached.
    pub fn are_all_down(&self) -> bool {
        let attached = self.by_id.load();
        !self.policy().backends.is_empty()
            && attached
                .values()
                .all(|attached| attached.circuit.reading().open_for.is_some())
    }

    /// Whether the last identity check failed to reach or read the named backend.
    pub fn is_cut_off(&self, name: &BackendName) -> bool {
        let attached = self.by_id.load();
        attached
            .values()
            .any(|attached| **attached.backend.name() == *name && attached.is_cut_off.load(Ordering::Relaxed))
    }

    /// Drops the adapter of a removed backend. Reads in progress keep their reference.
    pub fn remove(&self, id: BackendId) {
        let Some(attached) = self.get(id) else { return };
        copies::circuit_is(attached.backend.name(), CircuitState::Closed);
        self.by_id.rcu(|map| {
            let mut map = BTreeMap::clone(map);
            map.remove(&id);
            map
        });
    }

    /// Adds a backend, replacing any adapter with the same id.
    pub fn insert(&self, attached: AttachedBackend) {
        let _configuring = self.configuring.lock();
        attached.circuit.configure(self.policy.load().breaker);
        let state = match attached.circuit.reading().open_for {
            Some(_) => CircuitState::Open,
            None => CircuitState::Closed,
        };
        copies::circuit_is(attached.backend.name(), state);
        self.missed.lock().remove(&attached.id);
        self.denied_attachment
            .lock()
            .retain(|_, (id, _)| *id != attached.id);
        attached.condition.report_to(&self.disk_suspicions);
        let attached = Arc::new(attached);
        self.by_id.rcu(|map| {
            let mut map = BTreeMap::clone(map);
            map.insert(attached.id, Arc::clone(&attached));
            map
        });
        // It may have been suspected before.
        self.disk_suspicions.notify_one();
    }
}
