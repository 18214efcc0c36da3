//! Status of the local node, as reported to the leader and to admins.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use node_backend::space::{Reserve, Space};
use node_common::findings::{Code, Finding};
use node_common::names;
use parking_lot::Mutex;
use raft_time::{Age as _, Clock, SystemClock};
use raft_types::FeatureLevel;
use tokio::sync::Notify;

use crate::disk_gauge::DiskGauge;
use crate::jobs::JobStatusRegistry;
use crate::node_report::{About, CacheReport, DiskSpace, Drift};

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

type FindingKey = (Code, String);

/// Describes this node.
#[derive(Debug)]
pub struct LocalNodeStatus {
    data_dir: Arc<DiskGauge>,
    s3_address: String,
    began: Instant,
    settings: SharedSettingsStatus,
    /// The directories that this node stores objects in, by backend name.
    directories: Mutex<BTreeMap<String, Arc<DiskGauge>>>,
    reserve: Reserve,
    is_managed: bool,
    /// Open problems and notes by code and subject, each with the time from which it is reported.
    problems: Mutex<BTreeMap<FindingKey, (Instant, Finding)>>,
    /// Node-local keys that were reloaded and take effect at the next start.
    awaiting_restart: Mutex<Vec<String>>,
    logins: Mutex<BTreeMap<String, String>>,
    cache: Mutex<Option<CacheReport>>,
    /// Identifies the file system on which the disk cache was last open.
    cache_file_system: Mutex<Option<String>>,
    is_cache_demanded: AtomicBool,
    /// Wakes the job that sends the node report, after a change that an admin command may be waiting for.
    pub report_due: Notify,
    /// Wakes the task that attaches backends, once new settings are in effect.
    pub settings_applied: Notify,
    /// What its jobs do.
    pub job_status: Arc<JobStatusRegistry>,
}

impl LocalNodeStatus {
    pub fn new(
        data_dir: PathBuf,
        s3_address: String,
        began: Instant,
        settings: SharedSettingsStatus,
    ) -> Self {
        let reserve = Reserve::default();
        let data_dir = DiskGauge::new(&data_dir);
        data_dir.measure(&reserve);
        Self {
            data_dir,
            s3_address,
            began,
            settings,
            directories: Mutex::default(),
            reserve,
            is_managed: false,
            problems: Mutex::default(),
            awaiting_restart: Mutex::default(),
            logins: Mutex::default(),
            cache: Mutex::default(),
            cache_file_system: Mutex::default(),
            is_cache_demanded: AtomicBool::new(false),
            report_due: Notify::new(),
            settings_applied: Notify::new(),
            job_status: Arc::default(),
        }
    }

    /// Shares the reserve of this node's backends.
    #[must_use]
    pub fn with_reserve(self, reserve: Reserve) -> Self {
        Self { reserve, ..self }
    }

    #[must_use]
    pub fn with_managed_settings(self, is_managed: bool) -> Self {
        Self { is_managed, ..self }
    }

    /// Sets the reserve and the directories to measure, by backend name.
    pub fn watch_disks(&self, reserve: Option<u64>, paths: BTreeMap<String, PathBuf>) {
        self.reserve.set(reserve);
        let mut directories = self.directories.lock();
        directories.retain(|name, gauge| paths.get(name) == Some(&gauge.path));
        for (name, path) in paths {
            directories.entry(name).or_insert_with(|| DiskGauge::new(&path));
        }
    }

    /// The revision of the settings in effect on this node.
    pub fn settings_revision(&self) -> u64 {
        self.settings.load().revision
    }

    /// Sets [`About::logins`].
    pub fn set_logins(&self, fingerprints: BTreeMap<String, String>) {
        *self.logins.lock() = fingerprints;
    }

    /// Sets [`About::cache`].
    pub fn set_cache(&self, cache: CacheReport) {
        *self.cache.lock() = Some(cache);
    }

    /// Records on which file system the disk cache was last open.
    pub fn set_cache_file_system(&self, id: Option<String>) {
        *self.cache_file_system.lock() = id;
    }

    /// Whether a write lacks space on the file system of the disk cache.
    pub fn is_cache_demanded(&self) -> bool {
        self.is_cache_demanded.load(Ordering::Relaxed)
    }

    pub(crate) fn set_cache_demanded(&self, is_demanded: bool) {
        self.is_cache_demanded.store(is_demanded, Ordering::Relaxed);
    }

    /// Whether this node stores the objects of `backend` on the file system of its disk cache.
    pub(crate) fn is_beside_cache(&self, backend: &str) -> bool {
        let gauge = self.directories.lock().get(backend).cloned();
        gauge.is_some_and(|gauge| self.shares_cache_file_system(&gauge))
    }

    fn shares_cache_file_system(&self, gauge: &DiskGauge) -> bool {
        let id = gauge.file_system.lock().clone();
        id.is_some() && id == *self.cache_file_system.lock()
    }

    pub fn set_awaiting_restart(&self, keys: Vec<String>) {
        *self.awaiting_restart.lock() = keys;
    }

    /// Sets or clears a problem or note of this node. It shows once it has stayed set for the code's delay.
    pub fn set_problem(&self, code: Code, what: Option<String>) {
        self.set_problem_of(code, "", what);
    }

    /// Like [`set_problem`](Self::set_problem), for the backend or job with the name `subject`.
    pub fn set_problem_of(&self, code: Code, subject: &str, what: Option<String>) {
        self.set_problem_after(code.delay(), code, subject, what);
    }

    pub(crate) fn set_problem_after(&self, delay: Duration, code: Code, subject: &str, what: Option<String>) {
        let finding = what.map(|what| Finding::new(code, what).about(subject));
        self.store(delay, (code, subject.to_owned()), finding);
    }

