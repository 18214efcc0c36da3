//! Discards the attempts of requests that ended without a commit.

use raft::ExecuteError;
use raft_types::commands::GiveUpAttempts;
use raft_types::limits::ATTEMPTS;
use raft_types::{BlobAttempt, Command, Outcome};
use tokio::sync::mpsc;

use crate::jobs::scheduling::runner::{Job, JobContext, Scope};
use crate::jobs::{AfterRecovery, JobError, Shared};
use crate::replicas::DiscardedAttempt;

pub(crate) struct Discard {
    pub(crate) queue: mpsc::Receiver<DiscardedAttempt>,
    /// Kept until it is handed over. The sweep finds what this node never hands over.
    pub(crate) batch: Vec<DiscardedAttempt>,
}

impl Job for Discard {
    const SCOPE: Scope = Scope::EveryNode("discard");
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Harmless;

    async fn wait(&mut self, shared: &Shared) {
        if !self.batch.is_empty() {
            tokio::time::sleep(shared.times.tick).await;
        } else if self.queue.recv_many(&mut self.batch, ATTEMPTS).await == 0 {
            std::future::pending::<()>().await;
        }
    }

    async fn step(&mut self, turn: &mut JobContext) -> Result<(), JobError> {
        turn.shared.discard_attempts(&self.batch).await?;
        self.batch.clear();
        Ok(())
    }
}

impl Shared {
    pub(crate) async fn discard_attempts(&self, batch: &[DiscardedAttempt]) -> Result<(), JobError> {
        let session = self.metadata.session();
        let attempts: Vec<BlobAttempt> = batch
            .iter()
            // Attempts of a fenced session are left to the sweep; no other session may discard them.
            .filter(|discarded| discarded.session() == session.id())
            .map(|discarded| discarded.attempt.clone())
            .collect();
        if attempts.is_empty() {
            return Ok(());
        }
        let give_up = GiveUpAttempts { attempts };
        let executed = session.submit(Command::GiveUpAttempts(give_up)).await;
        if let Err(ExecuteError::Unknown { number }) = executed {
            // Settling the command's number discards the attempts. Resending under a new number could discard them
            // again after their deletion and subtract them from their reservation twice.
            session.outcome_of(number).await;
            return Ok(());
        }
        match executed? {
            Outcome::Done => Ok(()),
            // An attempt is unexpectedly live. The state machine has discarded all others and recorded an incident,
            // so a retry would change nothing.
            Outcome::Rejected(rejection) => {
                tracing::error!(?rejection, "the command to discard attempts was rejected");
                Ok(())
            }
            outcome => Err(JobError::Unexpected {
                command: "GiveUpAttempts",
                outcome,
            }),
        }
    }
}
