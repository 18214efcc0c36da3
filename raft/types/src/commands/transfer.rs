use super::NewObject;
use crate::codec::{choice, record};
use crate::ids::{BucketId, TransferId};
use crate::names::ObjectKey;
use crate::records::{SkippedRecord, TransferProgress, TransferSpec};
use crate::time::MillisUtc;

record! {
    /// Changes a transfer. Lists have at most [`limits::TRANSFER_KEYS`](crate::limits::TRANSFER_KEYS) entries.
    pub struct ChangeTransfer {
        /// Its bucket.
        1 => bucket: BucketId,
        /// An existing transfer or, to start a new one, the next number.
        2 => transfer: TransferId,
        /// Rejected if the row has another revision; a new transfer has 0.
        3 => revision: Option<u64>,
        /// What changes.
        4 => change: TransferChange,
    }
}

choice! {
    /// A change of a transfer.
    pub enum TransferChange {
        /// Begins a run.
        1 => Start(TransferSpec),
        /// Lets it delete originals from now on.
        2 => Commit,
        /// Stops it, and has it remove the versions that were not copied.
        3 => Cancel,
        /// Saves its progress.
        4 => Save(SaveTransfer),
        /// Records originals, and adds them to the bucket unless it has or has had their key.
        5 => Import(FoundOriginals),
        /// Forgets originals that no version needs.
        6 => Forget(ObjectKeys),
        /// Forgets originals, and removes the versions that need them.
        7 => Remove(ObjectKeys),
    }
}

record! {
    /// The progress of a run.
    pub struct SaveTransfer {
        /// Replaces the stored one.
        1 => progress: TransferProgress,
        /// The newest of the objects that `progress` counts as skipped.
        2 => skipped: Vec<SkippedRecord>,
    }
}

record! {
    /// Objects at a store.
    pub struct FoundOriginals {
        /// The objects.
        1 => found: Vec<FoundOriginal>,
    }
}

record! {
    /// An object at a store.
    pub struct FoundOriginal {
        /// Its key in the bucket.
        1 => key: ObjectKey,
        /// See [`Original::tag`](crate::records::Original::tag).
        2 => tag: String,
        /// Its fields.
        3 => object: NewObject,
        /// When it was written there.
        4 => modified: MillisUtc,
    }
}

record! {
    /// Keys of one bucket.
    pub struct ObjectKeys {
        /// The keys.
        1 => keys: Vec<ObjectKey>,
    }
}
