//! The leader's view of the cluster: members and their replication progress.

use std::time::Duration;

use openraft::Instant;
use openraft::async_runtime::watch::WatchReceiver;
use raft_types::{NodeId, SessionId};

use super::{MetadataHandle, Report, Role, stall};
use crate::consensus::{Membership, RaftId};
use crate::network::{wire, within};
use crate::timing::millis;

/// Timeout for the leader's response.
const ANSWER_LIMIT: Duration = Duration::from_secs(2);

/// The cluster, as its leader sees it at one moment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Overview {
    /// The leader.
    pub leader: NodeId,
    /// The leader's term.
    pub term: u64,
    /// Index of the last entry in the leader's log.
    pub last_log: u64,
    /// Index of the last entry that is committed.
    pub committed: u64,
    /// Voters and learners, sorted by id.
    pub members: Vec<Member>,
    /// The nodes' status reports.
    pub reports: Vec<Report>,
}

/// A voter or learner.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// Its id.
    pub node: NodeId,
    /// Its name in the membership; the `nodes` table may have a newer one.
    pub name: String,
    /// Its peer address, `host:port`; empty if unknown.
    pub address: String,
    /// Whether it has a vote.
    pub role: MemberRole,
    /// Index of the last entry that it is known to have.
    pub matched: Option<u64>,
    /// Time since its last response to this leader; `None` if there has been none.
    pub heard: Option<Duration>,
}

/// A member's voting status.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MemberRole {
    /// It has a vote.
    Voter,
    /// It is becoming a voter. A quorum may already need it, but it does not replace another voter yet.
    Promoting,
    /// It follows and serves without a vote.
    Learner,
}

impl MemberRole {
    /// Whether a majority may depend on it.
    #[must_use]
    pub fn votes(self) -> bool {
        self != Self::Learner
    }

    /// Voters change by joint consensus. The new voters are needed once the first entry is appended, the old ones
    /// until the second is committed. Stopping either set in between may make an election impossible.
    fn of(node: RaftId, committed: &Membership, effective: &Membership) -> Self {
        // A joint membership lists the old voters first.
        let before = committed.get_joint_config().first();
        if before.is_some_and(|voters| voters.contains(&node)) {
            return Self::Voter;
        }
        if committed
            .voter_ids()
            .chain(effective.voter_ids())
            .any(|voter| voter == node)
        {
            return Self::Promoting;
        }
        Self::Learner
    }
}

/// Why the overview is unavailable. The caller may retry.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum OverviewError {
    /// No leader is known.
    #[error("no leader is known")]
    NoLeader,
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
    /// Fetches the leader's view of the cluster, with a timeout. Works on any node.
    ///
    /// # Errors
    /// [`OverviewError`] if there is no leader, or the leader does not respond.
    pub async fn overview(&self) -> Result<Overview, OverviewError> {
        let leader = self.shared().leadership.borrow().leader;
        let leader = leader.ok_or(OverviewError::NoLeader)?;
        if leader == self.identity().node {
            return self.own_overview().ok_or(OverviewError::NoLeader);
        }
        let reach = self.shared().reach.clone().ok_or(OverviewError::NoLeader)?;
        // A connection is driven by the runtime that opens it.
        let asked = self.runtime().spawn(async move {
            let (mut link, header) = reach.to(leader).ok_or(OverviewError::NoLeader)?;
            let question = wire::OverviewRequest { header: Some(header) };
            let answer = within(ANSWER_LIMIT, link.overview(question)).await;
            let answer = answer.map_err(|error| OverviewError::NoAnswer {
                leader,
                why: error.to_string(),
            })?;
            match answer.result {
                Some(wire::overview_reply::Result::Overview(overview)) => Ok(overview.into()),
                Some(wire::overview_reply::Result::NotLeader(_)) | None => Err(OverviewError::NoLeader),
            }
        });
        stall::join(ANSWER_LIMIT, asked)
            .await
            .map_err(|why| OverviewError::NoAnswer { leader, why })?
    }

    /// The members in this node's own log, which needs no leader. `heard` is set for this node, and for the peers that
    /// it is in contact with.
    #[must_use]
    pub fn local_members(&self) -> Vec<Member> {
        let own = self.identity().node;
        let server = self.shared().raft.server_metrics().borrow_watched().clone();
        let membership = server.membership_config.membership();
        let known = self.shared().health.known.lock();
        let members = membership.nodes().map(|(&id, peer)| Member {
            node: NodeId(id),
            name: peer.name.clone(),
            address: peer.address.clone(),
            role: MemberRole::of(id, server.committed_membership_config.membership(), membership),
            matched: None,
            heard: (id == own.0 || known.peers.fresh(id).is_some()).then_some(Duration::ZERO),
        });
        members.collect()
    }

    /// The local overview; `None` unless this node is the leader.
    pub(crate) fn own_overview(&self) -> Option<Overview> {
        if self.leadership().borrow().role != Role::Leader {
            return None;
        }
        let own = self.identity().node;
        let metrics = self.shared().raft.metrics();
        let metrics = metrics.borrow_watched();
        let matched = metrics.replication.as_ref()?;
        let heard = metrics.heartbeat.as_ref()?;
        let last_log = metrics.last_log_index.unwrap_or_default();
        let membership = metrics.membership_config.membership();
        let members = membership.nodes().map(|(&id, peer)| {
            let (matched, heard) = if id == own.0 {
                (Some(last_log), Some(Duration::ZERO))
            } else {
                let matched = matched.get(&id).and_then(|matched| matched.as_ref());
                let heard = heard.get(&id).and_then(|heard| heard.as_ref());
                let ago = heard.map(|heard| heard.elapsed());
                (matched.map(|id| id.index()), ago)
            };
            Member {
                node: NodeId(id),
                name: peer.name.clone(),
                address: peer.address.clone(),
                role: MemberRole::of(id, metrics.committed_membership_config.membership(), membership),
                matched,
                heard,
            }
        });
        Some(Overview {
            leader: own,
            term: metrics.current_term,
            last_log,
            committed: metrics.cluster_committed.map_or(0, |id| id.index()),
            members: members.collect(),
            reports: self.reports(),
        })
    }
}

