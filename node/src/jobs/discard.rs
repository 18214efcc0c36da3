//! Discards the attempts of requests that ended without a commit.

use raft::ExecuteError;
use raft_types::commands::GiveUpAttempts;
use raft_types::limits::ATTEMPTS;
use raft_types::{BlobAttempt, Command, Outcome};
use tokio::sync::{mpsc, watch};

use super::{JobError, Shared, next_turn};
use crate::replicas::Discarded;

pub(super) async fn run(
    shared: Shared,
    mut discards: mpsc::Receiver<Discarded>,
    mut stopped: watch::Receiver<bool>,
) {
    let mut batch = Vec::new();
    loop {
        if batch.is_empty() {
            let received = tokio::select! {
                _ = stopped.changed() => return,
                received = discards.recv_many(&mut batch, ATTEMPTS) => received,
            };
            if received == 0 {
                return;
            }
        }
        match shared.give_up(&batch).await {
            Ok(()) => batch.clear(),
            Err(error) => {
                error.report("discard");
                // Kept for the next turn; what the node does not get to hand over, the sweep finds.
                if !next_turn(&mut stopped, shared.times.tick).await {
                    return;
                }
            }
        }
    }
}

impl Shared {
    pub(super) async fn give_up(&self, batch: &[Discarded]) -> Result<(), JobError> {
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
        let executed = session.execute(Command::GiveUpAttempts(give_up)).await;
        if let Err(ExecuteError::Unknown { number }) = executed {
            // Settling the command's number discards the attempts. Resending under a new number could discard them
            // again after their deletion and subtract them from their reservation twice.
            session.settled(number).await;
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
