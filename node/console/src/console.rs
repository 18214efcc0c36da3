//! The state that all requests share.

use std::sync::Arc;
use std::time::Duration;

use api_s3::s3::S3Service;
use http::uri::Authority;
use node_admin::Administrator;
use node_admin::base::service::no_leader;
use node_config::ConsoleConfig;
use node_crypto::ClusterSecret;
use node_server::http::Throttle;
use node_server::lifecycle::ConsoleClient;
use node_storage::objects::{AccessPolicy, Gateway};
use parking_lot::RwLock;
use raft::View;
use tokio::time::timeout;

use crate::calls;
use crate::problem::Problem;
use crate::rate_limits::{FAILURE_WINDOW, KeyChanges, MAX_LOGIN_FAILURES, MAX_SIGN_ON_FAILURES};
use crate::store::StoreFactory;

/// Timeout of the read barrier for pages that allow stale reads.
const QUORUM_WAIT: Duration = Duration::from_secs(1);

/// The web console of one node.
#[derive(Debug)]
pub struct Console {
    pub(crate) services: calls::Services,
    pub(crate) stores: StoreFactory,
    config: RwLock<Arc<ConsoleConfig>>,
    /// Locked during a login, so that parallel guesses are counted and bcrypt takes one core at most.
    pub(crate) logins: tokio::sync::Mutex<Throttle>,
    /// Separate from `logins`, so that a slow or broken issuer blocks no password login.
    pub(crate) sign_ons: Throttle,
    pub(crate) key_changes: KeyChanges,
}

impl Console {
    /// A console that makes admin calls through `administrator`, and reaches objects through `s3`.
    pub fn new(administrator: Administrator, s3: S3Service<Gateway>, config: ConsoleConfig) -> Self {
        Self {
            services: calls::Services::new(administrator),
            stores: StoreFactory::new(s3),
            config: RwLock::new(Arc::new(config)),
            logins: Throttle::new(MAX_LOGIN_FAILURES, FAILURE_WINDOW).into(),
            sign_ons: Throttle::new(MAX_SIGN_ON_FAILURES, FAILURE_WINDOW),
            key_changes: KeyChanges::new(),
        }
    }

    /// Applies a reloaded section, except for the path, which the listener keeps.
    pub fn reconfigure(&self, mut config: ConsoleConfig) {
        config.path.clone_from(&self.config().path);
        *self.config.write() = Arc::new(config);
    }

    pub(crate) fn config(&self) -> Arc<ConsoleConfig> {
        Arc::clone(&self.config.read())
    }

    pub(crate) fn secret(&self) -> Result<&ClusterSecret, Problem> {
        Ok(self.services.secret()?)
    }

    /// The metadata and permissions after a read barrier. With `allows_stale`, falls back to the local state.
    pub(crate) async fn state(&self, allows_stale: bool) -> Result<(View, Arc<dyn AccessPolicy>), Problem> {
        let parts = self.stores.parts();
        let current = async {
            let view = parts
                .metadata
                .view(parts.metadata.barrier())
                .await
                .map_err(|_| no_leader())?;
            Ok((view.tables().clone(), parts.access.as_of(&view).await?))
        };
        if !allows_stale {
            return current.await;
        }
        match timeout(QUORUM_WAIT, current).await {
            Ok(Ok(state)) => Ok(state),
            _ => Ok((
                parts.metadata.local(),
                parts.access.as_of(&parts.metadata.unconfirmed_view()).await?,
            )),
        }
    }

    /// Whether the browser uses HTTPS, perhaps to a proxy.
    pub(crate) fn is_secure(&self, client: ConsoleClient) -> bool {
        client.is_https || self.config().force_secure_cookies
    }

    /// The console's origin as the browser sees it.
    pub(crate) fn origin(&self, client: ConsoleClient, host: &Authority) -> String {
        let scheme = if self.is_secure(client) { "https" } else { "http" };
        format!("{scheme}://{host}")
    }
}
