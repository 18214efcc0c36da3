//! Snapshots: file-based copies of the whole state.
//!
//! # Layout
//!
//! `<data>/snapshots/<index, 20 digits>-<term>/` holds a RocksDB checkpoint of the state (hard links to its files and
//! a copy of its WAL) and `SNAPSHOT`, the [`manifest`]: the log position covered, and the name, length and CRC-32C of
//! every file. There is one published snapshot at a time, plus older ones that are still being sent.
//!
//! The log position is read **from inside the checkpoint**. Entries are applied while the checkpoint is taken, so the
//! live state may be at a different position.
//!
//! # Durability
//!
//! *Building*: checkpoint into `tmp-*` → sync every file that RocksDB did not sync → write `SNAPSHOT` (file, rename,
//! directory) → rename to the final name → sync `snapshots/`. Only then is openraft notified and allowed to purge the
//! log.
//!
//! *Installing*: publish the snapshot as above → create a new generation from it (link, copy, sync the files, its
//! directory and `state/`) → open it and verify its log position → write `state/CURRENT` (file, rename, directory),
//! which is the commit point → switch the live state, and remove the old generation after its last reader. A crash
//! before the commit point leaves the old state and a newer snapshot. At the next start openraft installs that
//! snapshot and other leftovers are removed.
//!
//! *Receiving*: sync `SNAPSHOT` in `incoming/` (file, rename, directory) → each file when it is complete → all files
//! and the directory once they are verified against the manifest. Received data is kept across restarts until the
//! node has reached that log position anyway; see [`incoming`].

mod build;
mod files;
mod handle;
mod incoming;
mod install;
mod manifest;
mod store;

pub(crate) use build::SnapshotBuilder;
pub(crate) use handle::{BackgroundRelease, SnapshotHandle};
pub(crate) use incoming::{INCOMING, IncomingSnapshot, remove_outdated};
pub(crate) use manifest::{MAXIMUM_LENGTH as MANIFEST_BYTES, Manifest};
pub(crate) use store::{FOLDER, SnapshotStore};

#[cfg(test)]
mod tests;
