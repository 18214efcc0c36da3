//! The current epoch: the key prefix under which this session stores its attempts.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use arc_swap::ArcSwapOption;
use parking_lot::Mutex;
use raft::ExecuteError;
use raft_machine::Effect;
use raft_machine::queries;
use raft_time::Age as _;
use raft_types::address::{AttemptAddress, PhysicalKey};
use raft_types::commands::{CloseEpoch, OpenEpoch, SealEpoch};
use raft_types::current::{Command, Outcome, Rejection};
use raft_types::ids::{Attempt, BackendId, BlobId, ClusterId, EpochId, Incarnation, SessionId};
use raft_types::records::BackendState;
use tokio::sync::{Notify, mpsc, watch};

use super::claim::Claim;
use super::quotas::Quotas;
use super::reservation::{ReserveError, Trim};
use super::reservations::QuotaReservations;
use super::ticket::{Discarded, InFlight, Ticket};
use crate::metadata::{AnySession, Metadata, SessionPort};

/// Maximum number of attempts per epoch. Bounds the size of a sweep's listing.
const MAX_ATTEMPTS: u32 = 100_000;
/// Maximum time that an epoch accepts attempts, so that sweeps also run on nodes that never crash.
const MAX_USE: Duration = Duration::from_secs(24 * 60 * 60);
/// How long a closing epoch waits for its attempts before it is fenced regardless.
const FORCE_FENCE_AFTER: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// Why an attempt could not be started.
#[derive(Debug, thiserror::Error)]
pub enum EpochsError {
    /// The backend started draining after the body was placed.
    #[error("backend {0} is draining")]
    Draining(BackendId),
    /// The command that opens an epoch failed.
    #[error("failed to open an epoch")]
    Execute(#[from] ExecuteError),
    /// The command that opens an epoch returned an unexpected outcome.
    #[error("failed to open an epoch: unexpected outcome {0:?}")]
    Refused(Outcome),
    /// The task that opens an epoch stopped because the process is shutting down.
    #[error("failed to open an epoch: the task that opens it has stopped")]
    Ended,
    /// The backend's quota is exhausted. Another backend may have free capacity.
    #[error("not enough free quota on backend {backend}")]
    NoCapacity {
        /// The backend.
        backend: BackendId,
    },
    /// The reservation failed, so the free quota is unknown.
    #[error("failed to reserve quota on backend {backend}")]
    Reserve {
        /// The backend.
        backend: BackendId,
        /// The cause.
        source: ReserveError,
    },
}

/// Why an epoch could not be advanced. The step is retried later.
#[derive(Debug, thiserror::Error)]
pub enum AdvanceError {
    /// A metadata command failed.
    #[error("command for epoch {epoch} failed")]
    Execute {
        /// The epoch.
        epoch: EpochId,
        /// The cause.
        source: ExecuteError,
    },
    /// The epoch's unused quota reservation could not be released.
    #[error("failed to release the quota reservation of epoch {epoch}")]
    Trim {
        /// The epoch.
        epoch: EpochId,
        /// The cause.
        source: ReserveError,
    },
    /// A command returned an unexpected outcome.
    #[error("epoch {epoch}: unexpected outcome of {command}: {outcome:?}")]
    Refused {
        /// The epoch.
        epoch: EpochId,
        /// The command.
        command: &'static str,
        /// The outcome.
        outcome: Outcome,
    },
}

/// Issues attempts for the current session and rotates epochs at their limits. The epochs of an earlier session were
/// fenced with that session.
#[derive(Debug)]
pub struct Epochs {
    metadata: Metadata,
    cluster: ClusterId,
    incarnation: Incarnation,
    limits: EpochLimits,
    quotas: Quotas,
    recalls: tokio::sync::Mutex<watch::Receiver<()>>,
    current: ArcSwapOption<EpochInUse>,
    opening: tokio::sync::Mutex<()>,
    closing: Mutex<Vec<Arc<EpochInUse>>>,
    discards: mpsc::Sender<Discarded>,
    wake: Arc<Notify>,
}

/// Limits at which an epoch ends. Tests lower them.
#[derive(Debug, Clone, Copy)]
pub struct EpochLimits {
    /// Maximum number of attempts per epoch.
    pub attempts: u32,
    /// Maximum time that an epoch accepts attempts.
    pub in_use: Duration,
    /// How long a closing epoch waits for its attempts before it is fenced regardless.
    pub force_fence_after: Duration,
}

impl Default for EpochLimits {
    fn default() -> Self {
        Self {
            attempts: MAX_ATTEMPTS,
            in_use: MAX_USE,
            force_fence_after: FORCE_FENCE_AFTER,
        }
    }
}

/// One epoch of this session that is open or closing.
#[derive(Debug)]
pub(crate) struct EpochInUse {
    id: EpochId,
    session: SessionId,
    opened: Instant,
    next_attempt: AtomicU32,
    in_flight: AtomicU64,
    /// Attempts whose outcome is unknown until their command is settled or the session ends.
    unknown: AtomicU64,
    usage: Mutex<Usage>,
    /// The backends that were draining at the epoch's first attempt.
    draining: OnceLock<Vec<BackendId>>,
    reservations: QuotaReservations,
    wake: Arc<Notify>,
}

/// The backends that an epoch has used, and whether it is closed. They share one lock, so that no backend is added
/// after the list has been reported to the state machine.
#[derive(Debug, Default)]
struct Usage {
    backends: BTreeSet<BackendId>,
    closed: Option<Instant>,
    reported: bool,
}

impl EpochInUse {
    fn new(id: EpochId, session: SessionId, quotas: &Quotas, wake: Arc<Notify>) -> Self {
        Self {
            id,
            session,
            opened: raft_time::monotonic(),
            next_attempt: AtomicU32::new(0),
            in_flight: AtomicU64::new(0),
            unknown: AtomicU64::new(0),
            usage: Mutex::default(),
            draining: OnceLock::new(),
            reservations: QuotaReservations::new(id, quotas),
            wake,
        }
    }

