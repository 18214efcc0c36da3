//! Tracks which writes are known to be durable, so that the next write can record it.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::torn_tail::SyncMark;

/// The WAL that is being written.
#[derive(Debug)]
pub(super) struct Wal {
    pub(super) bytes: u64,
    /// Writes that stand in earlier ones.
    earlier: u64,
}

/// Counts the writes of this process and those of them that are synced.
#[derive(Debug, Default)]
pub(super) struct Progress {
    written: AtomicU64,
    synced: AtomicU64,
}

impl Progress {
    /// Runs `sync`, which makes durable all that was written before, and notes it.
    pub(super) fn sync<E>(&self, sync: impl FnOnce() -> Result<(), E>) -> Result<(), E> {
        // What is written meanwhile may miss the disk.
        let written = self.written.load(Ordering::Acquire);
        sync()?;
        self.synced.fetch_max(written, Ordering::AcqRel);
        Ok(())
    }

    /// A write stands in the WAL.
    pub(super) fn note_write(&self) {
        self.written.fetch_add(1, Ordering::AcqRel);
    }

    /// What the next write to `wal` says.
    pub(super) fn mark(&self, wal: &Wal) -> SyncMark {
        SyncMark {
            number: self.written.load(Ordering::Acquire) - wal.earlier,
            // A sync of the WAL before this one may have ended last.
            synced: self.synced.load(Ordering::Acquire).saturating_sub(wal.earlier),
        }
    }

    /// A WAL that begins with the next write.
    pub(super) fn next_wal(&self) -> Wal {
        Wal {
            bytes: 0,
            earlier: self.written.load(Ordering::Acquire),
        }
    }
}
