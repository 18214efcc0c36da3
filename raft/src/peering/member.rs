//! Serves peer requests on a running cluster member.

use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, Stream, StreamExt, stream};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::{AppendEntriesRequest, ReadPolicy};
use raft_machine::queries;
use raft_trace::Instrument;
use raft_types::{NodeId, Record, SessionId};
use tokio::sync::{mpsc, oneshot, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::apply_backlog::ApplyBacklog;
use super::joining::Admission;
use crate::consensus::{RaftId, TypeConfig, Vote};
use crate::handle::{Applied, MetadataHandle, ProposeError, Role, TransferError};
use crate::network::gate::Gate;
use crate::network::wire;
use crate::replication::{CommitDemand, SnapshotReceiver};
use crate::state_machine::RaftCore;

/// Commands of one peer that may be in this node's hands at once: as many as a peer has on its way.
const COMMANDS_IN_HAND: usize = 4096;
/// Batches of answers that the network has not taken yet.
const REPLIES_AHEAD: usize = 16;
/// Answers of one batch.
const ANSWERS_PER_REPLY: usize = 256;
/// How long the core may take to say whether it leads: a round to a majority of the peers.
const READ_INDEX_LIMIT: Duration = Duration::from_secs(2);
/// How long a peer may let this node try to hand its leadership over.
const HAND_OVER_LIMIT: Duration = Duration::from_secs(60);

/// Poll interval while a log sync hangs.
const HUNG_SYNC_POLL: Duration = Duration::from_millis(10);

/// What calls are handed to once they are admitted.
pub(crate) struct Member {
    pub(super) gate: Arc<Gate>,
    raft: RaftCore,
    pub(super) handle: MetadataHandle,
    snapshots: SnapshotReceiver,
    pub(super) admission: watch::Receiver<Admission>,
    demand: Arc<CommitDemand>,
}

impl Member {
    pub(crate) fn new(
        gate: Arc<Gate>,
        raft: RaftCore,
        handle: MetadataHandle,
        snapshots: SnapshotReceiver,
        admission: watch::Receiver<Admission>,
        demand: Arc<CommitDemand>,
    ) -> Self {
        Self {
            gate,
            raft,
            handle,
            snapshots,
            admission,
            demand,
        }
    }

    pub(super) fn append(
        &self,
        messages: Streaming<wire::AppendRequest>,
    ) -> impl Stream<Item = Result<wire::AppendReply, Status>> + Send + 'static {
        let backlog = ApplyBacklog::new(self.handle.applied());
        let requests = stream::unfold((messages, backlog), |(mut messages, mut backlog)| async move {
            let message = messages.message().await.ok().flatten()?;
            match AppendEntriesRequest::try_from(message) {
                Ok(request) => {
                    backlog.admit(&request).await;
                    Some((request, (messages, backlog)))
                }
                Err(error) => {
                    tracing::warn!(%error, "malformed append request; closing the stream");
                    None
                }
            }
        });
        let handle = self.handle.clone();
        let requests =
            requests.take_while(move |request| std::future::ready(check_append(&handle, request).is_ok()));
        let answers = self.raft.stream_append(requests);
        let handle = self.handle.clone();
        answers.then(move |answer| {
            let handle = handle.clone();
            async move {
                wait_while_sync_hangs(&handle).await;
                answer.map(Into::into).map_err(stopped)
            }
        })
    }

    pub(super) async fn vote(&self, request: wire::VoteRequest) -> Result<wire::VoteReply, Status> {
        self.check_vote(&request)?;
        let request = request.try_into()?;
        let response = self.raft.vote(request).await.map_err(stopped)?;
        Ok(response.into())
    }

    pub(super) async fn pre_vote(&self, request: wire::VoteRequest) -> Result<wire::VoteReply, Status> {
        self.check_vote(&request)?;
        let request = request.try_into()?;
        let response = self.raft.pre_vote(request).await.map_err(stopped)?;
        Ok(response.into())
    }

    fn check_vote(&self, request: &wire::VoteRequest) -> Result<(), Status> {
        let from = request.header.as_ref().map_or(0, |header| header.from);
        check_not_refused(&self.handle, from)?;
        if self.handle.shared().health.may_vote(request) {
            return Ok(());
        }
        Err(Status::unavailable(
            "this node does not vote until it has caught up",
        ))
    }

    pub(super) async fn transfer_leader(
        &self,
        request: wire::TransferLeaderRequest,
    ) -> Result<wire::TransferLeaderReply, Status> {
        let request = request.try_into()?;
        let answer = self.raft.handle_transfer_leader(request).await.map_err(stopped)?;
        Ok(answer.into())
    }

    /// Gets ready for a snapshot, unless its sender does not lead any more.
    pub(super) async fn offer_snapshot(
        &self,
        request: wire::OfferSnapshotRequest,
    ) -> Result<wire::OfferSnapshotReply, Status> {
        let leader = wire::vote(request.leader)?;
        let own = self.vote_now();
        if own.leader_id.term > leader.leader_id.term {
            return Ok(wire::OfferSnapshotReply {
                higher: Some((&own).into()),
                arrived: Vec::new(),
            });
        }
        Ok(wire::OfferSnapshotReply {
            higher: None,
            arrived: self.snapshots.offer(&request.manifest).await?,
        })
    }

    pub(super) async fn receive_snapshot(
        &self,
        first: &wire::SnapshotPiece,
        pieces: Streaming<wire::SnapshotPiece>,
    ) -> Result<wire::SendSnapshotReply, Status> {
        let leader = wire::vote(first.leader)?;
        let received = self.snapshots.receive(pieces).await?;
        let snapshot = received
            .snapshot()
            .into_snapshot()
            .map_err(|error| Status::data_loss(error.to_string()))?;
        let raft = self.raft.clone();
        // In a task of its own: the files must stay until they are installed, also if the sender goes away.
        let (respond, installed) = oneshot::channel();
        tokio::spawn(async move {
            let response = raft.install_full_snapshot(leader, snapshot).await;
            if respond.is_closed() {
                received.keep_for_retry().await;
            } else {
                received.remove().await;
                // The sender may have gone away meanwhile.
                let _ = respond.send(response);
            }
        });
        let response = installed.await.map_err(stopped)?.map_err(stopped)?;
        Ok(wire::SendSnapshotReply {
            ballot: Some((&response.vote).into()),
        })
    }

    fn vote_now(&self) -> Vote {
        self.raft.server_metrics().borrow_watched().vote
    }

    /// Proposes commands as they come and answers each as soon as its outcome is known.
    pub(super) fn propose(
        &self,
        from: RaftId,
        messages: impl Stream<Item = Result<wire::ProposeRequest, Status>> + Send + Unpin + 'static,
    ) -> impl Stream<Item = Result<wire::ProposeReply, Status>> + Send + 'static {
        let (replies, taken) = mpsc::channel(REPLIES_AHEAD);
        let demand = Arc::clone(&self.demand);
        tokio::spawn(propose_all(self.handle.clone(), from, demand, messages, replies));
        ReceiverStream::new(taken)
    }

    pub(super) async fn read_index(&self, from: RaftId) -> Result<wire::ReadIndexReply, Status> {
        check_not_refused(&self.handle, from)?;
        if let Some(index) = self.handle.barrier_now() {
            self.demand.note(from, index.get());
            return Ok(reply(wire::read_index_reply::Result::Index(index.get())));
        }
        let asked = self.raft.get_read_linearizer(ReadPolicy::ReadIndex);
        let answered = tokio::time::timeout(READ_INDEX_LIMIT, asked).await;
        Ok(reply(match answered {
            Ok(Ok(linearizer)) => {
                let index = linearizer.read_log_id().index();
                self.demand.note(from, index);
                wire::read_index_reply::Result::Index(index)
            }
            // Whether it lost its leadership or its majority: it cannot tell.
            Ok(Err(_)) | Err(_) => wire::read_index_reply::Result::NotLeader(self.other_leader()),
        }))
    }

    /// Takes a report from the node whose session it is about.
    pub(super) fn report(&self, request: wire::ReportRequest) -> Result<wire::ReportReply, Status> {
        use wire::report_reply::Result as Answered;

        let session = SessionId(request.session);
        let from = request.header.map_or(0, |header| header.from);
        let known = queries::session(&self.handle.local_view(), session)
            .map_err(|fault| Status::internal(fault.to_string()))?;
        // A session that is not applied here yet is not known to belong to another node.
        if known.is_some_and(|known| known.node.0 != from) {
            return Err(Status::permission_denied(format!(
                "session {session} does not belong to node {from}"
            )));
        }
        let result = if self.handle.leadership().borrow().role == Role::Leader {
            self.handle.take_report(session, request.content);
            Answered::Taken(wire::Taken {})
        } else {
            Answered::NotLeader(self.other_leader())
        };
        Ok(wire::ReportReply { result: Some(result) })
    }

    pub(super) fn overview(&self) -> wire::OverviewReply {
        use wire::overview_reply::Result as Answered;

        let result = match self.handle.own_overview() {
            Some(overview) => Answered::Overview(overview.into()),
            None => Answered::NotLeader(self.other_leader()),
        };
        wire::OverviewReply { result: Some(result) }
    }

    pub(super) async fn hand_over(&self, request: wire::HandOverRequest) -> wire::HandOverReply {
        use wire::hand_over_reply::Result as Answered;

        let result = if self.handle.leadership().borrow().role == Role::Leader {
            let to = Some(NodeId(request.to)).filter(|to| to.0 != 0);
            let limit = Duration::from_millis(request.limit_millis).min(HAND_OVER_LIMIT);
            match self.handle.hand_over_to(to, limit).await {
                Ok(leader) | Err(TransferError::Another(leader)) => Answered::Leader(leader.0),
                Err(TransferError::NoVoter(node)) => Answered::NoVoter(node.0),
                Err(TransferError::Silent(node)) => Answered::Silent(node.0),
                Err(TransferError::NoLeader) => Answered::NotLeader(self.other_leader()),
                Err(TransferError::Declined | TransferError::NoAnswer { .. }) => {
                    Answered::Declined(wire::Declined {})
                }
            }
        } else {
            Answered::NotLeader(self.other_leader())
        };
        wire::HandOverReply { result: Some(result) }
    }

    fn other_leader(&self) -> wire::NotLeader {
        let leadership = *self.handle.leadership().borrow();
        let other = leadership
            .leader
            .filter(|leader| *leader != self.handle.identity().node);
        wire::NotLeader {
            leader: other.map_or(0, |leader| leader.0),
        }
    }
}

