//! The errors that the node returns to a front end.

use std::time::Duration;

use super::body::BodyError;
use super::name::{PartNumber, VersionId};
use crate::time::UnixMillis;

/// Failure of a gateway operation. The enum is closed, so that each front end maps every variant to its protocol.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The caller may not do this, or may not know whether it could.
    #[error("access denied")]
    AccessDenied,
    /// The bucket does not exist.
    #[error("no such bucket")]
    NoSuchBucket,
    /// The bucket belongs to someone else.
    #[error("the bucket belongs to another user")]
    BucketAlreadyExists,
    /// The bucket is the caller's already.
    #[error("the bucket is owned by the caller already")]
    BucketAlreadyOwnedByYou,
    /// The bucket still holds objects, versions or uploads.
    #[error("the bucket is not empty")]
    BucketNotEmpty,
    /// The bucket name is reserved by this node.
    #[error("the name of the bucket is reserved")]
    ReservedBucketName,
    /// The caller has reached its bucket limit.
    #[error("too many buckets")]
    TooManyBuckets,
    /// The object does not exist.
    #[error("no such key")]
    NoSuchKey {
        /// The delete marker that hides it, in a bucket that keeps versions.
        marker: Option<VersionId>,
    },
    /// The upload does not exist, was completed or aborted, or belongs to another key.
    #[error("no such upload")]
    NoSuchUpload,
    /// A listed part does not exist or has another ETag or checksum.
    #[error("part {} is not the one stored", .0.get())]
    InvalidPart(PartNumber),
    /// A part that is not the last is too small.
    #[error("part {} has {size} of at least {minimum} bytes", .number.get())]
    PartTooSmall {
        /// The part.
        number: PartNumber,
        /// Its bytes.
        size: u64,
        /// The least number of bytes of a part that is not the last.
        minimum: u64,
    },
    /// The object has no part of this number.
    #[error("the object has no part {}", .0.get())]
    NoSuchPart(PartNumber),
    /// The object or part exceeds the size limit.
    #[error("larger than {maximum} bytes")]
    TooLarge {
        /// The limit in bytes.
        maximum: u64,
    },
    /// The upload was begun with another checksum algorithm or type, or lacks one here.
    #[error("the checksum is not of the kind that the upload was begun with")]
    ChecksumKindMismatch,
    /// The completed object does not have the expected checksum.
    #[error("the checksum of the object is another")]
    ChecksumMismatch,
    /// The completed object does not have the expected size.
    #[error("the object has another size than expected")]
    SizeMismatch,
    /// A condition does not hold.
    #[error("the condition {} does not hold", .0.header())]
    PreconditionFailed(Condition),
    /// A concurrent write to the key was decided first. The client should retry.
    #[error("a conflicting conditional write is under way")]
    ConditionalConflict,
    /// Another operation on the same resource is in progress. The client should retry.
    #[error("a conflicting operation is under way")]
    OperationAborted,
    /// The quota of the bucket, the user or all backends is exhausted.
    #[error("the quota is exhausted")]
    QuotaExceeded,
    /// The body was refused; nothing of it is kept.
    #[error(transparent)]
    Body(#[from] BodyError),
    /// The client has exceeded its rate limit.
    #[error("too many requests")]
    SlowDown {
        /// When to try again.
        retry_after: Duration,
    },
    /// No quorum, no usable backend, shutting down. The outcome of a write is unknown.
    #[error("temporarily unavailable")]
    Unavailable {
        /// When to try again.
        retry_after: Duration,
    },
    /// The cluster is read-only until an operator enables writes. Nothing was changed.
    #[error("the cluster is read-only")]
    ReadOnly,
    /// An unexpected error, logged at its source. The outcome of a write is unknown.
    #[error("internal error")]
    Internal,
    /// The key has no such version.
    #[error("no such version")]
    NoSuchVersion,
    /// The version id is not in the form that this cluster issues.
    #[error("invalid version id")]
    InvalidVersion(VersionId),
    /// The requested version is a delete marker, which has no content.
    #[error("the version is a delete marker")]
    IsDeleteMarker {
        /// Its id.
        version: VersionId,
        /// When it was created.
        last_modified: UnixMillis,
    },
    /// The range of a copy extends beyond its source.
    #[error("the range is outside the {size} bytes of the source")]
    InvalidCopyRange {
        /// The size of the source in bytes.
        size: u64,
    },
    /// The source of a copy is missing or fails a condition.
    #[error("copy source: {0}")]
    CopySource(Box<Self>),
    /// The gateway does not implement the operation.
    #[error("not implemented")]
    NotImplemented,
    /// Every backend that holds the object has spent its monthly budget.
    #[error("the monthly budget is spent")]
    BudgetSpent,
    /// The request conflicts with the settings of the bucket, the object or the cluster.
    #[error(transparent)]
    Refused(#[from] crate::documents::Invalid),
}

/// A condition of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Condition {
    /// `If-Match`.
    IfMatch,
    /// `If-None-Match`.
    IfNoneMatch,
    /// `If-Modified-Since`.
    IfModifiedSince,
    /// `If-Unmodified-Since`.
    IfUnmodifiedSince,
}

impl Condition {
    /// The header that states it.
    #[must_use]
    pub const fn header(self) -> &'static str {
        match self {
            Self::IfMatch => "If-Match",
            Self::IfNoneMatch => "If-None-Match",
            Self::IfModifiedSince => "If-Modified-Since",
            Self::IfUnmodifiedSince => "If-Unmodified-Since",
        }
    }
}

impl Error {
    /// An [`Error::Refused`].
    pub fn refused(code: crate::code::ErrorCode, message: impl Into<String>) -> Self {
        Self::Refused(crate::documents::Invalid {
            code,
            message: message.into(),
            denial: None,
        })
    }
}
