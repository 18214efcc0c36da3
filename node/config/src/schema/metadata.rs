//! Schema of `metadata`: snapshot triggers, Raft log retention and the block cache.

use std::time::Duration;

use super::{Form, hours, key, millis};

/// A snapshot after every entry would still be a node that works.
const ENTRIES: Form = Form::Count(1, u64::MAX);
const BYTES: Form = Form::Size(1, u64::MAX);

section! {
    struct MetadataKeys {
        /// Number of new log entries that triggers a snapshot.
        pub snapshot_entries: u64 = key(ENTRIES).default("200000").local();
        /// Size of new log entries that triggers a snapshot.
        pub snapshot_size: u64 = key(BYTES).default("256MiB").local();
        /// Minimum time between snapshots.
        pub snapshot_interval: Duration = key(Form::Time(millis(1), hours(24))).default("60s").local();
        /// Number of log entries retained after a snapshot covers them, so that a lagging node can catch up without
        /// a snapshot.
        pub log_entries: u64 = key(ENTRIES).default("1000000").local();
        /// Maximum size of those retained entries.
        pub log_size: u64 = key(BYTES).default("1GiB").local();
        /// How often these limits are checked.
        pub check_interval: Duration = key(Form::Time(millis(1), hours(1))).default("1s").local();
        /// Memory for caching the metadata database's blocks, indexes and filters. Raise it above ten million objects.
        /// The default shrinks with less than 512 MiB of memory.
        pub block_cache_size: usize = key(Form::Size(32 << 20, 1 << 40)).default("96MiB").local();
    }

    /// Metadata snapshots, Raft log retention and the block cache.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct MetadataConfig {
        /// Whether the file sets `block_cache_size`.
        pub has_block_cache_size: bool,
    }
}
