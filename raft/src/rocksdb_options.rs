//! RocksDB options that the log and the state share.

use rocksdb::Options;

/// The defaults, without preallocation. RocksDB would allocate over 100 MiB for each WAL, and on a nearly full disk
/// that takes the space which every other file needs.
pub(crate) fn base() -> Options {
    let mut defaults = Options::default();
    // The bindings have no setter for this option.
    defaults
        .get_options_from_string("allow_fallocate=false")
        .unwrap_or(defaults)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    #[test]
    fn a_new_database_preallocates_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let mut options = super::base();
        options.create_if_missing(true);
        let database = rocksdb::DB::open(&options, folder.path()).unwrap();
        database.put("key", "value").unwrap();
        let files = std::fs::read_dir(folder.path()).unwrap();
        let blocks: u64 = files.map(|file| file.unwrap().metadata().unwrap().blocks()).sum();
        assert!(blocks * 512 < 1 << 20, "{blocks} blocks");
    }
}
