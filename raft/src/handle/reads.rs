//! Requests the read index for a linearizable read from the leader.

use std::sync::Arc;
use std::time::Duration;

use openraft::errors::RaftError;
use openraft::raft::ReadPolicy;
use raft_types::NodeId;
use tokio::sync::watch;

use super::barrier::{ReadIndex, ReadIndexSource, RoundError};
use super::leadership::Leadership;
use crate::health::Health;
use crate::network::{PeerResolver, wire, within};
use crate::state_machine::RaftCore;

/// Gets the read index from the local core on the leader, and by RPC on other nodes.
pub(crate) struct RoutedReads {
    /// Timeout for the leader's response. The caller then retries with the current leader.
    pub(crate) limit: Duration,
    pub(crate) health: Arc<Health>,
    pub(crate) raft: RaftCore,
    pub(crate) own: NodeId,
    pub(crate) leadership: watch::Receiver<Leadership>,
    /// `None` in a cluster of one.
    pub(crate) reach: Option<Arc<PeerResolver>>,
}

impl ReadIndexSource for RoutedReads {
    async fn read_index(&self) -> Result<ReadIndex, RoundError> {
        let leader = self.leadership.borrow().leader;
        match (&self.reach, leader) {
            (Some(reach), Some(leader)) if leader != self.own => self.ask(reach, leader).await,
            _ => self.ask_own_core().await,
        }
    }
}

impl RoutedReads {
    async fn ask_own_core(&self) -> Result<ReadIndex, RoundError> {
        let asked = self.raft.get_read_linearizer(ReadPolicy::ReadIndex);
        // A leader that has lost its majority may never respond.
        match tokio::time::timeout(self.limit, asked).await {
            Ok(Ok(linearizer)) => Ok(ReadIndex(linearizer.read_log_id().index())),
            Ok(Err(RaftError::APIError(error))) => {
                tracing::debug!(%error, "could not confirm leadership");
                Err(RoundError::NoLeader)
            }
            Ok(Err(RaftError::Fatal(_))) => Err(RoundError::Stopped),
            Err(_) => Err(RoundError::NoLeader),
        }
    }

    async fn ask(&self, reach: &PeerResolver, leader: NodeId) -> Result<ReadIndex, RoundError> {
        let Some((mut link, header)) = reach.to(leader) else {
            return Err(RoundError::NoLeader);
        };
        let question = wire::ReadIndexRequest { header: Some(header) };
        // Stop waiting if the leader changes, because the old one may never respond.
        let mut leadership = self.leadership.clone();
        let changed = leadership.wait_for(|now| now.leader != Some(leader));
        let answer = tokio::select! {
            answer = within(self.limit, link.read_index(question)) => answer,
            _ = changed => return Err(RoundError::NoLeader),
        };
        match answer.map(|answer| answer.result) {
            // The leader may not have noticed the difference yet.
            Ok(_) if self.health.differs_from(leader.0) => Err(RoundError::NoLeader),
            Ok(Some(wire::read_index_reply::Result::Index(index))) => Ok(ReadIndex(index)),
            Ok(Some(wire::read_index_reply::Result::NotLeader(_)) | None) => Err(RoundError::NoLeader),
            Err(error) => {
                tracing::debug!(%error, %leader, "the leader did not respond");
                Err(RoundError::NoLeader)
            }
        }
    }
}
