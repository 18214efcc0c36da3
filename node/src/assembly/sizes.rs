//! Fits the sizes that the configuration leaves unset to the memory limit.

use api_s3::s3::Limits;
use api_s3::s3::body::BodyConfig;
use node_config::NodeConfig;
use node_storage::replicas::CacheMemory;
use raft::memory::MemoryLimit;

/// What a process without metadata keeps for everything but the objects of s3proxy.
const STATELESS_RESERVE: u64 = 96 << 20;

/// The sizes in effect. All but `connections` are in bytes.
pub(crate) struct Sizes {
    pub(super) bodies: u64,
    /// For objects of s3proxy, which are verified whole, in addition to `bodies`.
    pub(super) s3proxy_objects: u64,
    /// The same in a process that only passes through.
    pub(super) stateless_s3proxy_objects: u64,
    pub(super) signed_chunks: u64,
    pub(super) documents: usize,
    pub(super) block_cache: usize,
    pub(super) read_cache: u64,
    pub(crate) connections: usize,
}

impl Sizes {
    pub(crate) fn of(config: &NodeConfig) -> Self {
        Self::within(MemoryLimit::of_process(), config)
    }

    fn within(limit: MemoryLimit, config: &NodeConfig) -> Self {
        let scale = |smallest: usize, default: u64| limit.scale(smallest, default as usize) as u64;
        let body_memory = config.server.body_memory;
        let mut sizes = Self {
            bodies: node_cluster::body_memory::size(limit, config),
            s3proxy_objects: body_memory,
            stateless_s3proxy_objects: body_memory,
            // Two of the largest chunks, and two of the largest documents.
            signed_chunks: scale(32 << 20, BodyConfig::default().chunk_memory),
            documents: limit.scale(8 << 20, Limits::default().document_memory),
            block_cache: config.metadata.block_cache_size,
            read_cache: config.cache.max_size,
            connections: config.server.max_connections,
        };
        if !config.server.has_body_memory {
            sizes.s3proxy_objects = sizes.bodies.min(body_memory);
            let spare = limit.0.saturating_sub(STATELESS_RESERVE);
            sizes.stateless_s3proxy_objects = spare.clamp(sizes.s3proxy_objects, body_memory);
        }
        if !config.metadata.has_block_cache_size {
            sizes.block_cache = limit.scale(32 << 20, sizes.block_cache);
        }
        if !config.cache.has_max_size {
            sizes.read_cache = if config.cache.enabled {
                scale(16 << 20, sizes.read_cache)
            } else {
                CacheMemory(limit).memory_tier()
            };
        }
        if !config.server.has_max_connections {
            sizes.connections = limit.scale(512, sizes.connections);
        }
        sizes
    }
}

#[cfg(test)]
mod tests {
    use node_config::Loader;

    use super::*;

    /// The sizes in the order of their fields, with bytes as MiB.
    fn sizes(limit_mib: u64, keys: &str) -> [u64; 8] {
        let yaml = format!("backends: [{{name: disk, path: /srv/holdfast}}]\n{keys}");
        let config = Loader::new().text("test", &yaml).load().unwrap().config;
        let sizes = Sizes::within(MemoryLimit(limit_mib << 20), &config.node);
        [
            sizes.bodies >> 20,
            sizes.s3proxy_objects >> 20,
            sizes.stateless_s3proxy_objects >> 20,
            sizes.signed_chunks >> 20,
            (sizes.documents >> 20) as u64,
            (sizes.block_cache >> 20) as u64,
            sizes.read_cache >> 20,
            sizes.connections as u64,
        ]
    }

    #[test]
    fn unset_sizes_shrink_only_below_512_mib() {
        for (limit, expected) in [
            (128, [48, 48, 48, 32, 8, 32, 16, 512]),
            (256, [48, 48, 160, 32, 8, 32, 16, 512]),
            (384, [72, 72, 256, 48, 12, 48, 24, 768]),
            (512, [256, 256, 256, 128, 64, 96, 256, 4096]),
            (1024, [512, 256, 256, 128, 64, 96, 256, 4096]),
            (8192, [1024, 256, 256, 128, 64, 96, 256, 4096]),
        ] {
            assert_eq!(sizes(limit, "cache: {enabled: true}"), expected, "{limit} MiB");
        }
    }

    #[test]
    fn the_cluster_cache_takes_little_memory() {
        for (limit, expected) in [(128, 4), (256, 4), (512, 8), (1024, 16), (8192, 16)] {
            assert_eq!(sizes(limit, "")[6], expected, "{limit} MiB");
        }
    }

    #[test]
    fn set_sizes_stay_even_if_they_equal_the_defaults() {
        let keys = "server: {body_memory: 256MiB, max_connections: 4096}\n\
                    metadata: {block_cache_size: 96MiB}\ncache: {enabled: true, max_size: 256MiB}";
        assert_eq!(sizes(256, keys), [256, 256, 256, 32, 8, 96, 256, 4096]);
    }
}
