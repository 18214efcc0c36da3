//! The running node, as controlled by the supervisor.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use api_admin::{AdminCaller, AdminRole, CredentialKind};
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use http::{Request, Response};
use hyper::body::Incoming;
use node_admin::{AdminServers, HttpApi};
use node_cluster::attachment::keep_attaching::KeepAttaching;
use node_cluster::attachment::stores::ConfiguredStores;
use node_cluster::backup::Backup;
use node_cluster::backup::markers::MarkerKeeper;
use node_cluster::backup::shipper::Shipper;
use node_cluster::settings::adopted::Adopted;
use node_cluster::settings::agreement::Agreed;
use node_cluster::settings::logins;
use node_cluster::settings::managed::LoadedConfig;
use node_common::Failure;
use node_common::findings::Code;
use node_config::{ClusterSettings, NodeConfig};
use node_console::Console;
use node_server::lifecycle::{ConsoleBody, ConsoleClient, Lifecycle, Readiness, ReconfigureError};
use node_storage::jobs::{BackgroundTasks, Jobs, LocalNodeStatus};
use node_storage::keys::BucketKeys;
use node_storage::metadata::Metadata;
use node_storage::replicas::{Backends, Epochs};
use parking_lot::Mutex;
use raft::Node;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::digests::Digests;
use super::gauges::Gauges;
use super::inventory::Inventory;
use super::read_cache::ChunkStores;
use super::read_probe::ReadProbe;
use crate::peering::Peers;

/// Timeout for transferring leadership at shutdown.
const HAND_OVER_LIMIT: Duration = Duration::from_secs(5);
/// Timeout for the last metadata backup at shutdown.
const BACKUP_LIMIT: Duration = Duration::from_secs(8);

/// Timeout for a stopping leader's markers.
const MARKER_LIMIT: Duration = Duration::from_secs(3);

/// Timeout for closing the epoch and session at shutdown while there is a quorum. Covers several commits on a busy
/// disk, and is a third of the total shutdown time.
const CLOSING_LIMIT: Duration = Duration::from_secs(10);

/// The quorum counts as lost if it confirms no read within this time, as when all nodes stop at once. Peers count as
/// unreachable after the same time.
const MAJORITY_LIMIT: Duration = Duration::from_secs(2);

/// Delay between quorum checks; small compared with their timeout.
const MAJORITY_PAUSE: Duration = Duration::from_millis(50);

/// S3 refuses a signature whose time is further from the server's.
const SIGNATURE_SKEW: Duration = Duration::from_secs(15 * 60);

/// A started node.
#[derive(Debug)]
pub struct RunningNode {
    pub(super) admin_api: HttpApi,
    pub(super) console: Console,
    pub(super) config: LoadedConfig,
    pub(super) metadata: Metadata,
    pub(super) settings: Arc<Adopted>,
    pub(super) epochs: Arc<Epochs>,
    pub(super) keys: Arc<BucketKeys>,
    pub(super) local_status: Arc<LocalNodeStatus>,
    pub(super) backends: Arc<Backends>,
    pub(super) markers: Arc<MarkerKeeper>,
    pub(super) stores: Arc<ConfiguredStores>,
    pub(super) reads: ReadProbe,
    pub(super) digests: Digests,
    /// Taken when the node stops.
    pub(super) parts: Mutex<Option<Parts>>,
    /// Set once, by the first fatal error.
    pub(super) fatal: watch::Receiver<Option<Failure>>,
    /// Set once if the session was fenced and no new one could be opened.
    pub(super) session_lost: watch::Receiver<Option<Failure>>,
}

/// The components that are stopped in order at shutdown.
#[derive(Debug)]
pub(super) struct Parts {
    /// Backups, the monitor, the read probe, settings changes and the upkeep of local files.
    pub(super) tasks: BackgroundTasks,
    pub(super) chunks: ChunkStores,
    /// `None` without automatic backups.
    pub(super) shipper: Option<Arc<Shipper>>,
    pub(super) admins: AdminServers,
    pub(super) jobs: Jobs,
    pub(super) attaching: KeepAttaching,
    pub(super) gauges: Gauges,
    pub(super) inventory: Option<Inventory>,
    pub(super) node: Node,
    /// `None` without a `cluster` section.
    pub(super) peers: Option<Peers>,
}

impl RunningNode {
    /// Returns a handle for backing up this node's metadata.
    #[must_use]
    pub fn backup(&self) -> Backup {
        let agreement = self.settings.agreement();
        Backup::new(agreement.metadata.clone(), Arc::clone(&agreement.secret))
    }

