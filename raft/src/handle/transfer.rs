//! Leadership transfer: before shutdown, when this node is unfit to lead, or on request.

use std::cmp::Reverse;
use std::time::Duration;

use openraft::Instant as _;
use openraft::async_runtime::watch::WatchReceiver;
use raft_types::NodeId;
use tokio::time::Instant;

use super::{MetadataHandle, Role, stall};
use crate::network::{wire, within};

/// Timeout for one target to win its election, which it starts immediately with a nearly complete log.
const ELECTION_LIMIT: Duration = Duration::from_secs(2);
/// A voter that has been silent for this long is not chosen as the target, because writes block during the transfer.
const SILENT_AFTER: Duration = Duration::from_secs(2);
/// Poll interval while waiting for an unresponsive voter.
const GLANCE: Duration = Duration::from_millis(50);
/// Added to the transfer's timeout for the leader's response.
const ANSWER_MARGIN: Duration = Duration::from_secs(1);

/// Why a leadership transfer failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TransferError {
    /// No leader is known.
    #[error("no leader is known")]
    NoLeader,
    /// The target is not a voter.
    #[error("node {0} is not a voter, so it cannot become leader")]
    NoVoter(NodeId),
    /// The target has not responded to the leader recently.
    #[error("the leader has had no recent contact with node {0}")]
    Silent(NodeId),
    /// A node other than the target won an intervening election.
    #[error("node {0} became leader in an intervening election")]
    Another(NodeId),
    /// The transfer timed out; the leader is unchanged.
    #[error("leadership transfer timed out")]
    Declined,
    /// The leader did not respond.
    #[error("the leader, node {leader}, did not respond: {why}")]
    NoAnswer {
        /// The node that the request was sent to.
        leader: NodeId,
        /// What went wrong.
        why: String,
    },
}

impl MetadataHandle {
    /// Transfers leadership to another voter, preferring the most up-to-date log. Returns true once this node is not
    /// the leader; false if it still is after `limit`, or if there is no other voter.
    pub async fn hand_over(&self, limit: Duration) -> bool {
        self.leadership().borrow().role != Role::Leader || self.hand_over_to(None, limit).await.is_ok()
    }

    /// Asks the leader to transfer leadership to `to`, or by default to the voter with the most up-to-date log. Works
    /// on any node. Returns the new leader.
    ///
    /// # Errors
    /// [`TransferError`] if leadership did not move to the target.
    pub async fn transfer_leadership(
        &self,
        to: Option<NodeId>,
        limit: Duration,
    ) -> Result<NodeId, TransferError> {
        let leader = self.shared().leadership.borrow().leader;
        let leader = leader.ok_or(TransferError::NoLeader)?;
        if to == Some(leader) {
            return Ok(leader);
        }
        if leader == self.identity().node {
            return self.hand_over_to(to, limit).await;
        }
        let reach = self.shared().reach.clone().ok_or(TransferError::NoLeader)?;
        // A connection is driven by the runtime that opens it.
        let asked = self.runtime().spawn(async move {
            let (mut link, header) = reach.to(leader).ok_or(TransferError::NoLeader)?;
            let request = wire::HandOverRequest {
                header: Some(header),
                to: to.map_or(0, |to| to.0),
                limit_millis: u64::try_from(limit.as_millis()).unwrap_or(u64::MAX),
            };
            let answer = within(limit.saturating_add(ANSWER_MARGIN), link.hand_over(request)).await;
            let answer = answer.map_err(|error| TransferError::NoAnswer {
                leader,
                why: error.to_string(),
            })?;
            read(answer, to)
        });
        stall::join(limit.saturating_add(ANSWER_MARGIN), asked)
            .await
            .map_err(|why| TransferError::NoAnswer { leader, why })?
    }

