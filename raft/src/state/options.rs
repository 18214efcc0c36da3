//! RocksDB's settings for the state.
//!
//! Sized for a node in 512 MiB: two memtables of 16 MiB in the ordinary case,
//! by default 96 MiB of block cache with the indexes and filters in it.

use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, Cache, DBCompressionType, DBRecoveryMode, LogLevel,
    LruCacheOptions, Options, WriteOptions,
};

/// WAL after which the memtable is written out and another WAL begun, by our own hand: see
/// [`super::generation::Generation::write`]. Bounds the replay at the next start, too, at the cost of smaller and more
/// frequent flushes.
pub(crate) const WAL_BYTES: u64 = 16 << 20;

/// [`WAL_BYTES`], or less under a small memory limit.
pub(crate) fn wal_bytes() -> u64 {
    crate::memory::scaled(4 << 20, WAL_BYTES as usize) as u64
}

/// Default size of the cache for blocks, indexes and filters.
const BLOCK_CACHE_BYTES: usize = 96 << 20;
/// A block that is larger than its shard is never cached, and the filter of a file that 0.1.0 wrote is one block of
/// up to a few MiB.
const BLOCK_CACHE_SHARD_BITS: i32 = 3;
/// Where RocksDB would begin another memtable by itself. Far above [`WAL_BYTES`] with the largest
/// batch on top, so that it never does.
const MEMTABLE_BYTES: usize = 192 << 20;
const MEMTABLES: i32 = 3;
/// Part of [`MEMTABLE_BYTES`] that a filter over the keys may take: most lookups of apply find nothing
/// in the memtable.
const MEMTABLE_FILTER_RATIO: f64 = 0.005;
/// About one false positive in a hundred lookups of an absent key.
const FILTER_BITS_PER_KEY: f64 = 10.0;
/// A point lookup decompresses one block.
const BLOCK_BYTES: usize = 16 << 10;
/// Files of the last level. Snapshots and backups move whole files.
const FILE_BYTES: u64 = 32 << 20;
/// Sync files in the background as they are written, so that a flush does not end in a burst.
const BYTES_PER_SYNC: u64 = 1 << 20;
/// One flush and one compaction on a machine of two cores.
const BACKGROUND_JOBS: i32 = 2;
const INFO_LOG_BYTES: usize = 4 << 20;
const INFO_LOG_FILES: usize = 4;
/// A file is compacted when, within this many keys in a row, half are deleted ones: queues
/// (outcomes, garbage, work) and deleted ranges of a bucket leave tombstones that listings walk over.
const DELETION_WINDOW: usize = 1024;
const DELETION_TRIGGER: usize = 512;

/// A block cache of the default size.
pub(crate) fn block_cache() -> Cache {
    let mut cache = LruCacheOptions::default();
    cache.set_capacity(crate::memory::scaled(32 << 20, BLOCK_CACHE_BYTES));
    cache.set_num_shard_bits(BLOCK_CACHE_SHARD_BITS);
    Cache::new_lru_cache_opts(&cache)
}

/// Settings of the database, with a cache of its own.
pub(crate) fn database() -> Options {
    database_with(&block_cache())
}

/// Settings of the database, with a shared cache.
pub(crate) fn database_with(cache: &Cache) -> Options {
    let is_simulated = raft_time::host::simulator().is_some();
    let mut options = crate::rocksdb_options::base();
    options.create_if_missing(false);
    options.set_paranoid_checks(true);
    // The WAL is not synced, so after a power cut its end may be torn in any way. What is found up
    // to the first flaw is a state that once was; the log has what came after. The end is cut off before
    // RocksDB sees it (`crate::torn_tail`): it would skip what reads as zeros, and go on behind it.
    options.set_wal_recovery_mode(DBRecoveryMode::PointInTime);
    options.set_use_fsync(false);
    options.set_bytes_per_sync(BYTES_PER_SYNC);
    options.set_max_background_jobs(BACKGROUND_JOBS);
    options.set_log_level(LogLevel::Warn);
    options.set_max_log_file_size(INFO_LOG_BYTES);
    options.set_keep_log_file_num(INFO_LOG_FILES);
    options.set_stats_dump_period_sec(0);

    let mut table = BlockBasedOptions::default();
    table.set_block_cache(cache);
    // The filters of millions of objects outgrow the cache. Partitioned, a miss reads 4 KiB instead of a whole filter.
    table.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    table.set_partition_filters(true);
    table.set_pin_top_level_index_and_filter(true);
    table.set_block_size(BLOCK_BYTES);
    table.set_bloom_filter(FILTER_BITS_PER_KEY, false);
    table.set_optimize_filters_for_memory(!is_simulated);
    table.set_cache_index_and_filter_blocks(true);
    table.set_cache_index_and_filter_blocks_with_high_priority(true);
    table.set_pin_l0_filter_and_index_blocks_in_cache(true);
    options.set_block_based_table_factory(&table);
    options.set_write_buffer_size(MEMTABLE_BYTES);
    options.set_max_write_buffer_number(MEMTABLES);
    options.set_memtable_prefix_bloom_ratio(MEMTABLE_FILTER_RATIO);
    options.set_memtable_whole_key_filtering(true);
    options.set_target_file_size_base(FILE_BYTES);
    options.set_level_compaction_dynamic_level_bytes(true);
    options.set_compression_type(DBCompressionType::Lz4);
    options.set_bottommost_compression_type(DBCompressionType::Zstd);
    options.add_compact_on_deletion_collector_factory(DELETION_WINDOW, DELETION_TRIGGER, 0.0);
    if is_simulated {
        // In a replay, file sizes must not depend on thread timing or on the random paths in rows.
        options.set_disable_auto_compactions(true);
        options.set_compression_type(DBCompressionType::None);
        options.set_bottommost_compression_type(DBCompressionType::None);
    }
    options
}

/// In the WAL, not synced: see the module's documentation.
pub(crate) fn unsynced() -> WriteOptions {
    let mut options = WriteOptions::default();
    options.set_sync(false);
    options
}

/// Only while a database is created.
pub(crate) fn synced() -> WriteOptions {
    let mut options = WriteOptions::default();
    options.set_sync(true);
    options
}
