//! Checks this node's certificates, and publishes the status to the metrics and the alerts.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use api_admin::proto::BudgetForecast;
use node_cluster::renewal::RENEW_WITHIN;
use node_common::findings::Code;
use node_common::names;
use node_config::tls::credentials::PeerTls;
use node_server::pki::Authority;
use node_storage::jobs::{BackgroundTask, BackgroundTasks, StepError, next_tick};
use rustls::pki_types::UnixTime;

use super::alerts::{AlertFeed, SendAlerts};
use crate::base::administrator::Administrator;
use crate::base::census::Caller;
use crate::base::service::AdminService;

const LOCAL_INTERVAL: Duration = Duration::from_secs(1);
const CLUSTER_INTERVAL: Duration = Duration::from_secs(15);
/// A renewal that is due for this many seconds has failed several times.
const RENEWAL_GRACE: u64 = 86_400;

impl Administrator {
    /// Starts the tasks that monitor this node and the cluster.
    pub fn monitor(self, tls: Option<Arc<PeerTls>>, tasks: &mut BackgroundTasks) {
        metrics::gauge!(names::CONFIG_DRIFT).set(0.0);
        tasks.spawn(MonitorNode {
            administrator: self.clone(),
            tls,
        });
        let (send_alerts, alerts) = SendAlerts::new(self.clone());
        tasks.spawn(send_alerts);
        tasks.spawn(MonitorCluster {
            administrator: self,
            alerts,
            forecasts: Vec::new(),
            counts: BTreeMap::new(),
        });
    }
}

struct MonitorNode {
    administrator: Administrator,
    tls: Option<Arc<PeerTls>>,
}

impl BackgroundTask for MonitorNode {
    const NAME: &'static str = "monitor-node";
    const STARTS_AT_ONCE: bool = true;

    async fn wait(&mut self) {
        next_tick(LOCAL_INTERVAL).await;
    }

    async fn step(&mut self) -> Result<(), StepError> {
        let service = self.administrator.service()?;
        if let Some(tls) = &self.tls {
            service.check_certificates(tls);
        }
        if node_server::telemetry::has_panicked() {
            let problem =
                "a task has panicked, which is a bug in Holdfast; save the log and restart this node";
            service
                .local_status
                .set_problem(Code::TaskPanicked, Some(problem.to_owned()));
        }
        Ok(())
    }
}

struct MonitorCluster {
    administrator: Administrator,
    alerts: AlertFeed,
    forecasts: Vec<BudgetForecast>,
    counts: BTreeMap<Code, u32>,
}

impl BackgroundTask for MonitorCluster {
    const NAME: &'static str = "monitor-cluster";
    const STARTS_AT_ONCE: bool = true;

    async fn wait(&mut self) {
        next_tick(CLUSTER_INTERVAL).await;
    }

    async fn step(&mut self) -> Result<(), StepError> {
        let service = self.administrator.service()?;
        service.check_authority_key().await;
        Box::pin(service.publish_status(&self.alerts, &mut self.forecasts, &mut self.counts)).await;
        Ok(())
    }
}

impl AdminService {
    fn check_certificates(&self, tls: &PeerTls) {
        let now = UnixTime::since_unix_epoch(raft_time::since_epoch());
        let expiry = tls.expiry();
        let ending: Vec<_> = expiry.ending(now).map(|ending| ending.to_string()).collect();
        let problem = format!(
            "{}; renew it, or the node cannot connect or start",
            ending.join(", and ")
        );
        self.local_status.set_problem(
            Code::PeerCertificateExpiring,
            (!ending.is_empty()).then_some(problem),
        );

        let renews = self
            .config
            .lock()
            .node
            .cluster
            .as_ref()
            .is_some_and(|cluster| cluster.renews);
        let is_overdue = renews && expiry.own + RENEWAL_GRACE < now.as_secs() + RENEW_WITHIN.as_secs();
        let cause = if expiry.own >= expiry.authority {
            "the CA expires within 120 days; rotate it"
        } else {
            "a running node needs cluster.tls.ca_key_file, and the certificate's directory must be writable"
        };
        let problem = is_overdue.then(|| format!("its certificate is not being renewed: {cause}"));
        self.local_status.set_problem(Code::RenewalOverdue, problem);
    }

