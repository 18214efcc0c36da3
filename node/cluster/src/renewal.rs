//! Renews node certificates over the peer port.
//!
//! The caller proves its name and key in the handshake. A node with the CA key answers with a new certificate for both,
//! if that name is a member of the cluster, and closes the stream.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use node_common::chain;
use node_config::ClusterConfig;
use node_config::tls::RENEWAL_PROTOCOL;
use node_config::tls::credentials::PeerTls;
use node_server::lifecycle::AssembleError;
use node_server::peers::PeerCall;
use node_server::pki::{Authority, Existing, write_file};
use raft_time::ExponentialBackoff;
use raft_types::MillisUtc;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{sleep, timeout};

use crate::attachment::access::BackendAccess;

/// The validity of a certificate from `init` or a renewal.
pub const DAYS: u32 = 365;
/// A node renews its certificate once less than this remains of its lifetime.
pub const RENEW_WITHIN: Duration = Duration::from_secs(120 * 86_400);
/// The delays between checks.
const BACKOFF: ExponentialBackoff = ExponentialBackoff::new(Duration::from_secs(2), Duration::from_hours(6));
const TIMEOUT: Duration = Duration::from_secs(20);
const LONGEST_CERTIFICATE: u64 = 16 << 10;

/// Both sides of certificate renewal.
#[derive(Clone)]
pub struct Renewal {
    /// The connections to the other nodes.
    pub access: BackendAccess,
    /// The `cluster` section, which names the certificate and CA files.
    pub cluster: ClusterConfig,
    /// Agreed time; `None` while the node is starting.
    pub agreed_time: Arc<dyn Fn() -> Option<MillisUtc> + Send + Sync>,
}

impl Renewal {
    fn since_epoch(&self) -> Duration {
        (self.agreed_time)().map_or_else(raft_time::since_epoch, |time| Duration::from_millis(time.0))
    }

    /// Answers a peer's request. Only a node with the CA key renews, and only for a member.
    pub async fn serve(
        self,
        PeerCall {
            certificate,
            mut stream,
            ..
        }: PeerCall,
    ) {
        let key = self
            .cluster
            .ca_key_file
            .as_ref()
            .filter(|key| key.exists() && self.access.members().contains(&stream.name));
        let renewed = key.map(|key| {
            let authority = Authority::read(&self.cluster.tls.ca_file, key)?;
            authority.renew_at(
                stream.name.clone(),
                &certificate,
                DAYS,
                UNIX_EPOCH + self.since_epoch(),
            )
        });
        let renewed = renewed.transpose().inspect_err(
            |error| tracing::warn!(node = %stream.name, error = chain(error), "cannot renew a certificate"),
        );
        let answer = async {
            stream
                .io
                .write_all(renewed.ok().flatten().unwrap_or_default().as_bytes())
                .await?;
            stream.io.shutdown().await
        };
        // The caller asks again.
        let _ = timeout(TIMEOUT, answer).await;
    }

    /// Renews this node's certificate whenever it is about to expire. Never returns.
    pub async fn keep_own_valid(self, tls: Arc<PeerTls>) {
        let mut delay = BACKOFF.first;
        loop {
            sleep(delay).await;
            delay = BACKOFF.after(delay);
            if tls.expiry().own > self.since_epoch().as_secs() + RENEW_WITHIN.as_secs()
                || tls.current().fence().is_up()
            {
                continue;
            }
            match self.renew(&tls).await {
                Ok(()) => tracing::info!("renewed this node's certificate"),
                Err(error) => tracing::warn!(
                    error = chain(&*error),
                    "cannot renew this node's certificate; will retry"
                ),
            }
        }
    }

    async fn renew(&self, tls: &PeerTls) -> Result<(), AssembleError> {
        let file = &self.cluster.tls.cert_file;
        let current = CertificateDer::from_pem_file(file).ok();
        let mut failure =
            "no reachable node has the CA key; put it at `cluster.tls.ca_key_file` on one of them";
        for node in self.access.members() {
            let mut pem = String::new();
            let asked = async {
                self.access
                    .dial(RENEWAL_PROTOCOL, &node)
                    .await?
                    .io
                    .take(LONGEST_CERTIFICATE)
                    .read_to_string(&mut pem)
                    .await
            };
            if !matches!(timeout(TIMEOUT, asked).await, Ok(Ok(_))) {
                continue;
            }
            let Ok(renewed) = CertificateDer::from_pem_slice(pem.as_bytes()) else {
                continue;
            };
            if let Some(current) = &current
                && !Authority::supersedes(&renewed, current)?
            {
                failure = "a new certificate would not last longer; check the nodes' clocks and the CA's expiry date";
                continue;
            }
            // An unusable file would keep the node from starting, so the certificate is checked under another name.
            let trial = file.with_extension("new");
            write_file(&trial, &pem, 0o644, Existing::Replace)?;
            PeerTls::load(node_config::tls::credentials::PeerFiles {
                cert_file: trial.clone(),
                ..self.cluster.tls.clone()
            })?;
            std::fs::rename(trial, file)?;
            return Ok(tls.refresh()?);
        }
        Err(failure.into())
    }
}
