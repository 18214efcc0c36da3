//! Marks replicas that could not be read as suspect.

use node_backend::identity::Verdict;
use raft_types::commands::MarkSuspect;
use raft_types::current::{Command, Outcome};
use tokio::sync::mpsc;

use super::runner::{Job, Scope, Turn};
use super::{AfterRecovery, JobError, Shared};
use crate::replicas::Suspicion;

pub(super) struct MarkSuspects {
    pub(super) queue: mpsc::Receiver<Suspicion>,
    pub(super) next: Option<Suspicion>,
}

impl Job for MarkSuspects {
    const SCOPE: Scope = Scope::EveryNode("suspect");
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Harmless;

    async fn wait(&mut self, _: &Shared) {
        self.next = self.queue.recv().await;
        if self.next.is_none() {
            std::future::pending::<()>().await;
        }
    }

    async fn step(&mut self, turn: &mut Turn) -> Result<(), JobError> {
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
    pub(super) async fn report(&self, suspicion: Suspicion) -> Result<(), JobError> {
        let Suspicion { blob, address } = suspicion;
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