    pub(super) fn session(&self) -> SessionId {
        self.session
    }

    pub(super) fn begin_attempt(&self) {
        self.in_flight.fetch_add(1, Ordering::AcqRel);
    }

    pub(super) fn end_attempt(&self) {
        if self.in_flight.fetch_sub(1, Ordering::AcqRel) == 1 && self.usage.lock().closed.is_some() {
            self.wake.notify_one();
        }
    }

    /// Releases the bytes claimed for an attempt that sent nothing.
    pub(super) fn unclaim(&self, backend: BackendId, stored: u64) {
        self.reservations.unclaim(backend, stored);
        self.wake.notify_one();
    }

    /// The number of the next attempt; `None` once the epoch is closed.
    fn take_number(&self, backend: BackendId) -> Option<u32> {
        let mut usage = self.usage.lock();
        if usage.closed.is_some() {
            return None;
        }
        usage.backends.insert(backend);
        Some(self.next_attempt.fetch_add(1, Ordering::Relaxed))
    }

    /// Stops accepting new attempts. Returns when the epoch was first closed.
    fn close(&self) -> Instant {
        *self.usage.lock().closed.get_or_insert_with(raft_time::monotonic)
    }

    /// The used backends, or `None` once [`note_reported`](Self::note_reported) has been called.
    fn unreported(&self) -> Option<Vec<BackendId>> {
        let usage = self.usage.lock();
        (!usage.reported).then(|| usage.backends.iter().copied().collect())
    }

    fn note_reported(&self) {
        self.usage.lock().reported = true;
    }

    pub(super) fn note_unknown(&self) {
        self.unknown.fetch_add(1, Ordering::AcqRel);
    }

    /// Whether every attempt of the epoch is either referenced or recorded as garbage.
    fn is_settled(&self) -> bool {
        self.in_flight.load(Ordering::Acquire) == 0 && self.unknown.load(Ordering::Acquire) == 0
    }
}

impl Epochs {
    pub fn new(
        metadata: Metadata,
        cluster: ClusterId,
        incarnation: Incarnation,
        limits: EpochLimits,
        quotas: Quotas,
        discards: mpsc::Sender<Discarded>,
    ) -> Self {
        Self {
            recalls: tokio::sync::Mutex::new(metadata.handle().watch_effect(Effect::Recall)),
            metadata,
            cluster,
            incarnation,
            limits,
            quotas,
            current: ArcSwapOption::empty(),
            opening: tokio::sync::Mutex::new(()),
            closing: Mutex::new(Vec::new()),
            discards,
            wake: Arc::new(Notify::new()),
        }
    }

