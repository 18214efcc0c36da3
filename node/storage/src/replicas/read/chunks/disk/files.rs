//! The directory of the disk tier. Every function blocks on the disk.
//!
//! foyer's files are sparse, so a tier takes only the space that it has filled.

use std::fs::{self, DirBuilder, File, TryLockError};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

use super::entry::FORMAT;

/// How foyer names its files.
pub(super) const DATA_FILE_PREFIX: &str = "foyer-storage-direct-fs-";
/// Locked by the node that uses the directory. Holds the format and the size that the files were made for.
pub(super) const LOCK_FILE: &str = "holdfast-cache.lock";
/// Holds the default size, which depends on the free space. Each start would otherwise compute another.
const DEFAULT_SIZE_FILE: &str = "holdfast-cache.size";

/// A directory that this node has locked.
#[derive(Debug)]
pub(super) struct CacheDirectory {
    pub(super) path: PathBuf,
    lock: File,
}

impl CacheDirectory {
    /// Creates and locks `path`.
    pub(super) fn lock(path: &Path) -> io::Result<Self> {
        let created = DirBuilder::new().recursive(true).mode(0o700).create(path);
        created.map_err(|error| match error.kind() {
            io::ErrorKind::AlreadyExists => io::ErrorKind::NotADirectory.into(),
            _ => error,
        })?;
        let lock = File::options()
            .create(true)
            .append(true)
            .open(path.join(LOCK_FILE))?;
        lock.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => io::Error::other("another node is using it"),
            TryLockError::Error(error) => error,
        })?;
        Ok(Self {
            path: path.to_owned(),
            lock,
        })
    }

    /// Deletes the entries unless they have this format and were written for `size`. foyer cannot resize.
    pub(super) fn prepare(&self, size: u64) -> io::Result<()> {
        let path = self.path.join(LOCK_FILE);
        let label = format!("{FORMAT} {size}");
        if fs::read(&path)? != label.as_bytes() {
            self.delete_entries()?;
            fs::write(&path, label)?;
        }
        Ok(())
    }

    /// The default size that was stored, if it is readable.
    pub(super) fn default_size(&self) -> Option<u64> {
        let text = fs::read_to_string(self.path.join(DEFAULT_SIZE_FILE)).ok()?;
        text.parse().ok()
    }

    pub(super) fn set_default_size(&self, size: Option<u64>) -> io::Result<()> {
        let path = self.path.join(DEFAULT_SIZE_FILE);
        match size {
            Some(size) => fs::write(path, size.to_string()),
            None if path.exists() => fs::remove_file(path),
            None => Ok(()),
        }
    }

    /// The disk space that the entries take.
    pub(super) fn allocated(&self) -> io::Result<u64> {
        let files = self.data_files()?.into_iter();
        files
            .map(|file| fs::metadata(file).map(|file| file.blocks() * 512))
            .sum()
    }

    pub(super) fn delete_entries(&self) -> io::Result<()> {
        self.data_files()?.into_iter().try_for_each(fs::remove_file)
    }

    fn data_files(&self) -> io::Result<Vec<PathBuf>> {
        let mut files = Vec::new();
        for entry in fs::read_dir(&self.path)? {
            let entry = entry?;
            if entry.file_name().to_string_lossy().starts_with(DATA_FILE_PREFIX) {
                files.push(entry.path());
            }
        }
        Ok(files)
    }
}

impl Drop for CacheDirectory {
    fn drop(&mut self) {
        // Closing is not enough while a child process that is being spawned holds a copy of the descriptor.
        let _ = self.lock.unlock();
    }
}

/// Locks `path` if a cache has ever been there. Creates nothing.
pub(super) fn lock_existing(path: &Path) -> io::Result<Option<CacheDirectory>> {
    let exists = path.join(LOCK_FILE).exists();
    exists.then(|| CacheDirectory::lock(path)).transpose()
}

/// Deletes the entries of a tier that is not open.
pub(super) fn delete_entries(path: &Path) -> io::Result<()> {
    lock_existing(path)?.map_or(Ok(()), |directory| directory.delete_entries())
}
