//! Backend health monitor: probes failed backends, takes other nodes' reports into account, and forwards provider
//! clock readings. Runs on every node and sends no requests without a sign of failure or of a wrong clock.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use node_common::findings::Code;
use raft::{Member, Overview, Report};
use raft_machine::queries;
use raft_types::{BackendId, NodeId, SessionId};

use crate::jobs::clocks::provider_clocks::ProviderClocks;
use crate::jobs::next_tick;
use crate::jobs::scheduling::per_backend::PerBackend;
use crate::jobs::scheduling::runner::{Job, JobContext, Scope};
use crate::jobs::{AfterRecovery, JobError, Shared};
use crate::node_report::NodeReport;
use crate::replicas::Backends;

/// How often circuits are asked whether a probe is due: small beside the jitter of the default timeout.
const PROBE_INTERVAL: Duration = Duration::from_millis(250);

/// How often the leader is asked for the reports of the others, which come twice a second.
const HINT_INTERVAL: Duration = Duration::from_secs(1);

/// An older report is that of a node which has gone, and says nothing of the present.
const HINT_KEPT: Duration = Duration::from_secs(10);

/// A node that has not responded to the leader for this long is silent.
const SILENT_AFTER: Duration = Duration::from_secs(3);

/// Probes the backends whose circuit is open or whose key is in doubt, and reports slow and refusing providers.
#[derive(Default)]
pub(crate) struct ProbeBackends {
    probes: PerBackend,
    clocks: ProviderClocks,
    /// The attached backends that were unusable at the last step.
    failing: BTreeSet<BackendId>,
}

impl ProbeBackends {
    /// Both lines are warnings, so that a log that shows an outage also shows its end.
    fn log_changes(&mut self, backends: &Backends) {
        let failing = BTreeSet::from_iter(backends.failing());
        let changed = failing.symmetric_difference(&self.failing);
        for attached in changed.filter_map(|id| backends.get(*id)) {
            let backend = attached.backend.name();
            if failing.contains(&attached.id) {
                tracing::warn!(%backend, "backend is failing");
            } else {
                tracing::warn!(%backend, "backend is usable again");
            }
        }
        self.failing = failing;
    }
}

impl Job for ProbeBackends {
    const SCOPE: Scope = Scope::EveryNode("probe");
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Harmless;

    async fn wait(&mut self, _: &Shared) {
        next_tick(PROBE_INTERVAL).await;
    }

    async fn step(&mut self, JobContext { shared, .. }: &mut JobContext) -> Result<(), JobError> {
        self.clocks.step(shared);
        self.log_changes(&shared.backends);
        for attached in shared.backends.all() {
            let backends = Arc::clone(&shared.backends);
            self.probes
                .start(attached.id, async move { backends.probe(&attached).await });
        }
        shared
            .local_status
            .set_finding(Code::ProviderFailing, shared.backends.provider_problem());
        Ok(())
    }
}

/// Learns which nodes are silent, which backends fail for the others, how full their disks are, and whether they have
/// clients.
#[derive(Default)]
pub(crate) struct FollowHints {
    overview: Option<Overview>,
    silence: SilenceDetector,
    /// The backends that each session could use at the last step. A node that returns adds its disks.
    usable: BTreeSet<(SessionId, BackendId)>,
}

impl Job for FollowHints {
    const SCOPE: Scope = Scope::EveryNode("hints");
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Harmless;

    /// Fetches the reports here, so that an unresponsive leader does not delay shutdown.
    async fn wait(&mut self, shared: &Shared) {
        next_tick(HINT_INTERVAL).await;
        self.overview = shared.metadata.handle().overview().await.ok();
    }

