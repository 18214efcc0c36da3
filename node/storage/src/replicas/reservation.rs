//! One epoch's quota reservation on one backend: the node's side of a `reservations` row.
//!
//! The node never uses more than the state machine has granted. It raises its local limit after the response and
//! lowers it before the request, so a cancelled command or one with an unknown outcome cannot cause a quota overrun.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use raft::ExecuteError;
use raft_machine::Fault;
use raft_machine::queries::{self, Room};
use raft_types::commands::{Reserve, TrimReservation};
use raft_types::{BackendId, Command, EpochId, Outcome, Rejection};
use tokio::time::timeout;

use super::quotas::{Limits, Quotas};
use crate::metadata::Metadata;

/// An epoch reserves as many spare bytes as it has written, and at least this many: about two thousand small
/// objects.
const MIN_SPARE: u64 = 8 << 20;
/// Maximum spare bytes, because after a crash they stay reserved until the second sweep.
const MAX_SPARE: u64 = 256 << 20;
/// How long holders have to answer a recall, which takes them one commit. Leaves time for an election.
const RECALL_LIMIT: Duration = Duration::from_secs(5);
/// How long a claim may take with all its rounds, and with those of the claims before it.
const CLAIM_LIMIT: Duration = Duration::from_secs(20);

/// Why no room was reserved, or none given back.
#[derive(Debug, thiserror::Error)]
pub enum ReserveError {
    /// The quota is used up, or held by sessions that do not answer.
    #[error("not enough free quota on the backend")]
    Full,
    /// The epoch ends; the next one goes by the new quota.
    #[error("a backend quota has changed")]
    Outdated,
    /// No majority answers, or this node does not take over the settings of the cluster.
    #[error("quota reservation timed out after {:?}", CLAIM_LIMIT)]
    TimedOut,
    /// The state could not be read.
    #[error(transparent)]
    Fault(#[from] Fault),
    /// A command did not get through.
    #[error(transparent)]
    Execute(#[from] ExecuteError),
    /// A command was answered otherwise than expected.
    #[error("unexpected outcome of the reservation command: {0:?}")]
    Refused(Outcome),
}

/// When idle bytes are given back.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Trim {
    /// Where another epoch has asked for them, or would not know that it can.
    IfWanted,
    /// The epoch takes no more claims.
    Always,
}

/// The quota under which a portion is held.
#[derive(Debug)]
pub(super) struct QuotaTerms {
    pub(super) limit: u64,
    /// The quotas of that time.
    pub(super) among: Arc<Limits>,
    /// Those of now.
    pub(super) quotas: Quotas,
}

/// See the [module](self).
#[derive(Debug)]
pub(super) struct QuotaReservation {
    backend: BackendId,
    epoch: EpochId,
    terms: QuotaTerms,
    balance: Mutex<Balance>,
    /// Locked while a command is under way, never while others are waited for: they may wait for this one.
    exchange: tokio::sync::Mutex<Exchange>,
}

/// Totals since the epoch was opened.
#[derive(Debug, Default)]
struct Balance {
    granted: u64,
    /// Above `granted` only by an [`Overdraft`].
    claimed: u64,
}

#[derive(Debug, Default)]
struct Exchange {
    /// Of the last command.
    serial: u64,
    /// Recalls up to this index were waited for in vain: a node that is down delays one write, not each.
    unanswered: u64,
}

/// What asking once came to.
enum Round {
    Granted,
    /// Others were asked to give something back, in the entry of this index.
    Recalled(u64),
    /// The settings of this revision hold no more.
    Stale(u64),
}

/// A claim that waits for its grant. Later ones queue behind it, so that small bodies cannot starve a large one.
struct Overdraft<'a> {
    portion: &'a QuotaReservation,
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

    /// Claims bytes of what is held, if that is enough.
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

    /// Claims bytes, asking the state for them.
    pub(super) async fn claim(&self, metadata: &Metadata, bytes: u64) -> Result<(), ReserveError> {
        let rounds = async {
            loop {
                match self.ask(metadata, bytes).await? {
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

    async fn ask(&self, metadata: &Metadata, bytes: u64) -> Result<Round, ReserveError> {
        let mut exchange = self.exchange.lock().await;
        if self.claim_held(bytes) {
            return Ok(Round::Granted);
        }
        let QuotaTerms { limit, among, quotas } = &self.terms;
        let settings = quotas.revision_stating(among).ok_or(ReserveError::Outdated)?;
        let (overdraft, claimed) = Overdraft::of(self, bytes);
        // A full backend costs no entry of the log. The state here is as new as the barrier of the request.
        match self.room(metadata, claimed)? {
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
            spare: claimed.clamp(MIN_SPARE, MAX_SPARE),
            limit: *limit,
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

    fn room(&self, metadata: &Metadata, claimed: u64) -> Result<Room, Fault> {
        let occupancy = queries::occupancy(&metadata.local(), self.backend)?;
        Ok(occupancy.room(self.epoch, claimed, self.terms.limit))
    }

    /// Resolves when a claim of `bytes` no longer depends on the recall in the entry `index`.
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
            // The node stops, and its session with it.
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

    /// Gives back what is idle.
    pub(super) async fn trim(&self, metadata: &Metadata, when: Trim) -> Result<(), ReserveError> {
        let mut exchange = self.exchange.lock().await;
        let row = queries::reservation(&metadata.local(), self.backend, self.epoch)?.unwrap_or_default();
        let claimed = {
            let mut balance = self.balance.lock();
            // The row may be behind an answer, or ahead of one that was lost.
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

impl<'a> Overdraft<'a> {
    /// Also says what all claims add up to.
    fn of(portion: &'a QuotaReservation, bytes: u64) -> (Self, u64) {
        let mut balance = portion.balance.lock();
        balance.claimed += bytes;
        (Self { portion, bytes }, balance.claimed)
    }

    fn cover(mut self, granted: u64) {
        self.portion.balance.lock().granted = granted;
        self.bytes = 0;
    }
}

impl Drop for Overdraft<'_> {
    fn drop(&mut self) {
        self.portion.unclaim(self.bytes);
    }
}