/// See [`MetadataHandle::refuse_peers`].
fn check_not_refused(handle: &MetadataHandle, peer: RaftId) -> Result<(), Status> {
    let refusal = handle.shared().refused_peers.lock().get(&NodeId(peer)).cloned();
    refusal.map_or(Ok(()), |why| Err(Status::failed_precondition(why)))
}

fn check_append(handle: &MetadataHandle, request: &AppendEntriesRequest<TypeConfig>) -> Result<(), Status> {
    let shared = handle.shared();
    let leader = wire::Ballot::from(&request.vote);
    if crate::monitor::contradicts(shared, request) {
        shared.health.note_different(leader.node);
    }
    if shared.health.differs_from(leader.node) || !shared.health.may_follow(leader.term) {
        return Err(Status::failed_precondition(
            "the sender is deposed or has a different history",
        ));
    }
    Ok(())
}

/// Delays a response while a log sync has been running for longer than a heartbeat may take.
///
/// openraft acknowledges a heartbeat without waiting for a running sync. The leader counts every node that responds
/// as able to store entries: for a quorum in status, for a membership change, and as the target of a transfer.
async fn wait_while_sync_hangs(handle: &MetadataHandle) {
    let shared = handle.shared();
    while shared.log.running_sync_time() > shared.health.timing.heartbeat() {
        tokio::time::sleep(HUNG_SYNC_POLL).await;
    }
}

