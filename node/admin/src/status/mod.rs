//! `status`: cluster health, node status and open problems.

pub(crate) mod health;
mod monitor;

use std::collections::BTreeMap;
use std::time::Duration;

use api_admin::port::{ClusterStatus, Difference, Error, NodeReport, NodeStatus, Problem, Role, Vote};
use api_admin::proto::Health;
use health::Findings;
use node_common::human::span;
use node_storage::jobs::JobId;
use node_storage::node_report::{About, Drift};
use node_storage::replicas::markers::ConflictState;
use raft::{Clock, Leadership, Member, MemberRole, Overview, SystemClock, TOLERANCE};
use raft_machine::queries;
use raft_types::records::{BackendRecord, BackendState, Identity, NodeRecord, VoteWish};
use raft_types::{BackendId, NodeId};

use crate::census::Caller;
use crate::service::{AdminService, ReceivedReport, by_node, fault, is_recent};

/// Free space below which `status` warns, or a quarter of a small disk. The log grows while a node is down.
const LOW_DISK: u64 = 1 << 30;

impl AdminService {
    pub(crate) async fn status(&self) -> Result<ClusterStatus, Error> {
        Ok(self.assess().await?.0)
    }

    /// The status and the health, for an operator: outdated cached results are refreshed first.
    pub async fn assess(&self) -> Result<(ClusterStatus, Health), Error> {
        Box::pin(self.assess_for(Caller::Operator)).await
    }

    /// The one list of problems, for the CLI, the console and the metrics.
    pub(crate) async fn assess_for(&self, caller: Caller) -> Result<(ClusterStatus, Health), Error> {
        let (overview, legacy_objects, census) = tokio::join!(
            self.settled_overview(),
            Box::pin(self.legacy_object_problems(caller)),
            self.census.get(&self.metadata, caller)
        );
        let changed_since_kit = self.changed_since_kit().await?;
        let leadership = self.metadata.leadership();
        let view = self.metadata.local();
        let own = self
            .local_status
            .describe(self.metadata.applied_index(), self.keys.locked());
        let nodes = queries::nodes(&view).map_err(fault)?;
        let identity = queries::identity(&view).map_err(fault)?;
        let reports = overview.as_ref().map_or(&[][..], |overview| &overview.reports);
        let ids = nodes.iter().map(|(id, _)| *id);
        let facts = Facts {
            // Its feature level may have been raised since this node has started.
            identity: identity.as_ref().unwrap_or(&self.identity),
            leadership,
            own: (self.agreement.node, own),
            received: by_node(&nodes, reports),
            abstaining: ids.filter(|id| self.metadata.handle().abstains(*id)).collect(),
            overview,
            nodes,
            backends: queries::backends(&view).map_err(fault)?,
            incidents: queries::counters(&view).map_err(fault)?.incidents,
            now_ms: SystemClock.now().0,
        };
        let mut status = facts.status();
        Box::pin(self.add_causes(&facts, &mut status)).await;
        let manual = queries::backups(&view)
            .map_err(fault)?
            .completed
            .map(|mark| mark.at.0);
        let automatic = Some(
            node_cluster::backup::position::Position::read(&view)
                .map_err(fault)?
                .newest_ms(),
        )
        .filter(|written| *written > 0);
        status.backup_age_ms = manual
            .max(automatic)
            .map(|written| facts.now_ms.saturating_sub(written));
        status.problems.extend(crate::losses::problems(&view)?);
        let factor = self.backends.policy().replication.factor;
        status
            .problems
            .extend(crate::losses::too_few_backends(&facts.backends, factor));
        status.problems.extend(crate::jobs::problems(&view)?);
        if let Some(what) = ConflictState::read(&view).map_err(fault)?.problem() {
            // First, because the failures of backups and jobs follow from it.
            status.problems.insert(0, Problem { node: None, what });
        }
        status.problems.extend(self.hold_problem(&view)?);
        status.problems.extend(crate::rebuild::problem(&view)?);
        let budgets = crate::usage::problems(&view, &self.backends.policy(), self.metadata.agreed_now().0)?;
        status.problems.extend(budgets);
        status
            .problems
            .extend(crate::placement::problems(&facts.backends));
        let replication = crate::replication::problems(&self.gateway, &view)?;
        status.problems.extend(replication);
        status.problems.extend(legacy_objects);
        // The nodes report the inventory's other problems themselves.
        let exposed = self
            .exposed_secrets()?
            .into_iter()
            .filter_map(|entry| entry.problem);
        status
            .problems
            .extend(exposed.map(|what| Problem { node: None, what }));
        let findings = Findings::of(
            self,
            &view,
            &facts,
            census.map_err(fault)?.as_deref(),
            changed_since_kit,
        )?;
        status.problems.extend(
            findings
                .problems
                .into_iter()
                .map(|what| Problem { node: None, what }),
        );
        Ok((status, findings.health))
    }

