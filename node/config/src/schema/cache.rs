//! Schema of `cache`.

use std::path::PathBuf;

use super::{ANY_SIZE, ANY_TIME, Form, key};

section! {
    struct CacheKeys {
        /// Cache what clients read from the backends.
        pub enabled: bool = key(Form::Flag).default("false").local();
        /// Memory for cached data. Entries that are being fetched or sent may take half as much again.
        /// The default shrinks with less than 512 MiB of memory.
        pub max_size: u64 = key(ANY_SIZE).default("256MiB").local();
        /// The largest object or range that is cached; at most a quarter of `max_size` applies.
        pub max_object_size: u64 = key(ANY_SIZE).default("10MiB").local();
        /// A directory for a second tier on disk, which holds encrypted objects only and survives restarts.
        pub dir: Option<PathBuf> = key(Form::Path).local();
        /// Disk space for that tier.
        pub disk_size: u64 = key(Form::Size(128 << 20, 1 << 42)).default("10GiB").local();
        /// How long an object stays cached.
        ttl = key(ANY_TIME).no_effect("cached data is never stale, so it stays until it is evicted");
    }

    /// The read cache.
    #[derive(Clone, Debug)]
    pub struct CacheConfig {
        /// Whether the file sets `max_size`.
        pub has_max_size: bool,
    }
}
