//! Free space of a file system, and the reserve that object data must leave for the metadata.

use std::collections::BTreeMap;
use std::io;
use std::os::fd::AsFd;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use rustix::fs::StatVfs;

/// Bounds of the default reserve. The lower one holds the retained Raft log and a compaction.
const MIN_RESERVE: u64 = 2 << 30;
const MAX_RESERVE: u64 = 4 << 30;
/// Inodes that object data leaves free, or a quarter of all if that is less.
const RESERVED_INODES: u64 = 2048;

/// How many bytes to keep free on each file system. Clones share the setting.
#[derive(Clone, Debug, Default)]
pub struct Reserve(Arc<Mutex<Option<u64>>>);

/// One measurement of a file system, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    /// The size of the file system.
    pub total: u64,
    /// Free for unprivileged processes.
    pub free: u64,
    /// The reserve on this file system.
    pub reserve: u64,
    /// Free for object data: above the reserve, and 0 if inodes are running out.
    pub usable: u64,
    /// Not free, because this process has allocated it for bodies that are still arriving.
    pub preallocated: u64,
    /// Whether no inodes are left for object data.
    pub lacks_inodes: bool,
}

/// Bytes by file system id. Global, because backends can share a file system.
static PREALLOCATED: Mutex<BTreeMap<u64, u64>> = Mutex::new(BTreeMap::new());

/// Counts towards [`Space::preallocated`] until it is dropped.
pub(crate) struct Preallocation {
    file_system: u64,
    bytes: u64,
}

impl Preallocation {
    pub(crate) fn new(file: impl AsFd, bytes: u64) -> Option<Self> {
        let file_system = crate::host::fstatvfs(file).ok()?.f_fsid;
        *PREALLOCATED.lock().entry(file_system).or_default() += bytes;
        Some(Self { file_system, bytes })
    }
}

impl Drop for Preallocation {
    fn drop(&mut self) {
        *PREALLOCATED.lock().entry(self.file_system).or_default() -= self.bytes;
    }
}

impl Reserve {
    /// Sets the reserve; `None` derives it from the size of each file system.
    pub fn set(&self, bytes: Option<u64>) {
        *self.0.lock() = bytes;
    }

    /// Measures the file system of `path`. Blocks on the disk.
    ///
    /// # Errors
    /// The path is not accessible, or the file system reports no size.
    pub fn measure(&self, path: &Path) -> io::Result<Space> {
        if raft_time::host::simulator().is_some() {
            return self.measure_open(std::fs::File::open(path)?);
        }
        self.space(&rustix::fs::statvfs(path)?)
    }

    /// Like [`measure`](Self::measure), for an open file or directory.
    ///
    /// # Errors
    /// The file system reports no size.
    pub(crate) fn measure_open(&self, file: impl AsFd) -> io::Result<Space> {
        self.space(&crate::host::fstatvfs(file)?)
    }

    fn space(&self, stat: &StatVfs) -> io::Result<Space> {
        let total = stat.f_blocks.saturating_mul(stat.f_frsize);
        if total == 0 {
            return Err(io::ErrorKind::Unsupported.into());
        }
        let free = stat.f_bavail.saturating_mul(stat.f_frsize);
        let reserve = self.0.lock().unwrap_or_else(|| default_reserve(total));
        // A file system without a fixed number of inodes reports 0 for both.
        let has_inodes = stat.f_favail >= RESERVED_INODES.min(stat.f_files / 4);
        let usable = if has_inodes {
            free.saturating_sub(reserve)
        } else {
            0
        };
        Ok(Space {
            total,
            free,
            reserve,
            usable,
            lacks_inodes: !has_inodes,
            preallocated: PREALLOCATED.lock().get(&stat.f_fsid).copied().unwrap_or(0),
        })
    }
}

fn default_reserve(total: u64) -> u64 {
    (total / 20).clamp(MIN_RESERVE, MAX_RESERVE).min(total / 4)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_reserve_grows_with_the_disk() {
        for (total, reserve) in [
            (40 << 20, 10 << 20),
            (20 << 30, 2 << 30),
            (60 << 30, 3 << 30),
            (1 << 44, 4 << 30),
        ] {
            assert_eq!(default_reserve(total), reserve);
        }
    }

    #[test]
    fn a_preallocation_counts_until_it_is_dropped() {
        // More than the puts of concurrent tests.
        let bytes = 1 << 50;
        let file = tempfile::tempfile().unwrap();
        let counted = || Reserve::default().measure_open(&file).unwrap().preallocated;
        let preallocation = Preallocation::new(&file, bytes);
        assert!(counted() >= bytes);
        drop(preallocation);
        assert!(counted() < bytes);
    }

    #[test]
    fn a_disk_without_inodes_is_full() {
        let mut stat = rustix::fs::statvfs("/").unwrap();
        stat.f_bavail = stat.f_blocks;
        stat.f_files = 1_000_000;
        stat.f_favail = RESERVED_INODES;
        assert!(Reserve::default().space(&stat).unwrap().usable > 0);
        stat.f_favail -= 1;
        assert!(Reserve::default().space(&stat).unwrap().lacks_inodes);
        assert_eq!(Reserve::default().space(&stat).unwrap().usable, 0);
    }
}