    /// Lists the nodes' self-reported problems and link problems before their symptoms.
    async fn add_causes(&self, facts: &Facts<'_>, status: &mut ClusterStatus) {
        let is_silent = |id: &NodeId| {
            *id != facts.own.0 && !facts.received.get(id).is_some_and(|report| is_recent(report.age))
        };
        let mut causes = self.consensus_problems();
        let is_explained = |name: &str| causes.iter().any(|cause| cause.node.as_deref() == Some(name));
        let unexplained = facts
            .nodes
            .iter()
            .filter(|(id, node)| is_silent(id) && !is_explained(node.name.as_str()));
        let asking: Vec<_> = unexplained
            .map(|(_, node)| self.problems_on(&node.name))
            .collect();
        causes.extend(futures_util::future::join_all(asking).await.into_iter().flatten());
        status.problems.splice(..0, causes);
    }
}

/// The inputs of a status report.
pub(crate) struct Facts<'a> {
    pub(crate) identity: &'a Identity,
    pub(crate) leadership: Leadership,
    /// The responding node and its status.
    pub(crate) own: (NodeId, About),
    /// `None` if no leader responds.
    pub(crate) overview: Option<Overview>,
    /// The node reports that the leader has received.
    pub(crate) received: BTreeMap<NodeId, ReceivedReport>,
    /// The nodes that would not vote in an election now.
    pub(crate) abstaining: Vec<NodeId>,
    pub(crate) nodes: Vec<(NodeId, NodeRecord)>,
    pub(crate) backends: Vec<(BackendId, BackendRecord)>,
    pub(crate) incidents: u32,
    /// The wall clock of the responding node.
    pub(crate) now_ms: u64,
}