    async fn stop_parts(&self) {
        let Some(parts) = self.parts.lock().take() else {
            return;
        };
        let Parts {
            shipper,
            mut tasks,
            chunks,
            admins,
            jobs,
            attaching,
            gauges,
            inventory,
            node,
            peers,
        } = parts;
        admins.stop().await;
        tasks.shutdown().await;
        chunks.close().boxed().await;
        drop(attaching);
        jobs.stop().await;
        if let Some(shipper) = shipper {
            let outcome = timeout(BACKUP_LIMIT, shipper.finish().boxed()).await;
            if let Err(error) = outcome.unwrap_or_else(|elapsed| Err(elapsed.into())) {
                tracing::warn!(
                    error = node_common::chain(&*error),
                    "the last changes may not be backed up until the cluster runs again"
                );
            }
        }
        drop(gauges);
        drop(inventory);
        let has_majority = || self.metadata.can_serve_reads(MAJORITY_LIMIT);
        match timeout(
            CLOSING_LIMIT,
            as_long_as(has_majority, self.end_session().boxed()),
        )
        .await
        {
            Ok(Some(())) => {}
            Ok(None) => {
                tracing::info!("no quorum to close this node's session; it will be closed at the next start");
            }
            Err(_) => {
                tracing::warn!("timed out closing this node's session; it will be closed at the next start");
            }
        }
        if let Err(error) = node.shutdown().await {
            tracing::error!(
                error = &error as &dyn std::error::Error,
                "the metadata store did not shut down cleanly"
            );
        }
        drop(peers);
    }

    async fn flush_markers(&self) {
        if !matches!(
            timeout(MARKER_LIMIT, self.markers.flush().boxed()).await,
            Ok(Ok(()))
        ) {
            tracing::warn!("the markers on some backends do not cover the last changes");
        }
    }

    async fn end_session(&self) {
        self.flush_markers().await;
        if let Err(error) = self.backends.usage().flush().await {
            tracing::warn!(
                error = &error as &dyn std::error::Error,
                "cannot report the final usage"
            );
        }
        // Fence the epoch now if it has no running attempts, so that its sweep need not wait for the next start.
        self.epochs.rotate();
        if let Err(error) = self.epochs.advance().await {
            tracing::warn!(
                error = &error as &dyn std::error::Error,
                "cannot close the epoch; its sweep will be delayed"
            );
        }
        if let Err(error) = self.metadata.session().close().await {
            tracing::warn!(
                error = &error as &dyn std::error::Error,
                "cannot close the session cleanly"
            );
        }
    }
}

/// Runs `work`, and cancels it if the quorum is lost.
async fn as_long_as<Answer: Future<Output = bool>>(
    mut has_majority: impl FnMut() -> Answer,
    work: BoxFuture<'_, ()>,
) -> Option<()> {
    let gone = async move {
        while has_majority().await {
            sleep(MAJORITY_PAUSE).await;
        }
    };
    tokio::select! {
        biased;
        () = work => Some(()),
        () = gone => None,
    }
}

/// Waits for a fatal error.
async fn failure(mut cause: watch::Receiver<Option<Failure>>) -> Failure {
    let said = cause
        .wait_for(Option::is_some)
        .await
        .ok()
        .and_then(|cause| cause.clone());
    match said {
        Some(cause) => cause,
        // The sender was dropped without an error, so the node is shutting down normally.
        None => std::future::pending().await,
    }
}

impl Lifecycle for RunningNode {
    fn readiness(&self) -> Readiness {
        if self.metadata.session().is_fenced() {
            return Readiness::NotReady("this node's session is fenced");
        }
        if self.keys.locked() > 0 {
            return Readiness::NotReady("an encryption key in use is not configured on this node");
        }
        if !self.settings.are_readable() {
            return Readiness::NotReady("this node cannot read the cluster settings");
        }
        if self.metadata.handle().is_damaged_alone() {
            return Readiness::NotReady("this node's metadata is damaged");
        }
        if self.metadata.handle().clock_skew() > SIGNATURE_SKEW {
            return Readiness::NotReady("this node's clock is too far off to accept signatures");
        }
        if !self.reads.is_answered() {
            return Readiness::NotReady("reads are unavailable");
        }
        if self.backends.are_all_down() {
            return Readiness::NotReady(
                "no backend is usable: each has failed to attach, or its circuit breaker is open",
            );
        }
        Readiness::Ready
    }

    fn reload_certificates(&self) -> Result<(), ReconfigureError> {
        // Release the lock before reading the files: shutdown needs it, and the disk may hang.
        let parts = self.parts.lock();
        let tls = parts.as_ref().and_then(|parts| Some(parts.peers.as_ref()?.tls()));
        drop(parts);
        let Some(tls) = tls else { return Ok(()) };
        tls.reload().map_err(|error| ReconfigureError::because(&error))
    }

