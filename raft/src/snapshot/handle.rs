//! A handle that keeps a published snapshot alive while it is in use.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use super::files;
use super::manifest::{FILE, MAXIMUM_LENGTH, Manifest};
use crate::consensus::{LogId, Snapshot, SnapshotMeta};
use crate::error::Damage;
use crate::state::Generation;

/// A snapshot's folder. A superseded one is removed when its last holder is done with it.
#[derive(Clone)]
pub(crate) struct SnapshotHandle {
    folder: Arc<Folder>,
}

struct Folder {
    path: PathBuf,
    manifest: Manifest,
    superseded: AtomicBool,
    /// Held during the scan, so that concurrent transfers share it.
    are_rows_verified: Mutex<bool>,
}

/// How closely a snapshot is looked at.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verify {
    /// Every file is there and as long as it should be. For what this node has synced itself.
    Lengths,
    /// Every byte. For what came from elsewhere.
    Contents,
}

/// A folder that is not a whole snapshot.
#[derive(Debug, thiserror::Error)]
pub(crate) enum InvalidSnapshot {
    #[error(transparent)]
    Manifest(#[from] super::manifest::InvalidManifest),
    #[error("its manifest is missing")]
    NoManifest,
    #[error("file {0} is missing or has the wrong length")]
    Length(String),
    #[error("the contents of file {0} do not match the manifest")]
    Contents(String),
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl SnapshotHandle {
    pub(super) fn new(path: PathBuf, manifest: Manifest) -> Self {
        let superseded = AtomicBool::new(false);
        Self {
            folder: Arc::new(Folder {
                path,
                manifest,
                superseded,
                are_rows_verified: Mutex::new(false),
            }),
        }
    }

    /// Reads and checks the snapshot in `path`.
    pub(super) fn open(path: PathBuf, verify: Verify) -> Result<Self, InvalidSnapshot> {
        let bytes = crate::directory::files::read_file(&path.join(FILE), MAXIMUM_LENGTH)?
            .ok_or(InvalidSnapshot::NoManifest)?;
        let handle = Self::new(path, Manifest::decode_file(&bytes)?);
        handle.verify(verify)?;
        Ok(handle)
    }

    /// The snapshot in `path`, all of whose bytes were compared with its manifest before.
    pub(crate) fn received(path: PathBuf) -> Result<Self, InvalidSnapshot> {
        Self::open(path, Verify::Lengths)
    }

    /// Compares the files with the manifest.
    pub(super) fn verify(&self, verify: Verify) -> Result<(), InvalidSnapshot> {
        for file in &self.folder.manifest.files {
            let path = self.folder.path.join(&file.name);
            if !fs::metadata(&path).is_ok_and(|metadata| metadata.len() == file.size) {
                return Err(InvalidSnapshot::Length(file.name.clone()));
            }
            if verify == Verify::Contents && files::checksum(&path)? != file.crc32c {
                return Err(InvalidSnapshot::Contents(file.name.clone()));
            }
        }
        Ok(())
    }

    /// Reads every row. Required before the snapshot leaves this node, because the manifest also vouches for a file that
    /// was already damaged. Once is enough: later damage fails the manifest's checksums.
    pub(crate) fn verify_rows(&self) -> Result<(), Damage> {
        let mut is_verified = self.folder.are_rows_verified.lock();
        if !*is_verified {
            Generation::verify(self.path())?;
            *is_verified = true;
        }
        Ok(())
    }

    pub(crate) fn path(&self) -> &Path {
        &self.folder.path
    }

    pub(crate) fn manifest(&self) -> &Manifest {
        &self.folder.manifest
    }

    /// The last entry that it covers.
    pub(crate) fn last(&self) -> Option<LogId> {
        self.folder.manifest.last()
    }

    /// Marks the directory for removal once the last handle is dropped.
    pub(super) fn supersede(&self) {
        self.folder.superseded.store(true, Ordering::Release);
    }

    /// As openraft knows it.
    pub(crate) fn into_snapshot(self) -> io::Result<Snapshot<Self>> {
        let last_membership = self.manifest().membership().map_err(io::Error::other)?;
        Ok(Snapshot {
            meta: SnapshotMeta {
                last_log_id: self.last(),
                last_membership,
            },
            snapshot: self,
        })
    }
}

/// Keeps a snapshot alive, and releases it on the blocking pool: the last handle may delete gigabytes of files.
pub(crate) struct BackgroundRelease(Option<SnapshotHandle>);

impl BackgroundRelease {
    pub(crate) fn new(snapshot: SnapshotHandle) -> Self {
        Self(Some(snapshot))
    }
}

impl Drop for BackgroundRelease {
    fn drop(&mut self) {
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            let snapshot = self.0.take();
            raft_time::host::spawn_blocking_on(&runtime, move || drop(snapshot));
        }
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        if !self.superseded.load(Ordering::Acquire) {
            return;
        }
        // What is left is removed at the next start.
        if let Err(error) = crate::directory::files::remove_directory(&self.path) {
            tracing::warn!(path = %self.path.display(), %error, "cannot remove a superseded snapshot");
        }
    }
}

impl std::fmt::Debug for SnapshotHandle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SnapshotHandle")
            .field("path", &self.folder.path)
            .finish_non_exhaustive()
    }
}
