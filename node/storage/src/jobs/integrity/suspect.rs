//! Marks replicas that could not be read as suspect, and requests a check of a disk that has lost one.

use node_backend::identity::Verdict;
use raft_machine::queries;
use raft_types::commands::MarkSuspect;
use raft_types::records::ReplicaState;
use raft_types::{Command, Outcome};
use tokio::sync::mpsc;

use super::recheck_requests::{Requests, request_recheck};
use crate::jobs::scheduling::runner::{Job, JobContext, Scope};
use crate::jobs::{AfterRecovery, JobError, Shared};
use crate::replicas::SuspectReport;

/// After this many ticks without a report, an empty step clears the last failure. That is less than the minute after
/// which status shows it.
const IDLE_TICKS: u32 = 45;

pub(crate) struct MarkSuspects {
    pub(crate) queue: mpsc::Receiver<SuspectReport>,
    pub(crate) next: Option<SuspectReport>,
}

impl Job for MarkSuspects {
    const SCOPE: Scope = Scope::EveryNode("suspect");
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Harmless;

    async fn wait(&mut self, shared: &Shared) {
        self.next = tokio::select! {
            biased;
            Some(suspicion) = self.queue.recv() => Some(suspicion),
            () = tokio::time::sleep(shared.times.repair_tick * IDLE_TICKS) => None,
        };
    }

    async fn step(&mut self, turn: &mut JobContext) -> Result<(), JobError> {
        // Not retried: the next read of the replica reports it again.
        match self.next.take() {
            Some(suspicion) => turn.shared.report(suspicion).await,
            None => Ok(()),
        }
    }
}

impl Shared {
    /// Verifies the backend's identity first: if a directory is unmounted or was replaced, a missing file is no
    /// evidence against the replica.
    pub(crate) async fn report(&self, suspicion: SuspectReport) -> Result<(), JobError> {
        let SuspectReport { blob, address } = suspicion;
        let Some(attached) = self.backends.get(address.backend) else {
            return Ok(());
        };
        let verdict = attached.check_identity().await?;
        if verdict != Verdict::Ours {
            tracing::warn!(
                backend = %attached.backend.name(),
                %verdict,
                %blob,
                "not marking the replica as suspect: the backend's identity cannot be confirmed"
            );
            return Ok(());
        }
        // The request comes first: a replica that is already suspect causes none.
        let name = attached.backend.name();
        let row = queries::backend(&self.metadata.local(), address.backend)?;
        let is_directory = row.is_some_and(|row| self.backends.policy().is_directory(&row));
        if is_directory && self.calls_for_recheck(&suspicion).await? {
            Box::pin(request_recheck(&self.metadata, name)).await;
        }
        self.mark_suspect(suspicion).await
    }

    /// Whether the replica is newly missing, and no scan of its disk is waiting to begin.
    async fn calls_for_recheck(&self, suspicion: &SuspectReport) -> Result<bool, JobError> {
        let SuspectReport { blob, address } = *suspicion;
        let record = queries::blob(&self.metadata.local(), blob)?;
        let is_present = record.is_some_and(|record| {
            record.is_live()
                && record
                    .replica(&address)
                    .is_some_and(|replica| replica.state == ReplicaState::Present)
        });
        if !is_present || Requests::read(&self.metadata.local(), address.backend)?.await_scan() {
            return Ok(false);
        }
        let Ok((disk, key)) = self.reader.locate(blob, &address) else {
            return Ok(false);
        };
        let head = disk.backend.head(&key).await;
        Ok(head.is_err_and(|error| error.is_not_found()))
    }

    /// The caller must have verified the backend's identity.
    pub(crate) async fn mark_suspect(&self, suspicion: SuspectReport) -> Result<(), JobError> {
        let SuspectReport { blob, address } = suspicion;
        match self
            .metadata
            .execute(Command::MarkSuspect(MarkSuspect { blob, address }))
            .await?
        {
            // The blob died, or the replica is suspect or being removed already.
            Outcome::Done | Outcome::Rejected(_) => Ok(()),
            outcome => Err(JobError::Unexpected {
                command: "MarkSuspect",
                outcome,
            }),
        }
    }
}
