//! `status`: cluster health, node status and open problems.

mod alerts;
mod consequences;
pub(crate) mod health;
mod idle_providers;
mod monitor;

use std::collections::BTreeMap;
use std::time::Duration;

use api_admin::proto::{
    Assessment, ClusterStatus, Difference, Health, NodeReport, NodeStatus, Role, StatusFinding, Vote,
};
use consequences::{
    name_disks_of_unreachable_nodes, omit_disks_of_unreachable_nodes, omit_explained_refusals,
};
use health::Findings;
use idle_providers::IDLE_AFTER;
use node_cluster::backup::position::Position;
use node_common::findings::{Code, Finding};
use node_common::human::{bytes, span};
use node_storage::jobs::JobId;
use node_storage::node_report::{About, Drift};
use node_storage::replicas::markers::ConflictState;
use raft::{Leadership, Member, MemberRole, Overview, TOLERANCE, View};
use raft_machine::queries;
use raft_time::{Clock, SystemClock};
use raft_types::records::{BackendRecord, BackendState, Identity, NodeRecord, VoteWish};
use raft_types::{BackendId, NodeId};

use crate::base::administrator::Administrator;
use crate::base::census::Caller;
use crate::base::error::Error;
use crate::base::service::{AdminService, ReceivedReport, by_node, is_recent};

/// Free space below which `status` warns, or a quarter of a small disk. The log grows while a node is down.
const LOW_DISK: u64 = 1 << 30;

/// The rows that many checks build on.
pub(crate) struct Tables {
    pub(crate) nodes: Result<Vec<(NodeId, NodeRecord)>, Error>,
    pub(crate) backends: Result<Vec<(BackendId, BackendRecord)>, Error>,
}

impl Tables {
    pub(crate) fn read(view: &View) -> Self {
        Self {
            nodes: queries::nodes(view).map_err(Error::from),
            backends: queries::backends(view).map_err(Error::from),
        }
    }
}

/// The result of all checks.
pub(crate) struct Assessed {
    pub(crate) status: ClusterStatus,
    pub(crate) health: Health,
    has_unreachable_blobs: bool,
    refused_after_upgrade: Vec<String>,
}

impl Administrator {
    /// The status of a halted node. It has findings, but no figures.
    pub(crate) fn halted_status(&self) -> Option<(ClusterStatus, Health)> {
        let (mut status, findings) = self.halted.lock().clone()?;
        let mut assessment = assessment(findings);
        assessment.leader.clone_from(&status.leader);
        status.problems = assessment.problems();
        let health = Health {
            assessment: Some(assessment),
            ..Health::default()
        };
        Some((status, health))
    }
}

impl AdminService {
    pub(crate) async fn status(&self) -> ClusterStatus {
        self.assess().await.0
    }

    /// The status and the health, for an operator: outdated cached results are refreshed first.
    pub async fn assess(&self) -> (ClusterStatus, Health) {
        self.assess_for(Caller::Operator).await
    }

    /// The one list of problems, for the CLI, the console and the metrics.
    pub(crate) async fn assess_for(&self, caller: Caller) -> (ClusterStatus, Health) {
        let assessed = Box::pin(self.assess_with(caller, Tables::read)).await;
        (assessed.status, assessed.health)
    }

    /// Whether blobs would be unreadable even within every budget, which `unreadable_blobs` does not show.
    pub(crate) async fn has_unreachable_blobs(&self) -> bool {
        let assessed = Box::pin(self.assess_with(Caller::Operator, Tables::read)).await;
        assessed.has_unreachable_blobs
    }

    /// The refusals of writes that finalizing the upgrade would add, each as a sentence.
    pub(crate) async fn writes_refused_after_upgrade(&self) -> Vec<String> {
        let assessed = Box::pin(self.assess_with(Caller::Monitor, Tables::read)).await;
        assessed.refused_after_upgrade
    }