    /// Transfers leadership away from this node.
    pub(crate) async fn hand_over_to(
        &self,
        to: Option<NodeId>,
        limit: Duration,
    ) -> Result<NodeId, TransferError> {
        let deadline = Instant::now() + limit;
        // A newly elected leader has had no responses yet.
        let patience = deadline.min(Instant::now() + SILENT_AFTER);
        let own = self.identity().node;
        loop {
            let leader = self.leadership().borrow().leader;
            if let Some(leader) = leader.filter(|leader| *leader != own) {
                return as_wished(leader, to);
            }
            let mut heirs = self.heirs();
            if let Some(to) = to {
                heirs.retain(|heir| heir.node == to);
                if heirs.is_empty() {
                    return Err(TransferError::NoVoter(to));
                }
            }
            if heirs.is_empty() {
                return Err(TransferError::Declined);
            }
            heirs.retain(|heir| heir.is_there);
            if heirs.is_empty() {
                if Instant::now() >= patience {
                    return Err(to.map_or(TransferError::Declined, TransferError::Silent));
                }
                tokio::time::sleep(GLANCE).await;
            }
            for TransferCandidate { node: heir, .. } in heirs {
                if self.leadership().borrow().role == Role::Leader {
                    let asked = self.shared().raft.trigger().transfer_leader(heir.0).await;
                    if asked.is_err() {
                        return Err(TransferError::NoLeader);
                    }
                }
                let until = deadline.min(Instant::now() + ELECTION_LIMIT);
                let mut leadership = self.leadership();
                let moved = leadership.wait_for(|now| now.leader.is_some_and(|leader| leader != own));
                if let Ok(Ok(now)) = tokio::time::timeout_at(until, moved).await {
                    let leader = now.leader.unwrap_or(heir);
                    tracing::info!(%leader, "transferred leadership");
                    return as_wished(leader, to);
                }
                if Instant::now() >= deadline {
                    return Err(TransferError::Declined);
                }
            }
        }
    }

    /// The other voters, with the most up-to-date log first.
    fn heirs(&self) -> Vec<TransferCandidate> {
        let metrics = self.shared().raft.metrics();
        let metrics = metrics.borrow_watched();
        let own = self.identity().node.0;
        let matched = |node: u64| {
            let progress = metrics.replication.as_ref()?.get(&node)?;
            progress.as_ref().map(|id| id.index())
        };
        let is_there = |node: u64| {
            let heard = metrics.heartbeat.as_ref()?.get(&node)?;
            heard.as_ref().map(|heard| heard.elapsed() < SILENT_AFTER)
        };
        let voters = metrics
            .membership_config
            .voter_ids()
            .filter(|voter| *voter != own);
        let mut heirs: Vec<_> = voters
            .map(|voter| TransferCandidate {
                matched: matched(voter),
                node: NodeId(voter),
                is_there: is_there(voter).unwrap_or(false) && self.shared().health.may_lead(voter),
            })
            .collect();
        heirs.sort_by_key(|heir| Reverse((heir.matched, heir.node)));
        heirs
    }
}

/// A voter that could lead.
struct TransferCandidate {
    /// The last log index replicated to it.
    matched: Option<u64>,
    node: NodeId,
    /// Whether it has responded recently.
    is_there: bool,
}

fn as_wished(leader: NodeId, to: Option<NodeId>) -> Result<NodeId, TransferError> {
    match to {
        Some(to) if to != leader => Err(TransferError::Another(leader)),
        _ => Ok(leader),
    }
}

fn read(reply: wire::HandOverReply, to: Option<NodeId>) -> Result<NodeId, TransferError> {
    use wire::hand_over_reply::Result as Answered;

    match reply.result {
        Some(Answered::Leader(leader)) => as_wished(NodeId(leader), to),
        Some(Answered::Silent(node)) => Err(TransferError::Silent(NodeId(node))),
        Some(Answered::NoVoter(node)) => Err(TransferError::NoVoter(NodeId(node))),
        Some(Answered::Declined(_)) => Err(TransferError::Declined),
        Some(Answered::NotLeader(_)) | None => Err(TransferError::NoLeader),
    }
}