fn reply(result: wire::read_index_reply::Result) -> wire::ReadIndexReply {
    wire::ReadIndexReply { result: Some(result) }
}

/// The core runs no more; the process is about to end.
fn stopped(error: impl std::fmt::Display) -> Status {
    Status::unavailable(error.to_string())
}

async fn propose_all(
    handle: MetadataHandle,
    from: RaftId,
    demand: Arc<CommitDemand>,
    mut messages: impl Stream<Item = Result<wire::ProposeRequest, Status>> + Send + Unpin,
    replies: mpsc::Sender<Result<wire::ProposeReply, Status>>,
) {
    let mut in_hand = FuturesUnordered::new();
    let mut ended = false;
    while !(ended && in_hand.is_empty()) {
        tokio::select! {
            message = messages.next(), if !ended && in_hand.len() < COMMANDS_IN_HAND => match message {
                Some(Ok(request)) => {
                    // Checked for each message, because the stream outlasts the start of a refusal.
                    if let Err(refusal) = check_not_refused(&handle, from) {
                        // The caller may have gone away.
                        let _ = replies.send(Err(refusal)).await;
                        return;
                    }
                    for wire::Command { ticket, envelope, traceparent } in request.commands {
                        let span = raft_trace::resume(&traceparent, || {
                            raft_trace::root!("raft.propose", otel.kind = "server")
                        });
                        let proposed = handle.clone().propose_here(envelope).instrument(span);
                        in_hand.push(async move { answer(ticket, proposed.await) });
                    }
                }
                // The caller is gone. Commands that were already proposed continue.
                Some(Err(_)) => return,
                None => ended = true,
            },
            Some(first) = in_hand.next() => {
                let mut answers = vec![first];
                while answers.len() < ANSWERS_PER_REPLY
                    && let Some(Some(more)) = in_hand.next().now_or_never()
                {
                    answers.push(more);
                }
                if let Some(index) = last_applied(&answers) {
                    demand.note(from, index);
                }
                if replies.send(Ok(wire::ProposeReply { answers })).await.is_err() {
                    return;
                }
            }
        }
    }
}

