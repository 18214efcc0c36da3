//! Opens a new session when this node's session has been fenced externally.

use std::time::Duration;

use node_common::Failure;
use raft::OpenSessionError;
use raft_machine::{Fault, queries};
use raft_types::SessionId;
use raft_types::records::{SealCause, SessionRecord};
use tokio::sync::watch;

use crate::jobs::scheduling::runner::{Job, JobContext, Scope};
use crate::jobs::{AfterRecovery, JobError, Shared, next_tick};
use crate::metadata::Metadata;

/// How often the local state is checked for a fence.
const INTERVAL: Duration = Duration::from_secs(1);

/// Why this process cannot go on with another session.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SessionLost {
    /// The state refuses one to this process.
    #[error("the session was fenced and a new one could not be opened: {0}")]
    Refused(OpenSessionError),
    /// The cluster was restored meanwhile: what this process knows is of an earlier life.
    #[error("the session was fenced and the cluster has a new incarnation")]
    OtherIncarnation,
    /// The state could not be read.
    #[error(transparent)]
    Fault(#[from] Fault),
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
pub(crate) struct KeepSession(pub(crate) watch::Sender<Option<Failure>>);

impl Job for KeepSession {
    const SCOPE: Scope = Scope::EveryNode("session");
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Harmless;

    async fn wait(&mut self, shared: &Shared) {
        if self.0.borrow().is_some() {
            return std::future::pending().await;
        }
        let session = shared.metadata.session();
        tokio::select! {
            biased;
            () = session.sealed() => {}
            () = fence_applied(shared, session.id()) => {}
        }
    }

    async fn step(&mut self, turn: &mut JobContext) -> Result<(), JobError> {
        let session = turn.shared.metadata.session();
        // The session is already fenced, so this command is refused. The refusal marks the handle as fenced, which
        // aborts its uploads. If the command fails, they are refused when they commit.
        if let Err(error) = session.close().await {
            tracing::debug!(%error, "failed to close the fenced session");
        }
        tracing::warn!(session = %session.id(), "this node's session was fenced; opening a new one");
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

/// Completes once the local state shows that the leader has fenced `session` for its silence.
///
/// Without this poll, only a refused command reveals the fence. On an idle node, that is a client's next write.
async fn fence_applied(shared: &Shared, session: SessionId) {
    loop {
        next_tick(INTERVAL.min(shared.times.tick)).await;
        match read_fence(&shared.metadata, session) {
            Ok(true) => return,
            Ok(false) => {}
            Err(error) => tracing::debug!(%error, "cannot read this node's session; will retry"),
        }
    }
}

fn read_fence(metadata: &Metadata, session: SessionId) -> Result<bool, Fault> {
    let tables = metadata.local();
    let node = queries::node(&tables, metadata.handle().identity().node)?;
    let latest = node.and_then(|node| node.session);
    let row = queries::session(&tables, session)?;
    Ok(shows_fence(session, latest, row.as_ref()))
}

/// The row of a fenced session is removed once its outcomes and epochs are gone. But the row is also missing until
/// `OpenSession` is applied locally. That command sets the node's `latest` session, which distinguishes the two cases.
fn shows_fence(session: SessionId, latest: Option<SessionId>, row: Option<&SessionRecord>) -> bool {
    match row {
        Some(row) => row.seal.is_some_and(|seal| seal.cause == SealCause::Silent),
        None => latest == Some(session),
    }
}

impl Shared {
    /// Tries until a session is open, until it is certain that none will be, or until the node stops.
    pub(crate) async fn open_another_session(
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

#[cfg(test)]
mod tests {
    use raft_types::records::Seal;
    use raft_types::{BootNonce, MillisUtc, NodeId};

    use super::*;

    #[test]
    fn a_row_shows_only_a_fence_for_silence() {
        let session = SessionId(7);
        for (cause, expected) in [
            (None, false),
            (Some(SealCause::Silent), true),
            (Some(SealCause::Rebooted), false),
            (Some(SealCause::NodeRemoved), false),
        ] {
            let row = SessionRecord {
                node: NodeId(1),
                boot: 1,
                nonce: BootNonce([0; 16]),
                opened_index: 1,
                opened: MillisUtc(0),
                floor: 1,
                trimmed: 1,
                seal: cause.map(|cause| Seal {
                    index: 2,
                    at: MillisUtc(0),
                    cause,
                }),
            };
            assert_eq!(
                shows_fence(session, Some(session), Some(&row)),
                expected,
                "{cause:?}"
            );
        }
    }

    #[test]
    fn a_missing_row_shows_a_fence_only_after_the_opening_is_applied() {
        let session = SessionId(7);
        assert!(!shows_fence(session, None, None));
        assert!(!shows_fence(session, Some(SessionId(3)), None));
        assert!(shows_fence(session, Some(session), None));
    }
}