    async fn check_authority_key(&self) {
        let cluster = self.config.lock().node.cluster.clone();
        let check = raft_time::spawn_blocking(move || {
            let cluster = cluster?;
            let key = cluster.ca_key_file.filter(|key| key.exists())?;
            let error = Authority::read(&cluster.tls.ca_file, &key).err()?;
            Some(format!("it cannot renew certificates: {error}"))
        });
        self.local_status
            .set_problem(Code::CaKeyUnusable, check.await.unwrap_or_default());
    }

    /// `forecasts` and `counts` are those that were published last.
    async fn publish_status(
        &self,
        alerts: &AlertFeed,
        forecasts: &mut Vec<BudgetForecast>,
        counts: &mut BTreeMap<Code, u32>,
    ) {
        let (status, health) = self.assess_for(Caller::Monitor).await;
        alerts.publish(&status, &health);
        let findings = health
            .assessment
            .iter()
            .flat_map(|assessment| &assessment.findings);
        let codes: Vec<_> = findings
            .filter_map(|finding| Code::named(&finding.code))
            .collect();
        publish_findings(counts, &codes);
        // A failed check leaves its figures empty, which must not read as a measured 0.
        let empty = if codes.contains(&Code::CheckFailed) {
            node_common::ENDED_GAUGE
        } else {
            0.0
        };
        let figure = |value: u64| if value == 0 { empty } else { value as f64 };
        metrics::gauge!(names::STATUS_PROBLEMS).set(status.problems.len() as f64);
        let reports = status.nodes.iter().filter_map(|node| node.report.as_ref());
        let drifted = reports.filter(|report| !report.drift.is_empty());
        metrics::gauge!(names::CONFIG_DRIFT).set(figure(drifted.count() as u64));
        metrics::gauge!(names::HISTORY_BYTES).set(figure(health.history_bytes));
        metrics::gauge!(names::HISTORY_SHORTENED).set(figure(health.shortened_histories));
        for (kind, failures) in [
            ("node", health.survivable_node_failures),
            ("backend", health.survivable_backend_failures),
        ] {
            metrics::gauge!(names::SURVIVABLE_FAILURES, "kind" => kind)
                .set(failures.map_or(empty, f64::from));
        }
        publish_forecasts(forecasts, &health.budget_forecasts);
        *forecasts = health.budget_forecasts;
    }
}

/// `counts` keeps every code that was ever published, so that its series returns to 0.
fn publish_findings(counts: &mut BTreeMap<Code, u32>, current: &[Code]) {
    counts.values_mut().for_each(|count| *count = 0);
    for code in current {
        *counts.entry(*code).or_default() += 1;
    }
    for (code, count) in counts {
        let name = code.name();
        let severity = code.severity().name();
        metrics::gauge!(names::STATUS_FINDINGS, "code" => name, "severity" => severity).set(*count);
    }
}

fn publish_forecasts(earlier: &[BudgetForecast], current: &[BudgetForecast]) {
    for series in earlier.iter().chain(current) {
        let forecast = current
            .iter()
            .find(|found| found.backend == series.backend && found.budget == series.budget);
        let seconds = forecast.map_or(node_common::ENDED_GAUGE, |found| {
            (found.exhausted_ms / 1000) as f64
        });
        let backend = series.backend.clone();
        let budget = series.budget.clone();
        metrics::gauge!(names::BUDGET_EXHAUSTION, "backend" => backend, "budget" => budget).set(seconds);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cleared_finding_is_published_as_zero() {
        let mut counts = BTreeMap::new();
        publish_findings(&mut counts, &[Code::DiskFull, Code::DiskFull]);
        assert_eq!(counts, BTreeMap::from([(Code::DiskFull, 2)]));
        publish_findings(&mut counts, &[Code::KitMissing]);
        assert_eq!(
            counts,
            BTreeMap::from([(Code::DiskFull, 0), (Code::KitMissing, 1)])
        );
    }
}
