//! Passes the changed storage class of a multipart object on to its parts. Runs within the `release` job.

use raft_machine::queries;
use raft_types::commands::RelabelParts;
use raft_types::{Command, Outcome, Rejection};
use tokio::sync::watch;

use crate::jobs::{JobError, JobId, Shared};

/// Parts in one command.
const PARTS: u32 = 100;
/// Commands in one turn of the job, so that a mass transition does not hold up reclamation.
const STEPS: usize = 1_000;

impl Shared {
    pub(crate) async fn relabel_queued(&self, stopped: &watch::Receiver<bool>) {
        if let Err(error) = self.relabel_batches(stopped).await {
            error.report("release");
        }
    }

    async fn relabel_batches(&self, stopped: &watch::Receiver<bool>) -> Result<(), JobError> {
        let mut after = None;
        for _ in 0..STEPS {
            let next = queries::next_relabel(&self.metadata.local(), after)?;
            let Some(manifest) = next else { break };
            if *stopped.borrow() || !self.may_run(JobId::Release) {
                break;
            }
            let step = Command::RelabelParts(RelabelParts::new(manifest, PARTS));
            match self.metadata.execute(step).await? {
                Outcome::Released(progress) if !progress.finished => continue,
                Outcome::Released(_) | Outcome::Rejected(Rejection::NoSuchRow) => {}
                // A damaged manifest must not block the others.
                outcome => {
                    let command = "RelabelParts";
                    JobError::Unexpected { command, outcome }.report("release");
                }
            }
            after = Some(manifest);
        }
        Ok(())
    }
}
