//! The node's startup sequence. This file sets the order; the sibling modules implement the steps.

use std::sync::Arc;
use std::time::Instant;

use api_s3::s3::{RequestObserver, S3Service};
use node_admin::{AdminServers, Administrator};
use node_backend::BodyMemory;
use node_cluster::attachment::access::BackendAccess;
use node_cluster::attachment::keep_attaching::KeepAttaching;
use node_cluster::attachment::standalone_disk::agree_on_settings;
use node_cluster::backup::Backup;
use node_cluster::certificate_watch::WatchCertificate;
use node_cluster::joining::restrict_derived_token;
use node_cluster::old_members::RefuseOldMembers;
use node_cluster::replacement::{Follower, Held, marks};
use node_cluster::settings::adopted::{Adopted, KeepAdopted};
use node_cluster::settings::agreement::Agreed;
use node_cluster::settings::{buckets, history};
use node_common::Failure;
use node_common::findings::{Code, Finding};
use node_config::{ClusterSettings, Config, ListenHost, NodeConfig};
use node_console::Console;
use node_server::http::bind;
use node_server::lifecycle::{Assemble, AssembleError, Assembled};
use node_storage::jobs::{BackgroundTasks, Jobs, LocalNodeStatus, Schedule, SharedSettingsStatus};
use node_storage::objects::{BodyBudget, Gateway};
use node_storage::replicas::Backends;
use raft::Admission;
use tokio::sync::watch;

use super::components::NodeComponents;
use super::context::Context;
use super::fatal_startup;
use super::raft_node::{enter_cluster, fatal, open_store, unless_failed};
use super::register::register;
use super::rollback_check::{RollbackCheck, wait_while_halted};
use super::running::RunningNode;
use super::sizes::Sizes;
use crate::peering::Peers;

/// Assembles a node from its configuration.
pub struct NodeAssembly {
    /// Notified of every request.
    pub observer: Arc<dyn RequestObserver>,
}

impl Assemble for NodeAssembly {
    type S3 = S3Service<Gateway>;

    async fn assemble(self, config: Config) -> Result<Assembled<Self::S3>, AssembleError> {
        let (s3, lifecycle) = Box::pin(self.start(config))
            .await
            .map_err(fatal_startup::classify)?;
        Ok(Assembled { s3, lifecycle })
    }
}

impl NodeAssembly {
    /// Like [`Assemble::assemble`], but returns the concrete [`RunningNode`] for callers that need more than its
    /// lifecycle.
    ///
    /// # Errors
    /// A startup step failed. Everything already started has been stopped.
    pub async fn start(
        self,
        config: Config,
    ) -> Result<(S3Service<Gateway>, Arc<RunningNode>), AssembleError> {
        self.start_with(config, Schedule::Timed).await
    }

    pub(crate) async fn start_with(
        self,
        config: Config,
        schedule: Schedule,
    ) -> Result<(S3Service<Gateway>, Arc<RunningNode>), AssembleError> {
        let Config {
            node: local,
            cluster: own,
        } = &config;
        let began = raft_time::monotonic();
        let (fatal, failed) = fatal();
        let administrator = Administrator::default();
        match Held::of(local).ok().and_then(|_| marks(local).ok()) {
            Some(marks) => administrator.startup_revocations.lock().marks = marks,
            None => administrator.startup_revocations.lock().awaits_replay = true,
        }
        let mut admins = AdminServers::new(administrator.clone());
        let access = BackendAccess::new(&config)?;
        let (peers, mut peering) = match &local.cluster {
            Some(cluster) => {
                let (peers, peering) = Peers::start(&access, cluster, &administrator)?;
                admins.listen(bind(&cluster.admin_addr)?, peers.tls());
                (Some(peers), Some(peering))
            }
            None => (None, None),
        };
        let mut out_of_service = |problem: &str| {
            let finding = Finding::new(Code::OutOfService, problem).on_node(local.name.as_str());
            administrator.set_startup_problems([finding]);
            admins.listen_locally(&local.data_dir);
        };
        let store = Box::pin(open_store(&config, fatal, peering.as_mut(), &mut out_of_service)).await?;
        // This process now holds the lock on the data directory.
        admins.listen_locally(&local.data_dir);
        let backends = Arc::new(Backends::default());
        let node = unless_failed(
            failed.clone(),
            Box::pin(enter_cluster(
                &config,
                store,
                peering,
                &access,
                &backends,
                &administrator,
            )),
        )
        .await?;
        let startup = Startup {
            settings_status: SharedSettingsStatus::default(),
            schedule,
            backend_access: access,
            backends,
            local,
            own,
            failed: failed.clone(),
            began,
            administrator,
            admission: peers.as_ref().map_or_else(no_admission, Peers::admission),
        };
        match unless_failed(failed.clone(), Box::pin(startup.run(&node, self.observer))).await {
            Ok((s3, parts)) => Ok((s3, Arc::new(parts.running(node, peers, admins)))),
            Err(error) => {
                node.handle().restart_if_damaged().await;
                let error = failed.borrow().clone().map_or(error, Into::into);
                if let Err(error) = node.shutdown().await {
                    tracing::error!(
                        error = &error as &dyn std::error::Error,
                        "the metadata store did not shut down cleanly"
                    );
                }
                Err(error)
            }
        }
    }
}

