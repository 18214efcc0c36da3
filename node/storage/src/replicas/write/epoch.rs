//! Issues attempts under the current epoch, and closes and fences the epochs that have ended.
//!
//! An epoch is a key prefix under which one session stores its attempts. Once it is fenced, no command can add a
//! replica in it, so a sweep can list the prefix and find every key that no row references, such as those that a
//! crash left. A session is one run of a node process. A claim takes its bytes from the epoch's *reservation*, a part of
//! the backend's quota. A *recall* asks the epoch to return the unclaimed bytes, because another node needs them.
//!
//! # States of an epoch
//! 1. Current: `OpenEpoch` has committed. A write claims bytes on a backend (`Claim`), and then gets a numbered attempt
//!    and an `AttemptTicket` for each blob. The first claim that finds no usable epoch opens one.
//! 2. Queued for closing: it has reached a limit of `EpochLimits`, the quotas or the session have changed, or it was
//!    rotated. New claims go to the next epoch. The `epochs` job calls `advance`, which takes the remaining steps.
//! 3. Closed: its list of used backends is final. Only a claim that already has an attempt can begin more. Any other
//!    claim moves to the current epoch.
//! 4. Close recorded: `CloseEpoch` has committed that list. The epoch releases its unused quota, and waits until it has
//!    no claim, ticket, queued discard or attempt with an unknown outcome.
//! 5. Fenced: `SealEpoch` has committed, and this module forgets the epoch.
//!
//! # Invariants
//! - A physical key is never reused: the state machine assigns the epoch id, and each attempt number is taken once.
//! - Every backend with an attempt is in the list of `CloseEpoch`, so the sweep visits it.
//! - This module fences no epoch with an unsettled attempt until `force_fence_after` has passed since it was closed.
//!
//! # Failures
//! - `OpenEpoch` fails: the attempt fails, and the next one tries again. If the outcome is unknown, a task waits for
//!   it, and queues the epoch for closing if one was opened.
//! - A step of `advance` fails: the next call repeats it. A command that was already applied counts as done.
//! - The process crashes or loses its session: the session's epochs are fenced with it, and their attempts can no
//!   longer be committed.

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
use raft_types::ids::{Attempt, BackendId, BlobId, ClusterId, EpochId, Incarnation, SessionId};
use raft_types::records::BackendState;
use raft_types::{Command, Outcome, Rejection};
use tokio::sync::{Notify, mpsc, watch};

use super::claim::Claim;
use super::reservation::{ReserveError, Trim};
use super::reservations::QuotaReservations;
use super::ticket::{AttemptTicket, DiscardedAttempt, EpochGuard};
use crate::metadata::{AnySession, Metadata, SessionPort};
use crate::replicas::placement::quotas::Quotas;

/// Number of attempts after which an epoch ends, which bounds the size of a sweep's listing. Claims that already have an
/// attempt can exceed it.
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
    /// Signals that a reservation was recalled.
    recalls: tokio::sync::Mutex<watch::Receiver<()>>,
    current: ArcSwapOption<EpochInUse>,
    /// Held while an epoch is being opened.
    opening: tokio::sync::Mutex<()>,
    /// The epochs that are no longer current and not yet fenced.
    closing: Mutex<Vec<Arc<EpochInUse>>>,
    discards: mpsc::Sender<DiscardedAttempt>,
    /// Wakes the job that calls [`advance`](Self::advance).
    wake: Arc<Notify>,
}

/// Limits at which an epoch ends. Tests lower them.
#[derive(Debug, Clone, Copy)]
pub struct EpochLimits {
    /// Number of attempts after which only claims that already have one can begin more.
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
    /// The number of claims, tickets and queued discards.
    in_flight: AtomicU64,
    /// Attempts whose commit has an outcome that this process will never learn. The count never falls, so the epoch is
    /// then fenced only with its session or after `force_fence_after`.
    unknown: AtomicU64,
    usage: Mutex<EpochUsage>,
    /// The backends that were draining at the epoch's first attempt.
    draining: OnceLock<Vec<BackendId>>,
    reservations: QuotaReservations,
    wake: Arc<Notify>,
}

