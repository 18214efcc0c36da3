//! Refuses to run beside members whose release is outside the [upgrade window](window).
//!
//! A member's release is known only from its reports, which the leader keeps in memory. Only a recent report of a
//! current session counts, so nothing from before a full stop or a restart is held against a member.
//!
//! - A starting node stops if at least half of the voters run earlier releases: the operator has skipped one.
//! - Otherwise the old member is refused until it stops reporting. A running node never stops for it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use node_common::findings::Code;
use node_storage::jobs::{BackgroundTask, LocalNodeStatus, StepError, next_tick};
use node_storage::metadata::Metadata;
use node_storage::node_report::NodeReport;
use raft::Overview;
use raft_machine::queries;
use raft_types::feature_level::window;
use raft_types::{FeatureLevel, NodeId, SessionId};
use tokio::time::{Instant, sleep};

/// A running node reports twice a second.
const RECENT: Duration = Duration::from_secs(3);
/// How long a starting node waits for the voters to report to a new leader.
const REPORT_WAIT: Duration = Duration::from_secs(2);
const START_POLL: Duration = Duration::from_millis(100);
const WATCH_INTERVAL: Duration = Duration::from_secs(1);

/// A member other than this node.
struct Peer {
    node: NodeId,
    name: String,
    is_voter: bool,
    /// The highest level that it supports. `None` without a recent report.
    newest: Option<FeatureLevel>,
}

/// The releases in the cluster, as far as the leader knows them.
#[derive(Default)]
struct Releases {
    peers: Vec<Peer>,
    /// Including this node, if it votes.
    voters: usize,
}

impl Releases {
    /// `None` if no leader responds.
    async fn fetch(metadata: &Metadata) -> Option<Self> {
        let overview = metadata.handle().overview().await.ok()?;
        let nodes = queries::nodes(&metadata.local()).ok()?;
        let sessions = nodes
            .iter()
            .filter_map(|(node, record)| Some((*node, record.session?)));
        let own = metadata.handle().identity().node;
        Some(Self::of(&overview, &sessions.collect(), own))
    }

    fn of(overview: &Overview, sessions: &BTreeMap<NodeId, SessionId>, own: NodeId) -> Self {
        let newest_level = |node: NodeId| {
            let session = sessions.get(&node)?;
            let mut reports = overview.reports.iter();
            let report = reports.find(|report| report.session == *session && report.age < RECENT)?;
            let about = NodeReport::decode(report.content.clone()).about;
            // An unreadable report has no version.
            (!about.version.is_empty()).then_some(FeatureLevel(about.newest_level))
        };
        let others = overview.members.iter().filter(|member| member.node != own);
        let peers = others.map(|member| Peer {
            node: member.node,
            name: member.name.clone(),
            is_voter: member.role.votes(),
            newest: newest_level(member.node),
        });
        let voters = overview.members.iter().filter(|member| member.role.votes());
        Self {
            peers: peers.collect(),
            voters: voters.count(),
        }
    }

    /// The members that are too old, each with the cause and remedy.
    fn too_old(&self) -> BTreeMap<NodeId, String> {
        let refusals = self.peers.iter().filter_map(|peer| {
            let refusal = window::check_peer(&peer.name, peer.newest?).err()?;
            Some((peer.node, refusal.to_string()))
        });
        refusals.collect()
    }

    /// Why this node must not start.
    fn start_refusal(&self) -> Option<String> {
        let is_earlier = |peer: &&Peer| peer.newest.is_some_and(|newest| newest < FeatureLevel::NEWEST);
        let earlier_voters = self.peers.iter().filter(|peer| peer.is_voter).filter(is_earlier);
        if earlier_voters.count() * 2 < self.voters {
            return None;
        }
        let causes = joined(&self.too_old())?;
        Some(format!(
            "{causes}. Until then, run that release on this node too; its data is intact. Or stop all nodes, and \
             upgrade them together"
        ))
    }

    fn has_silent_voter(&self) -> bool {
        self.peers
            .iter()
            .any(|peer| peer.is_voter && peer.newest.is_none())
    }
}

fn joined(refusals: &BTreeMap<NodeId, String>) -> Option<String> {
    let causes: Vec<_> = refusals.values().map(String::as_str).collect();
    (!causes.is_empty()).then(|| causes.join("; "))
}

fn may_have_old_members(metadata: &Metadata) -> bool {
    let identity = queries::identity(&metadata.local()).ok().flatten();
    identity.is_none_or(|identity| !window::excludes_old_releases(identity.feature_level))
}

