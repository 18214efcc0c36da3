//! The files of the read cache's disk tier.
//!
//! foyer creates sparse files and panics when a write to one fails, so their space is allocated in advance.

use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use node_backend::space::Reserve;
use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;

/// How foyer names these files.
pub(super) const DISK_FILE_PREFIX: &str = "foyer-storage-direct-fs-";
/// Locked by the node that uses the directory. Holds the size that the files were made for.
const LOCK_FILE: &str = "holdfast-cache.lock";

/// Creates and locks `directory`. Empties it if the size has changed, because foyer would leave surplus files behind.
pub(crate) fn claim(directory: &Path, size: u64) -> io::Result<File> {
    fs::create_dir_all(directory).map_err(|error| match error.kind() {
        io::ErrorKind::AlreadyExists => io::ErrorKind::NotADirectory.into(),
        _ => error,
    })?;
    let path = directory.join(LOCK_FILE);
    let lock = File::options().create(true).append(true).open(&path)?;
    lock.try_lock().map_err(|error| match error {
        TryLockError::WouldBlock => io::Error::other("another node is using it"),
        TryLockError::Error(error) => error,
    })?;
    if fs::read(&path)? != size.to_string().as_bytes() {
        remove(directory)?;
        fs::write(&path, size.to_string())?;
    }
    Ok(lock)
}

/// Fails with `StorageFull` unless a tier of `size` bytes fits above the reserve. Frees an earlier tier in that case.
pub(super) fn check_space(directory: &Path, size: u64, reserve: &Reserve) -> io::Result<()> {
    let Ok(space) = reserve.measure(directory) else {
        return Ok(());
    };
    let mut allocated = 0;
    for file in list(directory)? {
        allocated += fs::metadata(file)?.blocks() * 512;
    }
    if size.saturating_add(space.reserve) <= space.free + allocated {
        return Ok(());
    }
    remove(directory)?;
    Err(io::ErrorKind::StorageFull.into())
}

pub(super) fn allocate(directory: &Path) -> io::Result<()> {
    for path in list(directory)? {
        let file = File::options().write(true).open(path)?;
        match fallocate(&file, FallocateFlags::empty(), 0, file.metadata()?.len()) {
            // Without preallocation, the check before each write has to do.
            Ok(()) | Err(Errno::OPNOTSUPP | Errno::INVAL) => {}
            Err(errno) => {
                remove(directory)?;
                return Err(errno.into());
            }
        }
    }
    Ok(())
}

fn remove(directory: &Path) -> io::Result<()> {
    list(directory)?.into_iter().try_for_each(fs::remove_file)
}

fn list(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().starts_with(DISK_FILE_PREFIX) {
            files.push(entry.path());
        }
    }
    Ok(files)
}