/// The highest log index among the applied commands.
fn last_applied(answers: &[wire::Answer]) -> Option<u64> {
    let indexes = answers.iter().filter_map(|answer| match &answer.result {
        Some(wire::answer::Result::Applied(applied)) => Some(applied.index),
        _ => None,
    });
    indexes.max()
}

fn answer(ticket: u64, answer: Result<Applied, ProposeError>) -> wire::Answer {
    use wire::answer::Result as Answered;

    let result = match answer {
        Ok(Applied { index, outcome }) => Answered::Applied(wire::Applied {
            index,
            outcome: outcome.encode(),
        }),
        Err(ProposeError::NotLeader { leader }) => Answered::NotLeader(wire::NotLeader {
            leader: leader.map_or(0, |leader| leader.0),
        }),
        Err(ProposeError::Unknown) => Answered::Unknown(wire::Unknown {}),
        Err(ProposeError::Overloaded { retry_after }) => Answered::Overloaded(wire::Overloaded {
            retry_after_millis: u64::try_from(retry_after.as_millis()).unwrap_or(u64::MAX),
        }),
        Err(error @ (ProposeError::TooLarge { .. } | ProposeError::Unreadable(_))) => {
            Answered::Unreadable(error.to_string())
        }
        Err(ProposeError::Shutdown) => Answered::Stopping(wire::Stopping {}),
    };
    wire::Answer {
        ticket,
        result: Some(result),
    }
}
