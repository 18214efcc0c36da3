//! Activates a backend for new replicas once every open session has read its identity.

use std::time::Duration;

use raft_machine::queries;
use raft_types::commands::ActivateBackend;
use raft_types::records::BackendState;
use raft_types::{BackendId, Command, Outcome, Rejection, SessionId};

use crate::jobs::scheduling::runner::{Job, JobContext, Scope};
use crate::jobs::{AfterRecovery, JobError, Shared, StatePoll};

/// How often the leader looks for a backend that waits.
const INTERVAL: Duration = Duration::from_millis(250);

#[derive(Default)]
pub(crate) struct ActivateBackends {
    poll: StatePoll,
}

impl Job for ActivateBackends {
    const SCOPE: Scope = Scope::Leader("activate");
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Harmless;

    async fn wait(&mut self, shared: &Shared) {
        self.poll.next(&shared.metadata, INTERVAL).await;
    }

    async fn step(&mut self, turn: &mut JobContext) -> Result<(), JobError> {
        if !turn.shared.activate_identified().await? {
            self.poll.set_idle();
        }
        Ok(())
    }

    async fn stand_by(&mut self, _: &mut JobContext) -> Result<(), JobError> {
        self.poll.set_idle();
        Ok(())
    }
}

impl Shared {
    /// Activates every backend that all open sessions have identified. Returns whether any backend was waiting.
    async fn activate_identified(&self) -> Result<bool, JobError> {
        let mut waiting = queries::backends(&self.metadata.local())?;
        waiting.retain(|(_, row)| row.state == BackendState::Attaching);
        for &(backend, _) in &waiting {
            let readers = self.readers_of(backend);
            // A node may lack the secret or the mount for days: that must not fill the log with rejections.
            let sessions = queries::sessions(&self.metadata.local())?;
            if sessions
                .iter()
                .any(|(session, row)| row.seal.is_none() && !readers.contains(session))
            {
                continue;
            }
            let activate = Command::ActivateBackend(ActivateBackend { backend, readers });
            match self.metadata.execute(activate).await? {
                // Another session was opened, or another leader was faster.
                Outcome::Done | Outcome::Rejected(Rejection::SessionMissing(_) | Rejection::Changed) => {}
                outcome => {
                    return Err(JobError::Unexpected {
                        command: "ActivateBackend",
                        outcome,
                    });
                }
            }
        }
        Ok(!waiting.is_empty())
    }

    /// Sessions that have said they read its identity, this node's own included.
    fn readers_of(&self, backend: BackendId) -> Vec<SessionId> {
        let reports = self.metadata.reports().into_iter();
        let mut readers: Vec<_> = reports
            .filter(|(_, report)| report.identified.contains(&backend))
            .map(|(session, _)| session)
            .collect();
        if self.own_report().identified.contains(&backend) {
            readers.push(self.metadata.session().id());
        }
        readers
    }
}
