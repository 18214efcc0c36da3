//! Schema of `cache`.

use std::path::PathBuf;

use node_common::CacheSize;
use serde_json::Value as Json;

use super::tree::{Value, read};
use super::{ANY_SIZE, ANY_TIME, Form, key};

const MIN_DISK_SIZE: u64 = 128 << 20;
const MAX_DISK_SIZE: u64 = 1 << 42;
const CLUSTER_SIZE: Form = Form::SizeOrAuto(MIN_DISK_SIZE, MAX_DISK_SIZE);

section! {
    struct CacheKeys {
        /// The disk space that each node gives to the cache once a provider exists. `auto` is a tenth of its free
        /// space, at most 10 GiB and four times its memory. `off` or 0 deletes the cache. Unset means off; `init` sets
        /// `auto`.
        size: Option<CacheSize> = key(CLUSTER_SIZE).live();
        /// `true` gives this node a cache whatever `size` is, and `false` none. If it is not given, `size` decides.
        pub enabled: bool = key(Form::Flag).default("false").local();
        /// Memory for cached data. Entries that are being fetched or sent may take half as much again.
        /// The default shrinks with less than 512 MiB of memory. Without `enabled`, it is 1/64 of the node's
        /// memory, at most 16 MiB.
        pub max_size: u64 = key(ANY_SIZE).default("256MiB").local();
        /// The largest object or range that is cached in memory; at most a quarter of `max_size` applies. Without
        /// `enabled`, the default is 256 KiB.
        pub max_object_size: u64 = key(ANY_SIZE).default("10MiB").local();
        /// The directory of the tier on disk, which holds encrypted objects only and survives restarts. With `size`, it
        /// defaults to `cache` in `data_dir`.
        pub dir: Option<PathBuf> = key(Form::Path).local();
        /// Disk space for that tier, instead of `size`. The default applies only with `enabled` and `dir`.
        pub disk_size: u64 = key(Form::Size(MIN_DISK_SIZE, MAX_DISK_SIZE)).default("10GiB").local();
        /// How long an object stays cached.
        ttl = key(ANY_TIME).no_effect("cached data is never stale, so it stays until it is evicted");
    }

    /// This node's own keys of the read cache.
    #[derive(Clone, Debug)]
    pub struct CacheConfig {
        /// Whether the file sets `enabled`.
        pub has_enabled: bool,
        /// Whether the file sets `max_size`.
        pub has_max_size: bool,
        /// Whether the file sets `disk_size`.
        pub has_disk_size: bool,
        /// The longest read that the tier in memory holds: `max_object_size`, or its default without `enabled`.
        pub max_read: u64,
    }
}

impl CacheConfig {
    /// Whether this node has a cache, given the cluster's `cache.size`.
    #[must_use]
    pub fn is_on(&self, cluster: CacheSize) -> bool {
        if self.has_enabled {
            self.enabled
        } else {
            cluster != CacheSize::Off
        }
    }

    /// The size of this node's tier on disk, given the cluster's `cache.size`.
    #[must_use]
    pub fn disk(&self, cluster: CacheSize) -> CacheSize {
        let has_own_tier = self.enabled && self.dir.is_some();
        if !self.is_on(cluster) {
            CacheSize::Off
        } else if has_own_tier || (self.has_disk_size && cluster != CacheSize::Off) {
            CacheSize::Bytes(self.disk_size)
        } else {
            cluster
        }
    }
}

/// Parses a value of `cache.size`.
///
/// # Errors
/// It is not `auto`, `off` or a size within the limits.
pub fn parse_cache_size(text: &str) -> Result<CacheSize, String> {
    Ok(match read(CLUSTER_SIZE, text)? {
        Value::Size(0) => CacheSize::Off,
        Value::Size(size) => CacheSize::Bytes(size),
        _ => CacheSize::Auto,
    })
}

/// Sets `cache.size` in a document of cluster settings. Off is stored as no key, which every feature level accepts.
pub fn set_cache_size(settings: &mut Json, size: CacheSize) {
    if size != CacheSize::Off {
        settings["cache"]["size"] = size.to_string().into();
    } else if let Some(sections) = settings.as_object_mut() {
        sections.remove("cache");
    }
}
