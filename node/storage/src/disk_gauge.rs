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
    /// Set while a measurement runs, so that a hung disk blocks at most one thread.
    is_measuring: AtomicBool,
}

impl DiskGauge {
    pub(crate) fn new(path: &Path) -> Arc<Self> {
        Arc::new(Self {
            path: path.to_owned(),
            latest: Mutex::default(),
            is_measuring: false.into(),
        })
    }

    /// Blocks on the disk.
    pub(crate) fn measure(&self, reserve: &Reserve) {
        let space = reserve.measure(&self.path).ok();
        *self.latest.lock() = space;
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
