//! Probes this node's disks with a small synced write, which finds those that are dead, hung, slow or read-only.
//!
//! The checks of the mount and the identity miss these faults, because the kernel answers them from its cache. A write
//! wakes the disk, so an idle one is probed only hourly and for an operator's status.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use node_backend::Backend;
use node_backend::disk::{DirectoryChange, LocalDisk};
use node_storage::replicas::Backends;
use parking_lot::Mutex;
use raft_types::BackendName;
use rustix::io::Errno;
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};

use crate::enrollment::directory::try_write;

/// Time between the probes of a disk that is suspect or in use. Status relies on a passed probe for as long.
pub(super) const ACTIVE_INTERVAL: Duration = Duration::from_secs(10);
const IDLE_INTERVAL: Duration = Duration::from_hours(1);

/// A disk is assumed not to fall asleep this soon after a probe.
const AWAKE_FOR: Duration = Duration::from_secs(30);

/// A disk whose probe takes longer is suspect.
const SLOW_WRITE: Duration = Duration::from_millis(250);

/// The time that an idle disk gets to spin up, and the longest wait of [`WriteProbes::confirm`].
pub const SPIN_UP: Duration = Duration::from_secs(10);

/// The latest probe of each disk. Only one runs in a directory at a time, so a hung disk blocks one thread.
#[derive(Debug, Default)]
pub struct WriteProbes(Mutex<BTreeMap<BackendName, Probe>>);

#[derive(Clone, Debug)]
struct Probe {
    location: (PathBuf, DirectoryChange),
    began: Instant,
    /// Whether the disk was in continuous use. Only a comparison with other disks can then tell a fault from load.
    is_under_load: bool,
    outcome: watch::Receiver<Outcome>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Outcome {
    Running,
    Passed,
    /// It was slow, or failed with an error that does not prove a fault of the disk.
    Suspect,
    /// With the words that follow "the disk".
    Failed(String),
}

impl WriteProbes {
    /// Starts a probe if one is due. Call it every [`ACTIVE_INTERVAL`].
    pub(super) fn tick(&self, disk: &LocalDisk, backends: &Arc<Backends>) {
        self.latest(disk, backends, Duration::ZERO, IDLE_INTERVAL);
    }

    /// Probes a disk unless it has just passed. The error describes its fault.
    pub async fn confirm(&self, disk: &LocalDisk, backends: &Arc<Backends>) -> Result<(), String> {
        let Some(mut probe) = self.latest(disk, backends, ACTIVE_INTERVAL, ACTIVE_INTERVAL) else {
            return Ok(());
        };
        // Counted from the probe's start, so that a hung disk delays only the first status.
        let deadline = probe.began + if probe.is_under_load { SLOW_WRITE } else { SPIN_UP };
        let ended = probe.outcome.wait_for(|outcome| *outcome != Outcome::Running);
        drop(timeout_at(deadline, ended).await);
        let outcome = probe.outcome.borrow().clone();
        let fault = match outcome {
            Outcome::Failed(fault) => fault,
            Outcome::Running if !probe.is_under_load => "hangs, or is still spinning up".to_owned(),
            Outcome::Running | Outcome::Passed | Outcome::Suspect => return Ok(()),
        };
        Err(format!(
            "the disk of backend {} {fault}; if that lasts, check the kernel log, then repair or replace the disk",
            disk.name()
        ))
    }