    async fn step(&mut self, JobContext { shared, .. }: &mut JobContext) -> Result<(), JobError> {
        if let Some(overview) = self.overview.take() {
            let silent = self.silence.observe(&overview.members, raft_time::monotonic());
            mark_silent(shared, &silent)?;
            let reports = overview.reports;
            let usable = usable_backends(&reports);
            let returned: BTreeSet<BackendId> = usable.difference(&self.usable).map(|(_, id)| *id).collect();
            self.usable = usable;
            for id in returned {
                shared.backends.probe_returned(id);
                probe_returned_provider(shared, id)?;
            }
            let recent = reports.iter().filter(|report| report.age < HINT_KEPT);
            let nodes: Vec<_> = recent
                .map(|report| NodeReport::decode(report.content.clone()).about)
                .collect();
            let mut hints = failing_elsewhere(&reports, shared.metadata.session().id());
            hints.extend(shared.backends.long_silent(raft_time::monotonic()));
            shared.backends.take_hints(&hints);
            shared.follow_load(&nodes)?;
            shared.follow_demands(&reports)?;
        }
        Ok(())
    }
}

#[derive(Default)]
struct SilenceDetector {
    /// When each member was first seen without any response, as after an election or a join.
    unheard_since: BTreeMap<NodeId, Instant>,
}

impl SilenceDetector {
    /// Returns the silent members.
    fn observe(&mut self, members: &[Member], now: Instant) -> Vec<NodeId> {
        let before = std::mem::take(&mut self.unheard_since);
        let mut silent = Vec::new();
        for member in members {
            let silence = member.heard.unwrap_or_else(|| {
                let since = before.get(&member.node).copied().unwrap_or(now);
                self.unheard_since.insert(member.node, since);
                now - since
            });
            if silence >= SILENT_AFTER {
                silent.push(member.node);
            }
        }
        silent
    }
}

/// Another node has begun to use a provider, so this node need not wait out its own backoff.
fn probe_returned_provider(shared: &Shared, id: BackendId) -> Result<(), JobError> {
    let policy = shared.backends.policy();
    if let Some(row) = queries::backend(&shared.metadata.local(), id)?
        && policy.providers().any(|name| *name == row.name)
        && !shared.backends.is_usable(id)
    {
        shared.backends.probe_now(&row.name);
    }
    Ok(())
}

fn mark_silent(shared: &Shared, nodes: &[NodeId]) -> Result<(), JobError> {
    let view = shared.metadata.local();
    let mut names = BTreeSet::new();
    for &node in nodes {
        names.extend(queries::node(&view, node)?.map(|record| record.name));
    }
    shared.backends.set_silent_nodes(&names, raft_time::monotonic());
    Ok(())
}

fn usable_backends(reports: &[Report]) -> BTreeSet<(SessionId, BackendId)> {
    let mut usable = BTreeSet::new();
    for report in reports.iter().filter(|report| report.age < SILENT_AFTER) {
        let content = NodeReport::decode(report.content.clone());
        let backends = content.identified.iter().filter(|id| content.can_use(**id));
        usable.extend(backends.map(|id| (report.session, *id)));
    }
    usable
}

fn failing_elsewhere(reports: &[Report], own: SessionId) -> BTreeSet<BackendId> {
    reports
        .iter()
        .filter(|report| report.session != own && report.age < HINT_KEPT)
        .flat_map(|report| NodeReport::decode(report.content.clone()).failing)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_recent_reports_of_other_sessions_are_hints() {
        let report = |number: u32, age| {
            let said = NodeReport {
                failing: vec![BackendId(number)],
                ..NodeReport::default()
            };
            Report {
                session: SessionId(number.into()),
                content: said.encode(),
                age,
                leader_applied: 0,
            }
        };
        let reports = [
            report(1, Duration::ZERO),
            report(2, Duration::ZERO),
            report(3, HINT_KEPT),
        ];
        assert_eq!(
            failing_elsewhere(&reports, SessionId(1)),
            BTreeSet::from([BackendId(2)])
        );
    }

    #[test]
    fn a_node_without_any_response_is_not_silent_at_once() {
        let member = |node, heard| Member {
            node: NodeId(node),
            name: String::new(),
            address: String::new(),
            role: raft::MemberRole::Voter,
            matched: None,
            heard,
        };
        let members = [
            member(1, Some(Duration::ZERO)),
            member(2, Some(SILENT_AFTER)),
            member(3, None),
        ];
        let mut detector = SilenceDetector::default();
        let start = Instant::now();
        assert_eq!(detector.observe(&members, start), [NodeId(2)]);
        assert_eq!(
            detector.observe(&members, start + SILENT_AFTER),
            [NodeId(2), NodeId(3)]
        );
    }
}