impl From<Overview> for wire::Overview {
    fn from(overview: Overview) -> Self {
        let members = overview.members.into_iter().map(|member| wire::Seat {
            node: member.node.0,
            name: member.name,
            address: member.address,
            voter: member.role.votes(),
            promoting: member.role == MemberRole::Promoting,
            matched: member.matched,
            heard_millis: member.heard.map(millis),
        });
        let reports = overview.reports.into_iter().map(|report| wire::SessionReport {
            session: report.session.0,
            content: report.content,
            age_millis: millis(report.age),
            leader_applied: report.leader_applied,
        });
        Self {
            leader: overview.leader.0,
            term: overview.term,
            last_log: overview.last_log,
            committed: overview.committed,
            members: members.collect(),
            reports: reports.collect(),
        }
    }
}

impl From<wire::Overview> for Overview {
    fn from(overview: wire::Overview) -> Self {
        let members = overview.members.into_iter().map(|seat| Member {
            node: NodeId(seat.node),
            name: seat.name,
            address: seat.address,
            role: match (seat.voter, seat.promoting) {
                (true, false) => MemberRole::Voter,
                (true, true) => MemberRole::Promoting,
                (false, _) => MemberRole::Learner,
            },
            matched: seat.matched,
            heard: seat.heard_millis.map(Duration::from_millis),
        });
        let reports = overview.reports.into_iter().map(|report| Report {
            session: SessionId(report.session),
            content: report.content,
            age: Duration::from_millis(report.age_millis),
            leader_applied: report.leader_applied,
        });
        Self {
            leader: NodeId(overview.leader),
            term: overview.term,
            last_log: overview.last_log,
            committed: overview.committed,
            members: members.collect(),
            reports: reports.collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn roles_are_new_only_when_the_change_is_complete() {
        use MemberRole::{Learner, Promoting, Voter};
        let membership = |configs: &[[RaftId; 3]]| {
            Membership::new_with_defaults(configs.iter().map(|voters| (*voters).into()).collect(), 1..=4)
        };
        let old = [1, 2, 3];
        let new = [1, 2, 4];
        let [before, joint, after] = [&[old][..], &[old, new], &[new]].map(membership);
        for (committed, effective, roles) in [
            (&before, &before, [Voter, Learner]),
            (&before, &joint, [Voter, Promoting]),
            (&joint, &joint, [Voter, Promoting]),
            (&joint, &after, [Voter, Promoting]),
            (&after, &after, [Learner, Voter]),
        ] {
            assert_eq!(
                [3, 4].map(|node| MemberRole::of(node, committed, effective)),
                roles
            );
        }
    }

    #[test]
    fn an_overview_survives_the_wire() {
        let member = |node, role, matched, heard: Option<u64>| Member {
            node: NodeId(node),
            name: format!("node-{node}"),
            address: format!("node-{node}:9100"),
            role,
            matched,
            heard: heard.map(Duration::from_millis),
        };
        let overview = Overview {
            leader: NodeId(1),
            term: 7,
            last_log: 90,
            committed: 88,
            members: vec![
                member(1, MemberRole::Voter, Some(90), Some(0)),
                member(2, MemberRole::Learner, None, None),
                member(3, MemberRole::Promoting, Some(88), Some(5)),
            ],
            reports: vec![Report {
                session: SessionId(4),
                content: "content".into(),
                age: Duration::from_millis(12),
                leader_applied: 87,
            }],
        };
        assert_eq!(Overview::from(wire::Overview::from(overview.clone())), overview);
    }
}
