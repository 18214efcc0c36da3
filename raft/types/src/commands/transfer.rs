use bytes::Bytes;

use super::{NewObject, Written};
use crate::codec::{choice, record};
use crate::digest::Digest;
use crate::ids::{BucketId, TransferId, UploadId};
use crate::names::ObjectKey;
use crate::records::{Original, SkippedRecord, TransferProgress, TransferSpec};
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
        /// The change.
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
        /// Commits a copy or a deletion. Needs [`Feature::LiveTransfers`](crate::Feature::LiveTransfers).
        8 => TakeOver(Box<TakeOver>),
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

record! {
    /// Repeats a write or a deletion of the store in the bucket.
    pub struct TakeOver {
        /// The key in the bucket.
        1 => key: ObjectKey,
        /// Rejected unless this is still the transfer's original, so that nothing is committed twice or out of order.
        2 => expected: Option<Original>,
        /// See [`Original::source_version`].
        3 => source_version: Option<String>,
        /// When it happened at the store.
        4 => modified: MillisUtc,
        /// `None` for a deletion.
        5 => copy: Option<CopiedOriginal>,
        /// Whether the copy does not get the bucket's default retention. Needs level 7.
        6 => skips_default_retention: bool,
    }
}

impl TakeOver {
    /// A take-over without a source version.
    pub fn new(
        key: ObjectKey,
        expected: Option<Original>,
        modified: MillisUtc,
        copy: Option<CopiedOriginal>,
    ) -> Self {
        Self {
            key,
            expected,
            source_version: None,
            skips_default_retention: false,
            modified,
            copy,
        }
    }
}

record! {
    /// A verified copy of an object at a store.
    pub struct CopiedOriginal {
        /// See [`Original::tag`].
        1 => tag: String,
        /// Its fields, with its tags and lock.
        2 => object: NewObject,
        /// Its bytes.
        3 => content: CopiedContent,
        /// Whether it is the content of the transfer's external version, instead of a new version.
        4 => fills_external: bool,
    }
}

choice! {
    /// Where the bytes of a copy were written.
    pub enum CopiedContent {
        /// To new blobs.
        1 => Blobs(Written),
        /// To an upload of the same key, because one command cannot name so many blobs.
        2 => Parts(CopiedParts),
    }
}

record! {
    /// The parts of an upload, as in [`CompleteUpload`](super::CompleteUpload).
    pub struct CopiedParts {
        /// The upload.
        1 => upload: UploadId,
        /// The part numbers.
        2 => listed: Bytes,
        /// See [`PartsDigest`](super::PartsDigest).
        3 => digest: Digest,
    }
}

impl ChangeTransfer {
    /// The new blobs that it commits.
    pub(super) fn written(&self) -> Option<&Written> {
        let TransferChange::TakeOver(take_over) = &self.change else {
            return None;
        };
        match &take_over.copy.as_ref()?.content {
            CopiedContent::Blobs(written) => Some(written),
            CopiedContent::Parts(_) => None,
        }
    }
}
