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
use raft_types::address::{AttemptAddress, PhysicalKey};
use raft_types::commands::{CloseEpoch, Command, OpenEpoch, SealEpoch};
use raft_types::ids::{Attempt, BackendId, BlobId, ClusterId, EpochId, Incarnation, SessionId};
use raft_types::records::BackendState;
use raft_types::{Outcome, Rejection};
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{Notify, broadcast, mpsc};

use super::claim::Claim;
use super::quotas::Quotas;
use super::reservation::{ReserveError, Trim};
use super::reservations::QuotaReservations;
use super::ticket::{Discarded, InFlight, Ticket};
use crate::metadata::{AnySession, Metadata, SessionPort};

/// Attempts after which a session opens another epoch: bounds the listing of one sweep.
const MAX_ATTEMPTS: u32 = 100_000;
/// Use after which a session opens another epoch, so that the safety net of the sweep does not
/// depend on crashes.
const MAX_USE: Duration = Duration::from_secs(24 * 60 * 60);
/// How long a closing epoch waits for its attempts before it is fenced regardless.
const FORCE_SEAL_AFTER: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// Why no attempt could be begun.
#[derive(Debug, thiserror::Error)]
pub enum EpochsError {
    /// A drain has begun since the body was placed.
    #[error("backend {0} is draining")]
    Draining(BackendId),
    /// The command that opens an epoch did not get through.
    #[error("failed to open an epoch")]
    Execute(#[from] ExecuteError),
    /// The state answered with something else than an epoch.
    #[error("failed to open an epoch: unexpected outcome {0:?}")]
    Refused(Outcome),
    /// The task that opens one ended without an answer: the process is going down.
    #[error("failed to open an epoch: the task that opens it has stopped")]
    Ended,
    /// The quota of the backend is used up; another backend may have room.
    #[error("not enough free quota on backend {backend}")]
    NoRoom {
        /// The backend.
        backend: BackendId,
    },
    /// Whether its quota leaves room was not found out.
    #[error("failed to reserve quota on backend {backend}")]
    Reserve {
        /// The backend.
        backend: BackendId,
        /// Why.
        source: ReserveError,
    },
}

/// Why an epoch did not move on. It is tried again.
#[derive(Debug, thiserror::Error)]
pub enum AdvanceError {
    /// A command did not get through.
    #[error("command for epoch {epoch} failed")]
    Execute {
        /// The epoch.
        epoch: EpochId,
        /// Why.
        source: ExecuteError,
    },
    /// What it holds of a quota was not given back.
    #[error("failed to release the quota reservation of epoch {epoch}")]
    Trim {
        /// The epoch.
        epoch: EpochId,
        /// Why.
        source: ReserveError,
    },
    /// A command was answered otherwise than expected.
    #[error("epoch {epoch}: unexpected outcome of {command}: {outcome:?}")]
    Refused {
        /// The epoch.
        epoch: EpochId,
        /// The command.
        command: &'static str,
        /// The answer.
        outcome: Outcome,
    },
}

/// Hands out attempts of the session in use, opening and ending epochs as they are used up. What an
/// earlier session opened was sealed with it.
#[derive(Debug)]
pub struct Epochs {
    metadata: Metadata,
    cluster: ClusterId,
    incarnation: Incarnation,
    limits: EpochLimits,
    quotas: Quotas,
    effects: tokio::sync::Mutex<broadcast::Receiver<Effect>>,
    current: ArcSwapOption<EpochInUse>,
    opening: tokio::sync::Mutex<()>,
    closing: Mutex<Vec<Arc<EpochInUse>>>,
    discards: mpsc::Sender<Discarded>,
    wake: Arc<Notify>,
}

/// When an epoch ends. Settings that tests shrink.
#[derive(Debug, Clone, Copy)]
pub struct EpochLimits {
    /// Attempts of one epoch.
    pub attempts: u32,
    /// Time of use.
    pub in_use: Duration,
    /// Time from closing to sealing by force.
    pub force_seal_after: Duration,
}

impl Default for EpochLimits {
    fn default() -> Self {
        Self {
            attempts: MAX_ATTEMPTS,
            in_use: MAX_USE,
            force_seal_after: FORCE_SEAL_AFTER,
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
    /// Attempts whose fate only the settling of a number, or the end of the session, will decide.
    unknown: AtomicU64,
    usage: Mutex<Usage>,
    /// The backends that were draining at its first attempt.
    draining: OnceLock<Vec<BackendId>>,
    portions: QuotaReservations,
    wake: Arc<Notify>,
}

/// Where an epoch has attempts, and whether it still takes new ones. One lock, so that no backend is
/// added after the list was told to the state.
#[derive(Debug, Default)]
struct Usage {
    backends: BTreeSet<BackendId>,
    closed: Option<Instant>,
    told: bool,
}

impl EpochInUse {
    fn new(id: EpochId, session: SessionId, quotas: &Quotas, wake: Arc<Notify>) -> Self {
        Self {
            id,
            session,
            opened: Instant::now(),
            next_attempt: AtomicU32::new(0),
            in_flight: AtomicU64::new(0),
            unknown: AtomicU64::new(0),
            usage: Mutex::default(),
            draining: OnceLock::new(),
            portions: QuotaReservations::new(id, quotas),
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

    /// Frees the room that was claimed for an attempt of which nothing was sent.
    pub(super) fn unclaim(&self, backend: BackendId, stored: u64) {
        self.portions.unclaim(backend, stored);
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

    /// Lets it take no new attempts; since when that is so.
    fn close(&self) -> Instant {
        *self.usage.lock().closed.get_or_insert_with(Instant::now)
    }

    /// The backends to be told to the state, until [`note_told`](Self::note_told).
    fn untold(&self) -> Option<Vec<BackendId>> {
        let usage = self.usage.lock();
        (!usage.told).then(|| usage.backends.iter().copied().collect())
    }

    fn note_told(&self) {
        self.usage.lock().told = true;
    }

    pub(super) fn note_unknown(&self) {
        self.unknown.fetch_add(1, Ordering::AcqRel);
    }

    /// Whether every attempt begun under it is referenced or in garbage.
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
            effects: tokio::sync::Mutex::new(metadata.handle().effects()),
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

    /// Sets room on a backend aside, for one attempt or several.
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
            if self.is_barred(&epoch, backend) {
                return Err(EpochsError::Draining(backend));
            }
            // Counted before the check of closing, so that an epoch never looks settled to the job
            // that seals it while an attempt is about to begin under it.
            let in_flight = InFlight::of(epoch);
            let claimed = in_flight
                .epoch()
                .portions
                .claim(&self.metadata, backend, bytes)
                .await;
            match claimed {
                Ok(()) => return Ok(Claim::new(in_flight, backend, bytes)),
                Err(ReserveError::Full) => return Err(EpochsError::NoRoom { backend }),
                Err(ReserveError::Outdated | ReserveError::Refused(_))
                    if !self.is_current(in_flight.epoch()) => {}
                Err(source) => return Err(EpochsError::Reserve { backend, source }),
            }
        }
    }

    /// Begins an attempt of at most the bytes that are left of `claim`.
    pub(super) async fn begin_within(
        self: &Arc<Self>,
        claim: &mut Claim,
        blob: BlobId,
        stored: u64,
    ) -> Result<(Ticket, PhysicalKey), EpochsError> {
        let backend = claim.backend();
        let number = loop {
            // Room that moves to another epoch may be taken on the way, which would fail a body in its middle.
            if claim.has_begun() && self.is_kept_unsealed(claim.epoch()) {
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

    /// Whether the sealing of an epoch still waits for its claims.
    fn is_kept_unsealed(&self, epoch: &EpochInUse) -> bool {
        let closed = epoch.usage.lock().closed;
        epoch.session == self.metadata.session().id()
            && closed.is_none_or(|at| at.elapsed() < self.limits.force_seal_after)
    }

    /// Moves a claim out of an epoch that has ended. It is given back first: there may not be room for it twice.
    async fn carry_over(self: &Arc<Self>, claim: &mut Claim) -> Result<(), EpochsError> {
        let (backend, bytes) = (claim.backend(), claim.left());
        claim.release();
        let trimmed = claim.epoch().portions.trim(&self.metadata, Trim::Always).await;
        trimmed.map_err(|source| EpochsError::Reserve { backend, source })?;
        if claim.epoch().portions.is_held_on(backend) {
            // Room is first looked for in this node's state, which on a follower may not have heard of that yet.
            // Without a barrier no command would get through either.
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
    fn is_barred(&self, epoch: &EpochInUse, backend: BackendId) -> bool {
        let draining = || -> Vec<BackendId> {
            // Where the rows cannot be read, apply decides.
            let rows = queries::backends(&self.metadata.local())
                .unwrap_or_default()
                .into_iter();
            rows.filter_map(|(id, row)| (row.state == BackendState::Draining).then_some(id))
                .collect()
        };
        epoch.draining.get_or_init(draining).contains(&backend) && draining().contains(&backend)
    }

    fn is_used_up(&self, epoch: &EpochInUse) -> bool {
        epoch.opened.elapsed() >= self.limits.in_use
            || epoch.next_attempt.load(Ordering::Relaxed) >= self.limits.attempts
            || epoch.session != self.metadata.session().id()
            || epoch.portions.are_outdated()
    }

    fn is_current(&self, epoch: &EpochInUse) -> bool {
        let current = self.current.load();
        current.as_ref().is_some_and(|current| current.id == epoch.id) && !self.is_used_up(epoch)
    }

    /// Opens the next epoch and lets the present one close. In a task of its own: a request that is
    /// dropped meanwhile leaves no epoch that nobody knows.
    async fn open(self: &Arc<Self>) -> Result<Arc<EpochInUse>, EpochsError> {
        let epochs = Arc::clone(self);
        let opening = tokio::spawn(async move { epochs.open_next().await });
        opening.await.unwrap_or(Err(EpochsError::Ended))
    }

    /// Single flight.
    async fn open_next(self: &Arc<Self>) -> Result<Arc<EpochInUse>, EpochsError> {
        let _only_one = self.opening.lock().await;
        if let Some(epoch) = self.current.load_full().filter(|epoch| !self.is_used_up(epoch)) {
            return Ok(epoch);
        }
        let session = self.metadata.session();
        let id = match session.execute(Command::OpenEpoch(OpenEpoch {})).await {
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

    /// Nobody waits for an epoch whose opening had no answer in time: if there is one, it ends unused.
    fn end_if_opened(self: &Arc<Self>, session: AnySession, number: u64) {
        let epochs = Arc::clone(self);
        tokio::spawn(async move {
            if let Some(Outcome::EpochOpened(id)) = session.settled(number).await {
                let wake = Arc::clone(&epochs.wake);
                epochs.let_close(Arc::new(EpochInUse::new(id, session.id(), &epochs.quotas, wake)));
            }
        });
    }

    fn let_close(&self, epoch: Arc<EpochInUse>) {
        self.closing.lock().push(epoch);
        self.wake.notify_one();
    }

    /// Attempts that are under way, or wait to be handed over, in the epochs that are open or closing.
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

    /// Resolves when an epoch may have become ready to be closed or sealed, or is to give something back.
    pub async fn changed(&self) {
        tokio::select! {
            () = self.wake.notified() => {}
            () = self.recalled() => {}
        }
    }

    /// A write on another node waits for the answer, so a recall is not left to the next turn.
    async fn recalled(&self) {
        let mut effects = self.effects.lock().await;
        loop {
            match effects.recv().await {
                Ok(Effect::Recall) | Err(RecvError::Lagged(_)) => return,
                Ok(_) => {}
                Err(RecvError::Closed) => return std::future::pending().await,
            }
        }
    }

    /// Ends the use of the present epoch; the next attempt opens another.
    pub fn rotate(&self) {
        if let Some(earlier) = self.current.swap(None) {
            self.let_close(earlier);
        }
    }

    /// Moves closing epochs on: tells the state that they take no new attempts, and seals those whose
    /// attempts are all settled, or that waited too long. What fails is tried at the next call, and
    /// holds up no other epoch. Gives back what they hold of quotas, and what is recalled from the present one.
    ///
    /// # Errors
    /// What kept the last epoch of those that failed.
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
            // Its session was sealed, and it with it.
            return Ok(Advanced::Ended);
        }
        let EpochInUse { id, .. } = *epoch;
        if let Some(used) = epoch.untold() {
            let close = Command::CloseEpoch(CloseEpoch { epoch: id, used });
            self.execute(&*session, id, "CloseEpoch", close).await?;
            epoch.note_told();
        }
        // In this order: the last attempt may free room as it ends, and a sealed epoch gives nothing back.
        let is_settled = epoch.is_settled();
        self.trim(epoch, Trim::Always).await?;
        if !is_settled && since.elapsed() < self.limits.force_seal_after {
            return Ok(Advanced::Waits);
        }
        let seal = Command::SealEpoch(SealEpoch { epoch: id });
        self.execute(&*session, id, "SealEpoch", seal).await?;
        Ok(Advanced::Ended)
    }

    async fn trim(&self, epoch: &EpochInUse, when: Trim) -> Result<(), AdvanceError> {
        let trimmed = epoch.portions.trim(&self.metadata, when).await;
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
        let executed = session.execute(command).await;
        match executed.map_err(|source| AdvanceError::Execute { epoch, source })? {
            // An earlier try, of which no answer came, has done it.
            Outcome::Done | Outcome::Rejected(Rejection::EpochNotOpen(_)) => Ok(()),
            outcome => Err(AdvanceError::Refused {
                epoch,
                command: name,
                outcome,
            }),
        }
    }
}

/// How far an epoch has come.
enum Advanced {
    /// It is sealed.
    Ended,
    /// It has attempts that are not settled.
    Waits,
}