    pub(crate) async fn assess_with(&self, caller: Caller, read: fn(&View) -> Tables) -> Assessed {
        // Comes first, because reports would grow stale while a disk spins up.
        let disks = async {
            match caller {
                Caller::Operator => Box::pin(self.probe_disks()).await,
                Caller::Monitor => Vec::new(),
            }
        };
        let (disks, providers) = tokio::join!(disks, Box::pin(self.check_providers(caller, IDLE_AFTER)));
        let probed = disks.into_iter().chain(providers);
        let (failed_probes, unprobed): (Vec<_>, Vec<_>) =
            probed.partition(|finding| finding.code.is_problem());
        let (overview, legacy_objects, census) = tokio::join!(
            self.settled_overview(),
            Box::pin(self.legacy_object_problems(caller)),
            self.census.get(&self.metadata)
        );
        let changed_since_kit = self.changed_since_kit().await;
        let leadership = self.metadata.leadership();
        let view = self.metadata.local();
        let own = self
            .local_status
            .describe(self.metadata.applied_index(), self.keys.locked());
        let tables = read(&view);
        let mut unchecked = Vec::new();
        let nodes = checked("nodes", tables.nodes, &mut unchecked);
        let backends = checked("backends", tables.backends, &mut unchecked);
        let has_tables = unchecked.is_empty();
        let identity = checked(
            "feature level",
            queries::identity(&view).map_err(Error::from),
            &mut unchecked,
        );
        let incidents = queries::counters(&view).map(|counters| counters.incidents);
        let reports = overview.as_ref().map_or(&[][..], |overview| &overview.reports);
        let ids = nodes.iter().map(|(id, _)| *id);
        let handle = self.metadata.handle();
        let facts = Facts {
            // Its feature level may have been raised since this node has started.
            identity: identity.as_ref().unwrap_or(&self.identity),
            leadership,
            own: (self.agreement.node, own),
            received: by_node(&nodes, reports),
            cut_off: ids.clone().filter(|id| handle.is_cut_off(*id)).collect(),
            failed_probes,
            probe_errors: ids
                .clone()
                .filter_map(|id| Some((id, handle.probe_error(id)?)))
                .collect(),
            abstaining: ids.filter(|id| handle.abstains(*id)).collect(),
            local_members: handle.local_members(),
            overview,
            nodes,
            backends,
            incidents: checked("incidents", incidents.map_err(Error::from), &mut unchecked),
            now_ms: SystemClock.now().0,
        };
        let mut status = facts.status();
        let mut found = Box::pin(self.causes(&facts)).await;
        found.extend(unchecked);
        found.extend(unprobed);
        if facts.nodes.is_empty() {
            // This node still knows itself, and whether there is a leader.
            status.answered_by = self.metadata.handle().identity().name.to_string();
            status.leader = facts.leader().map(|id| format!("with id {}", id.0));
            let own = facts.own.1.findings().into_iter();
            found.extend(own.map(|finding| finding.on_node(&status.answered_by)));
        }
        found.extend(facts.findings(&status.nodes));
        for probe in &facts.failed_probes {
            let is_same = |other: &Finding| {
                other.code == probe.code && other.node == probe.node && other.concerns(&probe.subject)
            };
            if !found.iter().any(is_same) {
                found.push(probe.clone());
            }
        }
        found.extend(self.stored_problems(&view, &facts));
        found.extend(legacy_objects);
        let last_backup = checked("last backup", last_backup_ms(&view), &mut found);
        status.backup_age_ms = last_backup.map(|written| facts.now_ms.saturating_sub(written));

        let census = census.map_err(Error::from);
        let census = census.as_ref().map(Option::as_ref).map_err(Error::clone);
        let mut findings = if has_tables {
            Findings::of(self, &view, &facts, census, changed_since_kit)
        } else {
            Findings::without_tables(self, &view, &facts, changed_since_kit)
        };
        found.append(&mut findings.list);
        omit_disks_of_unreachable_nodes(&mut found, &self.backends.policy().backends);
        name_disks_of_unreachable_nodes(&mut found, &self.backends.policy().backends);
        omit_explained_refusals(&mut found);
        found.sort_by_key(|finding| (finding.code.severity(), finding.code));

        let mut assessment = assessment(found);
        assessment.leader.clone_from(&status.leader);
        if let Some((size, redundancy)) = findings.fits.take() {
            assessment.fits_bytes = Some(size);
            assessment
                .summary
                .push(format!("about {} more fits, with {redundancy}", bytes(size)));
        }
        assessment
            .summary
            .push(findings.protection().summary(status.backup_age_ms));
        if findings.has_plaintext {
            let line =
                "older objects are still unencrypted; `holdfast admin keys encrypt-existing` converts them";
            assessment.summary.push(line.to_owned());
        }
        findings.certainty.add_to(&mut assessment);
        status.problems = assessment.problems();
        findings.health.assessment = Some(assessment);
        Assessed {
            status,
            health: findings.health,
            has_unreachable_blobs: findings.has_unreachable_blobs,
            refused_after_upgrade: findings.refused_after_upgrade,
        }
    }

