//! The leader's task that reconciles the Raft membership with the `nodes` table.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::{ChangeMembers, ServerState};
use raft_machine::{Effect, queries};
use raft_types::commands::{MemberChange, RemoveNode};
use raft_types::keys::Table;
use raft_types::{Envelope, NodeId, Proposal, Record};
use tokio::sync::watch;

use crate::consensus::{Peer, RaftId};
use crate::handle::{MetadataHandle, SoleLeader, alone_in};
use crate::members::{Facts, Plan, Seat, Step, plan};
use crate::tick::next_tick;

/// Poll interval for events that do not change the table, such as a learner catching up or a node reconnecting.
const INTERVAL: Duration = Duration::from_millis(500);
/// Timeout for one step. An unfinished step is planned again.
const STEP_LIMIT: Duration = Duration::from_secs(10);
/// A member is considered down after this long without a response.
const SILENCE: Duration = Duration::from_secs(2);
/// A member that lacks no more entries than this has caught up: a fraction of a second under full load.
const CAUGHT_UP: u64 = 1000;

/// Compares the table with the membership and applies one change at a time.
pub(super) struct Reconciler {
    pub(super) handle: MetadataHandle,
    pub(super) sole: Arc<SoleLeader>,
    /// Learners are promoted automatically up to this number of voters.
    pub(super) voters: usize,
}

/// Why a step failed. It is planned again.
type Failed = Box<dyn std::error::Error + Send + Sync>;

impl Reconciler {
    /// Runs until the node stops.
    pub(super) async fn run(self, mut stopping: watch::Receiver<bool>) {
        tokio::select! {
            () = self.follow() => {}
            // An error means that the node has stopped.
            _ = stopping.wait_for(|&stopping| stopping) => {}
        }
    }

    async fn follow(&self) {
        let mut nodes = self.handle.watch_effect(Effect::Changed(Table::Nodes));
        let mut said = None;
        loop {
            match self.step().await {
                Ok((went, held)) => {
                    if held != said {
                        if let Some(why) = &held {
                            tracing::warn!(why, "membership change deferred");
                        }
                        said = held;
                    }
                    if went {
                        continue;
                    }
                }
                Err(error) => tracing::warn!(error = &*error, "membership change did not complete"),
            }
            // Continue on a change or a timeout. The handle keeps the channel open.
            let deadline = next_tick(INTERVAL).deadline();
            let _ = tokio::time::timeout_at(deadline, nodes.changed()).await;
        }
    }

    /// Runs the next step, if any. Returns whether one ran, and the reason if a change is deferred.
    async fn step(&self) -> Result<(bool, Option<String>), Failed> {
        let idle = Ok((false, None));
        if self.was_cut_off() {
            // Finish a joint consensus change that a previous leader began. Adding no voters does only that.
            let complete = self.change(ChangeMembers::AddVoterIds(BTreeSet::new()));
            let completed = tokio::time::timeout(STEP_LIMIT, complete).await;
            completed.map_err(|_| "timed out; a majority may be unreachable")??;
            return Ok((true, None));
        }
        let Some(before) = self.facts()? else {
            return idle;
        };
        if plan(&before) == Plan::default() {
            return idle;
        }
        // Read the membership before the table: a node's row is created before it becomes a member.
        let Some(Facts { seats, ready, .. }) = self.facts()? else {
            return idle;
        };
        let view = self.handle.read().await?;
        let nodes = queries::nodes(&view)?.into_iter().collect();
        let facts = Facts {
            seats,
            ready,
            nodes,
            ..before
        };
        let Plan { step, held } = plan(&facts);
        let Some(step) = step else {
            return Ok((false, held));
        };
        tracing::info!(%step, "changing the membership");
        let taken = tokio::time::timeout(STEP_LIMIT, self.take(step)).await;
        taken.map_err(|_| "timed out; a majority may be unreachable")??;
        Ok((true, held))
    }

