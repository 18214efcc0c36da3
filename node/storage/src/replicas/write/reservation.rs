//! One epoch's quota reservation on one backend: the node's side of a `reservations` row.
//!
//! The node never uses more than the state machine has granted. It raises its local limit after the response and
//! lowers it before the request, so a cancelled command or one with an unknown outcome cannot cause a quota overrun.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use raft::ExecuteError;
use raft_machine::Fault;
use raft_machine::queries::{self, Occupancy, Room};
use raft_trace::timings::{Cause, wait_for};
use raft_types::commands::{Reserve, TrimReservation};
use raft_types::{BackendId, Command, EpochId, Outcome, Rejection};
use tokio::time::timeout;

use crate::metadata::Metadata;
use crate::replicas::placement::quotas::{Limits, Quotas};
use crate::replicas::{BackupSizes, KeptReplicas};

/// An epoch normally reserves as many spare bytes as it has claimed, and at least this many: about two thousand small
/// objects.
const MIN_SPARE: u64 = 8 << 20;
/// Maximum spare bytes, because after a crash they stay reserved until the second sweep.
const MAX_SPARE: u64 = 256 << 20;
/// Epochs reserve less once fenced epochs hold more than the unused quota divided by this.
const FENCED_DIVISOR: u64 = 16;
/// They then reserve one spare byte for this many that they have claimed.
const CLAIMED_PER_SPARE: u64 = 8;
/// How long holders have to respond to a recall. That takes one commit; the rest allows for an election.
const RECALL_LIMIT: Duration = Duration::from_secs(5);
/// Timeout for a claim, including all its rounds and the time queued behind earlier claims.
const CLAIM_LIMIT: Duration = Duration::from_secs(20);

/// Why quota could not be reserved or released.
#[derive(Debug, thiserror::Error)]
pub enum ReserveError {
    /// The quota is exhausted, or reserved by unresponsive sessions.
    #[error("not enough free quota on the backend")]
    Full,
    /// A quota has changed. This epoch ends, and the next one uses the new quota.
    #[error("a backend quota has changed")]
    Outdated,
    /// There is no quorum, or this node has not applied the current cluster settings.
    #[error("quota reservation timed out after {:?}", CLAIM_LIMIT)]
    TimedOut,
    /// The state could not be read.
    #[error(transparent)]
    Fault(#[from] Fault),
    /// A metadata command failed.
    #[error(transparent)]
    Execute(#[from] ExecuteError),
    /// A command returned an unexpected outcome.
    #[error("unexpected outcome of the reservation command: {0:?}")]
    Refused(Outcome),
}

/// When to release unclaimed bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Trim {
    /// Only if another epoch has recalled them, or if the row shows them as claimed, which would prevent a recall.
    IfWanted,
    /// Unconditionally, because the epoch accepts no more claims.
    Always,
}

/// The quota under which a reservation is held.
#[derive(Debug)]
pub(super) struct QuotaTerms {
    pub(super) limit: u64,
    /// The limits of all backends when the epoch was opened.
    pub(super) among: Arc<Limits>,
    /// The current quotas.
    pub(super) quotas: Quotas,
}

/// See the [module](self).
#[derive(Debug)]
pub(super) struct QuotaReservation {
    backend: BackendId,
    epoch: EpochId,
    terms: QuotaTerms,
    balance: Mutex<Balance>,
    /// Held while a command is in flight, but never while waiting for other holders, which may be waiting for this one.
    exchange: tokio::sync::Mutex<Exchange>,
}

/// Totals since the epoch was opened.
#[derive(Debug, Default)]
struct Balance {
    granted: u64,
    /// Exceeds `granted` only during an [`Overdraft`].
    claimed: u64,
}

#[derive(Debug, Default)]
struct Exchange {
    /// The serial number of the last command.
    serial: u64,
    /// Recalls up to this log index have timed out. They are not awaited again, so a node that is down delays only one
    /// write.
    unanswered: u64,
}

/// The result of one reservation request.
enum Round {
    Granted,
    /// The log entry at this index recalled quota from other holders.
    Recalled(u64),
    /// This settings revision is outdated.
    Stale(u64),
}

/// A claim that is waiting for its grant. Later claims queue behind it, so that small bodies cannot starve a large one.
struct Overdraft<'a> {
    reservation: &'a QuotaReservation,
    bytes: u64,
}

