//! Backend health monitor: probes failed backends, takes other nodes' reports into account, and forwards provider
//! clock readings. Runs on every node and sends no requests to a backend with no sign of failure.

use std::collections::BTreeSet;
use std::time::Duration;

use raft::Report;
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

/// Learns which backends fail for other nodes, how full their disks are, and whether they have clients.
#[derive(Default)]
pub(super) struct FollowHints(Option<Vec<Report>>);

impl Job for FollowHints {
    const SCOPE: Scope = Scope::EveryNode("hints");

    /// Fetches the reports here, so that an unresponsive leader does not delay shutdown.
    async fn wait(&mut self, shared: &Shared) {
        next_tick(HINT_INTERVAL).await;
        self.0 = shared
            .metadata
            .handle()
            .overview()
            .await
            .ok()
            .map(|overview| overview.reports);
    }

    async fn step(&mut self, Turn { shared, .. }: &mut Turn) -> Result<(), JobError> {
        if let Some(reports) = self.0.take() {
            let recent = reports.iter().filter(|report| report.age < HINT_KEPT);
            let nodes: Vec<_> = recent
                .map(|report| NodeReport::decode(report.content.clone()).about)
                .collect();
            shared
                .backends
                .take_hints(&failing_elsewhere(reports, shared.metadata.session().id()));
            shared.follow_load(&nodes)?;
        }
        Ok(())
    }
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