impl Facts<'_> {
    pub(crate) fn status(&self) -> ClusterStatus {
        let name_of = |id: NodeId| {
            let named = self.nodes.iter().find(|(node, _)| *node == id);
            named.map(|(_, record)| record.name.to_string())
        };
        let nodes: Vec<_> = self
            .nodes
            .iter()
            .map(|(id, record)| self.node(*id, record))
            .collect();
        ClusterStatus {
            backup_age_ms: None,
            cluster: self.identity.cluster.to_string(),
            incarnation: self.identity.incarnation.counter.0,
            feature_level: self.identity.feature_level.0,
            answered_by: name_of(self.own.0).unwrap_or_default(),
            leader: self.leader().and_then(name_of),
            term: self.leadership.term,
            problems: self.problems(&nodes),
            nodes,
        }
    }

    /// The leader, if it responds and can reach a majority of voters.
    pub(crate) fn leader(&self) -> Option<NodeId> {
        let overview = self.overview.as_ref()?;
        let voters = overview.members.iter().filter(|member| member.role.votes());
        let (there, away): (Vec<_>, Vec<_>) = voters.partition(|member| member.heard.is_some_and(is_recent));
        (there.len() > away.len()).then_some(overview.leader)
    }

    /// Whether the voter would help to elect the next leader.
    fn can_vote(&self, voter: &Member) -> bool {
        voter.heard.is_some_and(is_recent) && !self.abstaining.contains(&voter.node)
    }

    fn member(&self, id: NodeId) -> Option<&Member> {
        let members = &self.overview.as_ref()?.members;
        members.iter().find(|member| member.node == id)
    }

    fn node(&self, id: NodeId, record: &NodeRecord) -> NodeStatus {
        let report = match self.received.get(&id) {
            Some(received) => {
                let about = &received.report.about;
                let lag = self.lag(id, about.applied, received.leader_applied);
                Some(self.report(received.age, about, lag))
            }
            // The responding node knows its own status without a report.
            None if id == self.own.0 => {
                let about = &self.own.1;
                let committed = self.overview.as_ref().map_or(0, |overview| overview.committed);
                let lag = self.lag(id, about.applied, committed);
                Some(self.report(Duration::ZERO, about, lag))
            }
            None => None,
        };
        let member = self.member(id);
        NodeStatus {
            name: record.name.to_string(),
            id: id.0,
            role: self.role(id),
            reachable: member.is_some_and(|member| member.heard.is_some_and(is_recent)),
            vote: match record.vote {
                VoteWish::Automatic => Vote::Automatic,
                VoteWish::Voter => Vote::Voter,
                VoteWish::Learner => Vote::Learner,
            },
            leaving: record.leaving,
            address: match member {
                Some(member) if record.address.is_empty() => member.address.clone(),
                _ => record.address.clone(),
            },
            report,
        }
    }

    fn role(&self, id: NodeId) -> Role {
        match self.member(id).map(|member| member.role) {
            _ if self.leader() == Some(id) => Role::Leader,
            Some(MemberRole::Voter) => Role::Follower,
            Some(MemberRole::Promoting) => Role::Promoting,
            Some(MemberRole::Learner) => Role::Learner,
            // Without a leader, a node knows only its own status.
            None if id == self.own.0 && self.leadership.role == raft::Role::Learner => Role::Learner,
            None if id == self.own.0 => Role::Follower,
            None => Role::Unknown,
        }
    }

    fn report(&self, age: Duration, about: &About, lag: u64) -> NodeReport {
        let age_ms = u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
        let then = self.now_ms.saturating_sub(age_ms);
        NodeReport {
            age_ms,
            lag,
            version: about.version.clone(),
            uptime_ms: about.uptime_ms,
            disk_free: about.disk_free,
            disk_total: about.disk_total,
            // Both are present-day timestamps, so they fit in an `i64`.
            clock_offset_ms: i64::try_from(about.clock_ms).unwrap_or(i64::MAX)
                - i64::try_from(then).unwrap_or(i64::MAX),
            s3_address: about.s3_address.clone(),
            settings_revision: about.settings_revision,
            drift: about.drift.iter().map(difference).collect(),
            awaiting_restart: about.awaiting_restart.clone(),
            keys_locked: about.keys_locked,
        }
    }

    /// Replication lag in entries: the larger of the committed entries that the node lacks now, and how far its
    /// reported `applied` index was behind `then`.
    fn lag(&self, id: NodeId, applied: u64, then: u64) -> u64 {
        let committed = self.overview.as_ref().map_or(0, |overview| overview.committed);
        let matched = self.member(id).and_then(|member| member.matched);
        let lacks = committed.saturating_sub(matched.unwrap_or_default());
        lacks.max(then.saturating_sub(applied))
    }

    fn problems(&self, nodes: &[NodeStatus]) -> Vec<Problem> {
        let mut found = Vec::new();
        let mut cluster = |what: String| found.push(Problem { node: None, what });
        if self.leader().is_none() {
            // Without an overview, this node may be the only one that is cut off.
            let scope = if self.overview.is_some() {
                ""
            } else {
                " on this node; ask another node too"
            };
            cluster(format!(
                "no leader with a majority: writes are unavailable and reads are blocked{scope}"
            ));
        }
        if self.incidents > 0 {
            cluster(format!(
                "{} invariant violations were recorded, which indicates a bug in Holdfast; see `holdfast admin \
                 cluster incidents`",
                self.incidents
            ));
        }
        self.stuck_garbage().into_iter().for_each(cluster);
        for node in nodes {
            let told = self.of_node(node, median_clock(nodes)).into_iter();
            found.extend(told.map(|what| Problem {
                node: Some(node.name.clone()),
                what,
            }));
        }
        found
    }

    fn of_node(&self, node: &NodeStatus, median_clock: Option<i64>) -> Vec<String> {
        let mut found = Vec::new();
        // Without a leader every node looks unreachable, and that is already reported.
        if self.overview.is_some() && !node.reachable {
            let heard = self.member(NodeId(node.id)).and_then(|member| member.heard);
            found.push(match heard {
                Some(age) => format!("unreachable from the leader for {} s", age.as_secs()),
                None => "unreachable from the leader".to_owned(),
            });
            return found;
        }
        let is_new = |report: &&NodeReport| is_recent(Duration::from_millis(report.age_ms));
        let Some(report) = node.report.as_ref().filter(is_new) else {
            if self.overview.is_some() {
                found.push(
                    "reachable but not reporting its status: it is starting, or its jobs are stuck"
                        .to_owned(),
                );
            }
            return found;
        };
        let offset = report.clock_offset_ms.saturating_sub(median_clock.unwrap_or(0));
        if u128::from(offset.unsigned_abs()) > TOLERANCE.as_millis() {
            let others = if median_clock.is_some() {
                "other nodes'"
            } else {
                "queried node's"
            };
            let sign = if offset < 0 { "-" } else { "" };
            found.push(format!(
                "its clock differs from the {others} by {sign}{}",
                span(offset.unsigned_abs())
            ));
        }
        if report.disk_free < LOW_DISK.min(report.disk_total / 4) {
            found.push(format!(
                "its data directory has {} MiB left",
                report.disk_free >> 20
            ));
        }
        if node.leaving {
            found.push("its removal has not finished; if this lasts, see the leader's log".to_owned());
        }
        if report.keys_locked > 0 {
            found.push(format!(
                "it lacks the master key of {} buckets",
                report.keys_locked
            ));
        }
        if !report.drift.is_empty() {
            found.push(format!(
                "its configuration file differs from the cluster settings: {}; update the file and reload, or if \
                 the file is right, run `holdfast admin cluster settings edit`",
                listed(report.drift.iter().map(|difference| difference.key.as_str()))
            ));
        }
        if !report.awaiting_restart.is_empty() {
            let keys = report.awaiting_restart.iter().map(String::as_str);
            found.push(format!(
                "it needs a restart to apply these settings: {}",
                listed(keys)
            ));
        }
        let unusable = self.unusable_from(NodeId(node.id));
        if !unusable.is_empty() {
            let names = unusable.iter().map(String::as_str);
            found.push(format!("it cannot use these backends: {}", listed(names)));
        }
        if let Some(about) = self.about(NodeId(node.id)) {
            found.extend(about.problems.iter().cloned());
        }
        found
    }

    pub(crate) fn about(&self, node: NodeId) -> Option<&About> {
        if node == self.own.0 {
            return Some(&self.own.1);
        }
        self.received.get(&node).map(|received| &received.report.about)
    }

    /// Deletes that keep failing leave data that the provider bills.
    fn stuck_garbage(&self) -> Vec<String> {
        let leader = self.leader().and_then(|leader| self.about(leader));
        let jobs = leader.iter().flat_map(|about| &about.jobs);
        let stuck = jobs.filter(|job| job.job == JobId::Collect.name()).filter_map(|job| {
            let (_, row) = self.backends.iter().find(|(id, _)| Some(id.0) == job.backend)?;
            let why = job.failing.as_ref().filter(|_| row.state != BackendState::Removed)?;
            Some(format!(
                "garbage on backend {} cannot be deleted; check the bucket's Object Lock retention, the key's \
                 permissions and the monthly budget. The last pass {why}",
                row.name
            ))
        });
        stuck.collect()
    }

    fn unusable_from(&self, node: NodeId) -> Vec<String> {
        let Some(received) = self.received.get(&node) else {
            return Vec::new();
        };
        let in_use = self
            .backends
            .iter()
            .filter(|(_, row)| row.state != BackendState::Removed);
        in_use
            .filter(|(id, _)| !received.report.can_use(*id))
            .map(|(_, row)| row.name.to_string())
            .collect()
    }
}

/// The median clock offset. It takes three clocks to tell which one is wrong.
fn median_clock(nodes: &[NodeStatus]) -> Option<i64> {
    let mut offsets: Vec<_> = nodes
        .iter()
        .filter_map(|node| Some(node.report.as_ref()?.clock_offset_ms))
        .collect();
    offsets.sort_unstable();
    (offsets.len() >= 3).then(|| offsets[offsets.len() / 2])
}

fn difference(drift: &Drift) -> Difference {
    Difference {
        key: drift.key.clone(),
        before: drift.cluster.clone(),
        after: drift.file.clone(),
    }
}

/// The first few, and how many more.
fn listed<'a>(names: impl Iterator<Item = &'a str>) -> String {
    const NAMED: usize = 5;
    let names: Vec<_> = names.collect();
    match names.split_at_checked(NAMED) {
        Some((first, rest)) if !rest.is_empty() => format!("{} and {} more", first.join(", "), rest.len()),
        _ => names.join(", "),
    }
}
