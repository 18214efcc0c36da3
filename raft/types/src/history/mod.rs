//! The rows and commands of bucket history and snapshots. They need [`Feature::History`](crate::Feature::History).
//!
//! A *position* is the first version id that a command can assign. The bucket at a position has the effects of all
//! earlier commands.

mod commands;
mod keys;
mod records;
#[cfg(test)]
mod tests;

pub use crate::names::SnapshotName;
pub use commands::{
    ChangeHistory, CreateSnapshot, DeleteSnapshot, EvictHistory, ExpireHistory, HistoryChange, RestoreTarget,
    RestoreTargets, VersionTarget, VersionTargets,
};
pub use keys::{DroppedDocumentsKey, HistoryKey, RemovalKey, RemovedVersionKey, SnapshotKey, TimeMarkKey};
pub use records::{
    DeletedBucket, DroppedDocuments, HistoryRecord, ImposedWindow, Point, RemovalRecord, RemovedVersion,
    Schedule, SiteWindow, SnapshotRecord, TimeMark, Window,
};

/// The longest window, in milliseconds: 366 days.
pub const MAX_WINDOW: u64 = 366 * 24 * 60 * 60 * 1000;

/// Snapshots of one bucket.
pub const MAX_SNAPSHOTS: usize = 256;

/// Targets of one command.
pub const MAX_TARGETS: usize = 64;

/// Blobs of multi-blob versions that one command restores. Later targets are rejected with `TooLarge`.
pub const MAX_RESTORED_BLOBS: usize = 128;

/// Removed versions that one command expires.
pub const MAX_EXPIRED: usize = 100;
