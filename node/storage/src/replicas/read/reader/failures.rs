//! Decides whether a replica that has failed is retried or reported.

use std::time::Duration;

use node_backend::{Class, ErrorKind, backoff};
use raft_types::records::{Replica, ReplicaState};

use super::counters::count_damage;
use super::{BlobReader, PieceStream, ReplicaError, ReplicaSource};

/// Maximum number of reconnects for one piece, which is at most 1 GiB. A backend that disconnects more often is
/// failing, and each request to it is billed.
const REOPENINGS: u32 = 8;

/// A get that fails within this time was refused or reset, not timed out, so the client can wait for a retry.
const QUICK_FAILURE: Duration = Duration::from_secs(1);

/// Retries of one piece in the middle of a download. Their pauses add up to between 1.5 and 3 s.
const PAUSED_RETRIES: u32 = 5;

/// A get that took longer to fail has probably timed out. Shorter ones include the pause that a provider asked for.
const BRIEF_FAILURE: Duration = Duration::from_secs(3);

/// The retries that one piece has left.
#[derive(Debug)]
pub(super) struct RetryAllowance {
    /// For connections that broke after they may have been idle.
    reopenings: u32,
    /// For one get that failed quickly.
    has_second_try: bool,
    /// The last replica at a provider whose failure may pass within seconds.
    briefly_failed: Option<Replica>,
    pauses: u32,
}

impl Default for RetryAllowance {
    fn default() -> Self {
        Self {
            reopenings: REOPENINGS,
            has_second_try: true,
            briefly_failed: None,
            pauses: 0,
        }
    }
}

impl BlobReader {
    fn is_at_provider(&self, replica: &Replica) -> bool {
        let attached = self.backends.get(replica.backend);
        attached.is_some_and(|attached| self.backends.is_provider(&attached))
    }
}

impl PieceStream {
    /// Handles a get that failed before its first chunk. Providers return a 500 for one request in a few hundred and
    /// expect a retry. One replica per piece is therefore retried, after the others, unless its backend is throttling
    /// or known to be down.
    pub(super) fn note_failed_get(&mut self, replica: Replica, error: ReplicaError, waited: Duration) {
        if self
            .stepwise
            .suspended
            .take_if(|address| *address == replica.address())
            .is_some()
        {
            return self.note_broken_connection(replica, error);
        }
        let is_transient =
            matches!(&error, ReplicaError::Backend(error) if matches!(error.kind(), ErrorKind::Unavailable));
        if waited < BRIEF_FAILURE
            && matches!(&error, ReplicaError::Backend(error) if error.class() == Class::Retry)
            && self.reader.is_at_provider(&replica)
        {
            self.retries.briefly_failed = Some(replica.clone());
        }
        self.note_failure(&replica, error);
        if is_transient
            && self.retries.has_second_try
            && waited < QUICK_FAILURE
            && self.reader.backends.is_usable(replica.backend)
        {
            self.retries.has_second_try = false;
            self.candidates.try_last(replica);
        }
    }

    /// After every replica has failed, backs off and queues a provider's replica again. Returns whether it did.
    ///
    /// Only for a download whose status has been sent. Clients retry a 503, but most do not resume a broken body.
    pub(crate) async fn retry_after_pause(&mut self) -> bool {
        let Some(replica) = self.retries.briefly_failed.take() else {
            return false;
        };
        if self.retries.pauses == PAUSED_RETRIES {
            return false;
        }
        self.retries.pauses += 1;
        tokio::time::sleep(backoff::delay(self.retries.pauses)).await;
        self.candidates.try_last(replica);
        true
    }

    /// Handles a get whose body failed. Unless its connection may have been idle, that counts as a failed get.
    pub(super) fn note_failed_source(&mut self, source: ReplicaSource, error: ReplicaError) {
        if !source.may_have_idled {
            return self.note_failed_get(source.replica, error, source.sent_at.elapsed());
        }
        self.note_broken_connection(source.replica, error);
    }

    /// Providers close connections that a slow client leaves idle, so a break is weak evidence against the replica.
    /// After a transient error, it is retried after the others.
    fn note_broken_connection(&mut self, replica: Replica, error: ReplicaError) {
        let is_transient = matches!(&error, ReplicaError::Backend(error) if error.class() == Class::Retry);
        self.note_failure(&replica, error);
        if is_transient && self.retries.reopenings > 0 {
            self.retries.reopenings -= 1;
            self.candidates.try_last(replica);
        }
    }

    /// Logs the error and keeps it for the caller. Sets aside and reports a replica that is missing or corrupt.
    fn note_failure(&mut self, replica: &Replica, error: ReplicaError) {
        if error.is_over_budget() || error.is_local_overload() {
            // The replica is not at fault, so do not log this or let it replace another replica's error.
            self.last_error.get_or_insert(error);
            return;
        }
        let is_absent = matches!(&error, ReplicaError::Backend(error) if error.is_not_found());
        if is_absent && replica.state == ReplicaState::Removing && self.last_error.is_some() {
            // Garbage is expected to be missing, and must not hide why the other replicas failed.
            return;
        }
        let address = replica.address();
        tracing::warn!(
            blob = %self.piece.blob,
            replica = %address,
            error = &error as &dyn std::error::Error,
            "failed to read a replica"
        );
        let is_missing_or_corrupt = error.is_evidence();
        if let ReplicaError::Damaged(_) = &error {
            count_damage(&self.piece);
        }
        if is_missing_or_corrupt {
            self.set_aside(replica.clone());
        }
        // Replicas that are already suspect or being removed need no report.
        if is_missing_or_corrupt && replica.state == ReplicaState::Present {
            self.reader.suspect(self.piece.blob, address);
        }
        self.last_error = Some(error);
    }
}
