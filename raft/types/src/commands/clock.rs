//! Commands that bring cluster time back from the future.

use crate::codec::record;
use crate::ids::{BucketId, VersionId};
use crate::time::MillisUtc;

record! {
    /// Lowers cluster time and the lock clock. Stored dates and retentions stay. Only the latest rewind is recorded, so
    /// finish its [`MergeTimeMarks`] before sending another.
    #[derive(Copy)]
    pub struct RewindClock {
        /// The expected cluster time. Rejected on a mismatch.
        1 => from: MillisUtc,
        /// The new cluster time. Rejected unless it is before `from`, and not before the expiry clock.
        2 => to: MillisUtc,
    }
}

record! {
    /// Dates a batch of a bucket's changes that the latest rewind left in the future to the second of that rewind.
    #[derive(Copy)]
    pub struct MergeTimeMarks {
        /// The bucket.
        1 => bucket: BucketId,
    }
}

record! {
    /// The latest rewind, stored as the cursor of a row in `jobs`.
    #[derive(Copy)]
    pub struct ClockRewind {
        /// The time to which it went.
        1 => to: MillisUtc,
        /// The position of its command.
        2 => position: VersionId,
        /// The highest cluster time before this or any earlier rewind.
        3 => highest: MillisUtc,
    }
}

impl ClockRewind {
    /// Whether something with this time and position happened before the rewind, but is dated after it.
    #[must_use]
    pub fn is_stale(&self, time: MillisUtc, position: VersionId) -> bool {
        time > self.to && position < self.position
    }
}