    /// Like [`set_problem`](Self::set_problem), for a finding of this code that covers several backends.
    pub(crate) fn set_finding(&self, code: Code, finding: Option<Finding>) {
        self.store(code.delay(), (code, String::new()), finding);
    }

    fn store(&self, delay: Duration, key: FindingKey, finding: Option<Finding>) {
        let mut problems = self.problems.lock();
        let earlier = problems.remove(&key);
        if let Some(mut finding) = finding {
            let from = earlier.map_or_else(|| raft_time::monotonic() + delay, |(from, _)| from);
            finding.what = finding.what.chars().take(MAX_PROBLEM_CHARS).collect();
            problems.insert(key, (from, finding));
        }
    }

    /// Whether the code is set, even if its delay has not passed.
    #[cfg(any(test, feature = "testing"))]
    pub fn is_set(&self, code: Code) -> bool {
        self.problems.lock().keys().any(|(set, _)| *set == code)
    }

    fn findings_at(&self, now: Instant) -> Vec<Finding> {
        let problems = self.problems.lock();
        let due = problems.values().filter(|(from, _)| *from <= now);
        due.take(MAX_REPORTED_KEYS)
            .map(|(_, finding)| finding.clone())
            .collect()
    }

    /// Builds the status of this node, given its `applied` index and the number of keys it cannot unwrap. Never blocks;
    /// must be called within a tokio runtime.
    pub fn describe(&self, applied: u64, keys_locked: usize) -> About {
        let space = self.data_dir.read(&self.reserve);
        let (disk_free, disk_total) = space.map_or((0, 0), |space| (space.free, space.total));
        metrics::gauge!(names::DATA_DIR_FREE).set(disk_free as f64);
        metrics::gauge!(names::DATA_DIR_SIZE).set(disk_total as f64);
        let settings = self.settings.load();
        About {
            applied,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            uptime_ms: u64::try_from(self.began.age().as_millis()).unwrap_or(u64::MAX),
            disk_free,
            disk_total,
            disk_reserve: space.map_or(0, |space| space.reserve),
            lacks_inodes: space.is_some_and(|space| space.lacks_inodes),
            disks: self.disks(),
            file_systems: self.file_systems(),
            is_managed: self.is_managed,
            logins: self.logins.lock().clone(),
            cache: self.cache.lock().clone(),
            clock_ms: SystemClock.now().0,
            s3_address: self.s3_address.clone(),
            settings_revision: settings.revision,
            drift: settings.drift.iter().take(MAX_REPORTED_KEYS).cloned().collect(),
            awaiting_restart: settings
                .awaiting_restart
                .iter()
                .chain(self.awaiting_restart.lock().iter())
                .take(MAX_REPORTED_KEYS)
                .cloned()
                .collect(),
            keys_locked: keys_locked as u64,
            oldest_level: FeatureLevel::OLDEST.0,
            newest_level: FeatureLevel::NEWEST.0,
            jobs: self.job_status.reports(),
            ..About::with_findings(self.findings_at(raft_time::monotonic()))
        }
    }

    fn file_systems(&self) -> BTreeMap<String, String> {
        let directories = self.directories.lock();
        directories
            .iter()
            .filter_map(|(name, gauge)| Some((name.clone(), gauge.file_system.lock().clone()?)))
            .collect()
    }

    fn disks(&self) -> BTreeMap<String, DiskSpace> {
        let has_disk_cache = self
            .cache
            .lock()
            .as_ref()
            .is_some_and(|cache| cache.disk_bytes > 0);
        let mut disks = BTreeMap::new();
        for (name, gauge) in self.directories.lock().iter() {
            if let Some(space) = gauge.read(&self.reserve) {
                metrics::gauge!(names::DISK_USABLE, "backend" => name.clone()).set(space.usable as f64);
                disks.insert(
                    name.clone(),
                    DiskSpace {
                        usable: space.usable,
                        reserve: space.reserve,
                        preallocated: space.preallocated,
                        total: space.total,
                        deficit: deficit(&space),
                        lacks_inodes: space.lacks_inodes,
                        holds_cache: has_disk_cache && self.shares_cache_file_system(gauge),
                    },
                );
            }
        }
        disks
    }
}

/// The bytes to free before any is usable. No number of bytes is known to end a shortage of inodes.
fn deficit(space: &Space) -> u64 {
    if space.usable == 0 && space.free > space.reserve {
        space.total
    } else {
        space.reserve.saturating_sub(space.free)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn history_cannot_cover_a_shortage_of_inodes() {
        let mut space = Reserve::default().measure("/".as_ref()).unwrap();
        space.reserve = 100;
        for (free, usable, expected) in [(150, 50, 0), (60, 0, 40), (150, 0, space.total)] {
            space.free = free;
            space.usable = usable;
            assert_eq!(deficit(&space), expected);
        }
    }

    #[test]
    fn every_code_is_reported_after_its_delay_until_it_clears() {
        let status = LocalNodeStatus::new("/".into(), String::new(), Instant::now(), Arc::default());
        for &code in Code::ALL {
            status.set_problem_of(code, "a", Some("first".into()));
            let due = raft_time::monotonic() + code.delay();
            status.set_problem_of(code, "a", Some("second".into()));
            status.set_problem_of(code, "b", None);
            let at_once = status.findings_at(raft_time::monotonic());
            assert_eq!(at_once.len(), usize::from(code.delay().is_zero()), "{code:?}");

            let about = About::with_findings(status.findings_at(due));
            assert_eq!(about.findings(), [Finding::new(code, "second").about("a")]);
            assert_eq!(about.problems.len(), usize::from(code.is_problem()), "{code:?}");

            status.set_problem_of(code, "a", None);
            assert!(status.findings_at(due).is_empty(), "{code:?}");
        }
    }
}