/// The backends that an epoch has used, and whether it is closed. They share one lock, so that no backend is added
/// after the list has been reported to the state machine.
#[derive(Debug, Default)]
struct EpochUsage {
    backends: BTreeSet<BackendId>,
    phase: EpochPhase,
}

/// How far an epoch has been closed. The time is when it left `Open`.
#[derive(Clone, Copy, Debug, Default)]
enum EpochPhase {
    /// The epoch is current, or queued for closing.
    #[default]
    Open,
    /// The list of used backends is final.
    Closed(Instant),
    /// `CloseEpoch` has committed the list.
    CloseRecorded(Instant),
}

impl EpochPhase {
    fn closed_at(self) -> Option<Instant> {
        match self {
            Self::Open => None,
            Self::Closed(at) | Self::CloseRecorded(at) => Some(at),
        }
    }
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

    pub(crate) fn session(&self) -> SessionId {
        self.session
    }

    /// Counts a claim, ticket or queued discard, which delays fencing until its `end_attempt`.
    pub(super) fn begin_attempt(&self) {
        self.in_flight.fetch_add(1, Ordering::AcqRel);
    }

    pub(super) fn end_attempt(&self) {
        if self.in_flight.fetch_sub(1, Ordering::AcqRel) == 1 && self.closed_at().is_some() {
            self.wake.notify_one();
        }
    }

    /// Releases the bytes claimed for an attempt that sent nothing.
    pub(super) fn unclaim(&self, backend: BackendId, stored: u64) {
        self.reservations.unclaim(backend, stored);
        self.wake.notify_one();
    }

    /// The number of the next attempt; `None` once the epoch is closed.
    fn take_attempt_number(&self, backend: BackendId) -> Option<u32> {
        let mut usage = self.usage.lock();
        if usage.phase.closed_at().is_some() {
            return None;
        }
        usage.backends.insert(backend);
        Some(self.next_attempt.fetch_add(1, Ordering::Relaxed))
    }

    /// Stops accepting new attempts. Returns when the epoch was first closed.
    fn close(&self) -> Instant {
        let mut usage = self.usage.lock();
        if let Some(at) = usage.phase.closed_at() {
            return at;
        }
        let now = raft_time::monotonic();
        usage.phase = EpochPhase::Closed(now);
        now
    }

    fn closed_at(&self) -> Option<Instant> {
        self.usage.lock().phase.closed_at()
    }

    /// The used backends, if the epoch is closed and `CloseEpoch` has yet to record them.
    fn backends_to_record(&self) -> Option<Vec<BackendId>> {
        let usage = self.usage.lock();
        matches!(usage.phase, EpochPhase::Closed(_)).then(|| usage.backends.iter().copied().collect())
    }

    fn note_close_recorded(&self) {
        let mut usage = self.usage.lock();
        if let EpochPhase::Closed(at) = usage.phase {
            usage.phase = EpochPhase::CloseRecorded(at);
        }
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
        discards: mpsc::Sender<DiscardedAttempt>,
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
    ) -> Result<(AttemptTicket, PhysicalKey), EpochsError> {
        let mut claim = self.claim(backend, stored).await?;
        self.begin_within(&mut claim, blob, stored).await
    }

    /// Claims capacity on a backend for one or more attempts.
    pub(crate) async fn claim(
        self: &Arc<Self>,
        backend: BackendId,
        bytes: u64,
    ) -> Result<Claim, EpochsError> {
        loop {
            // Use the current epoch, or open the next one.
            let epoch = match self.current.load_full() {
                Some(epoch) if !self.is_used_up(&epoch) => epoch,
                _ => self.open_in_task().await?,
            };
            if self.is_blocked_by_drain(&epoch, backend) {
                return Err(EpochsError::Draining(backend));
            }
            // Count the attempt before checking whether the epoch is closed, so that the job that fences epochs never
            // sees it as settled while an attempt is about to start.
            let in_flight = EpochGuard::of(epoch);
            let claimed = in_flight
                .epoch()
                .reservations
                .claim(&self.metadata, backend, bytes)
                .await;
            match claimed {
                Ok(()) => return Ok(Claim::new(in_flight, backend, bytes)),
                Err(ReserveError::Full) => return Err(EpochsError::NoCapacity { backend }),
                // The epoch ended during the reservation. Try again in the next one.
                Err(ReserveError::Outdated | ReserveError::Refused(_))
                    if !self.is_current(in_flight.epoch()) => {}
                Err(source) => return Err(EpochsError::Reserve { backend, source }),
            }
        }
    }