impl QuotaReservation {
    pub(super) fn new(backend: BackendId, epoch: EpochId, terms: QuotaTerms) -> Self {
        Self {
            backend,
            epoch,
            terms,
            balance: Mutex::default(),
            exchange: tokio::sync::Mutex::default(),
        }
    }

    /// Claims bytes from the existing reservation. Returns `false` if they do not fit.
    pub(super) fn claim_held(&self, bytes: u64) -> bool {
        let mut balance = self.balance.lock();
        let fits = balance.claimed + bytes <= balance.granted;
        if fits {
            balance.claimed += bytes;
        }
        fits
    }

    pub(super) fn unclaim(&self, bytes: u64) {
        self.balance.lock().claimed -= bytes;
    }

    /// Claims bytes, extending the reservation through Raft if necessary.
    pub(super) async fn claim(&self, metadata: &Metadata, bytes: u64) -> Result<(), ReserveError> {
        let _timer = wait_for(Cause::Space);
        let rounds = async {
            loop {
                match self.request(metadata, bytes).await? {
                    Round::Granted => return Ok(()),
                    Round::Stale(revision) => self.terms.quotas.changed_from(revision).await,
                    Round::Recalled(index) => {
                        match timeout(RECALL_LIMIT, self.answered(metadata, index, bytes)).await {
                            Ok(answered) => answered?,
                            Err(_) => self.stop_waiting_for(index).await,
                        }
                    }
                }
            }
        };
        timeout(CLAIM_LIMIT, rounds)
            .await
            .unwrap_or(Err(ReserveError::TimedOut))
    }

    async fn request(&self, metadata: &Metadata, bytes: u64) -> Result<Round, ReserveError> {
        let mut exchange = self.exchange.lock().await;
        if self.claim_held(bytes) {
            return Ok(Round::Granted);
        }
        let QuotaTerms { among, quotas, .. } = &self.terms;
        let settings = quotas.revision_stating(among).ok_or(ReserveError::Outdated)?;
        let (overdraft, claimed) = Overdraft::of(self, bytes);
        // Check locally first, so that a full backend causes no log entry. The local state is at least as recent as the
        // request's barrier.
        let occupancy = queries::occupancy(&metadata.local(), self.backend)?;
        let limit = self.limit(metadata)?;
        match occupancy.room(self.epoch, claimed, limit) {
            Room::Free(_) | Room::Idle => {}
            Room::Recalled(index) if index > exchange.unanswered => return Ok(Round::Recalled(index)),
            Room::Recalled(_) | Room::Full => return Err(ReserveError::Full),
        }
        exchange.serial += 1;
        let reserve = Reserve {
            backend: self.backend,
            epoch: self.epoch,
            serial: exchange.serial,
            claimed,
            spare: spare(claimed, &occupancy, limit),
            limit,
            settings,
        };
        match metadata.execute(Command::Reserve(reserve)).await? {
            Outcome::Reserved(granted) => {
                overdraft.cover(granted);
                Ok(Round::Granted)
            }
            Outcome::Recalled(index) => Ok(Round::Recalled(index)),
            Outcome::Rejected(Rejection::Changed) => Ok(Round::Stale(settings)),
            Outcome::Rejected(Rejection::QuotaExceeded(_)) => Err(ReserveError::Full),
            other => Err(ReserveError::Refused(other)),
        }
    }

    fn limit(&self, metadata: &Metadata) -> Result<u64, Fault> {
        let view = metadata.local();
        let quota = BackupSizes::read(&view)?.quota_for_replicas(self.backend, self.terms.limit);
        Ok(quota.saturating_sub(KeptReplicas::charged_bytes(&view, self.backend)?))
    }

