//! Exports the state while the node is running.

use std::fs::File;
use std::io::{self, Read};
use std::sync::Arc;

use raft_machine::queries;

use super::header::{Header, Known};
use super::{CopyAbout, EntryFingerprint};
use crate::error::Error;
use crate::handle::MetadataHandle;
use crate::snapshot::SnapshotHandle;
use crate::state::Generation;

/// A copy of the whole state at one moment, to be read as one stream of bytes. Reading blocks on the disk.
///
/// It consists of hard links to immutable files, so it uses space only for files that are rewritten in the meantime,
/// and blocks nothing. It is removed when dropped, or after a crash.
pub struct StateCopy {
    about: CopyAbout,
    snapshot: SnapshotHandle,
    /// What is left of the header.
    header: io::Cursor<Vec<u8>>,
    /// The file that is read, and how many of its bytes are to come.
    file: Option<io::Take<File>>,
    /// How many files were begun.
    begun: usize,
}

impl MetadataHandle {
    /// Copies the state. Everything that was acknowledged before this call, by any node, is in it.
    ///
    /// # Errors
    /// There is no leader, or the disk is full or failing.
    pub async fn copy_state(&self) -> Result<StateCopy, Error> {
        let failed = Error::Core;
        let index = self.barrier().await.map_err(|error| failed(error.to_string()))?;
        self.view_at(index)
            .await
            .map_err(|error| failed(error.to_string()))?;
        let shared = self.shared();
        let state = Arc::clone(&shared.state);
        let snapshots = Arc::clone(&shared.snapshots);
        let log = shared.log.clone();
        let copied = raft_time::spawn_blocking(move || {
            let snapshot = snapshots.copy(&state)?;
            let end = snapshot.manifest().last().map_or(0, |last| last.index() + 1);
            let last_commands = EntryFingerprint::before(&log, end).map_err(Error::io("read", log.path()))?;
            StateCopy::of(snapshot, last_commands)
        });
        copied.await.map_err(|error| failed(error.to_string()))?
    }
}

impl StateCopy {
    /// The stream of a snapshot.
    pub(crate) fn of(
        snapshot: SnapshotHandle,
        last_commands: Option<EntryFingerprint>,
    ) -> Result<Self, Error> {
        let damaged = |why: String| Error::Database {
            path: snapshot.path().to_owned(),
            message: why,
        };
        let identity = Generation::read_only(snapshot.path(), |tables| queries::identity(tables));
        let identity = identity
            .map_err(|damage| damaged(damage.to_string()))?
            .map_err(|fault| damaged(fault.to_string()))?
            .ok_or_else(|| damaged("the node does not belong to a cluster yet".into()))?;
        let header = Header::written(&identity, snapshot.manifest(), last_commands);
        let known = Known::decode(header.get(4..).unwrap_or_default());
        Ok(Self {
            about: known.map_err(|error| damaged(error.to_string()))?.about,
            snapshot,
            header: io::Cursor::new(header),
            file: None,
            begun: 0,
        })
    }

    /// Whose state it is, and of which moment.
    #[must_use]
    pub fn about(&self) -> &CopyAbout {
        &self.about
    }

    /// Opens the next file; `None` after the last.
    fn next_file(&mut self) -> io::Result<Option<io::Take<File>>> {
        let Some(entry) = self.snapshot.manifest().files.get(self.begun) else {
            return Ok(None);
        };
        let file = File::open(self.snapshot.path().join(&entry.name))?;
        self.begun += 1;
        Ok(Some(file.take(entry.size)))
    }
}

impl Read for StateCopy {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.header.read(buffer)?;
        if read > 0 || buffer.is_empty() {
            return Ok(read);
        }
        loop {
            if let Some(file) = &mut self.file {
                let read = file.read(buffer)?;
                if read > 0 {
                    return Ok(read);
                }
                if file.limit() > 0 {
                    return Err(io::Error::new(
                        io::ErrorKind::UnexpectedEof,
                        "a file of the state export is shorter than expected",
                    ));
                }
            }
            self.file = self.next_file()?;
            if self.file.is_none() {
                return Ok(0);
            }
        }
    }
}

impl std::fmt::Debug for StateCopy {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StateCopy")
            .field("about", &self.about)
            .finish_non_exhaustive()
    }
}
