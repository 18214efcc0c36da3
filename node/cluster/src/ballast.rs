//! A ballast file in the data directory. The node deletes it when another program has filled the disk, and so has the
//! space to start and to delete objects.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use node_backend::space::{Reserve, Space};
use node_storage::jobs::{BackgroundTask, StepError, next_tick};
use rustix::fs::{FallocateFlags, fallocate};

/// The file's name in the data directory.
pub const FILE: &str = "ballast";
/// Opening both databases writes up to 32 MiB, before compression.
const LARGEST: u64 = 128 << 20;
const INTERVAL: Duration = Duration::from_secs(1);

fn size(space: Space) -> u64 {
    LARGEST.min(space.total / 16)
}

/// Deletes the ballast if the disk is almost full, and returns the space from before. Blocks on the disk.
pub fn release_if_needed(data_dir: &Path) -> Option<Space> {
    let space = Reserve::default().measure(data_dir).ok()?;
    if space.free < size(space) && fs::remove_file(data_dir.join(FILE)).is_ok() {
        tracing::warn!("the disk of the data directory is full; deleted the ballast file to keep running");
    }
    Some(space)
}

/// Returns the task that releases the ballast when it is needed, and creates it whenever there is space.
pub fn keep(data_dir: PathBuf) -> impl BackgroundTask {
    KeepBallast {
        data_dir,
        can_preallocate: true,
    }
}

struct KeepBallast {
    data_dir: PathBuf,
    can_preallocate: bool,
}

impl BackgroundTask for KeepBallast {
    const NAME: &'static str = "ballast";

    async fn wait(&mut self) {
        if !self.can_preallocate {
            std::future::pending::<()>().await;
        }
        next_tick(INTERVAL).await;
    }

    async fn step(&mut self) -> Result<(), StepError> {
        let data_dir = self.data_dir.clone();
        let Err(error) = raft_time::spawn_blocking(move || adjust(&data_dir)).await? else {
            return Ok(());
        };
        if matches!(error.kind(), ErrorKind::Unsupported | ErrorKind::InvalidInput) {
            self.can_preallocate = false;
            return Ok(());
        }
        let path = self.data_dir.join(FILE);
        Err(format!("cannot create {}: {error}", path.display()).into())
    }
}

fn adjust(data_dir: &Path) -> std::io::Result<()> {
    let path = data_dir.join(FILE);
    let Some(space) = release_if_needed(data_dir) else {
        return Ok(());
    };
    let length = fs::metadata(&path).map_or(0, |file| file.len());
    if length < size(space) / 2 && space.free > 3 * size(space) {
        fallocate(File::create(path)?, FallocateFlags::empty(), 0, size(space))?;
    }
    Ok(())
}
