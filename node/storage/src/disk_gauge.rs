//! Measures a file system without blocking the caller.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use node_backend::space::{Reserve, Space};
use parking_lot::Mutex;

#[derive(Debug)]
pub(crate) struct DiskGauge {
    pub(crate) path: PathBuf,
    latest: Mutex<Option<Space>>,
    /// Identifies the file system of the latest measurement.
    pub(crate) file_system: Mutex<Option<String>>,
    /// Set while a measurement runs, so that a hung disk blocks at most one thread.
    is_measuring: AtomicBool,
}

impl DiskGauge {
    pub(crate) fn new(path: &Path) -> Arc<Self> {
        Arc::new(Self {
            path: path.to_owned(),
            latest: Mutex::default(),
            file_system: Mutex::default(),
            is_measuring: false.into(),
        })
    }

    /// Blocks on the disk.
    pub(crate) fn measure(&self, reserve: &Reserve) {
        let space = reserve.measure(&self.path).ok();
        let earlier = std::mem::replace(&mut *self.latest.lock(), space);
        // Another size may mean another mount.
        if earlier.map(|space| space.total) != space.map(|space| space.total) {
            let id = file_system_id(&self.path);
            *self.file_system.lock() = id;
        }
    }

    /// Returns the latest measurement and starts the next one. Must be called within a tokio runtime.
    pub(crate) fn read(self: &Arc<Self>, reserve: &Reserve) -> Option<Space> {
        if !self.is_measuring.swap(true, Ordering::Relaxed) {
            let gauge = Arc::clone(self);
            let reserve = reserve.clone();
            raft_time::spawn_blocking(move || {
                gauge.measure(&reserve);
                gauge.is_measuring.store(false, Ordering::Relaxed);
            });
        }
        *self.latest.lock()
    }
}

/// A device number is unique within one boot of a kernel. The file system's own id is not: cloned machines share it.
pub(crate) fn file_system_id(path: &Path) -> Option<String> {
    let boot = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    let device = node_backend::file_system::device(path).ok()?;
    Some(format!("{}/{device}", boot.trim()))
}
