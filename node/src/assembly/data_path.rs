//! Startup steps: load the keys, then build the blob reader, the blob writer and the gateway.

use std::sync::Arc;

use api_s3::s3::body::{BodyConfig, BodyResources};
use node_cluster::attachment::access::BackendAccess;
use node_cluster::attachment::stores::ConfiguredStores;
use node_cluster::settings::agreement::Agreement;
use node_cluster::settings::validator::InvalidSettings;
use node_config::{ClusterSettings, EncryptionMode, NodeConfig};
use node_crypto::EncryptionDisabled;
use node_crypto::frame::ChunkSize;
use node_identity::grants::Grants;
use node_identity::master_keys;
use node_server::lifecycle::AssembleError;
use node_storage::jobs::{JobParts, JobTimes};
use node_storage::keys::{BucketKeys, MasterKeys};
use node_storage::metadata::Metadata;
use node_storage::objects::{Access, Gateway, GatewayParts, Granted, ObjectLimits};
use node_storage::replicas::{BlobReader, BlobWriter, DiscardQueue, EpochLimits, Epochs, SharedChunks};
use raft_machine::queries;
use raft_types::Incarnation;

use super::context::Context;
use super::read_cache::ChunkStores;
use super::sizes::Sizes;

/// The components that read and write objects.
pub(super) struct DataPath {
    pub(super) gateway: Gateway,
    pub(super) access: Arc<Access>,
    pub(super) bodies: BodyResources,
    pub(super) epochs: Arc<Epochs>,
    pub(super) keys: Arc<BucketKeys>,
    pub(super) reader: Arc<BlobReader>,
    pub(super) chunks: ChunkStores,
    pub(super) stores: Arc<ConfiguredStores>,
}

impl Context<'_> {
    /// Loads the master keys and unwraps the bucket keys.
    pub(super) async fn load_keys(&self) -> Result<Arc<BucketKeys>, AssembleError> {
        // Configured keys are loaded even if encryption is off, because buckets may have keys from when it was on.
        let disabled =
            (self.settings.encryption.mode == EncryptionMode::Off).then(EncryptionDisabled::by_settings);
        if disabled.is_none() && !self.local.has_master_key() {
            return Err("encryption is enabled but no master key is configured".into());
        }
        let sources = master_keys::load(self.local, node_crypto::DomainId(self.identity.domain.0))?;
        let masters = MasterKeys::new(self.metadata.clone(), self.identity.clone(), sources);
        Box::pin(master_keys::wait_for_vault(&masters)).await?;
        let keys = BucketKeys::with_masters(masters, Arc::clone(&self.backends), disabled)?;
        let keys = Arc::new(keys);
        Box::pin(keys.fetch_shares()).await?;
        if keys.locked() > 0 {
            if self.own.file.is_standalone {
                return Err(InvalidSettings::EncryptedFolder.into());
            }
            tracing::error!(
                keys = keys.locked(),
                "some buckets are encrypted with a master key that this node does not have: it cannot \
                 read or write them and is not ready; set encryption.master_key_file to \
                 that key, or delete these buckets if it is lost"
            );
        }
        Ok(keys)
    }

    /// Builds the data path, and the inputs of the background jobs that consume its queues.
    pub(super) fn data_path(
        &self,
        keys: Arc<BucketKeys>,
        backend_access: &BackendAccess,
    ) -> Result<(DataPath, JobParts), AssembleError> {
        let mut discards = DiscardQueue::new();
        let discarded = discards
            .take_receiver()
            .ok_or("the queue of discarded attempts has two readers")?;
        let epochs = Arc::new(Epochs::new(
            self.metadata.clone(),
            self.identity.cluster,
            self.identity.incarnation,
            epoch_limits(self.settings),
            self.backends.quotas().clone(),
            discards.sender(),
        ));
        let (reader, suspicions) = BlobReader::new(
            self.identity.cluster,
            incarnations(&self.metadata)?,
            Arc::clone(&self.backends),
        );
        let chunks = self.chunk_stores(backend_access)?;
        let reader = reader.with_chunks(Arc::<SharedChunks>::clone(&chunks.shared));
        let reader = Arc::new(reader.with_hedging(self.local.server.hedged_reads));
        self.backends.set_extra_requests(self.local.server.extra_requests);
        let chunk = ChunkSize::from_bytes(u64::from(self.settings.encryption.chunk_size))
            .ok_or("encryption.chunk_size is not a power of two from 2^12 to 2^20")?;
        let access = Arc::new(self.access());
        let bodies = BodyResources::new(&BodyConfig {
            idle_timeout: self.local.server.read_timeout,
            chunk_memory: Sizes::of(self.local).signed_chunks,
            ..BodyConfig::default()
        })?;
        let stores = Arc::new(ConfiguredStores::new(
            Arc::clone(&self.agreement),
            Arc::clone(&self.backends),
            self.local,
        ));
        let gateway = Gateway::new(GatewayParts {
            stores: Arc::<ConfiguredStores>::clone(&stores),
            metadata: self.metadata.clone(),
            access: Arc::clone(&access),
            backends: Arc::clone(&self.backends),
            writer: BlobWriter::new(Arc::clone(&epochs), chunk),
            reader: Arc::clone(&reader),
            keys: Arc::clone(&keys),
            budget: self.budget.clone(),
            bodies: bodies.clone(),
            cluster: self.identity.cluster,
            incarnation: self.identity.incarnation.counter,
            is_writable: false.into(),
            limits: object_limits(self.settings, self.local),
        });
        let jobs = JobParts {
            gateway: gateway.clone(),
            reader: Arc::clone(&reader),
            metadata: self.metadata.clone(),
            backends: Arc::clone(&self.backends),
            epochs: Arc::clone(&epochs),
            keys: Arc::clone(&keys),
            local_status: Arc::clone(&self.local_status),
            cluster: self.identity.cluster,
            incarnation: self.identity.incarnation,
            discards: discarded,
            suspicions,
            workers: Arc::new(backend_access.remote_workers()),
            times: job_times(self.settings, self.local),
        };
        let data = DataPath {
            gateway,
            access,
            bodies,
            epochs,
            keys,
            reader,
            chunks,
            stores,
        };
        Ok((data, jobs))
    }

    fn access(&self) -> Access {
        // The settings may have changed since they were read. Revision 0 makes the first lookup reload them.
        let granted = Granted {
            revision: 0,
            policy: Arc::new(Grants::of(self.settings)),
        };
        Access::new(Arc::<Agreement>::clone(&self.agreement), granted)
    }
}

fn object_limits(settings: &ClusterSettings, local: &NodeConfig) -> ObjectLimits {
    ObjectLimits {
        max_object_size: settings.max_object_size,
        completed_retention: settings.uploads.completed_retention,
        reserved_buckets: local.reserved_bucket_names(),
        pass_through_buckets: local
            .pass_through
            .as_ref()
            .and_then(|passed| passed.buckets.clone())
            .unwrap_or_default(),
        max_staleness: local.max_staleness,
    }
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