    /// Whether this node is the leader and the committed membership is still joint.
    fn was_cut_off(&self) -> bool {
        let server = self.handle.shared().raft.server_metrics();
        let server = server.borrow_watched();
        server.state == ServerState::Leader
            && server.membership_config == server.committed_membership_config
            && server.membership_config.membership().get_joint_config().len() > 1
    }

    /// Collects the planner's input; `None` unless this node is the leader and no change is in progress.
    fn facts(&self) -> Result<Option<Facts>, Failed> {
        let Some(overview) = self.handle.own_overview() else {
            return Ok(None);
        };
        let seats = {
            let server = self.handle.shared().raft.server_metrics();
            let server = server.borrow_watched();
            let membership = server.membership_config.membership();
            if server.membership_config != server.committed_membership_config {
                return Ok(None);
            }
            self.sole.settle(alone_in(&server));
            let voters: BTreeSet<_> = membership.voter_ids().collect();
            let seat = |(id, peer): (&RaftId, &Peer)| {
                let votes = voters.contains(id);
                let peer = peer.clone();
                (NodeId(*id), Seat { votes, peer })
            };
            membership.nodes().map(seat).collect()
        };
        let view = self.handle.local_view();
        let nodes: BTreeMap<_, _> = queries::nodes(&view)?.into_iter().collect();
        // A new node replicates the log before it validates the settings. If it cannot use them it crash-loops, and as
        // a voter it could cost the cluster its quorum.
        let is_any_starting =
            nodes.values().any(|record| record.seen.is_none()) && queries::settings(&view)?.is_some();
        let has_started =
            |node| !is_any_starting || nodes.get(&node).is_none_or(|record| record.seen.is_some());
        let serving = self.handle.shared().serving.lock().clone();
        let can_serve = |node| {
            let session = nodes.get(&node).and_then(|record| record.session);
            serving
                .as_ref()
                .is_none_or(|serving| session.is_some_and(|session| serving.contains(&session)))
        };
        let ready = overview.members.iter().filter(|member| {
            let is_there = member.heard.is_some_and(|heard| heard < SILENCE);
            is_there
                && has_started(member.node)
                && (member.role.votes() || can_serve(member.node))
                && member
                    .matched
                    .is_some_and(|matched| matched + CAUGHT_UP >= overview.last_log)
        });
        Ok(Some(Facts {
            own: overview.leader,
            voters: self.voters,
            seats,
            ready: ready.map(|member| member.node).collect(),
            nodes,
        }))
    }

    async fn take(&self, step: Step) -> Result<(), Failed> {
        let ids = |nodes: BTreeSet<NodeId>| nodes.into_iter().map(|node| node.0).collect();
        match step {
            Step::Seat(peers) => {
                if let Some(reach) = &self.handle.shared().reach {
                    peers.values().for_each(|peer| reach.note(peer));
                }
                let peers = peers.into_iter().map(|(node, peer)| (node.0, peer));
                self.change(ChangeMembers::SetNodes(peers.collect())).await
            }
            Step::Vote(voters) => self.change(ChangeMembers::ReplaceAllVoters(ids(voters))).await,
            Step::Dismiss(nodes) => self.change(ChangeMembers::RemoveNodes(ids(nodes))).await,
            Step::HandOver(heir) => {
                self.handle.hand_over_to(Some(heir), STEP_LIMIT).await?;
                Ok(())
            }
            Step::Forget(node) => {
                let remove = MemberChange::Remove(RemoveNode { node });
                let envelope = Envelope::new(Proposal::Member(remove)).encode();
                // Ignore the outcome: the next step reads the table again.
                self.handle.propose_known(envelope).await?;
                Ok(())
            }
        }
    }

    /// Changes the membership; voters who lose their vote stay as learners.
    async fn change(&self, change: ChangeMembers<RaftId, Peer>) -> Result<(), Failed> {
        // Disable the single-voter read fast path until the change has completed.
        self.sole.resign();
        let raft = &self.handle.shared().raft;
        let changed = raft.change_membership(change, true).await;
        changed.map_err(|error| error.to_string())?;
        Ok(())
    }
}
