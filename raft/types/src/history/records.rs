//! The stored records of history.

use bytes::Bytes;

use crate::codec::{choice, record};
use crate::ids::VersionId;
use crate::names::ObjectKey;
use crate::records::{BucketRecord, DocumentKind, VersionEntry};
use crate::time::MillisUtc;

record! {
    /// How long a bucket keeps removed versions.
    #[derive(Copy, Default)]
    pub struct Window {
        /// Its length; 0 turns history off.
        1 => millis: u64,
        /// Whether a lack of space refuses writes instead of shortening the window.
        2 => is_protected: bool,
    }
}

choice! {
    /// Where the window of a bucket that has received from a site pair comes from.
    #[derive(Copy)]
    pub enum SiteWindow {
        /// The pair has replaced the bucket's own.
        1 => Imposed(ImposedWindow),
        /// The admin has set it at a standby. It stays in every role.
        2 => Chosen,
        /// It is the bucket's own, which the pair replaces when this site next receives.
        3 => Own,
    }
}

record! {
    /// What ends the protected window of a site pair.
    #[derive(Copy)]
    pub struct ImposedWindow {
        /// The window that returns; `None` for the cluster's default.
        1 => own: Option<Window>,
        /// When a version last entered the history while this site was a standby.
        2 => last_loss: Option<MillisUtc>,
    }
}

record! {
    /// How many scheduled snapshots of each period a bucket keeps.
    #[derive(Copy, Default)]
    pub struct Schedule {
        /// Hourly snapshots.
        1 => hourly: u32,
        /// Daily snapshots.
        2 => daily: u32,
        /// Weekly snapshots.
        3 => weekly: u32,
        /// Monthly snapshots.
        4 => monthly: u32,
    }
}

record! {
    /// A position and a time.
    #[derive(Copy)]
    pub struct Point {
        /// The position.
        1 => position: VersionId,
        /// The time.
        2 => time: MillisUtc,
    }
}

record! {
    /// A bucket that was deleted within its window. Its keys, documents, counters and uploads still exist.
    pub struct DeletedBucket {
        /// Its last record.
        1 => record: BucketRecord,
        /// When it was deleted.
        2 => time: MillisUtc,
    }
}

record! {
    /// The documents that deletions or recoveries took from a bucket, and that were not stored again since. Their
    /// texts are not kept.
    #[derive(Default)]
    pub struct DroppedDocuments {
        /// Those that it had, sorted.
        1 => kinds: Vec<DocumentKind>,
        /// Those that it may have had at a deletion below feature level 8.
        2 => possible: Vec<DocumentKind>,
    }
}

impl DroppedDocuments {
    /// Whether a document of this kind was dropped, or may have been.
    #[must_use]
    pub fn may_include(&self, kind: DocumentKind) -> bool {
        self.kinds.contains(&kind) || self.possible.contains(&kind)
    }
}

record! {
    /// The settings and totals of one bucket's history.
    #[derive(Default)]
    pub struct HistoryRecord {
        /// The length of the window in force; 0 if history is off.
        1 => window_millis: u64,
        /// See [`Window::is_protected`].
        2 => is_protected: bool,
        /// Whether the window was set for this bucket. Otherwise it follows the cluster's default.
        3 => has_own_window: bool,
        /// The history is complete from this time on, unless it is off or [partly evicted](Self::is_partly_evicted).
        4 => complete_from: MillisUtc,
        /// When the window was last shortened for lack of space.
        5 => shortened: Option<MillisUtc>,
        /// Rows in `removed_versions`.
        6 => versions: u64,
        /// The logical bytes that they keep.
        7 => bytes: u64,
        /// The time of the newest row in `time_marks`, if there is any.
        8 => newest_mark: Option<MillisUtc>,
        /// The key in `removals` at which expiry continues. Snapshots hold all earlier rows.
        9 => cursor: Bytes,
        /// The position of the newest snapshot, if there is any.
        10 => newest_snapshot: Option<VersionId>,
        /// Garbage from expiry is never dated earlier. Until then, a snapshot or a copy that left no removed version may
        /// have needed the same bytes.
        11 => needed_until: Option<MillisUtc>,
        /// The snapshot schedule.
        12 => schedule: Option<Schedule>,
        /// Set while the bucket is deleted.
        13 => deleted: Option<Box<DeletedBucket>>,
        /// The millisecond within which an eviction last stopped. Set from feature level 9.
        14 => evicted_within: Option<MillisUtc>,
        /// Set from feature level 9.
        15 => site_window: Option<SiteWindow>,
    }
}

impl HistoryRecord {
    /// The window in force.
    #[must_use]
    pub fn window(&self) -> Window {
        Window {
            millis: self.window_millis,
            is_protected: self.is_protected,
        }
    }

    /// The time before which removed versions have left the window.
    #[must_use]
    pub fn expires_before(&self, now: MillisUtc) -> MillisUtc {
        MillisUtc(now.0.saturating_sub(self.window_millis)).max(self.complete_from)
    }

    /// Whether some removals of the millisecond `complete_from` are gone. The others stay until they leave the window.
    #[must_use]
    pub fn is_partly_evicted(&self) -> bool {
        self.evicted_within == Some(self.complete_from)
    }

    /// The time from which no removal has expired or been evicted.
    #[must_use]
    pub fn intact_from(&self) -> MillisUtc {
        self.complete_from
            .plus_millis(u64::from(self.is_partly_evicted()))
    }

    /// The earliest time within the window at which the bucket can be read in full.
    #[must_use]
    pub fn readable_from(&self, now: MillisUtc) -> MillisUtc {
        self.expires_before(now).max(self.intact_from())
    }
}

record! {
    /// A version or delete marker that was deleted or overwritten. It keeps its references and its class count.
    /// External content is not kept: its row only shows that the version existed.
    pub struct RemovedVersion {
        /// The entry as it was when it was removed.
        1 => entry: VersionEntry,
        /// The command that removed it.
        2 => removed: Point,
    }
}

record! {
    /// The value of a row in `removals`.
    pub struct RemovalRecord {
        /// The object's key.
        1 => key: ObjectKey,
    }
}

record! {
    /// The first command that changed a bucket in one second.
    pub struct TimeMark {
        /// Its position.
        1 => position: VersionId,
    }
}

record! {
    /// A named position, whose versions do not expire.
    #[derive(Copy)]
    pub struct SnapshotRecord {
        /// What it shows.
        1 => at: Point,
        /// When the `history` job deletes it.
        2 => expires: Option<MillisUtc>,
        /// Whether the schedule created it, and so may delete it.
        3 => is_scheduled: bool,
    }
}

impl SnapshotRecord {
    /// Whether the snapshot holds a version that was removed at the position `removed`.
    #[must_use]
    pub fn holds(&self, version: VersionId, removed: VersionId) -> bool {
        version < self.at.position && self.at.position <= removed
    }
}
