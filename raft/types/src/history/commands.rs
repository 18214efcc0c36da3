//! The commands of history.

use super::keys::RemovalKey;
use super::records::{Schedule, Window};
use crate::codec::{choice, record};
use crate::ids::{BucketId, VersionId};
use crate::names::{BucketName, ObjectKey, SnapshotName};
use crate::time::MillisUtc;

record! {
    /// Changes or uses the history of a bucket.
    pub struct ChangeHistory {
        /// The bucket. With the id of [`HistoryKey::DEFAULT`](super::HistoryKey::DEFAULT), `SetWindow` sets the default.
        1 => bucket: BucketId,
        /// The change.
        2 => change: HistoryChange,
    }
}

choice! {
    /// What a [`ChangeHistory`] does. A deleted bucket accepts the changes of its window, `Expire`, `Evict`, `Purge`
    /// and `RestoreBucket`.
    pub enum HistoryChange {
        /// Gives the bucket its own window.
        1 => SetWindow(Window),
        /// Replaces the bucket's own window with the default.
        2 => ResetWindow,
        /// Applies the default, unless the bucket has its own window.
        3 => FollowDefault,
        /// Sets the snapshot schedule. All zeros remove it.
        4 => SetSchedule(Schedule),
        /// Rejected with `Changed` if the name is taken, `NoSuchRow` if the time is outside the window, and
        /// `ExternalContent` while a transfer has objects left to copy.
        5 => CreateSnapshot(CreateSnapshot),
        /// Rejected with `NoSuchRow` unless the name and the position match.
        6 => DeleteSnapshot(DeleteSnapshot),
        /// One step of expiry. The outcome is `Released`, with the logical bytes that the step let go.
        7 => Expire(ExpireHistory),
        /// Copies earlier versions by reference. The outcome is `Deleted`, with `Gone` for each restored target.
        8 => Restore(RestoreTargets),
        /// Deletes keys as a client would, if these are still their current versions. The outcome is `Deleted`.
        9 => DeleteCurrent(VersionTargets),
        /// Erases live or removed versions, also from snapshots. A locked version rejects the whole command. Send a
        /// key's oldest versions first, so that none of them becomes visible.
        10 => Purge(VersionTargets),
        /// Brings a deleted bucket back, empty, under this name. Under a new name it has no policy, whose resources
        /// would name another bucket. Repeat it while the outcome is an unfinished `Released`.
        11 => RestoreBucket(BucketName),
        /// Like `Expire` for lack of space, but can stop within a millisecond. Needs feature level 9.
        12 => Evict(EvictHistory),
        /// Replaces the window of a site pair with the bucket's own. Rejected with `NoSuchRow` unless that is due.
        /// Needs feature level 9.
        13 => EndSiteWindow,
    }
}

record! {
    /// Creates a snapshot.
    pub struct CreateSnapshot {
        /// Its name.
        1 => name: SnapshotName,
        /// A time within the window; `None` for the present.
        2 => at: Option<MillisUtc>,
        /// When it expires.
        3 => expires: Option<MillisUtc>,
        /// Whether the schedule creates it.
        4 => is_scheduled: bool,
    }
}

record! {
    /// Deletes a snapshot.
    pub struct DeleteSnapshot {
        /// Its name.
        1 => name: SnapshotName,
        /// Its position, in case the name was reused.
        2 => position: VersionId,
    }
}

record! {
    /// Lets go of removed versions that no snapshot holds, oldest first, and finally of a deleted bucket.
    #[derive(Copy)]
    pub struct ExpireHistory {
        /// Versions that were removed before this time expire, as far as the window allows.
        1 => before: MillisUtc,
        /// Shortens a window that is not protected.
        2 => for_space: bool,
    }
}

record! {
    /// Shortens a window that is not protected, up to and including one removal. The fields are those of its
    /// [`RemovalKey`].
    #[derive(Copy)]
    pub struct EvictHistory {
        /// When the version was removed.
        1 => time: MillisUtc,
        /// The position of the removal.
        2 => position: VersionId,
        /// The version.
        3 => version: VersionId,
    }
}

impl EvictHistory {
    /// The command that evicts `last` and all earlier removals.
    #[must_use]
    pub fn through(last: &RemovalKey) -> Self {
        Self {
            time: last.time,
            position: last.position,
            version: last.version,
        }
    }

    /// Whether the command reaches a removal of its bucket.
    #[must_use]
    pub fn includes(&self, removal: &RemovalKey) -> bool {
        (removal.time, removal.position, removal.version) <= (self.time, self.position, self.version)
    }
}

record! {
    /// At most [`MAX_TARGETS`](super::MAX_TARGETS) versions to restore.
    pub struct RestoreTargets {
        /// Each succeeds or fails independently.
        1 => targets: Vec<RestoreTarget>,
    }
}

record! {
    /// Makes a copy of a live or removed version the current version of its key.
    pub struct RestoreTarget {
        /// The key.
        1 => key: ObjectKey,
        /// The version to copy. `SourceChanged` if it is gone, `ExternalContent` if its bytes are at another store.
        2 => version: VersionId,
        /// The current version that the proposer saw. `Changed` if the key has another now.
        3 => replaces: Option<VersionId>,
        /// Makes the copy private, because the bucket no longer accepts its ACL.
        4 => drops_acl: bool,
    }
}

record! {
    /// At most [`MAX_TARGETS`](super::MAX_TARGETS) versions.
    pub struct VersionTargets {
        /// The versions.
        1 => targets: Vec<VersionTarget>,
    }
}

record! {
    /// A version, by its id even if clients see it as `null`.
    pub struct VersionTarget {
        /// The key.
        1 => key: ObjectKey,
        /// The version.
        2 => version: VersionId,
    }
}
