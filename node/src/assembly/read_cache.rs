//! Builds the tiers of the read cache, and keeps them in line with the cluster's setting.

use std::sync::Arc;
use std::time::Duration;

use node_cluster::attachment::access::BackendAccess;
use node_common::CacheSize;
use node_common::findings::Code;
use node_config::CacheConfig;
use node_server::lifecycle::AssembleError;
use node_storage::jobs::{BackgroundTask, LocalNodeStatus, StepError, next_tick};
use node_storage::node_report::CacheReport;
use node_storage::replicas::{
    Backends, BlobReader, CacheMemory, ChunkStore, DiskChunks, DiskKeeper, ReadCache, SharedChunks,
};
use raft::memory::MemoryLimit;

use super::context::Context;
use super::sizes::Sizes;

/// How soon a new setting applies, and how often the free space is checked.
const INTERVAL: Duration = Duration::from_secs(1);

/// The stores of chunks on this node.
#[derive(Clone, Debug)]
pub(super) struct ChunkStores {
    disk: Arc<DiskChunks>,
    /// `disk`, or the simulator's double of it.
    local: Arc<dyn ChunkStore>,
    pub(super) shared: Arc<SharedChunks>,
}

impl ChunkStores {
    /// Sends and writes the queued chunks, so that they survive a restart. Takes a few seconds at most.
    pub(super) async fn close(&self) {
        self.shared.flush().await;
        self.disk.close().await;
    }
}

impl Context<'_> {
    /// Builds the stores, which are off until [`KeepCache`] runs.
    pub(super) fn chunk_stores(&self, access: &BackendAccess) -> Result<ChunkStores, AssembleError> {
        let disk = Arc::new(DiskChunks::default());
        let local: Arc<dyn ChunkStore> = Arc::<DiskChunks>::clone(&disk);
        #[cfg(test)]
        let local = super::tests::chunk_stores::of_node(self.local.name.as_str())
            .map_or(local, |double| double as Arc<dyn ChunkStore>);
        let shared = access.share_chunks(Arc::clone(&local), &self.metadata.local())?;
        Ok(ChunkStores { disk, local, shared })
    }

    /// Applies the setting to the tiers that need no disk, and returns the task that does the rest.
    pub(super) fn keep_cache(
        &self,
        stores: &ChunkStores,
        reader: &Arc<BlobReader>,
        access: &BackendAccess,
    ) -> KeepCache {
        let config = &self.local.cache;
        let default_directory = || self.local.data_dir.join(DiskKeeper::DIRECTORY);
        // foyer has threads of its own, which a simulation cannot schedule (ADR 68).
        let keeper = raft_time::host::simulator().is_none().then(|| {
            DiskKeeper::new(
                Arc::clone(&stores.disk),
                config.dir.clone().unwrap_or_else(default_directory),
                CacheMemory(MemoryLimit::of_process()),
                access.disks.reserve().clone(),
            )
        });
        let mut task = KeepCache {
            config: config.clone(),
            memory_bytes: Sizes::of(self.local).read_cache,
            may_use_disk: config.dir.is_some() || !self.local.is_gateway(),
            is_on: false,
            keeper,
            stores: stores.clone(),
            reader: Arc::clone(reader),
            backends: Arc::clone(&self.backends),
            status: Arc::clone(&self.local_status),
        };
        task.follow_setting();
        task
    }
}

/// Turns the cache on and off, and has the disk tier opened, resized and deleted.
pub(super) struct KeepCache {
    config: CacheConfig,
    memory_bytes: u64,
    /// A gateway is the home of no chunk, and its data directory is disposable.
    may_use_disk: bool,
    is_on: bool,
    keeper: Option<DiskKeeper>,
    stores: ChunkStores,
    reader: Arc<BlobReader>,
    backends: Arc<Backends>,
    status: Arc<LocalNodeStatus>,
}

impl KeepCache {
    /// Switches the memory tier and sharing. Returns the cluster's setting and the size of this node's disk tier.
    fn follow_setting(&mut self) -> (CacheSize, CacheSize) {
        let policy = self.backends.policy();
        let has_provider = policy.backends.iter().any(|listed| listed.is_provider);
        let cluster = if has_provider {
            policy.cache
        } else {
            CacheSize::Off
        };
        let is_on = self.config.is_on(cluster);
        if is_on != self.is_on {
            self.is_on = is_on;
            self.reader.set_cache(is_on.then(|| self.memory_tier()));
            self.stores.shared.set_enabled(is_on);
        }
        let disk = if self.may_use_disk {
            self.config.disk(cluster)
        } else {
            CacheSize::Off
        };
        (policy.cache, disk)
    }

    fn memory_tier(&self) -> ReadCache {
        let tier = ReadCache::new(self.memory_bytes, self.config.max_read);
        if self.config.enabled {
            tier
        } else {
            tier.for_providers_only()
        }
    }
}

impl BackgroundTask for KeepCache {
    const NAME: &'static str = "cache";
    const STARTS_AT_ONCE: bool = true;

    async fn wait(&mut self) {
        next_tick(INTERVAL).await;
    }

    async fn step(&mut self) -> Result<(), StepError> {
        let (setting, disk) = self.follow_setting();
        if let Some(keeper) = &mut self.keeper {
            Box::pin(keeper.step(disk, self.status.is_cache_demanded())).await;
            self.status.set_cache_file_system(keeper.file_system());
            self.status.set_problem(Code::DiskCacheOff, keeper.problem());
        }
        self.status.set_cache(CacheReport {
            setting: setting.to_string(),
            memory_bytes: if self.is_on { self.memory_bytes } else { 0 },
            disk_bytes: self.stores.local.capacity(),
        });
        Ok(())
    }
}