    /// The problems that the metadata shows without any node's report.
    fn stored_problems(&self, view: &View, facts: &Facts<'_>) -> Vec<Finding> {
        let policy = self.backends.policy();
        let now = self.metadata.agreed_now();
        let checks = [
            ("backend markers", conflict(view).map(Vec::from_iter)),
            ("losses", crate::handlers::losses::problems(view)),
            ("paused jobs", crate::handlers::jobs::problems(view)),
            ("held jobs", self.hold_problem(view).map(Vec::from_iter)),
            (
                "waiting deletions",
                self.deletion_wait_note(view).map(Vec::from_iter),
            ),
            (
                "rebuild",
                crate::handlers::rebuild::problem(view).map(Vec::from_iter),
            ),
            ("budgets", crate::handlers::usage::problems(view, &policy, now.0)),
            (
                "replication",
                crate::handlers::replication::problems(&self.gateway, view).map(Vec::from_iter),
            ),
            ("secrets", self.exposure_problems()),
        ];
        let mut found = Vec::from_iter(crate::handlers::placement::problems(&facts.backends));
        found.extend(crate::handlers::losses::too_few_backends(
            &facts.backends,
            policy.replication.factor,
        ));
        for (name, outcome) in checks {
            found.extend(outcome.unwrap_or_else(|error| vec![failed_check(name, &error)]));
        }
        found
    }

    /// The nodes report the inventory's other problems themselves.
    fn exposure_problems(&self) -> Result<Vec<Finding>, Error> {
        let entries = self.exposed_secrets()?.into_iter();
        let problems = entries
            .filter_map(|entry| Some(Finding::new(Code::SecretExposed, entry.problem?).about(&entry.name)));
        Ok(problems.collect())
    }

    /// The problems of consensus and links, and those of the nodes that send no reports.
    async fn causes(&self, facts: &Facts<'_>) -> Vec<Finding> {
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
        causes
    }
}

fn failed_check(name: &str, error: &dyn std::error::Error) -> Finding {
    let what = format!(
        "the check of the {name} failed, so its result is unknown: {}; ask another node too",
        node_common::chain(error)
    );
    Finding::new(Code::CheckFailed, what).about(name)
}

/// The result of a check. A failure is added to `found`, and gives the default.
fn checked<T: Default>(name: &str, outcome: Result<T, Error>, found: &mut Vec<Finding>) -> T {
    outcome.unwrap_or_else(|error| {
        found.push(failed_check(name, &error));
        T::default()
    })
}

fn conflict(view: &View) -> Result<Option<Finding>, Error> {
    let problem = ConflictState::read(view)?.problem();
    Ok(problem.map(|what| Finding::new(Code::MetadataConflict, what)))
}

/// When the newest backup was written, whether manual or automatic.
fn last_backup_ms(view: &View) -> Result<Option<u64>, Error> {
    let manual = queries::backups(view)?.completed.map(|mark| mark.at.0);
    let automatic = Position::read(view)?.newest_ms();
    Ok(manual.max((automatic > 0).then_some(automatic)))
}

