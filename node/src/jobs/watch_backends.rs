//! Backend health monitor: probes failed backends, takes other nodes' reports into account, and forwards provider
//! clock readings. Runs on every node and sends no requests to a backend with no sign of failure.

use std::collections::BTreeSet;
use std::time::Duration;

use raft::Report;
use raft_types::{BackendId, SessionId};
use tokio::sync::watch;

use super::per_backend::PerBackend;
use super::{Shared, next_turn};
use crate::node_report::NodeReport;

/// How often circuits are asked whether a probe is due: small beside the jitter of the default timeout.
const PROBE_INTERVAL: Duration = Duration::from_millis(100);

/// How often the leader is asked for the reports of the others, which come twice a second.
const HINT_INTERVAL: Duration = Duration::from_secs(1);

/// An older report is that of a node which has gone, and says nothing of the present.
const HINT_KEPT: Duration = Duration::from_secs(10);

pub(super) async fn run(shared: Shared, mut stopped: watch::Receiver<bool>) {
    // Side by side, so that a leader which does not answer delays no probe.
    tokio::select! {
        () = probe(&shared, &mut stopped) => {}
        () = follow_hints(&shared) => {}
    }
}

async fn probe(shared: &Shared, stopped: &mut watch::Receiver<bool>) {
    let mut probes = PerBackend::default();
    while next_turn(stopped, PROBE_INTERVAL).await {
        shared
            .metadata
            .handle()
            .set_backend_clocks(&shared.backends.clocks());
        for attached in shared.backends.all() {
            probes.start(attached.id, async move { attached.probe_if_due().await });
        }
    }
}

async fn follow_hints(shared: &Shared) {
    loop {
        tokio::time::sleep(HINT_INTERVAL).await;
        // Without a leader each node goes by what it sees itself.
        if let Ok(overview) = shared.metadata.handle().overview().await {
            let failing = failing_elsewhere(overview.reports, shared.metadata.session().id());
            shared.backends.take_hints(&failing);
        }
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
