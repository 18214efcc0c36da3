//! A ticket tracks one attempt from before its first byte until its outcome is recorded in the metadata.

use std::sync::Arc;

use raft_types::address::{AttemptAddress, BlobAttempt};
use raft_types::ids::{BlobId, SessionId};
use tokio::sync::mpsc;

use super::epoch::EpochInUse;

/// Capacity of the queue of attempts to discard. On overflow, attempts are left to the sweep of their epoch. A node
/// drops that many uploads at once only when it has lost a backend or its clients.
pub(crate) const DISCARD_QUEUE: usize = 16_384;

/// One attempt in progress.
///
/// If it is dropped unsettled, for example when the client disconnects, the attempt is queued for deletion. Its
/// epoch is not fenced while it exists, so a commit may still name the attempt.
#[derive(Debug)]
pub struct AttemptTicket {
    attempt: Option<BlobAttempt>,
    epoch: Arc<EpochInUse>,
    discards: mpsc::Sender<DiscardedAttempt>,
}

/// An attempt queued to be discarded. Keeps its epoch from being fenced until the discard is recorded.
#[derive(Debug)]
pub struct DiscardedAttempt {
    /// The attempt.
    pub attempt: BlobAttempt,
    epoch: EpochGuard,
}

/// A guard that counts as one in-flight attempt of its epoch.
#[derive(Debug)]
pub(crate) struct EpochGuard(Arc<EpochInUse>);

/// The queue that receives the attempts of dropped tickets.
#[derive(Debug)]
pub struct DiscardQueue {
    sender: mpsc::Sender<DiscardedAttempt>,
    receiver: Option<mpsc::Receiver<DiscardedAttempt>>,
}

impl Default for DiscardQueue {
    fn default() -> Self {
        Self::new()
    }
}

impl DiscardQueue {
    pub fn new() -> Self {
        let (sender, receiver) = mpsc::channel(DISCARD_QUEUE);
        Self {
            sender,
            receiver: Some(receiver),
        }
    }

    pub fn sender(&self) -> mpsc::Sender<DiscardedAttempt> {
        self.sender.clone()
    }

    /// Takes the receiver, for the single job that discards attempts.
    pub fn take_receiver(&mut self) -> Option<mpsc::Receiver<DiscardedAttempt>> {
        self.receiver.take()
    }
}

impl AttemptTicket {
    pub(crate) fn new(
        blob: BlobId,
        address: AttemptAddress,
        stored: u64,
        epoch: Arc<EpochInUse>,
        discards: mpsc::Sender<DiscardedAttempt>,
    ) -> Self {
        epoch.begin_attempt();
        let attempt = BlobAttempt {
            blob,
            address,
            stored,
            provider_version: None,
        };
        Self {
            attempt: Some(attempt),
            epoch,
            discards,
        }
    }

    /// The attempt, in the form that commands use.
    pub(crate) fn attempt(&self) -> Option<&BlobAttempt> {
        self.attempt.as_ref()
    }

    /// Records the provider's version id, which a delete must specify.
    pub(crate) fn set_provider_version(&mut self, version: Option<String>) {
        if let Some(attempt) = &mut self.attempt {
            attempt.provider_version = version;
        }
    }

    /// Marks the attempt as recorded in the metadata: a command that references it was applied or rejected.
    pub(crate) fn settle(mut self) {
        self.attempt = None;
    }

    /// Cancels an attempt that sent no request. Nothing has to be deleted, and its quota claim is released immediately.
    pub(crate) fn withdraw(mut self) {
        if let Some(attempt) = self.attempt.take() {
            self.epoch.unclaim(attempt.address.backend, attempt.stored);
        }
    }

    /// The attempt's outcome is unknown. Its data is left in place until the command's number is settled, or until
    /// the epoch is swept after its session is fenced.
    pub(crate) fn leave_unknown(mut self) {
        self.attempt = None;
        self.epoch.note_unknown();
    }
}

impl DiscardedAttempt {
    /// The session that started the attempt. Once that session is fenced, the sweep finds the attempt.
    pub(crate) fn session(&self) -> SessionId {
        self.epoch.0.session()
    }
}

impl Drop for AttemptTicket {
    fn drop(&mut self) {
        if let Some(attempt) = self.attempt.take() {
            let discarded = DiscardedAttempt {
                attempt,
                epoch: EpochGuard::of(Arc::clone(&self.epoch)),
            };
            if self.discards.try_send(discarded).is_err() {
                metrics::counter!("s3o_attempts_left_to_sweep_total").increment(1);
            }
        }
        self.epoch.end_attempt();
    }
}

impl EpochGuard {
    pub(crate) fn of(epoch: Arc<EpochInUse>) -> Self {
        epoch.begin_attempt();
        Self(epoch)
    }

    pub(crate) fn epoch(&self) -> &Arc<EpochInUse> {
        &self.0
    }
}

impl Drop for EpochGuard {
    fn drop(&mut self) {
        self.0.end_attempt();
    }
}