    /// Begins an attempt to write `stored` bytes of `blob` to `backend`, reserved under its quota if it has one.
    ///
    /// # Errors
    /// No epoch is open and none could be opened, or the bytes were not reserved.
    pub async fn begin(
        self: &Arc<Self>,
        blob: BlobId,
        backend: BackendId,
        stored: u64,
    ) -> Result<(Ticket, PhysicalKey), EpochsError> {
        let mut claim = self.claim(backend, stored).await?;
        self.begin_within(&mut claim, blob, stored).await
    }

    /// Claims capacity on a backend for one or more attempts.
    pub(super) async fn claim(
        self: &Arc<Self>,
        backend: BackendId,
        bytes: u64,
    ) -> Result<Claim, EpochsError> {
        loop {
            let epoch = match self.current.load_full() {
                Some(epoch) if !self.is_used_up(&epoch) => epoch,
                _ => self.open().await?,
            };
            if self.is_blocked_by_drain(&epoch, backend) {
                return Err(EpochsError::Draining(backend));
            }
            // Count the attempt before checking whether the epoch is closed, so that the job that fences epochs never
            // sees it as settled while an attempt is about to start.
            let in_flight = InFlight::of(epoch);
            let claimed = in_flight
                .epoch()
                .reservations
                .claim(&self.metadata, backend, bytes)
                .await;
            match claimed {
                Ok(()) => return Ok(Claim::new(in_flight, backend, bytes)),
                Err(ReserveError::Full) => return Err(EpochsError::NoCapacity { backend }),
                Err(ReserveError::Outdated | ReserveError::Refused(_))
                    if !self.is_current(in_flight.epoch()) => {}
                Err(source) => return Err(EpochsError::Reserve { backend, source }),
            }
        }
    }

    /// Starts an attempt within `claim`. `stored` must not exceed the claim's remaining bytes.
    pub(super) async fn begin_within(
        self: &Arc<Self>,
        claim: &mut Claim,
        blob: BlobId,
        stored: u64,
    ) -> Result<(Ticket, PhysicalKey), EpochsError> {
        let backend = claim.backend();
        let number = loop {
            // Stay in the same epoch if possible. While a claim moves to another epoch, another write could take its
            // capacity, which would fail this body partway through.
            if claim.has_begun() && self.is_kept_unfenced(claim.epoch()) {
                break claim.epoch().next_attempt.fetch_add(1, Ordering::Relaxed);
            }
            match claim.epoch().take_number(backend) {
                Some(number) if number < self.limits.attempts => break number,
                _ => Box::pin(self.carry_over(claim)).await?,
            }
        };
        claim.take(stored);
        let epoch = Arc::clone(claim.epoch());
        let address = AttemptAddress {
            backend,
            incarnation: self.incarnation.counter,
            epoch: epoch.id,
            attempt: Attempt(number),
        };
        let key = self.physical_key(blob, &address);
        Ok((
            Ticket::new(blob, address, stored, epoch, self.discards.clone()),
            key,
        ))
    }

    /// Whether fencing the epoch still waits for its claims.
    fn is_kept_unfenced(&self, epoch: &EpochInUse) -> bool {
        let closed = epoch.usage.lock().closed;
        epoch.session == self.metadata.session().id()
            && closed.is_none_or(|at| at.age() < self.limits.force_fence_after)
    }

    /// Moves a claim from an ended epoch to the current one. Releases it first, because the quota may not fit it twice.
    async fn carry_over(self: &Arc<Self>, claim: &mut Claim) -> Result<(), EpochsError> {
        let backend = claim.backend();
        let bytes = claim.left();
        claim.release();
        let trimmed = claim
            .epoch()
            .reservations
            .trim(&self.metadata, Trim::Always)
            .await;
        trimmed.map_err(|source| EpochsError::Reserve { backend, source })?;
        if claim.epoch().reservations.is_held_on(backend) {
            // The next claim checks free capacity in the local state, and a follower may not have applied the release
            // yet. Ignore a failed barrier: any command would then fail too.
            let _ = self.metadata.view(self.metadata.barrier()).await;
        }
        *claim = self.claim(backend, bytes).await?;
        Ok(())
    }

