//! Opens, resizes and deletes the disk tier while the node runs.
//!
//! # States
//! - *Off*: no tier is wanted, and its files are deleted.
//! - *Open*: the tier serves reads. Another setting closes it, and another size empties it.
//! - *Waiting for space*: the tier has given way or does not fit, and its entries are deleted. After giving way it needs
//!   twice its size to spare, so that it does not fill and empty in turns.
//! - *Failed*: an error has turned it off, and a later step tries again. Reads go on without it.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use node_backend::space::Reserve;
use node_common::CacheSize;

use super::DiskChunks;
use super::files::{self, CacheDirectory};
use super::sizes::{self, CacheMemory, MIN_SIZE};
use super::tier::Tier;
use crate::disk_gauge::file_system_id;

/// The pause after the tier could not be opened or deleted.
const RETRY_PAUSE: Duration = Duration::from_secs(5);
/// The pause after an open tier has failed. A disk that fails in use usually opens well.
const FAILURE_PAUSE: Duration = Duration::from_secs(600);

/// Keeps a [`DiskChunks`] in line with its setting and with the free space.
#[derive(Debug)]
pub struct DiskKeeper {
    chunks: Arc<DiskChunks>,
    site: Site,
    setting: Option<CacheSize>,
    /// When to try again to apply the setting. `None` once it is applied.
    pub(super) due: Option<Instant>,
    has_given_way: bool,
    problem: Option<String>,
    file_system: Option<String>,
}

/// Where the tier is, and its limits.
#[derive(Clone, Debug)]
struct Site {
    path: PathBuf,
    memory: CacheMemory,
    reserve: Reserve,
}

impl DiskKeeper {
    /// The name of the default directory, in the data directory.
    pub const DIRECTORY: &str = "cache";

    /// Touches no file before the first [`step`](Self::step).
    pub fn new(chunks: Arc<DiskChunks>, path: PathBuf, memory: CacheMemory, reserve: Reserve) -> Self {
        Self {
            chunks,
            site: Site {
                path,
                memory,
                reserve,
            },
            setting: None,
            due: None,
            has_given_way: false,
            problem: None,
            file_system: None,
        }
    }

    /// Why the tier is off although it should be on, with the remedy.
    pub fn problem(&self) -> Option<String> {
        self.problem.clone()
    }

    /// Identifies the file system on which the tier was last open.
    pub fn file_system(&self) -> Option<String> {
        self.file_system.clone()
    }

    /// Applies `setting`, and checks an open tier. Call it about once a second. The tier gives way while its space
    /// `is_demanded` by a write.
    pub async fn step(&mut self, setting: CacheSize, is_demanded: bool) {
        if self.setting.replace(setting) != Some(setting) {
            self.chunks.close().await;
            self.has_given_way = false;
            self.due = Some(raft_time::monotonic());
        }
        if let Some(tier) = self.chunks.tier.load_full() {
            self.check(&tier, setting, is_demanded).await;
        } else if (setting == CacheSize::Off || !is_demanded)
            && self.due.is_some_and(|due| due <= raft_time::monotonic())
        {
            match self.apply(setting).await {
                Ok(()) => {
                    self.due = None;
                    self.problem = None;
                }
                Err(error) => self.pause(setting, &error, RETRY_PAUSE),
            }
        }
    }

    async fn apply(&mut self, setting: CacheSize) -> io::Result<()> {
        let size = match setting {
            CacheSize::Off => return self.on_disk(Site::delete).await,
            CacheSize::Auto => None,
            CacheSize::Bytes(size) => Some(size),
        };
        let factor = if self.has_given_way { 2 } else { 1 };
        let (directory, size) = self.on_disk(move |site| site.claim(size, factor)).await?;
        self.file_system = self.on_disk(|site| Ok(file_system_id(&site.path))).await?;
        let tier = Tier::open(directory, size, self.site.memory, self.site.reserve.clone()).await?;
        self.chunks.replace(Some(tier));
        tracing::info!(size, directory = %self.site.path.display(), "the disk cache is open");
        Ok(())
    }

