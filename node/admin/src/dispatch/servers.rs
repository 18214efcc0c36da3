//! Admin listeners: the mutual TLS port and the local Unix socket.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use api_admin::CallerStream;
use api_admin::proto::accounts_server::AccountsServer;
use api_admin::proto::admin_server::AdminServer;
use api_admin::proto::backends_server::BackendsServer;
use api_admin::proto::buckets_server::BucketsServer;
use api_admin::proto::classes_server::ClassesServer;
use api_admin::proto::cluster_server::ClusterServer;
use api_admin::proto::diagnosis_server::DiagnosisServer;
use api_admin::proto::directory_server::DirectoryServer;
use api_admin::proto::disks_server::DisksServer;
use api_admin::proto::explain_server::ExplainServer;
use api_admin::proto::history_server::HistoryServer;
use api_admin::proto::inventory_server::InventoryServer;
use api_admin::proto::keys_server::KeysServer;
use api_admin::proto::logging_server::LoggingServer;
use api_admin::proto::named_keys_server::NamedKeysServer;
use api_admin::proto::placement_server::PlacementServer;
use api_admin::proto::replacements_server::ReplacementsServer;
use api_admin::proto::replication_server::ReplicationServer;
use api_admin::proto::safety_server::SafetyServer;
use api_admin::proto::sign_on_server::SignOnServer;
use api_admin::proto::sites_server::SitesServer;
use api_admin::proto::targets_server::TargetsServer;
use api_admin::proto::teams_server::TeamsServer;
use api_admin::proto::tenants_server::TenantsServer;
use api_admin::proto::transfer_runs_server::TransferRunsServer;
use api_admin::proto::transfers_server::TransfersServer;
use api_admin::proto::usage_server::UsageServer;
use api_admin::proto::users_server::UsersServer;
use api_admin::proto::websites_server::WebsitesServer;
use futures_util::{Stream, stream};
use node_cluster::admin_socket::LocalSocket;
use node_config::tls::credentials::PeerTls;
use node_server::http::Listener;
use node_server::peers::{AdminPortPolicy, ListenerLimits, ProvenListener};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tonic::service::Routes;

use crate::base::administrator::Administrator;
use crate::dispatch::http_api::HttpApi;

/// Grace period for in-flight requests at shutdown.
const DRAIN_LIMIT: Duration = Duration::from_secs(2);

/// Reflection and the services of `api/proto/`, behind the role check.
pub(crate) fn services(administrator: &Administrator) -> Routes {
    let routes = crate::dispatch::reflection::routes()
        .add_service(AccountsServer::new(administrator.clone()))
        .add_service(AdminServer::new(administrator.clone()))
        .add_service(BackendsServer::new(administrator.clone()))
        .add_service(BucketsServer::new(administrator.clone()))
        .add_service(ClassesServer::new(administrator.clone()))
        .add_service(ClusterServer::new(administrator.clone()))
        .add_service(DiagnosisServer::new(administrator.clone()))
        .add_service(DirectoryServer::new(administrator.clone()))
        .add_service(DisksServer::new(administrator.clone()))
        .add_service(ExplainServer::new(administrator.clone()))
        .add_service(HistoryServer::new(administrator.clone()))
        .add_service(InventoryServer::new(administrator.clone()))
        .add_service(KeysServer::new(administrator.clone()))
        .add_service(LoggingServer::new(administrator.clone()))
        .add_service(NamedKeysServer::new(administrator.clone()))
        .add_service(PlacementServer::new(administrator.clone()))
        .add_service(TransferRunsServer::new(administrator.clone()))
        .add_service(TransfersServer::new(administrator.clone()))
        .add_service(WebsitesServer::new(administrator.clone()))
        .add_service(UsageServer::new(administrator.clone()))
        .add_service(ReplacementsServer::new(administrator.clone()))
        .add_service(ReplicationServer::new(administrator.clone()))
        .add_service(SafetyServer::new(administrator.clone()))
        .add_service(SignOnServer::new(administrator.clone()))
        .add_service(SitesServer::new(administrator.clone()))
        .add_service(TargetsServer::new(administrator.clone()))
        .add_service(TeamsServer::new(administrator.clone()))
        .add_service(TenantsServer::new(administrator.clone()))
        .add_service(UsersServer::new(administrator.clone()));
    crate::base::roles::guarded(administrator.clone(), routes)
}

/// The admin listeners. Dropping this stops accepting connections.
#[derive(Debug)]
pub struct AdminServers {
    administrator: Administrator,
    stopping: watch::Sender<bool>,
    serving: JoinSet<()>,
    port: Option<ProvenListener<AdminPortPolicy>>,
    socket: Option<LocalSocket>,
}

impl AdminServers {
    /// No listener is started yet.
    pub fn new(administrator: Administrator) -> Self {
        Self {
            administrator,
            stopping: watch::Sender::new(false),
            serving: JoinSet::new(),
            port: None,
            socket: None,
        }
    }

    /// The same services as JSON.
    pub fn http_api(&self) -> HttpApi {
        HttpApi::new(self.administrator.clone(), services(&self.administrator))
    }

    /// Serves the admin API to clients that present an admin certificate.
    pub fn listen(&mut self, port: Listener, tls: Arc<PeerTls>) {
        let (port, mut streams) = ProvenListener::start(port, tls, ListenerLimits::default());
        tracing::info!(address = %port.address(), "listening for admin connections");
        self.port = Some(port);
        let streams = stream::poll_fn(move |context| streams.poll_recv(context));
        self.serve(streams);
    }

    /// Serves the admin API on the Unix socket in `data_dir`, which no other node may be using. File permissions
    /// control access.
    pub fn listen_locally(&mut self, data_dir: &Path) {
        if self.socket.is_some() {
            return;
        }
        match LocalSocket::listen(data_dir) {
            Ok((socket, streams)) => {
                self.socket = Some(socket);
                self.serve(streams);
            }
            // Not fatal: the node can serve S3 clients without the socket.
            Err(error) => tracing::warn!(
                %error,
                folder = %data_dir.display(),
                "cannot create the local admin socket"
            ),
        }
    }

    fn serve<S>(&mut self, streams: impl Stream<Item = CallerStream<S>> + Send + 'static)
    where
        S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        let mut stopping = self.stopping.subscribe();
        let stopped = async move {
            // A closed channel means that the servers were dropped, which also stops them.
            let _ = stopping.wait_for(|stopping| *stopping).await;
        };
        self.serving
            .spawn(api_admin::serve(services(&self.administrator), streams, stopped));
    }

    /// Stops accepting connections and gives in-flight requests a grace period to finish.
    pub async fn stop(mut self) {
        self.port = None;
        self.socket = None;
        self.stopping.send_replace(true);
        let ended = async { while self.serving.join_next().await.is_some() {} };
        if timeout(DRAIN_LIMIT, ended).await.is_err() {
            tracing::warn!("aborting admin requests that are still in flight");
        }
    }
}
