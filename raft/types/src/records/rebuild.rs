use crate::codec::{numbered, record};
use crate::ids::{BlobId, PartNumber, UploadId};
use crate::time::MillisUtc;

record! {
    /// The last rebuild, until an operator has it forgotten.
    pub struct RebuildRecord {
        /// When it was made.
        1 => began: MillisUtc,
        /// The last entry of the backup that it began with, if it did.
        2 => backup_index: Option<u64>,
        /// When an operator accepted it. Until then the cluster is read-only and deletes nothing.
        3 => accepted: Option<MillisUtc>,
        /// How many findings were made, by the number of their kind.
        4 => findings: Vec<u64>,
    }
}

impl RebuildRecord {
    /// How many findings of a kind were made.
    pub fn count(&self, kind: FindingKind) -> u64 {
        let count = self.findings.get(usize::from(kind.number()));
        count.copied().unwrap_or(0)
    }
}

numbered! {
    /// What a rebuild has made of something that it found.
    pub enum FindingKind {
        /// An object that is back on the word of its footer. It may have been deleted or refused.
        0 => Object,
        /// A part that is back, in an upload that is open again.
        1 => Part,
        /// A write that is left out for another one of the same key or part.
        2 => Superseded,
        /// A write that the backup knows to be dead, or that the operator had left out.
        3 => Skipped,
        /// A write of which a blob has no intact copy.
        4 => Incomplete,
        /// A copy that is damaged, or whose key is gone.
        5 => Unreadable,
        /// An object or part of the backup whose bytes were not found.
        6 => Missing,
        /// A bucket that is entered with an owner or name that it may not have had.
        7 => Bucket,
        /// An object that is back on the word of the backup. It may have been deleted since.
        8 => Restored,
    }
}

impl FindingKind {
    /// The name in listings and on the command line.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Object => "object",
            Self::Part => "part",
            Self::Superseded => "superseded",
            Self::Skipped => "skipped",
            Self::Incomplete => "incomplete",
            Self::Unreadable => "unreadable",
            Self::Missing => "missing",
            Self::Bucket => "bucket",
            Self::Restored => "restored",
        }
    }
}

record! {
    /// Something that a rebuild has found, as far as it could be told what it is.
    #[derive(Default)]
    pub struct FindingRecord {
        /// Name of the bucket.
        1 => bucket: Option<String>,
        /// The object's key.
        2 => key: Option<String>,
        /// The upload, of a part.
        3 => upload: Option<UploadId>,
        /// The number, of a part.
        4 => part: Option<PartNumber>,
        /// The first blob of the write, which names it.
        5 => blob: Option<BlobId>,
        /// Length in bytes.
        6 => size: Option<u64>,
        /// When its request began.
        7 => written: Option<MillisUtc>,
        /// What else an operator needs to know.
        8 => detail: String,
    }
}