    /// Closes and empties a tier that has failed or must give way.
    async fn check(&mut self, tier: &Tier, setting: CacheSize, is_demanded: bool) {
        let error = if tier.has_stopped() {
            tier.failure().await
        } else if is_demanded || self.on_disk(Site::is_full).await.unwrap_or(false) {
            io::ErrorKind::StorageFull.into()
        } else {
            return;
        };
        self.chunks.close().await;
        // If this fails, the next attempt to open the tier reports why.
        let _ = self.on_disk(|site| files::delete_entries(&site.path)).await;
        if error.kind() == io::ErrorKind::StorageFull {
            tracing::info!("deleted the disk cache, because its disk is running out of space");
            self.has_given_way = true;
            self.pause(setting, &error, RETRY_PAUSE);
        } else {
            self.pause(setting, &error, FAILURE_PAUSE);
        }
    }

    fn pause(&mut self, setting: CacheSize, error: &io::Error, pause: Duration) {
        self.due = Some(raft_time::monotonic() + pause);
        let problem = describe(setting, &self.site.path, error);
        if problem.is_some() && problem != self.problem {
            tracing::warn!(problem, "caching in memory only");
        }
        self.problem = problem;
    }

    async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Site) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let site = self.site.clone();
        raft_time::spawn_blocking(move || work(&site)).await?
    }
}

impl Site {
    /// Locks the directory for a tier of `size` bytes, or of the default size. Fails with `StorageFull`, and deletes the
    /// entries, unless the disk can spare `factor` times that size.
    fn claim(&self, size: Option<u64>, factor: u64) -> io::Result<(CacheDirectory, u64)> {
        let directory = CacheDirectory::lock(&self.path)?;
        let is_default = size.is_none();
        let wanted = match size {
            Some(size) => {
                directory.set_default_size(None)?;
                size
            }
            None => self.default_size(&directory)?,
        };
        let size = wanted.min(self.memory.max_size()).max(MIN_SIZE);
        directory.prepare(size)?;
        // A file system that reports no size is not limited.
        if let Ok(space) = self.reserve.measure(&self.path) {
            let spare = sizes::spare(&space);
            if spare == 0 || spare + directory.allocated()? < wanted.saturating_mul(factor) {
                directory.delete_entries()?;
                // The next attempt computes one that fits.
                if is_default {
                    directory.set_default_size(None)?;
                }
                return Err(io::ErrorKind::StorageFull.into());
            }
        }
        Ok((directory, size))
    }

    /// The stored default size, unless it was computed on a much fuller disk or for much less memory.
    fn default_size(&self, directory: &CacheDirectory) -> io::Result<u64> {
        let space = self.reserve.measure(&self.path)?;
        let least = self.memory.default_size(&space).unwrap_or(0) / 4;
        let allowed = least.max(MIN_SIZE)..=self.memory.max_default_size();
        if let Some(size) = directory.default_size().filter(|size| allowed.contains(size)) {
            return Ok(size);
        }
        // They were written for another size, and their space counts as free.
        directory.delete_entries()?;
        let size = self.memory.default_size(&self.reserve.measure(&self.path)?);
        directory.set_default_size(size)?;
        size.ok_or_else(|| io::ErrorKind::StorageFull.into())
    }

    fn is_full(&self) -> io::Result<bool> {
        Ok(sizes::spare(&self.reserve.measure(&self.path)?) == 0)
    }

    fn delete(&self) -> io::Result<()> {
        let Some(directory) = files::lock_existing(&self.path)? else {
            return Ok(());
        };
        directory.delete_entries()?;
        directory.set_default_size(None)
    }
}

/// The problem to report. A cache of the default size only uses idle space, so it lacks none.
fn describe(setting: CacheSize, path: &Path, error: &io::Error) -> Option<String> {
    let path = path.display();
    match (setting, error.kind()) {
        (CacheSize::Off, _) => Some(format!(
            "cannot delete its disk cache in {path}: {error}; check that directory, or delete its files"
        )),
        (CacheSize::Auto, io::ErrorKind::StorageFull) => None,
        (CacheSize::Bytes(_), io::ErrorKind::StorageFull) => Some(format!(
            "its disk cache is off, because the disk of {path} cannot spare its size; lower cache.size or \
             cache.disk_size, or free space"
        )),
        _ => Some(format!(
            "its disk cache is off, because it cannot use {path}: {error}; check the disk, or set cache.dir to a \
             writable directory that only this node uses"
        )),
    }
}
