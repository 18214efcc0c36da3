//! Sends the node report to the leader: read watermark, identified backends and node status.

use std::time::Duration;

use crate::jobs::next_tick;
use crate::jobs::scheduling::runner::{Job, JobContext, Scope};
use crate::jobs::{AfterRecovery, JobError, Shared};
use crate::node_report::{About, NodeReport, with_read_refusals};

/// The longest time between reports. Deletions wait for it.
const INTERVAL: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(crate) struct SendReports {
    logged: Option<raft::ReportError>,
}

impl Job for SendReports {
    const SCOPE: Scope = Scope::EveryNode("report");
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Harmless;

    async fn wait(&mut self, shared: &Shared) {
        tokio::select! {
            biased;
            () = shared.local_status.report_due.notified() => {}
            () = next_tick(INTERVAL.min(shared.times.tick)) => {}
        }
    }

    async fn step(&mut self, JobContext { shared, .. }: &mut JobContext) -> Result<(), JobError> {
        if !shared.metadata.leads() {
            shared.local_status.job_status.clear();
        }
        let own = shared.own_report();
        let reports = shared.metadata.reports().into_iter();
        let serving = reports.filter(|(_, report)| report.serves_as_well_as(&own));
        shared
            .metadata
            .handle()
            .set_serving(serving.map(|(session, _)| session).collect());
        let content = shared.backends.demands.report().encode_after(&own);
        let content = with_read_refusals(&content, &shared.backends.providers_refusing_reads());
        let session = shared.metadata.session().id();
        let failure = shared.metadata.handle().report(session, content).await.err();
        // Log once per cause, because every node fails to report while there is no leader.
        if let Some(error) = failure.as_ref().filter(|_| failure != self.logged) {
            tracing::info!(%error, "failed to send the node report to the leader");
        }
        self.logged = failure;
        Ok(())
    }
}

impl Shared {
    pub(crate) fn own_report(&self) -> NodeReport {
        let attached = self.backends.all();
        let ours = attached.iter().filter(|attached| attached.takes_writes());
        NodeReport {
            horizon: self.metadata.horizon(),
            identified: ours.map(|attached| attached.id).collect(),
            failing: self.backends.failing(),
            about: About {
                activity: self.backends.usage().clients.activity.report(),
                full_backends: self.backends.refusing_as_full().iter().map(|id| id.0).collect(),
                open_circuits: self.backends.open_circuits(),
                master_keys: self.keys.masters.ids(),
                primary_key: self.keys.masters.primary().unwrap_or_default(),
                ..self
                    .local_status
                    .describe(self.metadata.applied_index(), self.keys.locked())
            },
        }
    }
}