    fn room(&self, metadata: &Metadata, claimed: u64) -> Result<Room, Fault> {
        let occupancy = queries::occupancy(&metadata.local(), self.backend)?;
        Ok(occupancy.room(self.epoch, claimed, self.limit(metadata)?))
    }

    /// Resolves when a claim of `bytes` no longer depends on the recall at log index `index`.
    async fn answered(&self, metadata: &Metadata, index: u64, bytes: u64) -> Result<(), ReserveError> {
        let unanswered = self.exchange.lock().await.unanswered;
        let mut applied = metadata.applied();
        loop {
            let is_applied = *applied.borrow_and_update() >= index;
            let claimed = self.balance.lock().claimed + bytes;
            if is_applied
                && !matches!(self.room(metadata, claimed)?, Room::Recalled(last) if last > unanswered)
            {
                return Ok(());
            }
            // The channel closes when the node shuts down, which ends the session.
            applied.changed().await.map_err(|_| ExecuteError::SessionSealed)?;
        }
    }

    async fn stop_waiting_for(&self, recall: u64) {
        let mut exchange = self.exchange.lock().await;
        if exchange.unanswered < recall {
            exchange.unanswered = recall;
            tracing::warn!(backend = %self.backend, "the remaining quota is reserved by an unresponsive node");
        }
    }

    /// Releases the unclaimed bytes.
    pub(super) async fn trim(&self, metadata: &Metadata, when: Trim) -> Result<(), ReserveError> {
        let mut exchange = self.exchange.lock().await;
        let row = queries::reservation(&metadata.local(), self.backend, self.epoch)?.unwrap_or_default();
        let claimed = {
            let mut balance = self.balance.lock();
            // The row may lag behind a response, or reflect a command whose response was lost.
            let granted = balance.granted.max(row.granted);
            let is_wanted = row.recalled.is_some() || row.claimed > balance.claimed;
            let is_left_over = when == Trim::Always && granted > balance.claimed;
            if !is_wanted && !is_left_over {
                return Ok(());
            }
            balance.granted = balance.claimed;
            balance.claimed
        };
        exchange.serial += 1;
        let trim = TrimReservation {
            backend: self.backend,
            epoch: self.epoch,
            serial: exchange.serial,
            claimed,
        };
        match metadata.execute(Command::TrimReservation(trim)).await? {
            // The sweep releases the reservation of a fenced epoch.
            Outcome::Done | Outcome::Rejected(Rejection::EpochNotOpen(_)) => Ok(()),
            other => Err(ReserveError::Refused(other)),
        }
    }
}

/// How many bytes to reserve beyond `claimed`, the epoch's total.
///
/// Each crash strands the spare bytes, so a minimum would let a crash loop reserve any quota without storing data. The
/// minimum therefore ends when crashes have stranded a noticeable share, and further crashes strand spare bytes only in
/// proportion to the claims. The reservation still grows geometrically, so a thousand equal writes need about 45 commits.
fn spare(claimed: u64, occupancy: &Occupancy, limit: u64) -> u64 {
    let unused = limit.saturating_sub(occupancy.used);
    if occupancy.fenced() > unused / FENCED_DIVISOR {
        (claimed / CLAIMED_PER_SPARE).min(MAX_SPARE)
    } else {
        claimed.clamp(MIN_SPARE, MAX_SPARE)
    }
}

impl<'a> Overdraft<'a> {
    /// Claims `bytes`. Also returns the total of all claims.
    fn of(reservation: &'a QuotaReservation, bytes: u64) -> (Self, u64) {
        let mut balance = reservation.balance.lock();
        balance.claimed += bytes;
        (Self { reservation, bytes }, balance.claimed)
    }

    fn cover(mut self, granted: u64) {
        self.reservation.balance.lock().granted = granted;
        self.bytes = 0;
    }
}

impl Drop for Overdraft<'_> {
    fn drop(&mut self) {
        self.reservation.unclaim(self.bytes);
    }
}