    fn reconfigure<'a>(
        &'a self,
        settings: &'a ClusterSettings,
    ) -> BoxFuture<'a, Result<(), ReconfigureError>> {
        async move {
            let loaded = Arc::clone(&self.config.lock().cluster.file);
            if settings.file.is_managed() != loaded.is_managed() {
                let why = "adding or removing cluster.settings_file needs a restart";
                return Err(ReconfigureError(why.to_owned()));
            }
            if let (Some(added), None) = (&settings.file.data_dir_warning, &loaded.data_dir_warning) {
                return Err(ReconfigureError(added.to_string()));
            }
            let agreed = self.settings.offer(settings).await;
            if agreed.is_ok() {
                self.config.lock().cluster = settings.clone();
            }
            self.metadata.note_reload();
            match agreed {
                Ok(Agreed::Own) => Ok(()),
                // No edit of a whole file removes this difference.
                Ok(Agreed::Others(present)) if !settings.file.is_managed() && !present.credentials.is_empty() => {
                    let why = "the cluster settings hold provider credentials, which override those in this file; once \
                     every node's file has them and lacks cluster.settings_file, delete them with `holdfast admin \
                     cluster settings edit`, and reload";
                    Err(ReconfigureError(why.to_owned()))
                }
                Ok(Agreed::Others(_)) => {
                    let why = "the cluster settings differ from this file and stay in effect; bring the file up to date \
                     (`holdfast admin status` lists the differences), reload, and then repeat your edit";
                    Err(ReconfigureError(why.to_owned()))
                }
                Err(error) => Err(ReconfigureError::because(&error)),
            }
        }
        .boxed()
    }

    fn reconfigure_node(&self, config: &NodeConfig) -> Result<(), ReconfigureError> {
        self.console.reconfigure(config.console.clone());
        self.local_status
            .set_logins(logins::fingerprints(config, &self.settings.agreement().secret));
        let _configuring = self.keys.configuring.lock();
        let sources = node_identity::master_keys::load(config, self.keys.masters.domain);
        let sources = sources.map_err(|error| ReconfigureError::because(&error))?;
        self.keys
            .check_reload(&sources)
            .and_then(|()| self.keys.reconfigure(sources))
            .map_err(|error| ReconfigureError::because(&error))?;
        self.stores.reload(config);
        self.config.lock().node = config.clone();
        Ok(())
    }

    fn caller_of<'a>(&'a self, access_key: &'a str, secret: &'a str) -> BoxFuture<'a, Option<AdminCaller>> {
        self.console.caller_of(access_key, secret).boxed()
    }

    fn console_request(
        &self,
        client: ConsoleClient,
        request: Request<Incoming>,
    ) -> Option<BoxFuture<'_, Response<ConsoleBody>>> {
        Some(self.console.answer(client, request).boxed())
    }

    fn admin_request(&self, client: IpAddr, request: Request<Bytes>) -> BoxFuture<'_, Response<Bytes>> {
        let caller = match request.extensions().get::<Option<AdminCaller>>() {
            Some(Some(caller)) => caller.clone(),
            Some(None) => {
                let name = format!("admin token from {client}");
                AdminCaller::new(name, AdminRole::Admin, CredentialKind::Token, None)
            }
            None => AdminCaller::without_role(format!("unauthenticated client {client}")),
        };
        self.admin_api.answer(caller, request).boxed()
    }

    fn reloaded(&self, refusal: Option<String>) {
        let problem =
            refusal.map(|why| format!("its last reload was refused; fix this and reload again: {why}"));
        self.local_status.set_problem(Code::ReloadRefused, problem);
    }

    fn awaits_restart(&self, keys: Vec<String>) {
        self.local_status.set_awaiting_restart(keys);
    }

    fn report_problem(&self, subject: &str, problem: Option<String>) {
        self.local_status.set_problem(Code::of_problem(subject), problem);
    }

    fn tell_digest(&self) {
        self.digests.log(self.metadata.local());
    }

    fn prepare_stop(&self) -> BoxFuture<'_, ()> {
        async {
            let has_peers = self
                .parts
                .lock()
                .as_ref()
                .is_some_and(|parts| parts.peers.is_some());
            if has_peers {
                // If all nodes are stopping, the next leader may have no quorum left for this.
                self.flush_markers().await;
            }
            if has_peers && self.metadata.leads() && !self.metadata.hand_over(HAND_OVER_LIMIT).await {
                tracing::info!("leadership was not transferred: no other node can lead");
            }
        }
        .boxed()
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        self.stop_parts().boxed()
    }

    fn failed(&self) -> BoxFuture<'_, Failure> {
        async {
            tokio::select! {
                failure = failure(self.fatal.clone()) => failure,
                failure = failure(self.session_lost.clone()) => failure,
            }
        }
        .boxed()
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    #[tokio::test]
    async fn closing_goes_on_while_a_majority_answers() {
        let (asked, mut count) = watch::channel(0_u32);
        let has_majority = || {
            asked.send_modify(|count| *count += 1);
            ready(true)
        };
        let slow = async move {
            count.wait_for(|count| *count > 1).await.unwrap();
        };
        assert_eq!(as_long_as(has_majority, slow.boxed()).await, Some(()));
    }

    #[tokio::test]
    async fn closing_is_given_up_when_the_majority_goes() {
        let mut answers = [true, false].into_iter();
        let has_majority = || ready(answers.next().unwrap());
        assert_eq!(as_long_as(has_majority, pending().boxed()).await, None);
    }
}
