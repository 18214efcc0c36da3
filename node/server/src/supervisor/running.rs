//! The serving phase: reloads and the shutdown sequence.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use node_common::findings::Code;
use node_common::{Failure, names};
use node_config::{BackendSecrets, Effective, Loaded, TakesEffect};
use tokio::time::{sleep, timeout};

use super::Reload;
use super::announce::Announcer;
use super::certificate::ListenerCertificate;
use super::signals::{Signal, Signals};
use crate::http::Routes;
use crate::lifecycle::Lifecycle;
use crate::telemetry::Logs;

/// Longest time that giving leadership away may take; without it the cluster elects anew.
const PREPARE_LIMIT: Duration = Duration::from_secs(10);

/// Longest time that a node may take to end in order. What it does then only saves work later.
pub(super) const STOP_LIMIT: Duration = Duration::from_secs(30);

/// Time between checks of the S3 listener's certificate.
const CERTIFICATE_CHECK: Duration = Duration::from_secs(1);

/// A node that serves.
pub(super) struct Running<'a> {
    pub(super) started_with: Effective,
    /// Shared with the node that was assembled.
    pub(super) backend_secrets: BackendSecrets,
    pub(super) lifecycle: Arc<dyn Lifecycle>,
    pub(super) reload: Reload,
    pub(super) routes: Vec<Routes>,
    pub(super) tls: Option<Arc<ListenerCertificate>>,
    pub(super) logs: Option<&'a Logs>,
    pub(super) announcer: Announcer,
}

