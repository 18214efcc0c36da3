//! Tracks a body's attempts after its last byte: those included in the commit, and those still running after it.

use futures_util::FutureExt;
use futures_util::future::join_all;
use raft::ExecuteError;
use raft_types::commands::{NewBlob, Written};
use raft_types::{BlobId, Command, Outcome, Rejection};
use tokio::time::timeout;

use super::commit::commit_then;
use super::destination::FailedReplica;
use super::fanout::{FanOutResult, PATIENCE};
use super::put_task::PutTask;
use super::ticket::AttemptTicket;
use crate::metadata::Metadata;
use crate::telemetry::copies;

/// All attempts listed in a [`Written`]. Dropping this discards them.
#[derive(Debug, Default)]
pub struct BodyAttempts {
    /// The tickets of the finished attempts.
    tickets: Vec<AttemptTicket>,
    short: Vec<UnderReplicatedBlob>,
    /// Whether a backend has refused one of the attempts because it is full.
    pub(crate) met_full_backend: bool,
}

/// A blob that is under-replicated at commit.
#[derive(Debug)]
struct UnderReplicatedBlob {
    blob: BlobId,
    verified: usize,
    wanted: usize,
    running: Vec<PutTask>,
}

impl BodyAttempts {
    /// Takes ownership of the attempts of `blob`, and records them and the blob in `written`.
    pub(crate) fn enter(&mut self, written: &mut Written, mut blob: NewBlob, finished: FanOutResult) {
        let FanOutResult {
            verified,
            failed,
            running,
        } = finished;
        for copy in verified {
            blob.replicas.push(copy.replica);
            self.tickets.push(copy.ticket);
        }
        self.met_full_backend |= failed.iter().any(FailedReplica::lacked_space);
        for ticket in failed.into_iter().filter_map(|copy| copy.ticket) {
            written.given_up.extend(ticket.attempt().cloned());
            self.tickets.push(ticket);
        }
        written
            .running
            .extend(running.iter().map(|put| put.attempt.clone()));
        let verified = blob.replicas.len();
        let wanted = written.wanted as usize;
        if verified < wanted {
            self.short.push(UnderReplicatedBlob {
                blob: blob.blob,
                verified,
                wanted,
                running,
            });
        }
        written.blobs.push(blob);
    }

    /// Executes the command that names the attempts. Those still running are added or discarded only after its
    /// outcome is known. If their completion were recorded before the command, repair would wait for them until the
    /// session ends.
    ///
    /// # Errors
    /// As [`commit`](super::commit::commit).
    pub(crate) async fn commit(self, metadata: &Metadata, command: Command) -> Result<Outcome, ExecuteError> {
        let Self { tickets, short, .. } = self;
        let sequel = (!short.is_empty()).then(|| conclude(short, metadata.clone()).boxed());
        commit_then(metadata, command, tickets, sequel).await
    }
}

async fn conclude(short: Vec<UnderReplicatedBlob>, metadata: Metadata) {
    join_all(short.into_iter().map(|blob| blob.conclude(&metadata))).await;
}

impl UnderReplicatedBlob {
    async fn conclude(self, metadata: &Metadata) {
        let made = join_all(self.running.into_iter().map(|put| run_on(put, metadata))).await;
        let copies = self.verified + made.into_iter().filter(|made| *made).count();
        if copies < self.wanted {
            copies::shortage(self.blob, copies, self.wanted);
        }
    }
}

/// Waits for a put and adds its replica. Returns `false` if the replica is left to repair.
async fn run_on(mut put: PutTask, metadata: &Metadata) -> bool {
    let ended = match timeout(PATIENCE, &mut put).await {
        Ok(ended) => ended,
        Err(_) => {
            // No client waits for these puts, so only the circuit breaker keeps them from piling up on a hung backend.
            put.note_overdue();
            put.await
        }
    };
    let Some(Ok(copy)) = ended else { return false };
    let blob = copy.blob;
    let backend = copy.replica.backend;
    match copy.add(metadata).await {
        // A blob that was deleted in the meantime is not under-replicated.
        Ok(Outcome::Done | Outcome::Rejected(Rejection::NoSuchBlob | Rejection::ReplicaExists)) => true,
        answer => {
            tracing::warn!(%blob, %backend, ?answer, "failed to add a replica that finished after the commit");
            false
        }
    }
}
