//! Picks up a changed node certificate, and checks that S3 clients can verify it.

use std::sync::Arc;
use std::time::Duration;

use node_common::findings::Code;
use node_config::NodeConfig;
use node_config::tls::credentials::PeerTls;
use node_storage::jobs::{BackgroundTask, LocalNodeStatus, StepError, next_tick};

use crate::replacement::Held;

const INTERVAL: Duration = Duration::from_secs(1);

/// The background task that watches the node certificate.
pub struct WatchCertificate {
    tls: Arc<PeerTls>,
    status: Arc<LocalNodeStatus>,
    /// `None` unless S3 serves the node certificate: peers and admins do not verify addresses.
    address: Option<AddressCheck>,
}

struct AddressCheck {
    advertised_host: String,
    listen_host: String,
    code: Code,
}

impl WatchCertificate {
    /// Watches the certificate of `tls`, and reports problems to `status`.
    pub fn new(tls: Arc<PeerTls>, node: &NodeConfig, status: Arc<LocalNodeStatus>) -> Self {
        Self {
            tls,
            status,
            address: AddressCheck::of(node),
        }
    }
}

impl BackgroundTask for WatchCertificate {
    const NAME: &'static str = "watch-certificate";
    const STARTS_AT_ONCE: bool = true;

    async fn wait(&mut self) {
        next_tick(INTERVAL).await;
    }

    async fn step(&mut self) -> Result<(), StepError> {
        let tls = Arc::clone(&self.tls);
        let refreshed = raft_time::spawn_blocking(move || tls.refresh()).await?;
        if let Some(address) = &self.address {
            self.status.set_problem(address.code, address.problem(&self.tls));
        }
        Ok(refreshed?)
    }

    fn show_failure(&self, status: &LocalNodeStatus, why: Option<&str>) {
        let problem = why.map(|why| {
            format!("it keeps its old node certificate: {why}; install a valid pair, or reload the node if the CA file has changed")
        });
        status.set_problem_of(Code::CertificateRejected, "cluster.tls", problem);
    }
}

impl AddressCheck {
    fn of(node: &NodeConfig) -> Option<Self> {
        let cluster = node.cluster.as_ref()?;
        if node.server.tls.as_ref()?.cert_file != cluster.tls.cert_file {
            return None;
        }
        // `init` certifies only the address. A certificate issued by hand may be meant for a load balancer's name.
        let code = if Held::of(node).is_ok() {
            Code::CertificateLacksAddress
        } else {
            Code::CertificateForOtherHosts
        };
        Some(Self {
            advertised_host: host(&cluster.advertise_addr),
            listen_host: host(&node.server.listen_addr.to_string()),
            code,
        })
    }

    fn problem(&self, tls: &PeerTls) -> Option<String> {
        let credentials = tls.current();
        let is_covered = credentials.covers(&self.advertised_host) || credentials.covers(&self.listen_host);
        (!is_covered).then(|| {
            format!(
                "its certificate lacks its address {}, so S3 clients reject it there; issue one with \
                 `holdfast pki issue` and `--ip` or `--dns`",
                self.advertised_host
            )
        })
    }
}

fn host(address: &str) -> String {
    address
        .rsplit_once(':')
        .map_or(address, |(host, _)| host)
        .to_owned()
}
