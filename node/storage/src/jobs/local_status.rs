//! Status of the local node, as reported to the leader and to admins.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use arc_swap::ArcSwap;
use node_common::names;
use parking_lot::Mutex;
use raft::{Clock, SystemClock};
use raft_types::FeatureLevel;

use crate::jobs::JobStatusRegistry;
use crate::node_report::{About, Drift};

/// Maximum number of differences and keys per report: enough to act on, small enough to send twice a second.
const MAX_REPORTED_KEYS: usize = 32;
const MAX_PROBLEM_CHARS: usize = 600;

/// This node's state relative to the cluster settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SettingsStatus {
    /// Revision of the settings in effect on this node.
    pub revision: u64,
    /// Keys whose value in the configuration file differs from the cluster settings.
    pub drift: Vec<Drift>,
    /// Keys that take effect at the next restart.
    pub awaiting_restart: Vec<String>,
}

/// Shared settings state, updated whenever settings are applied.
pub type SharedSettingsStatus = Arc<ArcSwap<SettingsStatus>>;

/// Describes this node.
#[derive(Debug)]
pub struct LocalNodeStatus {
    data_dir: PathBuf,
    s3_address: String,
    began: Instant,
    settings: SharedSettingsStatus,
    disk: Arc<Disk>,
    /// Open problems by subject.
    problems: Mutex<BTreeMap<String, String>>,
    /// What its jobs do.
    pub job_status: Arc<JobStatusRegistry>,
}

/// Most recently measured capacity of a file system.
#[derive(Debug, Default)]
struct Disk {
    /// Free and total bytes.
    room: Mutex<(u64, u64)>,
    /// Set while a measurement runs, so that a hung disk blocks at most one thread.
    looking: AtomicBool,
}

impl Disk {
    /// Keeps the previous values on error.
    fn measure(&self, path: &Path) {
        if let Ok(found) = rustix::fs::statvfs(path) {
            let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
            metrics::gauge!(names::DATA_DIR_FREE).set(bytes(found.f_bavail) as f64);
            metrics::gauge!(names::DATA_DIR_SIZE).set(bytes(found.f_blocks) as f64);
            *self.room.lock() = (bytes(found.f_bavail), bytes(found.f_blocks));
        }
    }
}

impl LocalNodeStatus {
    pub fn new(
        data_dir: PathBuf,
        s3_address: String,
        began: Instant,
        settings: SharedSettingsStatus,
    ) -> Self {
        let disk = Arc::<Disk>::default();
        disk.measure(&data_dir);
        Self {
            data_dir,
            s3_address,
            began,
            settings,
            disk,
            problems: Mutex::default(),
            job_status: Arc::default(),
        }
    }

    /// Sets or clears the problem that `admin status` shows for a subject.
    pub fn set_problem(&self, subject: &str, problem: Option<String>) {
        let mut problems = self.problems.lock();
        match problem {
            Some(text) => problems.insert(subject.to_owned(), text.chars().take(MAX_PROBLEM_CHARS).collect()),
            None => problems.remove(subject),
        };
    }

    /// Builds the status of this node, given its `applied` index and the number of keys it cannot unwrap. Never blocks;
    /// must be called within a tokio runtime.
    pub fn describe(&self, applied: u64, keys_locked: usize) -> About {
        self.look_at_disk();
        let (disk_free, disk_total) = *self.disk.room.lock();
        let settings = self.settings.load();
        About {
            applied,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            uptime_ms: u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX),
            disk_free,
            disk_total,
            clock_ms: SystemClock.now().0,
            s3_address: self.s3_address.clone(),
            settings_revision: settings.revision,
            drift: settings.drift.iter().take(MAX_REPORTED_KEYS).cloned().collect(),
            awaiting_restart: settings
                .awaiting_restart
                .iter()
                .take(MAX_REPORTED_KEYS)
                .cloned()
                .collect(),
            keys_locked: keys_locked as u64,
            oldest_level: FeatureLevel::OLDEST.0,
            newest_level: FeatureLevel::NEWEST.0,
            problems: self
                .problems
                .lock()
                .values()
                .take(MAX_REPORTED_KEYS)
                .cloned()
                .collect(),
            jobs: self.job_status.reports(),
            ..About::default()
        }
    }

    /// Refreshes the disk capacity in the background, for the next report.
    fn look_at_disk(&self) {
        if self.disk.looking.swap(true, Ordering::Relaxed) {
            return;
        }
        let (disk, data_dir) = (Arc::clone(&self.disk), self.data_dir.clone());
        tokio::task::spawn_blocking(move || {
            disk.measure(&data_dir);
            disk.looking.store(false, Ordering::Relaxed);
        });
    }
}
