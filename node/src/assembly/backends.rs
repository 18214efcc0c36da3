//! Startup steps: attach the backends and wait until they accept writes.

use std::sync::Arc;
use std::time::Duration;

use node_cluster::attachment::access::BackendAccess;
use node_cluster::attachment::keep_attaching::AttachParts;
use node_cluster::settings::storage_policy;
use node_server::lifecycle::AssembleError;
use raft_machine::{Fault, queries};
use raft_types::records::BackendState;

use super::context::Context;

/// How long startup waits for the other nodes to verify a new backend's identity.
const ACTIVE_LIMIT: Duration = Duration::from_secs(10);

impl Context<'_> {
    /// Applies the storage policy and quotas, then attaches the configured backends.
    pub(super) async fn attach_backends(&self, access: BackendAccess) -> Result<AttachParts, AssembleError> {
        self.backends.set_min_spread(self.settings.min_spread);
        self.backends.set_backend_timeout(self.settings.backend_timeout);
        self.backends
            .set_policy(storage_policy(self.settings, &self.local.name));
        // No quota is granted under revision 0. `Adopted` sets the real revision later.
        self.backends.quotas().adopt(0, self.settings.quotas());
        let attach = AttachParts {
            local_status: Arc::clone(&self.local_status),
            metadata: self.metadata.clone(),
            identity: self.identity.clone(),
            backends: Arc::clone(&self.backends),
            access,
            timeout: self.settings.backend_timeout,
            memory: self.memory.clone(),
        };
        attach.access.follow(&self.metadata.local())?;
        attach.adopt(self.settings);
        attach.attacher().attach_all(&self.settings.backends).await?;
        Ok(attach)
    }

    /// Waits until the backends are active, which requires every node to read their identity. Skips backends that this node
    /// cannot use, and times out if other nodes are unreachable.
    pub(super) async fn wait_until_active(&self) -> Result<(), Fault> {
        let active = async {
            let mut applied = self.metadata.applied();
            loop {
                let view = self.metadata.local();
                let mut waiting = false;
                for (_, row) in queries::backends(&view)? {
                    waiting |= row.state == BackendState::Attaching && self.backends.takes_writes(&row.name);
                }
                // An error means that the node has stopped. The next startup step reports it.
                if !waiting || applied.changed().await.is_err() {
                    return Ok(());
                }
            }
        };
        tokio::time::timeout(ACTIVE_LIMIT, active).await.unwrap_or(Ok(()))
    }
}
