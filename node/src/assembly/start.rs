//! The node's startup sequence.

use std::sync::Arc;
use std::time::{Duration, Instant};

use api::s3::body::{BodyConfig, BodyResources};
use api::s3::{Limits, RequestObserver, S3Config, S3Options, S3Service, ServerSideEncryption};
use http::uri::Scheme;
use node_backend::BodyMemory;
use node_crypto::EncryptionDisabled;
use node_crypto::frame::ChunkSize;
use parking_lot::Mutex;
use raft::{Admission, TOLERANCE};
use raft_machine::{Fault, queries};
use raft_types::Incarnation;
use raft_types::records::BackendState;
use tokio::sync::watch;

use super::digests::Digests;
use super::fatal_startup;
use super::gauges::{GaugeParts, Gauges, clock_ahead};
use super::inventory::Inventory;
use super::raft_node::{enter_cluster, fatal, introduce, open_session, open_store, unless_failed};
use super::read_probe::ReadProbe;
use super::running::{Parts, RunningNode};
use crate::admin::{AdminServers, AdminService, Administrator, Console};
use crate::attachment::access::BackendAccess;
use crate::attachment::keep_attaching::{AttachParts, KeepAttaching};
use crate::attachment::stores::ConfiguredStores;
use crate::backup::Backup;
use crate::backup::shipper::Shipper;
use crate::config::{CacheConfig, ClusterSettings, Config, EncryptionMode, ListenHost, NodeConfig};
use crate::http::bind;
use crate::identity_access::Grants;
use crate::jobs::{JobParts, JobTimes, Jobs, Schedule};
use crate::jobs::{LocalNodeStatus, SharedSettingsStatus};
use crate::joining;
use crate::keys::{BucketKeys, MasterKeys};
use crate::lifecycle::{Assemble, AssembleError, Assembled, Failure};
use crate::master_keys;
use crate::metadata::Metadata;
use crate::metadata::Reads;
use crate::objects::{Access, BodyBudget, Gateway, GatewayParts, Granted, ObjectLimits};
use crate::peering::Peers;
use crate::replicas::{Backends, BlobReader, BlobWriter, Discards, EpochLimits, Epochs, ReadCache};
use crate::secret;
use crate::settings::adopted::{Adopted, KeepAdopted};
use crate::settings::agreement::{Agreed, Agreement};
use crate::settings::buckets;
use crate::settings::managed::{LoadedConfig, keep_saved};
use crate::settings::storage_policy;
use crate::settings::validator::SettingsValidator;
use node_backend::space::Reserve;

/// How long startup waits for the other nodes to verify a new backend's identity.
const ACTIVE_LIMIT: Duration = Duration::from_secs(10);

/// Assembles a node from its configuration.
pub struct NodeAssembly {
    /// Notified of every request.
    pub observer: Arc<dyn RequestObserver>,
}

impl Assemble for NodeAssembly {
    type S3 = S3Service<Gateway>;