    /// Returns the last probe, or starts another. A passed one lasts for `if_used` or `if_idle`, depending on whether
    /// a request has begun since. `None` if the disk is closed.
    fn latest(
        &self,
        disk: &LocalDisk,
        backends: &Arc<Backends>,
        if_used: Duration,
        if_idle: Duration,
    ) -> Option<Probe> {
        let name: &BackendName = disk.name();
        let location = disk.location()?;
        let mut probes = self.0.lock();
        let last = probes.get(name).filter(|last| last.location == location);
        if last.is_some_and(|last| last.lasts(if_used)) {
            return last.cloned();
        }
        let is_used = disk.take_use();
        if !is_used && last.is_some_and(|last| last.lasts(if_idle)) {
            return last.cloned();
        }
        let is_awake = last.is_some_and(|last| last.began.elapsed() < AWAKE_FOR);
        // A comparison writes to other disks too, so spinning up alone must not cause one.
        let patience = if is_used || is_awake { SLOW_WRITE } else { SPIN_UP };
        let write = run(
            name.clone(),
            location.0.clone(),
            patience,
            Arc::downgrade(backends),
        );
        let (sender, outcome) = watch::channel(Outcome::Running);
        tokio::spawn(async move {
            let ended = write.await;
            sender.send_replace(ended);
        });
        let probe = Probe {
            location,
            began: Instant::now(),
            is_under_load: is_used && is_awake,
            outcome,
        };
        probes.insert(name.clone(), probe.clone());
        Some(probe)
    }
}

impl Probe {
    /// Whether it is running, or has passed and is younger than `lifetime`.
    fn lasts(&self, lifetime: Duration) -> bool {
        match *self.outcome.borrow() {
            Outcome::Running => true,
            Outcome::Passed => self.began.elapsed() < lifetime,
            Outcome::Suspect | Outcome::Failed(_) => false,
        }
    }
}

/// Has the disk compared with the others if the write fails or outlasts `patience`. `backends` is weak, because a hung
/// write can outlive the node.
async fn run(name: BackendName, path: PathBuf, patience: Duration, backends: Weak<Backends>) -> Outcome {
    let began = Instant::now();
    let mut write = pin!(try_write(&path));
    let timely = timeout(patience, &mut write).await.ok().map(outcome_of);
    if timely != Some(Outcome::Passed)
        && let Some(backends) = backends.upgrade()
    {
        backends.suspect_disk(&name);
    }
    let outcome = match timely {
        Some(outcome) => outcome,
        None => outcome_of(write.await),
    };
    if outcome == Outcome::Passed && began.elapsed() > SLOW_WRITE {
        return Outcome::Suspect;
    }
    outcome
}

fn outcome_of(written: io::Result<()>) -> Outcome {
    let Err(error) = written else {
        return Outcome::Passed;
    };
    // The process lacks descriptors or memory, which says nothing about the disk.
    if matches!(
        Errno::from_io_error(&error),
        Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM)
    ) {
        return Outcome::Suspect;
    }
    match error.kind() {
        // A full disk still serves reads, and status reports its space.
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => Outcome::Passed,
        // These also come from a bare mount point, which the mount check reports.
        ErrorKind::NotFound | ErrorKind::PermissionDenied => Outcome::Suspect,
        ErrorKind::ReadOnlyFilesystem => Outcome::Failed("is read-only".to_owned()),
        _ => Outcome::Failed(format!("is failing ({error})")),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use node_backend::BackendKey;
    use node_backend::disk::DiskServer;

    use super::*;

    struct Rig {
        folder: tempfile::TempDir,
        disk: Arc<LocalDisk>,
        probes: WriteProbes,
        backends: Arc<Backends>,
    }

    impl Rig {
        fn new() -> Self {
            let folder = tempfile::tempdir().unwrap();
            Self {
                disk: DiskServer::default().register(&"disk".parse().unwrap(), folder.path(), true),
                folder,
                probes: WriteProbes::default(),
                backends: Arc::default(),
            }
        }

        /// The number of probes in so many intervals.
        async fn count(&self, intervals: u32) -> u32 {
            let mut count = 0;
            for _ in 0..intervals {
                tokio::time::advance(ACTIVE_INTERVAL).await;
                self.probes.tick(&self.disk, &self.backends);
                let mut probe = self.probes.0.lock().values().next().unwrap().clone();
                if *probe.outcome.borrow() == Outcome::Running {
                    count += 1;
                    probe.outcome.changed().await.unwrap();
                }
            }
            count
        }

        async fn confirm(&self) -> Result<(), String> {
            self.probes.confirm(&self.disk, &self.backends).await
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_disk_is_probed_hourly_and_after_requests() {
        let rig = Rig::new();
        assert_eq!(rig.count(1).await, 1);
        assert_eq!(rig.count(720).await, 2);

        let key = BackendKey::parse("missing").unwrap();
        assert!(rig.disk.head(&key).await.is_err());
        assert_eq!(rig.count(1).await, 1);
        assert_eq!(rig.count(6).await, 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_failed_disk_is_probed_until_it_passes() {
        let rig = Rig::new();
        assert_eq!(rig.count(2).await, 1);
        fs::remove_dir(rig.folder.path()).unwrap();
        fs::write(rig.folder.path(), "").unwrap();
        assert!(rig.confirm().await.unwrap_err().contains("is failing"));
        assert_eq!(rig.count(3).await, 3);

        fs::remove_file(rig.folder.path()).unwrap();
        fs::create_dir(rig.folder.path()).unwrap();
        assert_eq!(rig.confirm().await, Ok(()));
        assert_eq!(rig.count(3).await, 0);
    }

    #[test]
    fn a_shortage_in_the_process_is_no_disk_fault() {
        for errno in [Errno::MFILE, Errno::NFILE, Errno::NOMEM] {
            assert_eq!(outcome_of(Err(errno.into())), Outcome::Suspect);
        }
        assert!(matches!(outcome_of(Err(Errno::IO.into())), Outcome::Failed(_)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_hung_probe_is_awaited_once() {
        for (is_under_load, wait) in [(false, SPIN_UP), (true, SLOW_WRITE)] {
            let rig = Rig::new();
            let began = Instant::now();
            let (_hung, outcome) = watch::channel(Outcome::Running);
            let probe = Probe {
                location: rig.disk.location().unwrap(),
                began,
                is_under_load,
                outcome,
            };
            rig.probes.0.lock().insert("disk".parse().unwrap(), probe);
            for _ in 0..2 {
                assert_eq!(rig.confirm().await.is_ok(), is_under_load);
                assert!((wait..2 * wait).contains(&began.elapsed()));
            }
        }
    }
}
