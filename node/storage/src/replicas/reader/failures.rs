//! Decides whether a replica that has failed is retried or reported.

use std::time::Duration;

use node_backend::{Class, ErrorKind};
use raft_types::records::{Replica, ReplicaState};

use super::counters::count_damage;
use super::{PieceStream, ReplicaError, Source};

/// Maximum number of reconnects for one piece, which is at most 1 GiB. A backend that disconnects more often is
/// failing, and each request to it is billed.
const REOPENINGS: u32 = 8;

/// A get that fails within this time was refused or reset, not timed out, so the client can wait for a retry.
const QUICK_FAILURE: Duration = Duration::from_secs(1);

impl PieceStream {
    /// Providers return a 500 for one request in a few hundred and expect a retry. One replica per piece is
    /// therefore retried, after the others, unless its backend is throttling or known to be down.
    pub(super) fn note_refusal(&mut self, replica: Replica, error: ReplicaError, waited: Duration) {
        if self
            .suspended
            .take_if(|address| *address == replica.address())
            .is_some()
        {
            return self.note_interruption(replica, error);
        }
        let may_pass =
            matches!(&error, ReplicaError::Backend(error) if matches!(error.kind(), ErrorKind::Unavailable));
        self.note_failure(&replica, error);
        if may_pass
            && self.has_second_try
            && waited < QUICK_FAILURE
            && self.reader.backends.is_usable(replica.backend)
        {
            self.has_second_try = false;
            self.untried.insert(0, replica);
        }
    }

    /// A connection that breaks after serving data is weak evidence against its replica, because providers close
    /// connections that a slow client leaves idle. That replica is retried after the others. An earlier break counts
    /// as a refusal.
    pub(super) fn note_break(&mut self, source: Source, error: ReplicaError) {
        if !source.may_have_idled {
            return self.note_refusal(source.replica, error, source.asked.elapsed());
        }
        self.note_interruption(source.replica, error);
    }

    fn note_interruption(&mut self, replica: Replica, error: ReplicaError) {
        let may_pass = matches!(&error, ReplicaError::Backend(error) if error.class() == Class::Retry);
        self.note_failure(&replica, error);
        if may_pass && self.reopenings < REOPENINGS {
            self.reopenings += 1;
            self.untried.insert(0, replica);
        }
    }

    fn note_failure(&mut self, replica: &Replica, error: ReplicaError) {
        if error.is_over_budget() || error.is_local_overload() {
            // No fault of the replica, so not logged. Another replica's failure says more.
            self.last.get_or_insert(error);
            return;
        }
        let is_absent = matches!(&error, ReplicaError::Backend(error) if error.is_not_found());
        if is_absent && replica.state == ReplicaState::Removing && self.last.is_some() {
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
        let in_doubt = error.is_evidence();
        if let ReplicaError::Damaged(_) = &error {
            count_damage(&self.piece);
        }
        if in_doubt {
            self.set_aside(replica.clone());
        }
        // Replicas that are already suspect or being removed need no report.
        if in_doubt && replica.state == ReplicaState::Present {
            self.reader.suspect(self.piece.blob, address);
        }
        self.last = Some(error);
    }
}