    async fn assemble(self, config: Config) -> Result<Assembled<Self::S3>, AssembleError> {
        let (s3, lifecycle) = self.start(config).await.map_err(fatal_startup::classify)?;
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
        let began = Instant::now();
        let (fatal, failed) = fatal();
        let administrator = Administrator::default();
        let mut admins = AdminServers::new(administrator.clone());
        let access = BackendAccess::new(&config)?;
        let (peers, peering) = match &local.cluster {
            Some(cluster) => {
                let (peers, peering) = Peers::start(&access, cluster, &administrator)?;
                admins.listen(bind(&cluster.admin_addr)?, peers.tls());
                (Some(peers), Some(peering))
            }
            None => (None, None),
        };
        let store = open_store(local, fatal).await?;
        // This process now holds the lock on the data directory.
        admins.listen_locally(&local.data_dir);
        let backends = Arc::new(Backends::default());
        let node = unless_failed(
            failed.clone(),
            Box::pin(enter_cluster(&config, store, peering, &access, &backends)),
        )
        .await?;
        let started = Started {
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
        match unless_failed(failed, Box::pin(started.around(&node, self.observer))).await {
            Ok((s3, parts)) => Ok((s3, Arc::new(parts.running(node, peers, admins)))),
            Err(error) => {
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

struct Started<'a> {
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

/// The components of a running node, except for the Raft node.
struct NodeComponents {
    shipper: Option<Arc<Shipper>>,
    console: Console,
    tasks: tokio::task::JoinSet<()>,
    config: LoadedConfig,
    stores: Arc<ConfiguredStores>,
    metadata: Metadata,
    settings: Arc<Adopted>,
    local_status: Arc<LocalNodeStatus>,
    backends: Arc<Backends>,
    following: KeepAdopted,
    epochs: Arc<Epochs>,
    keys: Arc<BucketKeys>,
    jobs: Jobs,
    attaching: KeepAttaching,
    gauges: Gauges,
    failed: watch::Receiver<Option<Failure>>,
}

impl NodeComponents {
    fn running(self, node: raft::Node, peers: Option<Peers>, admins: AdminServers) -> RunningNode {
        let Self {
            shipper,
            console,
            tasks,
            config,
            stores,
            metadata,
            settings,
            local_status,
            backends,
            following,
            epochs,
            keys,
            jobs,
            attaching,
            gauges,
            failed,
        } = self;
        let session_lost = jobs.session_lost();
        let admin_api = admins.http_api();
        let parts = Mutex::new(Some(Parts {
            shipper,
            tasks,
            admins,
            following,
            jobs,
            attaching,
            gauges,
            inventory: Inventory::start(&metadata),
            node,
            peers,
        }));
        RunningNode {
            stores,
            config,
            admin_api,
            console,
            reads: ReadProbe::start(metadata.clone()),
            metadata,
            settings,
            epochs,
            keys,
            local_status,
            backends,
            digests: Digests::default(),
            parts,
            fatal: failed,
            session_lost,
        }
    }
}

impl Started<'_> {
    async fn around(
        self,
        node: &raft::Node,
        observer: Arc<dyn RequestObserver>,
    ) -> Result<(S3Service<Gateway>, NodeComponents), AssembleError> {
        let Self {
            schedule,
            backend_access,
            backends,
            local,
            own,
            failed,
            began,
            administrator,
            admission,
        } = self;
        let secret = Arc::new(secret::open(local)?);
        let token_key = secret::token_key(&secret);
        let handle = node.handle();
        let node_id = handle.identity().node;
        let session = open_session(&handle).await?;
        let metadata = Metadata::new(handle, session, Reads::default());
        let identity = queries::identity(&metadata.local())?.ok_or("the metadata has no cluster identity")?;
        introduce(&metadata, local, &identity).await?;
        joining::admit_discovered(&metadata, local, &secret).await?;
        let ahead = clock_ahead(&metadata.local())?;
        if ahead > TOLERANCE {
            tracing::warn!(
                seconds = ahead.as_secs(),
                "cluster time is ahead of this node's clock: either this clock is slow or a clock was \
                 wrong earlier; new objects are stamped with cluster time until the \
                 clock catches up"
            );
        }
        let agreement = Arc::new(Agreement {
            metadata: metadata.clone(),
            node: node_id,
            secret,
            rules: SettingsValidator {
                reserved_buckets: local.reserved_bucket_names(),
                has_master_key: local.has_master_key(),
            },
        });
        // Validate this node's file even if the cluster settings override it: it may show that the operator meant the
        // node to run alone.
        agreement.fits(own)?;
        let agreed = agreement.reach(own).await?;
        let settings = match &agreed {
            Agreed::Own => own,
            Agreed::Others(others) => others,
        };

        let memory = BodyMemory::new(local.server.body_memory);
        backends.usage().connect(&metadata);
        backends.set_policy(storage_policy(settings, &local.name));
        // No quota is granted under revision 0. `Adopted` sets the real revision later.
        backends.quotas().adopt(0, settings.quotas());
        let settings_status = SharedSettingsStatus::default();
        let local_status = Arc::new(
            LocalNodeStatus::new(
                local.data_dir.clone(),
                s3_address(local),
                began,
                Arc::clone(&settings_status),
            )
            .with_reserve(backend_access.disks.reserve().clone())
            .with_managed_settings(own.file.is_managed()),
        );
        let attach = AttachParts {
            local_status: Arc::clone(&local_status),
            metadata: metadata.clone(),
            identity: identity.clone(),
            backends: Arc::clone(&backends),
            access: backend_access,
            timeout: settings.backend_timeout,
            memory: memory.clone(),
        };
        attach.access.follow(&metadata.local())?;
        attach.adopt(settings);
        attach.attacher().attach_all(&settings.backends).await?;
        raft::failpoint::reach(&["cp_k4"]).await;
        // Configured keys are loaded even if encryption is off, because buckets may have keys from when it was on.
        let disabled =
            (settings.encryption.mode == EncryptionMode::Off).then(EncryptionDisabled::by_settings);
        if disabled.is_none() && !local.has_master_key() {
            return Err("encryption is enabled but no master key is configured".into());
        }
        let sources = master_keys::load(local, node_crypto::DomainId(identity.domain.0))?;
        let masters = MasterKeys::new(metadata.clone(), identity.clone(), sources);
        Box::pin(master_keys::wait_for_vault(&masters)).await?;
        let keys = BucketKeys::with_masters(masters, Arc::clone(&backends), disabled)?;
        let keys = Arc::new(keys);
        if keys.locked() > 0 {
            tracing::error!(
                keys = keys.locked(),
                "some buckets are encrypted with a master key that this node does not have: it cannot \
                 read or write them and is not ready; set encryption.master_key_file to \
                 that key, or delete these buckets if it is lost"
            );
        }
        buckets::ensure(&metadata, settings).await?;

        let mut discards = Discards::new();
        let discarded = discards
            .take_receiver()
            .ok_or("the queue of discarded attempts has two readers")?;
        let epochs = Arc::new(Epochs::new(
            metadata.clone(),
            identity.cluster,
            identity.incarnation,
            epoch_limits(settings),
            backends.quotas().clone(),
            discards.sender(),
        ));
        let (reader, suspicions) =
            BlobReader::new(identity.cluster, incarnations(&metadata)?, Arc::clone(&backends));
        let reader =
            reader.with_cache(read_cache(&local.cache, attach.access.disks.reserve(), &local_status).await?);
        let reader = Arc::new(reader.with_hedging(local.server.hedged_reads));
        let chunk = ChunkSize::from_bytes(u64::from(settings.encryption.chunk_size))
            .ok_or("encryption.chunk_size is not a power of two from 2^12 to 2^20")?;
        // The settings may have changed since they were read. Revision 0 makes the first lookup reload them.
        let granted = Granted {
            revision: 0,
            policy: Arc::new(Grants::of(settings)),
        };
        let access = Arc::new(Access::new(Arc::<Agreement>::clone(&agreement), granted));
        let adopted = Adopted::new(
            Arc::clone(&agreement),
            Arc::clone(&access),
            Arc::clone(&backends),
            settings_status,
            admission,
            own,
            settings,
        );
        let adopted = Arc::new(adopted);
        let bodies = BodyResources::new(&BodyConfig {
            idle_timeout: local.server.read_timeout,
            ..BodyConfig::default()
        })?;
        let stores = Arc::new(ConfiguredStores::new(
            Arc::clone(&agreement),
            Arc::clone(&backends),
            local,
        ));
        let gateway = Gateway::new(GatewayParts {
            stores: Arc::<ConfiguredStores>::clone(&stores),
            metadata: metadata.clone(),
            access,
            backends: Arc::clone(&backends),
            writer: BlobWriter::new(Arc::clone(&epochs), chunk),
            reader: Arc::clone(&reader),
            keys: Arc::clone(&keys),
            budget: BodyBudget::new(memory.clone()),
            bodies: bodies.clone(),
            cluster: identity.cluster,
            incarnation: identity.incarnation.counter,
            is_writable: false.into(),
            limits: ObjectLimits {
                max_object_size: settings.max_object_size,
                completed_retention: settings.uploads.completed_retention,
                reserved_buckets: local.reserved_bucket_names(),
                pass_through_buckets: local
                    .pass_through
                    .as_ref()
                    .and_then(|passed| passed.buckets.clone())
                    .unwrap_or_default(),
                max_staleness: local.max_staleness,
            },
        });
        let backup = Backup::new(metadata.clone(), Arc::clone(&agreement.secret));
        let shipper = local.backup.enabled.then(|| {
            Arc::new(Shipper {
                backup: backup.clone(),
                backends: Arc::clone(&backends),
                identity: identity.clone(),
                status: Arc::clone(&local_status),
                config: local.backup.clone(),
                log: local.metadata.clone(),
                progress: Default::default(),
            })
        });
        let jobs = Jobs::start_with(
            JobParts {
                gateway: gateway.clone(),
                reader: Arc::clone(&reader),
                metadata: metadata.clone(),
                backends: Arc::clone(&backends),
                epochs: Arc::clone(&epochs),
                keys: Arc::clone(&keys),
                local_status: Arc::clone(&local_status),
                cluster: identity.cluster,
                incarnation: identity.incarnation,
                discards: discarded,
                suspicions,
                times: job_times(settings, local),
            },
            shipper.clone().map(|shipper| shipper as _),
            schedule,
        );
        let config = S3Config {
            domain: settings.domain.clone(),
            region: settings.region.clone(),
            scheme: if local.server.tls.is_some() {
                Scheme::HTTPS
            } else {
                Scheme::HTTP
            },
            host_id: local.name.to_string(),
            token_key,
            encryption: match settings.encryption.mode {
                EncryptionMode::On => ServerSideEncryption::Always,
                EncryptionMode::Off => ServerSideEncryption::NotAlways,
            },
            limits: Limits {
                max_put: settings.max_object_size,
                ..Limits::default()
            },
        };
        let mut options = S3Options::default();
        options.presigned_v2 = local.server.presigned_v2;
        let observer = backends.usage().clients.counting(observer);
        let s3 = S3Service::with_options(gateway.clone(), config, options, bodies, observer);
        wait_until_active(&metadata, &backends).await?;
        let attaching = KeepAttaching::start(&attach, Arc::clone(&agreement), &settings.backends);
        let gauges = Gauges::start(GaugeParts {
            metadata: metadata.clone(),
            keys: Arc::clone(&keys),
            backends,
            memory,
        });
        let config = LoadedConfig::new(Mutex::new(Config {
            node: local.clone(),
            cluster: own.clone(),
        }));
        let mut tasks = tokio::task::JoinSet::new();
        if let Some(shipper) = shipper.clone().filter(|_| schedule == Schedule::Timed) {
            tasks.spawn(shipper.run());
        }
        tasks.spawn(super::ballast::keep(local.data_dir.clone()));
        let data_dir_problem = own.file.data_dir_warning.as_ref().map(ToString::to_string);
        local_status.set_problem("default data_dir", data_dir_problem);
        if own.file.is_managed() {
            tasks.spawn(keep_saved(
                Arc::clone(&agreement),
                Arc::clone(&config),
                Arc::clone(&local_status),
            ));
        }
        administrator.open(AdminService {
            config: Arc::clone(&config),
            census: Default::default(),
            stores: Arc::<ConfiguredStores>::clone(&stores),
            reader,
            gateway,
            legacy_objects: local.has_database.then(Default::default),
            backup,
            metadata: metadata.clone(),
            identity,
            agreement,
            keys: Arc::clone(&keys),
            backends: Arc::clone(&attach.backends),
            local_status: Arc::clone(&local_status),
        });
        tasks.spawn(administrator.clone().monitor(attach.access.tls.clone()));
        tasks.spawn(administrator.clone().finish_replacements());
        let following = KeepAdopted::start(Arc::clone(&adopted), Arc::clone(&local_status));
        Ok((
            s3.clone(),
            NodeComponents {
                shipper,
                console: Console::new(administrator, s3, local.console.clone()),
                tasks,
                config,
                stores,
                metadata,
                local_status,
                backends: attach.backends,
                following,
                settings: adopted,
                epochs,
                keys,
                jobs,
                attaching,
                gauges,
                failed,
            },
        ))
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

/// Waits until the backends are active, which requires every node to read their identity. Skips backends that this node
/// cannot use, and times out if other nodes are unreachable.
async fn wait_until_active(metadata: &Metadata, backends: &Backends) -> Result<(), Fault> {
    let active = async {
        let mut applied = metadata.applied();
        loop {
            let view = metadata.local();
            let mut waiting = false;
            for (_, row) in queries::backends(&view)? {
                waiting |= row.state == BackendState::Attaching && backends.takes_writes(&row.name);
            }
            // An error means that the node has stopped. The next startup step reports it.
            if !waiting || applied.changed().await.is_err() {
                return Ok(());
            }
        }
    };
    tokio::time::timeout(ACTIVE_LIMIT, active).await.unwrap_or(Ok(()))
}

fn incarnations(metadata: &Metadata) -> Result<Vec<Incarnation>, AssembleError> {
    let view = metadata.local();
    let incarnations = queries::incarnations(&view)?.into_iter();
    Ok(incarnations
        .map(|(counter, row)| Incarnation {
            counter,
            tag: row.tag,
        })
        .collect())
}

async fn read_cache(
    config: &CacheConfig,
    reserve: &Reserve,
    status: &LocalNodeStatus,
) -> Result<Option<ReadCache>, String> {
    let in_memory = || ReadCache::new(config.max_size, config.max_object_size);
    let Some(dir) = config.dir.as_ref().filter(|_| config.enabled) else {
        return Ok(config.enabled.then(in_memory));
    };
    match in_memory()
        .with_reserve(reserve.clone())
        .with_disk(dir, config.disk_size)
        .await
    {
        Ok(cache) => Ok(Some(cache)),
        Err(error) if error.kind() == std::io::ErrorKind::StorageFull => {
            let problem = "its disk cache is off, because cache.disk_size does not fit above the disk reserve; \
                lower it or free space, and restart the node";
            tracing::warn!(problem, "caching in memory only");
            status.set_problem("disk cache", Some(problem.to_owned()));
            Ok(Some(in_memory()))
        }
        Err(error) => Err(format!(
            "cannot use cache.dir {}: {error}; set it to a writable directory that only this node uses",
            dir.display()
        )),
    }
}

fn epoch_limits(settings: &ClusterSettings) -> EpochLimits {
    let sessions = &settings.sessions;
    EpochLimits {
        attempts: u32::try_from(sessions.epoch_max_attempts).unwrap_or(u32::MAX),
        in_use: sessions.epoch_max_age,
        force_fence_after: sessions.epoch_close_timeout,
    }
}

fn job_times(settings: &ClusterSettings, local: &NodeConfig) -> JobTimes {
    JobTimes {
        usage_flush: local.usage_flush,
        rotate_every: local.rotate_every,
        reconcile_every: local.reconcile_every,
        logs_object_keys: local.request_labels.object_keys,
        tick: settings.garbage.interval,
        repair_tick: settings.garbage.interval.min(JobTimes::default().repair_tick),
        min_age: settings.garbage.min_age,
        max_age: settings.garbage.max_age,
        backup_hold: settings.garbage.backup_hold,
        second_sweep_after: settings.sessions.second_sweep_after,
        silent_after: settings.sessions.silent_after,
    }
}