pub(crate) fn assessment(findings: Vec<Finding>) -> Assessment {
    let mut assessment = Assessment::default();
    for finding in findings {
        let message = StatusFinding {
            code: finding.code.name().to_owned(),
            severity: finding.code.severity().name().to_owned(),
            remedy: finding.code.remedy().to_owned(),
            node: finding.node,
            subject: finding.subject,
            backends: finding.backends,
            what: finding.what,
        };
        assessment.findings.push(message);
    }
    assessment
}

/// The inputs of a status report.
pub(crate) struct Facts<'a> {
    pub(crate) identity: &'a Identity,
    pub(crate) leadership: Leadership,
    /// The responding node and its status.
    pub(crate) own: (NodeId, About),
    /// `None` if no leader responds.
    pub(crate) overview: Option<Overview>,
    /// The members as the responding node sees them. Used without an overview.
    pub(crate) local_members: Vec<Member>,
    /// The node reports that the leader has received.
    pub(crate) received: BTreeMap<NodeId, ReceivedReport>,
    /// The running nodes that another node cannot connect to.
    pub(crate) cut_off: Vec<NodeId>,
    /// The disks that have just failed a write probe, and the providers that have failed an idle check.
    pub(crate) failed_probes: Vec<Finding>,
    /// Why the responding node cannot reach these peers.
    pub(crate) probe_errors: BTreeMap<NodeId, String>,
    /// The nodes that would not vote in an election now.
    pub(crate) abstaining: Vec<NodeId>,
    pub(crate) nodes: Vec<(NodeId, NodeRecord)>,
    pub(crate) backends: Vec<(BackendId, BackendRecord)>,
    pub(crate) incidents: u32,
    /// The wall clock of the responding node.
    pub(crate) now_ms: u64,
}

