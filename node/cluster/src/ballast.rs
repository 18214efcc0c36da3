//! A ballast file in the data directory. The node deletes it when another program has filled the disk, and so has the
//! space to start and to delete objects.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Duration;

use node_backend::space::{Reserve, Space};
use node_storage::jobs::next_tick;
use rustix::fs::{FallocateFlags, fallocate};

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

/// Releases the ballast when it is needed, and creates it whenever there is space. Ends if the file system cannot
/// preallocate.
pub async fn keep(data_dir: PathBuf) {
    loop {
        next_tick(INTERVAL).await;
        let data_dir = data_dir.clone();
        let adjusted = raft_time::spawn_blocking(move || adjust(&data_dir)).await;
        if matches!(adjusted, Ok(Err(error)) if error.kind() == std::io::ErrorKind::Unsupported) {
            return;
        }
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