    /// The key of an attempt of this incarnation.
    fn physical_key(&self, blob: BlobId, address: &AttemptAddress) -> PhysicalKey {
        PhysicalKey {
            cluster: self.cluster,
            incarnation: self.incarnation,
            epoch: address.epoch,
            blob,
            attempt: address.attempt,
        }
    }

    /// Whether the state machine would reject a replica of this epoch on the backend. Lets a large body switch to
    /// another backend instead of failing at commit. Reads the metadata only once per epoch, and again for a backend
    /// that was draining at that time.
    fn is_blocked_by_drain(&self, epoch: &EpochInUse, backend: BackendId) -> bool {
        let draining = || -> Vec<BackendId> {
            // If the rows cannot be read, leave the check to the state machine.
            let rows = queries::backends(&self.metadata.local())
                .unwrap_or_default()
                .into_iter();
            rows.filter_map(|(id, row)| (row.state == BackendState::Draining).then_some(id))
                .collect()
        };
        epoch.draining.get_or_init(draining).contains(&backend) && draining().contains(&backend)
    }

    fn is_used_up(&self, epoch: &EpochInUse) -> bool {
        epoch.opened.age() >= self.limits.in_use
            || epoch.next_attempt.load(Ordering::Relaxed) >= self.limits.attempts
            || epoch.session != self.metadata.session().id()
            || epoch.reservations.are_outdated()
    }

    fn is_current(&self, epoch: &EpochInUse) -> bool {
        let current = self.current.load();
        current.as_ref().is_some_and(|current| current.id == epoch.id) && !self.is_used_up(epoch)
    }

    /// Opens the next epoch and starts closing the current one. Runs in a separate task, so that a cancelled request
    /// cannot leak an open epoch.
    async fn open(self: &Arc<Self>) -> Result<Arc<EpochInUse>, EpochsError> {
        let epochs = Arc::clone(self);
        let opening = tokio::spawn(async move { epochs.open_next().await });
        opening.await.unwrap_or(Err(EpochsError::Ended))
    }

    /// Concurrent callers open only one epoch.
    async fn open_next(self: &Arc<Self>) -> Result<Arc<EpochInUse>, EpochsError> {
        let _only_one = self.opening.lock().await;
        if let Some(epoch) = self.current.load_full().filter(|epoch| !self.is_used_up(epoch)) {
            return Ok(epoch);
        }
        let session = self.metadata.session();
        let id = match session.submit(Command::OpenEpoch(OpenEpoch {})).await {
            Ok(Outcome::EpochOpened(id)) => id,
            Ok(other) => return Err(EpochsError::Refused(other)),
            Err(error) => {
                if let ExecuteError::Unknown { number } = error {
                    self.end_if_opened(session, number);
                }
                return Err(error.into());
            }
        };
        let epoch = Arc::new(EpochInUse::new(
            id,
            session.id(),
            &self.quotas,
            Arc::clone(&self.wake),
        ));
        if let Some(earlier) = self.current.swap(Some(Arc::clone(&epoch))) {
            self.let_close(earlier);
        }
        Ok(epoch)
    }

    /// Handles an `OpenEpoch` command with an unknown outcome: if it did open an epoch, closes that epoch unused.
    fn end_if_opened(self: &Arc<Self>, session: AnySession, number: u64) {
        let epochs = Arc::clone(self);
        tokio::spawn(async move {
            if let Some(Outcome::EpochOpened(id)) = session.outcome_of(number).await {
                let wake = Arc::clone(&epochs.wake);
                epochs.let_close(Arc::new(EpochInUse::new(id, session.id(), &epochs.quotas, wake)));
            }
        });
    }

    fn let_close(&self, epoch: Arc<EpochInUse>) {
        self.closing.lock().push(epoch);
        self.wake.notify_one();
    }

    /// The number of attempts in open and closing epochs that are running or queued to be discarded.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn in_flight(&self) -> u64 {
        let closing = self.closing.lock().clone();
        let epochs = self.current.load_full().into_iter().chain(closing);
        epochs.map(|epoch| epoch.in_flight.load(Ordering::Acquire)).sum()
    }