/// The part of startup that follows the start of the Raft node.
struct Startup<'a> {
    settings_status: SharedSettingsStatus,
    schedule: Schedule,
    backend_access: BackendAccess,
    backends: Arc<Backends>,
    local: &'a NodeConfig,
    /// The cluster settings in this node's configuration file.
    own: &'a ClusterSettings,
    failed: watch::Receiver<Option<Failure>>,
    began: Instant,
    administrator: Administrator,
    /// Publishes whether other nodes may join.
    admission: watch::Sender<Admission>,
}

/// A placeholder for a node without peers, which receives no join requests.
fn no_admission() -> watch::Sender<Admission> {
    watch::Sender::new(Admission::Undecided)
}

impl Startup<'_> {
    /// Registers the node and agrees on the cluster settings, then starts the components with them.
    async fn run(
        self,
        node: &raft::Node,
        observer: Arc<dyn RequestObserver>,
    ) -> Result<(S3Service<Gateway>, NodeComponents), AssembleError> {
        let gateway_prefix = self.local.gateway_prefix();
        let (identity, agreement) = Box::pin(register(node, self.local, gateway_prefix)).await?;
        // Validate this node's file even if the cluster settings override it: it may show that the operator meant the
        // node to run alone.
        agreement.fits(self.own)?;
        let check = RollbackCheck {
            config: Config {
                node: self.local.clone(),
                cluster: self.own.clone(),
            },
            identity: &identity,
            agreement: &agreement,
            access: &self.backend_access,
            backends: &self.backends,
            administrator: &self.administrator,
        };
        let markers = Box::pin(check.pass()).await?;
        let agreed = Box::pin(agree_on_settings(
            &agreement,
            self.local,
            self.own,
            &self.backend_access,
        ))
        .await?;
        let own_at_level = agreement.at_level(self.own)?;
        let settings = match &agreed {
            Agreed::Own => own_at_level.as_ref(),
            Agreed::Others(others) => others.as_ref(),
        };
        let memory = BodyMemory::new(Sizes::of(self.local).bodies);
        let context = Context {
            local: self.local,
            own: self.own,
            settings,
            metadata: agreement.metadata.clone(),
            identity,
            agreement,
            backends: Arc::clone(&self.backends),
            markers,
            local_status: Arc::new(self.local_status()),
            budget: BodyBudget::new(memory.clone()),
            memory,
        };
        Box::pin(self.start_components(context, observer)).await
    }

    async fn start_components(
        self,
        context: Context<'_>,
        observer: Arc<dyn RequestObserver>,
    ) -> Result<(S3Service<Gateway>, NodeComponents), AssembleError> {
        let attach = context.attach_backends(self.backend_access).await?;
        // Another node may have read a backend that this one could not.
        wait_while_halted(
            &context.markers,
            &context.metadata,
            &context.identity,
            &self.administrator,
        )
        .await?;
        raft::failpoint::reach(&["cp_k4"]).await;
        let follower = Box::new(Follower {
            metadata: context.metadata.clone(),
            access: attach.access.clone(),
            secret: Arc::clone(&context.agreement.secret),
        });
        Box::pin(follower.catch_up(context.local)).await?;
        let keys = context.load_keys().await?;
        buckets::ensure(&context.metadata, context.settings).await?;
        Box::pin(history::ensure_default(&context.metadata, context.settings)).await?;
        let (data, job_parts) = context.data_path(keys, &attach.access)?;
        // Before `Adopted::new` opens admission.
        restrict_derived_token(&context.metadata, context.local, &context.agreement.secret);
        let adopted = Arc::new(Adopted::new(
            Arc::clone(&context.agreement),
            Arc::clone(&data.access),
            Arc::clone(&context.backends),
            self.settings_status,
            self.admission,
            context.own,
            context.settings,
        ));

        // Started early, so that the disk tier is usually open before the first read.
        let mut tasks = BackgroundTasks::new(Arc::clone(&context.local_status));
        tasks.spawn(context.keep_cache(&data.chunks, &data.reader, &attach.access));

        let backup = Backup::new(context.metadata.clone(), Arc::clone(&context.agreement.secret));
        let shipper = context.backup_shipper(&backup);
        let jobs = Jobs::start_with(
            job_parts,
            shipper.clone().map(|shipper| shipper as _),
            self.schedule,
        );
        attach.access.work_queue.get_or_init(|| jobs.work_queue());
        let oidc = Arc::new(node_identity::oidc::Providers::default());
        let shows_keys = context.local.request_labels.object_keys;
        let observer = self.administrator.watchers.observing(observer, shows_keys);
        let s3 = context.s3_service(&data, observer, Arc::clone(&oidc));
        context.wait_until_active().await?;

        let attaching = KeepAttaching::start(
            &attach,
            Arc::clone(&context.agreement),
            &context.settings.backends,
        );
        let gauges = context.start_gauges(&data);
        let config = context.loaded_config();
        context.start_upkeep(&mut tasks, &config, shipper.clone(), self.schedule);
        if context.local.cluster.is_some() {
            tasks.spawn(follower.task(Arc::clone(&config), Arc::clone(&data.keys)));
        }
        if let Some(task) = RefuseOldMembers::new(context.metadata.clone(), Arc::clone(&context.local_status))
        {
            tasks.spawn(task);
        }
        if let Some(tls) = attach.access.tls.clone() {
            let status = Arc::clone(&context.local_status);
            tasks.spawn(WatchCertificate::new(tls, context.local, status));
        }
        let administrator = self.administrator;
        if context.local.server.iam_api {
            s3.serve_iam(Arc::new(administrator.clone()));
        }
        administrator.open(context.admin_service(&data, &config, backup, oidc, attach.access.clone()));
        administrator
            .clone()
            .monitor(attach.access.tls.clone(), &mut tasks);
        let site = Arc::new(administrator.clone());
        Box::pin(site.open_site()).await;
        site.follow_site(&mut tasks);
        tasks.spawn(administrator.clone().finish_replacements());
        tasks.spawn(administrator.clone().drive_key_replacements());
        if let Some(prefix) = context.local.gateway_prefix() {
            tasks.spawn(administrator.clone().remove_stopped_gateways(prefix.to_owned()));
        }
        tasks.spawn(KeepAdopted::new(
            Arc::clone(&adopted),
            Arc::clone(&context.local_status),
        ));

        let components = NodeComponents {
            shipper,
            markers: context.markers,
            console: Console::new(administrator, s3.clone(), context.local.console.clone()),
            tasks,
            config,
            stores: data.stores,
            chunks: data.chunks,
            metadata: context.metadata,
            local_status: context.local_status,
            backends: attach.backends,
            settings: adopted,
            epochs: data.epochs,
            keys: data.keys,
            jobs,
            attaching,
            gauges,
            failed: self.failed,
        };
        Ok((s3, components))
    }

    fn local_status(&self) -> LocalNodeStatus {
        LocalNodeStatus::new(
            self.local.data_dir.clone(),
            s3_address(self.local),
            self.began,
            Arc::clone(&self.settings_status),
        )
        .with_reserve(self.backend_access.disks.reserve().clone())
        .with_managed_settings(self.own.file.is_managed())
    }
}

/// The S3 address that clients use, according to the configuration. For a wildcard listener, uses the host from the
/// advertised peer address.
fn s3_address(local: &NodeConfig) -> String {
    let listening = &local.server.listen_addr;
    let everywhere = match &listening.host {
        ListenHost::Any => true,
        ListenHost::Ip(ip) => ip.is_unspecified(),
        ListenHost::Name(_) => false,
    };
    let named = local.cluster.as_ref().filter(|_| everywhere);
    match named.and_then(|cluster| cluster.advertise_addr.rsplit_once(':')) {
        Some((host, _)) => format!("{host}:{}", listening.port),
        None => listening.to_string(),
    }
}