    /// Like [`claim`](Self::claim), but returns `None` where that would need a command.
    pub(super) fn claim_held(&self, backend: BackendId, bytes: u64) -> Option<Claim> {
        let epoch = self.current.load_full()?;
        if self.is_used_up(&epoch) || self.is_blocked_by_drain(&epoch, backend) {
            return None;
        }
        let in_flight = EpochGuard::of(epoch);
        let fits = in_flight
            .epoch()
            .reservations
            .claim_held(&self.metadata, backend, bytes);
        fits.then(|| Claim::new(in_flight, backend, bytes))
    }

    /// Starts an attempt within `claim`. `stored` must not exceed the claim's remaining bytes.
    pub(crate) async fn begin_within(
        self: &Arc<Self>,
        claim: &mut Claim,
        blob: BlobId,
        stored: u64,
    ) -> Result<(AttemptTicket, PhysicalKey), EpochsError> {
        let backend = claim.backend();

        // Take an attempt number, in the current epoch if the claim's own has none left.
        let number = loop {
            // Stay in the same epoch if possible. While a claim moves to another epoch, another write could take its
            // capacity, which would fail this body partway through. The claim's first attempt has listed the backend as
            // used, so this is safe even in a closed epoch.
            if claim.has_begun() && self.waits_for_claims(claim.epoch()) {
                break claim.epoch().next_attempt.fetch_add(1, Ordering::Relaxed);
            }
            match claim.epoch().take_attempt_number(backend) {
                Some(number) if number < self.limits.attempts => break number,
                _ => Box::pin(self.move_to_current_epoch(claim)).await?,
            }
        };

        // Transfer the bytes from the claim to the attempt's ticket.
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
            AttemptTicket::new(blob, address, stored, epoch, self.discards.clone()),
            key,
        ))
    }

    /// Whether a claim still keeps the epoch from being fenced: its session lives, and its deadline has not passed.
    fn waits_for_claims(&self, epoch: &EpochInUse) -> bool {
        let closed = epoch.closed_at();
        epoch.session == self.metadata.session().id()
            && closed.is_none_or(|at| at.age() < self.limits.force_fence_after)
    }

    /// Moves a claim from an ended epoch to the current one. Releases it first, because the quota may not fit it twice.
    async fn move_to_current_epoch(self: &Arc<Self>, claim: &mut Claim) -> Result<(), EpochsError> {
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

    /// Whether new claims must go to another epoch.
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
    async fn open_in_task(self: &Arc<Self>) -> Result<Arc<EpochInUse>, EpochsError> {
        let epochs = Arc::clone(self);
        let opening = tokio::spawn(async move { epochs.open_next().await });
        opening.await.unwrap_or(Err(EpochsError::Ended))
    }

    /// Opens an epoch and makes it current, unless a concurrent caller has just done so.
    async fn open_next(self: &Arc<Self>) -> Result<Arc<EpochInUse>, EpochsError> {
        let _only_one = self.opening.lock().await;
        if let Some(epoch) = self.current.load_full().filter(|epoch| !self.is_used_up(epoch)) {
            return Ok(epoch);
        }

        // Commit the epoch before any key uses it.
        let session = self.metadata.session();
        let id = match session.submit(Command::OpenEpoch(OpenEpoch {})).await {
            Ok(Outcome::EpochOpened(id)) => id,
            Ok(other) => return Err(EpochsError::Refused(other)),
            Err(error) => {
                if let ExecuteError::Unknown { number } = error {
                    self.close_if_opened(session, number);
                }
                return Err(error.into());
            }
        };

        // Make it current, and queue its predecessor for closing.
        let epoch = Arc::new(EpochInUse::new(
            id,
            session.id(),
            &self.quotas,
            Arc::clone(&self.wake),
        ));
        if let Some(earlier) = self.current.swap(Some(Arc::clone(&epoch))) {
            self.queue_for_closing(earlier);
        }
        Ok(epoch)
    }

    /// Handles an `OpenEpoch` command with an unknown outcome: if it did open an epoch, closes that epoch unused.
    fn close_if_opened(self: &Arc<Self>, session: AnySession, number: u64) {
        let epochs = Arc::clone(self);
        tokio::spawn(async move {
            if let Some(Outcome::EpochOpened(id)) = session.outcome_of(number).await {
                let wake = Arc::clone(&epochs.wake);
                epochs.queue_for_closing(Arc::new(EpochInUse::new(id, session.id(), &epochs.quotas, wake)));
            }
        });
    }

    fn queue_for_closing(&self, epoch: Arc<EpochInUse>) {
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
            self.queue_for_closing(earlier);
        }
    }

    /// Advances the closing epochs: records that they are closed, releases their unused quota, and fences those whose
    /// attempts are all settled or that have timed out. Also releases quota recalled from the current epoch. A failed
    /// step is retried at the next call and does not block other epochs.
    ///
    /// # Errors
    /// The error of the last epoch that failed.
    pub async fn advance(&self) -> Result<(), AdvanceError> {
        // End a used-up epoch even if no write arrives to do so.
        if self
            .current
            .load()
            .as_ref()
            .is_some_and(|epoch| self.is_used_up(epoch))
        {
            self.rotate();
        }

        // Release the quota that was recalled from the current epoch.
        let mut failed = match self.current.load_full() {
            Some(epoch) => self.trim(&epoch, Trim::IfWanted).await.err(),
            None => None,
        };

        // Take each closing epoch as far as it can go, and forget the fenced ones.
        let closing = self.closing.lock().clone();
        for epoch in closing {
            match self.close_and_fence(&epoch).await {
                Ok(ClosingProgress::Fenced) => self.closing.lock().retain(|other| other.id != epoch.id),
                Ok(ClosingProgress::Waiting) => {}
                Err(error) => failed = Some(error),
            }
        }
        failed.map_or(Ok(()), Err)
    }

    /// Takes the remaining steps of a closing epoch. Each is safe to repeat.
    async fn close_and_fence(&self, epoch: &EpochInUse) -> Result<ClosingProgress, AdvanceError> {
        let since = epoch.close();
        let session = self.metadata.session();
        if epoch.session != session.id() {
            // The epoch was fenced with its session.
            return Ok(ClosingProgress::Fenced);
        }

        // Record the backends that the sweep must list.
        let EpochInUse { id, .. } = *epoch;
        if let Some(used) = epoch.backends_to_record() {
            let close = Command::CloseEpoch(CloseEpoch { epoch: id, used });
            self.execute(&*session, id, "CloseEpoch", close).await?;
            epoch.note_close_recorded();
        }

        // Release the unused quota. Check the attempts first: the last one may return quota as it ends, and a fenced
        // epoch cannot be trimmed.
        let is_settled = epoch.is_settled();
        self.trim(epoch, Trim::Always).await?;

        // Fence the epoch once its attempts are settled, or at the deadline.
        if !is_settled && since.age() < self.limits.force_fence_after {
            return Ok(ClosingProgress::Waiting);
        }
        let seal = Command::SealEpoch(SealEpoch { epoch: id });
        self.execute(&*session, id, "SealEpoch", seal).await?;
        Ok(ClosingProgress::Fenced)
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
enum ClosingProgress {
    /// The epoch is fenced.
    Fenced,
    /// The epoch has unsettled attempts.
    Waiting,
}