impl Facts<'_> {
    /// The status without its problems.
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
            problems: Vec::new(),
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
        let overview = self.overview.as_ref();
        let members = overview.map_or(&self.local_members, |overview| &overview.members);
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
        let vote = match record.vote {
            VoteWish::Automatic => Vote::Automatic,
            VoteWish::Voter => Vote::Voter,
            VoteWish::Learner => Vote::Learner,
        };
        NodeStatus {
            name: record.name.to_string(),
            id: id.0,
            role: self.role(id).into(),
            reachable: member.is_some_and(|member| member.heard.is_some_and(is_recent)),
            vote: vote.into(),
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
            // A node that is joining is not in its own membership yet.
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
            cache: about.cache.as_ref().map(|cache| api_admin::proto::NodeCache {
                setting: cache.setting.clone(),
                memory_bytes: cache.memory_bytes,
                disk_bytes: cache.disk_bytes,
            }),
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

    pub(crate) fn findings(&self, nodes: &[NodeStatus]) -> Vec<Finding> {
        let mut found = Vec::new();
        if self.leader().is_none() {
            // Without an overview, this node may be the only one that is cut off.
            let scope = if self.overview.is_some() {
                ""
            } else {
                " on this node; ask another node too"
            };
            let what = format!(
                "no leader with a majority: writes are unavailable and reads are blocked{scope}. Start or reconnect a \
                 majority of the voters; only if they are lost for good, stop this node and run `holdfast recover`"
            );
            found.push(Finding::new(Code::NoLeader, what));
        }
        if self.incidents > 0 {
            let what = format!(
                "{} invariant violations were recorded, which indicates a bug in Holdfast; see `holdfast admin \
                 cluster incidents`",
                self.incidents
            );
            found.push(Finding::new(Code::InvariantViolated, what));
        }
        found.extend(self.stuck_garbage());
        for node in nodes {
            let told = self.of_node(node, median_clock(nodes)).into_iter();
            found.extend(told.map(|finding| finding.on_node(&node.name)));
        }
        found
    }

    fn unreachable(&self, node: &NodeStatus) -> Finding {
        let id = NodeId(node.id);
        let heard = self.member(id).and_then(|member| member.heard);
        let time = heard.map(|age| format!(" for {} s", age.as_secs()));
        let error = self
            .probe_errors
            .get(&id)
            .map(|error| format!(" (from the queried node: {error})"));
        // Invitations need managed settings.
        let how = if self.own.1.is_managed {
            format!(
                "with `holdfast admin cluster nodes invite --replace {}`",
                node.name
            )
        } else {
            "under a new name".to_owned()
        };
        let what = format!(
            "unreachable from the leader{}{}; check that it runs and that its peer port {} is open. If it has lost its \
             metadata, rejoin it {how}",
            time.unwrap_or_default(),
            error.unwrap_or_default(),
            node.address
        );
        Finding::new(Code::PeerUnreachable, what)
    }

    fn of_node(&self, node: &NodeStatus, median_clock: Option<i64>) -> Vec<Finding> {
        let mut found = Vec::new();
        // Without an overview, this node may be the one that is cut off, and that is already reported.
        if self.overview.is_some() && !node.reachable {
            found.push(self.unreachable(node));
            return found;
        }
        let is_new = |report: &&NodeReport| is_recent(Duration::from_millis(report.age_ms));
        let Some(report) = node.report.as_ref().filter(is_new) else {
            if self.overview.is_some() {
                let what = "reachable but not reporting its status: it is starting, or its jobs are stuck";
                found.push(Finding::new(Code::NodeSilent, what));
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
            let what = format!(
                "its clock differs from the {others} by {sign}{}",
                span(offset.unsigned_abs())
            );
            found.push(Finding::new(Code::ClockSkew, what));
        }
        if report.disk_free < LOW_DISK.min(report.disk_total / 4) {
            let what = format!("its data directory has {} MiB left", report.disk_free >> 20);
            found.push(Finding::new(Code::DataDirFull, what));
        } else if self
            .about(NodeId(node.id))
            .is_some_and(|about| about.lacks_inodes)
        {
            let what = "its data directory is running out of inodes; see `df -i`, and remove other files from that \
                        file system or enlarge it";
            found.push(Finding::new(Code::DataDirFull, what));
        }
        if node.leaving {
            let what = "its removal has not finished; if this lasts, see the leader's log";
            found.push(Finding::new(Code::NodeLeaving, what));
        }
        if report.keys_locked > 0 {
            let what = format!("it lacks the master key of {} buckets", report.keys_locked);
            found.push(Finding::new(Code::MasterKeyMissing, what));
        }
        if !report.drift.is_empty() {
            let what = format!(
                "its configuration file differs from the cluster settings: {}; update the file and reload, or if \
                 the file is right, run `holdfast admin cluster settings edit`",
                listed(report.drift.iter().map(|difference| difference.key.as_str()))
            );
            found.push(Finding::new(Code::ConfigDrift, what));
        }
        if !report.awaiting_restart.is_empty() {
            let keys = report.awaiting_restart.iter().map(String::as_str);
            let what = format!("it needs a restart to apply these settings: {}", listed(keys));
            found.push(Finding::new(Code::RestartNeeded, what));
        }
        let unusable = self.unusable_from(NodeId(node.id));
        if !unusable.is_empty() {
            let names = unusable.iter().map(String::as_str);
            let what = format!("it cannot use these backends: {}", listed(names));
            found.push(Finding::new(Code::BackendUnusable, what).about_backends(unusable));
        }
        if let Some(about) = self.about(NodeId(node.id)) {
            found.extend(about.findings());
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
    fn stuck_garbage(&self) -> Vec<Finding> {
        let leader = self.leader().and_then(|leader| self.about(leader));
        let jobs = leader.iter().flat_map(|about| &about.jobs);
        let stuck = jobs.filter(|job| job.job == JobId::Collect.name()).filter_map(|job| {
            let (_, row) = self.backends.iter().find(|(id, _)| Some(id.0) == job.backend)?;
            let why = job.failing.as_ref().filter(|_| row.state != BackendState::Removed)?;
            let what = format!(
                "garbage on backend {} cannot be deleted; check the bucket's Object Lock retention, the key's \
                 permissions and the monthly budget. The last pass {why}",
                row.name
            );
            Some(Finding::new(Code::GarbageStuck, what).about(row.name.as_str()))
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
