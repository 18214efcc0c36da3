//! Opens a new session when this node's session has been fenced externally.

use node_common::Failure;
use raft::OpenSessionError;
use raft_machine::queries;
use tokio::sync::watch;

use crate::jobs::scheduling::runner::{Job, Scope, Turn};
use crate::jobs::{AfterRecovery, JobError, Shared};

/// Why this process cannot go on with another session.
#[derive(Debug, thiserror::Error)]
pub(in crate::jobs) enum SessionLost {
    /// The state refuses one to this process.
    #[error("the session was fenced and a new one could not be opened: {0}")]
    Refused(OpenSessionError),
    /// The cluster was restored meanwhile: what this process knows is of an earlier life.
    #[error("the session was fenced and the cluster has a new incarnation")]
    OtherIncarnation,
    /// The state could not be read.
    #[error(transparent)]
    Fault(#[from] raft_machine::Fault),
}

impl From<SessionLost> for Failure {
    fn from(lost: SessionLost) -> Self {
        let why = lost.to_string();
        match lost {
            // The node was removed from the cluster. It may learn that here or from a peer, whichever comes first.
            SessionLost::Refused(OpenSessionError::NoSuchNode) => Self::ForOperator(why),
            _ => Self::Passing(why),
        }
    }
}

/// Reports to its channel when no session can be opened, and then does nothing more.
pub(in crate::jobs) struct KeepSession(pub(in crate::jobs) watch::Sender<Option<Failure>>);

impl Job for KeepSession {
    const SCOPE: Scope = Scope::EveryNode("session");
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Harmless;

    async fn wait(&mut self, shared: &Shared) {
        if self.0.borrow().is_some() {
            return std::future::pending().await;
        }
        shared.metadata.session().sealed().await;
    }

    async fn step(&mut self, turn: &mut Turn) -> Result<(), JobError> {
        let session = turn.shared.metadata.session().id();
        tracing::warn!(%session, "this node's session was fenced; opening a new one");
        if let Err(cause) = turn.shared.open_another_session(&mut turn.stopped).await {
            tracing::error!(
                error = &cause as &dyn std::error::Error,
                "failed to open a new session; the node has no session"
            );
            self.0.send_replace(Some(cause.into()));
        }
        Ok(())
    }
}

impl Shared {
    /// Tries until a session is open, until it is certain that none will be, or until the node stops.
    pub(in crate::jobs) async fn open_another_session(
        &self,
        stopped: &mut watch::Receiver<bool>,
    ) -> Result<(), SessionLost> {
        loop {
            let identity = queries::identity(&self.metadata.local())?;
            if identity.is_none_or(|identity| identity.incarnation != self.incarnation) {
                return Err(SessionLost::OtherIncarnation);
            }
            match self.metadata.open_another_session().await {
                Ok(()) => break,
                Err(error @ (OpenSessionError::NoAnswer(_) | OpenSessionError::Boot(_))) => {
                    tracing::warn!(
                        error = &error as &dyn std::error::Error,
                        "failed to open a session; will retry"
                    );
                }
                Err(error) => return Err(SessionLost::Refused(error)),
            }
            if tokio::time::timeout(self.times.tick, stopped.wait_for(|stopped| *stopped))
                .await
                .is_ok()
            {
                return Ok(());
            }
        }
        metrics::counter!("s3o_sessions_replaced_total").increment(1);
        // This node's view of its backends may be as stale as the silence that got it fenced.
        for attached in self.backends.all() {
            if let Err(error) = attached.check_identity().await {
                JobError::from(error).report("session");
            }
        }
        Ok(())
    }
}