    /// The epoch that takes new attempts, if one is open.
    pub(crate) fn current_id(&self) -> Option<EpochId> {
        self.current.load().as_ref().map(|epoch| epoch.id)
    }

    /// Resolves when an epoch may be ready to be closed or fenced, or must release reserved quota.
    pub async fn changed(&self) {
        tokio::select! {
            () = self.wake.notified() => {}
            () = self.recalled() => {}
        }
    }

    /// Resolves on a quota recall. A write on another node is waiting for it, so it cannot wait for the next tick.
    async fn recalled(&self) {
        let mut recalls = self.recalls.lock().await;
        if recalls.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// Starts closing the current epoch. The next attempt opens a new one.
    pub fn rotate(&self) {
        if let Some(earlier) = self.current.swap(None) {
            self.let_close(earlier);
        }
    }

    /// Advances the closing epochs: records that they are closed, releases their unused quota, and fences those whose
    /// attempts are all settled or that have timed out. Also releases quota recalled from the current epoch. A failed
    /// step is retried at the next call and does not block other epochs.
    ///
    /// # Errors
    /// The error of the last epoch that failed.
    pub async fn advance(&self) -> Result<(), AdvanceError> {
        if self
            .current
            .load()
            .as_ref()
            .is_some_and(|epoch| self.is_used_up(epoch))
        {
            self.rotate();
        }
        let mut failed = match self.current.load_full() {
            Some(epoch) => self.trim(&epoch, Trim::IfWanted).await.err(),
            None => None,
        };
        let closing = self.closing.lock().clone();
        for epoch in closing {
            match self.advance_one(&epoch).await {
                Ok(Advanced::Ended) => self.closing.lock().retain(|other| other.id != epoch.id),
                Ok(Advanced::Waits) => {}
                Err(error) => failed = Some(error),
            }
        }
        failed.map_or(Ok(()), Err)
    }

    async fn advance_one(&self, epoch: &EpochInUse) -> Result<Advanced, AdvanceError> {
        let since = epoch.close();
        let session = self.metadata.session();
        if epoch.session != session.id() {
            // The epoch was fenced with its session.
            return Ok(Advanced::Ended);
        }
        let EpochInUse { id, .. } = *epoch;
        if let Some(used) = epoch.unreported() {
            let close = Command::CloseEpoch(CloseEpoch { epoch: id, used });
            self.execute(&*session, id, "CloseEpoch", close).await?;
            epoch.note_reported();
        }
        // Check before trimming: the last attempt may release quota as it ends, and a fenced epoch cannot be trimmed.
        let is_settled = epoch.is_settled();
        self.trim(epoch, Trim::Always).await?;
        if !is_settled && since.age() < self.limits.force_fence_after {
            return Ok(Advanced::Waits);
        }
        let seal = Command::SealEpoch(SealEpoch { epoch: id });
        self.execute(&*session, id, "SealEpoch", seal).await?;
        Ok(Advanced::Ended)
    }

    async fn trim(&self, epoch: &EpochInUse, when: Trim) -> Result<(), AdvanceError> {
        let trimmed = epoch.reservations.trim(&self.metadata, when).await;
        trimmed.map_err(|source| AdvanceError::Trim {
            epoch: epoch.id,
            source,
        })
    }

    async fn execute(
        &self,
        session: &dyn SessionPort,
        epoch: EpochId,
        name: &'static str,
        command: Command,
    ) -> Result<(), AdvanceError> {
        let executed = session.submit(command).await;
        match executed.map_err(|source| AdvanceError::Execute { epoch, source })? {
            // `EpochNotOpen`: an earlier try succeeded, but its response was lost.
            Outcome::Done | Outcome::Rejected(Rejection::EpochNotOpen(_)) => Ok(()),
            outcome => Err(AdvanceError::Refused {
                epoch,
                command: name,
                outcome,
            }),
        }
    }
}

/// The result of advancing an epoch.
enum Advanced {
    /// The epoch is fenced.
    Ended,
    /// The epoch has unsettled attempts.
    Waits,
}
