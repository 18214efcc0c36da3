//! Backend health monitor: probes failed backends, takes other nodes' reports into account, and forwards provider
//! clock readings. Runs on every node and sends no requests to a backend with no sign of failure.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use raft::{Overview, Report};
use raft_machine::queries;
use raft_types::{BackendId, SessionId};

use super::per_backend::PerBackend;
use super::runner::{Job, Scope, Turn};
use super::{JobError, Shared};
use crate::jobs::next_tick;
use crate::node_report::NodeReport;

/// How often circuits are asked whether a probe is due: small beside the jitter of the default timeout.
const PROBE_INTERVAL: Duration = Duration::from_millis(250);

/// How often the leader is asked for the reports of the others, which come twice a second.
const HINT_INTERVAL: Duration = Duration::from_secs(1);

/// An older report is that of a node which has gone, and says nothing of the present.
const HINT_KEPT: Duration = Duration::from_secs(10);

/// A node that has not responded to the leader for this long is silent.
const SILENT_AFTER: Duration = Duration::from_secs(3);

/// Probes the backends whose circuit is open.
#[derive(Default)]
pub(super) struct ProbeBackends(PerBackend);

impl Job for ProbeBackends {
    const SCOPE: Scope = Scope::EveryNode("probe");

    async fn wait(&mut self, _: &Shared) {
        next_tick(PROBE_INTERVAL).await;
    }

    async fn step(&mut self, Turn { shared, .. }: &mut Turn) -> Result<(), JobError> {
        shared
            .metadata
            .handle()
            .set_backend_clocks(&shared.backends.clocks());
        for attached in shared.backends.all() {
            self.0
                .start(attached.id, async move { attached.probe_if_due().await });
        }
        Ok(())
    }
}

/// Learns which nodes are silent, which backends fail for the others, how full their disks are, and whether they have
/// clients.
#[derive(Default)]
pub(super) struct FollowHints(Option<Overview>);

impl Job for FollowHints {
    const SCOPE: Scope = Scope::EveryNode("hints");

    /// Fetches the reports here, so that an unresponsive leader does not delay shutdown.
    async fn wait(&mut self, shared: &Shared) {
        next_tick(HINT_INTERVAL).await;
        self.0 = shared.metadata.handle().overview().await.ok();
    }

    async fn step(&mut self, Turn { shared, .. }: &mut Turn) -> Result<(), JobError> {
        if let Some(overview) = self.0.take() {
            follow_silence(shared, &overview)?;
            let reports = overview.reports;
            let recent = reports.iter().filter(|report| report.age < HINT_KEPT);
            let nodes: Vec<_> = recent
                .map(|report| NodeReport::decode(report.content.clone()).about)
                .collect();
            let mut hints = failing_elsewhere(reports, shared.metadata.session().id());
            hints.extend(shared.backends.long_silent(Instant::now()));
            shared.backends.take_hints(&hints);
            shared.follow_load(&nodes)?;
        }
        Ok(())
    }
}

fn follow_silence(shared: &Shared, overview: &Overview) -> Result<(), JobError> {
    let view = shared.metadata.local();
    let mut silent = BTreeSet::new();
    for member in &overview.members {
        // A new leader has had no response at all from a frozen predecessor.
        if member.heard.is_none_or(|heard| heard >= SILENT_AFTER)
            && let Some(record) = queries::node(&view, member.node)?
        {
            silent.insert(record.name);
        }
    }
    shared.backends.set_silent_nodes(&silent, Instant::now());
    Ok(())
}

fn failing_elsewhere(reports: Vec<Report>, own: SessionId) -> BTreeSet<BackendId> {
    reports
        .into_iter()
        .filter(|report| report.session != own && report.age < HINT_KEPT)
        .flat_map(|report| NodeReport::decode(report.content).failing)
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
        let reports = vec![
            report(1, Duration::ZERO),
            report(2, Duration::ZERO),
            report(3, HINT_KEPT),
        ];
        assert_eq!(
            failing_elsewhere(reports, SessionId(1)),
            BTreeSet::from([BackendId(2)])
        );
    }
}