impl Running<'_> {
    /// Reloads when told to; returns when told to stop, or with what keeps the node from going on.
    pub(super) async fn until_stopped(&self, signals: &mut Signals) -> Result<(), Failure> {
        // One future for the whole time, so that a failure during a reload is not missed.
        let mut failed = self.lifecycle.failed();
        let mut rejection = None;
        loop {
            self.report_certificate();
            tokio::select! {
                () = self.refresh_certificate(&mut rejection) => {}
                failure = &mut failed => return Err(logged(failure)),
                signal = signals.next() => match signal {
                    Signal::Stop => return Ok(()),
                    Signal::Reload => tokio::select! {
                        failure = &mut failed => return Err(logged(failure)),
                        () = self.reload() => {}
                    },
                    Signal::TellDigest => self.lifecycle.tell_digest(),
                },
            }
        }
    }

    /// Picks up a changed certificate without a reload. `reported` is the last check's problem, which is logged only once.
    async fn refresh_certificate(&self, reported: &mut Option<String>) {
        let Some(tls) = self.tls.clone() else {
            return std::future::pending().await;
        };
        raft::next_tick(CERTIFICATE_CHECK).await;
        let refresh = raft_time::spawn_blocking(move || tls.refresh().map_err(|error| error.to_string()));
        let failure = refresh.await.unwrap_or_else(|error| Err(error.to_string())).err();
        let problem = failure
            .map(|why| format!("the S3 listener keeps its old certificate: {why}; install a valid pair"));
        if problem != *reported {
            if let Some(problem) = &problem {
                tracing::warn!("{problem}");
            }
            reported.clone_from(&problem);
            self.lifecycle
                .report_problem(Code::CertificateRejected.name(), problem);
        }
    }

    fn report_certificate(&self) {
        self.lifecycle.report_problem(
            Code::S3CertificateExpiring.name(),
            self.tls.as_ref().and_then(|tls| tls.problem()),
        );
    }

    async fn reload(&self) {
        tracing::info!("reloading");
        self.announcer.reloading();
        // Each is tried whatever became of the others: a renewed certificate must not wait for a typo.
        let shown_to_clients = self.reload_certificate().await;
        let shown_to_peers = self.reload_peer_certificates().await;
        let settings = self.reload_settings().await;
        let refusal = settings.and(shown_to_clients).and(shown_to_peers).err();
        let status = if refusal.is_none() { "ok" } else { "refused" };
        self.lifecycle.reloaded(refusal);
        metrics::counter!(names::CONFIG_RELOADS, "status" => status).increment(1);
        tracing::info!(status, "reload finished");
        self.announcer.ready();
    }

    /// Takes over what can be taken over; what is refused leaves what there was.
    async fn reload_settings(&self) -> Result<(), String> {
        let reload = Arc::clone(&self.reload);
        let loaded = match raft_time::spawn_blocking(move || reload()).await {
            Ok(Ok(loaded)) => loaded,
            Ok(Err(problems)) => {
                let problems = Vec::from_iter(problems.iter().map(|problem| problem.redacted().to_string()));
                for problem in &problems {
                    tracing::error!(%problem, "reload failed; keeping the current configuration");
                }
                return Err(problems.join("; "));
            }
            Err(error) => {
                tracing::error!(%error, "reload failed; keeping the current configuration");
                return Err(error.to_string());
            }
        };
        self.report(&loaded);
        let lifecycle = Arc::clone(&self.lifecycle);
        let node = loaded.config.node.clone();
        let taken =
            raft_time::spawn_blocking(move || lifecycle.reconfigure_node(&node).map_err(|error| error.0));
        if let Err(error) = taken.await.unwrap_or_else(|error| Err(error.to_string())) {
            tracing::error!(%error, "reload failed; keeping the current configuration");
            return Err(error);
        }
        // Even if the cluster settings are refused below: a revoked token must stop working.
        self.routes
            .iter()
            .for_each(|routes| routes.reload(&loaded.config.node));
        // First: the settings may name a backend that needs one.
        self.backend_secrets.update(&loaded.config.node.backend_secrets);
        if let Err(error) = self.lifecycle.reconfigure(&loaded.config.cluster).await {
            tracing::error!(%error, "reload failed; keeping the current settings");
            return Err(error.to_string());
        }
        if let Some(logs) = self.logs {
            logs.set_level(loaded.config.node.logging.level);
        }
        Ok(())
    }

    fn report(&self, loaded: &Loaded) {
        self.lifecycle
            .awaits_restart(self.started_with.node_keys_awaiting_restart(&loaded.effective));
        for warning in &loaded.warnings {
            tracing::warn!(%warning, "configuration");
        }
        for difference in self.started_with.differences(&loaded.effective) {
            if difference.takes_effect == TakesEffect::AtRestart {
                tracing::warn!(
                    key = difference.path,
                    "this change takes effect at the next start"
                );
            }
        }
    }

    async fn reload_certificate(&self) -> Result<(), String> {
        match self.tls.clone() {
            Some(tls) => renewed(move || tls.reload()).await,
            None => Ok(()),
        }
    }

    async fn reload_peer_certificates(&self) -> Result<(), String> {
        let lifecycle = Arc::clone(&self.lifecycle);
        renewed(move || lifecycle.reload_certificates()).await
    }

    /// Goes on serving for a while, so that balancers look elsewhere.
    pub(super) async fn leave(&self, signals: &mut Signals, delay: Duration) {
        let prepared = async {
            if timeout(PREPARE_LIMIT, self.lifecycle.prepare_stop())
                .await
                .is_err()
            {
                tracing::warn!("leadership transfer timed out");
            }
        };
        tokio::select! {
            ((), ()) = async { tokio::join!(sleep(delay), prepared) } => {}
            () = signals.stop() => tracing::warn!("received another stop signal: skipping the wait"),
        }
    }

    /// Ends the node; the process can exit afterwards, whatever became of it.
    pub(super) async fn stop(&self, signals: &mut Signals) {
        tokio::select! {
            stopped = timeout(STOP_LIMIT, self.lifecycle.stop()) => if stopped.is_err() {
                tracing::error!("clean shutdown timed out; the node will recover at the next start");
            },
            () = signals.stop() => tracing::warn!("received another stop signal: the node will recover at the next start"),
        }
    }
}

/// Reloads certificates on a blocking thread.
async fn renewed<E>(reload: impl FnOnce() -> Result<(), E> + Send + 'static) -> Result<(), String>
where
    E: Display + Send + 'static,
{
    let why = match raft_time::spawn_blocking(reload).await {
        Ok(Ok(())) => return Ok(()),
        Ok(Err(error)) => error.to_string(),
        Err(error) => error.to_string(),
    };
    tracing::error!(
        error = why,
        "certificate reload failed; keeping the current certificate"
    );
    Err(why)
}

fn logged(failure: Failure) -> Failure {
    tracing::error!(%failure, "the node cannot continue");
    failure
}
