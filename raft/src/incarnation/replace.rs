//! Replaces the metadata in a data directory, and keeps the old metadata in a folder of its own.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::RollForward;
use super::stage::{self, Stage};
use crate::copy::LogFingerprints;
use crate::directory::{DirectoryLock, REPLACEMENT, files, identity};
use crate::error::Error;
use crate::store::Store;
use crate::{log, snapshot, state};

/// A directory that has only some of these is refused at startup.
const PARTS: [&str; 4] = [log::FOLDER, state::FOLDER, snapshot::FOLDER, identity::FILE];
/// The old metadata while it is being moved, so that a second try completes the same folder.
const MOVING: &str = "replaced-partly";

/// A locked data directory whose metadata, sound or damaged, is about to be replaced.
#[derive(Debug)]
pub struct Replacement {
    path: PathBuf,
    _lock: DirectoryLock,
}

impl Replacement {
    /// Locks the directory.
    ///
    /// # Errors
    /// It is in use.
    pub fn begin(path: &Path) -> Result<Self, Error> {
        Ok(Self {
            path: path.to_owned(),
            _lock: DirectoryLock::take(path)?,
        })
    }

    /// The data directory in which the caller prepares the new metadata.
    pub fn folder(&self) -> PathBuf {
        self.path.join(REPLACEMENT)
    }

    /// Moves the old metadata to `replaced-N`, which it returns, and the new metadata into its place.
    ///
    /// # Errors
    /// The disk fails.
    pub fn commit(self) -> Result<PathBuf, Error> {
        let moving = self.path.join(MOVING);
        files::create_directory(&moving).map_err(Error::io("create", &moving))?;
        move_parts(&self.path, &moving)?;
        let mut names = (1..u32::MAX).map(|number| self.path.join(format!("replaced-{number}")));
        let aside = names.find(|name| !name.exists()).unwrap_or_default();
        files::rename_directory(&moving, &aside).map_err(Error::io("move", &moving))?;
        let incoming = self.path.join(snapshot::INCOMING);
        files::remove_directory(&incoming).map_err(Error::io("remove", &incoming))?;
        let new = self.folder();
        move_parts(&new, &self.path)?;
        files::remove_directory(&new).map_err(Error::io("remove", &new))?;
        Ok(aside)
    }
}

fn move_parts(from: &Path, to: &Path) -> Result<(), Error> {
    for part in PARTS {
        let source = from.join(part);
        if source.exists() {
            files::rename_directory(&source, &to.join(part)).map_err(Error::io("move", &source))?;
        }
    }
    files::sync_directory(from).map_err(Error::io("sync", from))
}

impl Store {
    /// Copies this directory's state into the empty `folder`, and applies the rest of its log to the copy.
    ///
    /// # Errors
    /// The directory holds no cluster, or a disk is full or fails.
    pub fn export(&self, folder: &Path) -> Result<RollForward, Error> {
        let stage = Stage::begin(folder, &Arc::new(DirectoryLock::take(folder)?))?;
        stage.copy_state(&self.state, &self.snapshots)?;
        let state = stage.open_state()?;
        stage::apply_rest(&self.path, &state, &self.log)?;
        RollForward::of(state, folder, self.log_fingerprints())
    }

    /// The fingerprints of the applied entries that the log still has. Later entries may never have been committed, and
    /// can differ from the cluster's without a fork. A damaged log gives none, because the state is usable without it.
    pub fn log_fingerprints(&self) -> LogFingerprints {
        LogFingerprints::of_log(&self.log, self.state.applied_index() + 1).unwrap_or_default()
    }
}