/// Why this node must not start beside the other members, for the operator.
pub async fn start_refusal(metadata: &Metadata) -> Option<String> {
    let deadline = Instant::now() + REPORT_WAIT;
    while may_have_old_members(metadata) {
        let is_last_try = Instant::now() >= deadline;
        match Releases::fetch(metadata).await {
            Some(releases) if is_last_try || !releases.has_silent_voter() => return releases.start_refusal(),
            None if is_last_try => break,
            _ => sleep(START_POLL).await,
        }
    }
    None
}

/// Keeps the members that are too old refused, and reports them in status.
#[derive(Debug)]
pub struct RefuseOldMembers {
    metadata: Metadata,
    status: Arc<LocalNodeStatus>,
    refused: BTreeMap<NodeId, String>,
}

impl RefuseOldMembers {
    /// `None` if the cluster's feature level rules out such members.
    pub fn new(metadata: Metadata, status: Arc<LocalNodeStatus>) -> Option<Self> {
        may_have_old_members(&metadata).then(|| Self {
            metadata,
            status,
            refused: BTreeMap::new(),
        })
    }
}

impl BackgroundTask for RefuseOldMembers {
    const NAME: &'static str = "old-members";

    async fn wait(&mut self) {
        if self.refused.is_empty() && !may_have_old_members(&self.metadata) {
            std::future::pending::<()>().await;
        }
        next_tick(WATCH_INTERVAL).await;
    }

    async fn step(&mut self) -> Result<(), StepError> {
        // Without a leader no member is refused, because only an old one may have the log to win an election.
        let releases = Releases::fetch(&self.metadata).await.unwrap_or_default();
        let refused = releases.too_old();
        if refused == self.refused {
            return Ok(());
        }
        let problem = joined(&refused);
        if let Some(why) = &problem {
            tracing::error!(why, "refusing the requests of members with an old release");
        }
        self.status.set_problem(Code::ReleaseTooOld, problem);
        self.metadata.handle().refuse_peers(refused.clone());
        self.refused = refused;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use node_storage::node_report::About;
    use raft::{Member, MemberRole, Report};

    use super::*;

    /// Node 1 and, from node 2 on, one voter for each of `levels`. A node's session has its number.
    fn overview(levels: &[Option<u32>]) -> Overview {
        let member = |node| Member {
            node: NodeId(node),
            name: format!("n{node}"),
            address: String::new(),
            role: MemberRole::Voter,
            matched: None,
            heard: None,
        };
        let reports = (2..).zip(levels).filter_map(|(node, level)| {
            let report = NodeReport {
                about: About {
                    version: "any".to_owned(),
                    newest_level: (*level)?,
                    ..About::default()
                },
                ..NodeReport::default()
            };
            Some(Report {
                session: SessionId(node),
                content: report.encode(),
                age: Duration::ZERO,
                leader_applied: 0,
            })
        });
        Overview {
            leader: NodeId(2),
            term: 1,
            last_log: 0,
            committed: 0,
            members: (1..=levels.len() as u64 + 1).map(member).collect(),
            reports: reports.collect(),
        }
    }

    fn releases(overview: &Overview) -> Releases {
        let sessions = (1..=5).map(|node| (NodeId(node), SessionId(node)));
        Releases::of(overview, &sessions.collect(), NodeId(1))
    }

    #[test]
    fn a_node_that_skips_a_release_does_not_start() {
        for levels in [&[Some(9), Some(9)][..], &[Some(9), Some(10)], &[Some(0)]] {
            let refusal = releases(&overview(levels)).start_refusal().unwrap();
            assert!(
                refusal.starts_with("n2 runs a release older than 0.7.0"),
                "{refusal}"
            );
            assert!(refusal.contains("install 0.7.0 there first"), "{refusal}");
        }
        assert_eq!(releases(&overview(&[Some(10), Some(10)])).start_refusal(), None);
    }

    #[test]
    fn one_old_member_is_refused_and_stops_no_node() {
        // The second node may be starting too.
        for second in [Some(11), None] {
            let releases = releases(&overview(&[second, Some(9)]));
            assert_eq!(releases.start_refusal(), None);
            assert_eq!(Vec::from_iter(releases.too_old().into_keys()), [NodeId(3)]);
        }
        let mut with_learner = overview(&[Some(9)]);
        with_learner.members[1].role = MemberRole::Learner;
        assert_eq!(releases(&with_learner).start_refusal(), None);
    }

    #[test]
    fn stale_reports_count_for_nothing() {
        let mut overview = overview(&[Some(9); 3]);
        overview.reports[0].age = RECENT;
        overview.reports[1].session = SessionId(99);
        overview.reports[2].content = "unreadable".into();
        let releases = releases(&overview);
        assert_eq!(releases.too_old(), BTreeMap::new());
        assert_eq!(releases.start_refusal(), None);
    }
}
