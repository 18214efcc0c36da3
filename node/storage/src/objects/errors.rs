//! Logs internal errors and maps them to client errors.

use api_s3::port::{Condition, Denial, Error, PartNumber, WriteConditions};
use api_s3::s3::ErrorCode;
use raft::{ExecuteError, NotInMemory};
use raft_machine::Fault;
use raft_types::BucketId;
use raft_types::current::{Outcome, Rejection};
use raft_types::limits::MIN_PART_SIZE;

use crate::keys::KeysError;
use crate::replicas::{BeginError, EpochsError, PlaceError, ReadError, WriteError};
pub(super) use crate::unavailable::unavailable;
use node_common::names;

/// The local state could not be read.
pub(crate) fn state_fault(fault: Fault) -> Error {
    if let Fault::Storage(storage) = &fault
        && storage.source.is::<NotInMemory>()
    {
        // The client never sees this error: the query is retried on a thread that may block on the disk.
        return Error::Internal;
    }
    tracing::error!(
        error = &fault as &dyn std::error::Error,
        "the state could not be read"
    );
    Error::Internal
}

/// A command did not get through, or its outcome is unknown.
pub(crate) fn execute_failed(error: ExecuteError) -> Error {
    tracing::warn!(
        error = &error as &dyn std::error::Error,
        "command failed or its outcome is unknown"
    );
    unavailable()
}

/// An answer that the command cannot have.
pub(crate) fn unexpected(command: &'static str, outcome: &Outcome) -> Error {
    tracing::error!(command, ?outcome, "command returned an unexpected outcome");
    Error::Internal
}

/// A bucket has no key that could seal.
pub(crate) fn keys_failed(bucket: BucketId, error: &KeysError) -> Error {
    if let KeysError::NoSuchBucket(_) = error {
        return Error::NoSuchBucket;
    }
    tracing::warn!(
        %bucket,
        error = error as &dyn std::error::Error,
        "the bucket has no usable key"
    );
    unavailable()
}

/// A body has nowhere to go.
pub(crate) fn place_failed(error: PlaceError) -> Error {
    match error {
        PlaceError::Fault(fault) => state_fault(fault),
        PlaceError::TooLarge => Error::refused(ErrorCode::EntityTooLarge, TOO_LARGE),
        PlaceError::NoCapacity { .. } => no_space(&error, BACKEND_QUOTA),
        PlaceError::DisksFull => no_space(&error, BACKENDS_FULL),
        PlaceError::MetadataFull => no_space(&error, METADATA_FULL),
        PlaceError::AvailableFull => available_backends_full(),
        PlaceError::OverBudget => over_budget("PutObject", "write", limit_reached(BUDGET_SPENT)),
        PlaceError::TooFew { .. } | PlaceError::TooNarrow => {
            tracing::warn!(%error, "write rejected");
            unavailable()
        }
    }
}

fn over_budget(operation: &'static str, limit_type: &'static str, error: Error) -> Error {
    metrics::counter!(names::USAGE_REJECTIONS, "operation" => operation, "limit_type" => limit_type)
        .increment(1);
    error
}

const TOO_LARGE: &str = "This write exceeds the backends' max_object_size. Use a multipart upload with smaller parts, or add a backend.";
const BACKEND_QUOTA: &str = "The backends' quotas are too small for this write. Delete objects, raise their quota_bytes, or add a backend.";
const BUDGET_SPENT: &str = "The backends' monthly budget does not cover this write. Raise it, add a backend, or wait for the next month.";
const BACKENDS_FULL: &str = "The disks that store objects are full. Delete objects, or add storage.";
const METADATA_FULL: &str =
    "The disks that store the metadata are full. Delete objects, or free space on the nodes.";

/// 507 with the cause in its message.
pub(super) fn limit_reached(message: &str) -> Error {
    Error::refused(ErrorCode::QuotaExceeded, message)
}

/// Whether a write was refused because backends or data directories are full.
pub(super) fn is_full(error: &Error) -> bool {
    let messages = [BACKEND_QUOTA, BACKENDS_FULL, METADATA_FULL];
    matches!(error, Error::Refused(refusal) if messages.contains(&refusal.message.as_str()))
}

/// Whether the backends themselves are full, as opposed to their quotas.
pub(super) fn are_backends_full(error: &Error) -> bool {
    matches!(error, Error::Refused(refusal) if refusal.message == BACKENDS_FULL)
}

pub(super) fn with_provider_cap(mut error: Error) -> Error {
    if let Error::Refused(refusal) = &mut error {
        refusal
            .message
            .push_str(" If a provider has reached its storage cap, lower its quota_bytes below that cap.");
    }
    error
}

/// Adds the cause without the bucket, which may be another tenant's.
pub(super) fn with_protected_history(mut error: Error) -> Error {
    if let Error::Refused(refusal) = &mut error {
        refusal.message.push_str(
            " Protected history or snapshots keep deleted data; `holdfast admin status` names them.",
        );
    }
    error
}

pub(super) fn freeing_space() -> Error {
    let message =
        "The storage is full of deleted data and history, which are being freed. Retry the request.";
    Error::refused(ErrorCode::SlowDown, message)
}

pub(super) fn available_backends_full() -> Error {
    let message = "Some backends are full, and the others are down or in too few machines or zones. Delete objects, add \
                   storage, or retry later.";
    Error::refused(ErrorCode::ServiceUnavailable, message)
}

fn no_space(error: &dyn std::error::Error, message: &str) -> Error {
    metrics::counter!(names::EARLY_REJECTIONS).increment(1);
    tracing::info!(%error, "write rejected");
    limit_reached(message)
}

/// A body was not written.
pub(crate) fn write_failed(error: WriteError) -> Error {
    match error {
        WriteError::Body(error) => Error::Body(error),
        WriteError::Begin(BeginError::Epoch(EpochsError::NoCapacity { .. })) => {
            no_space(&error, BACKEND_QUOTA)
        }
        WriteError::Begin(error) => {
            tracing::warn!(
                error = &error as &dyn std::error::Error,
                "failed to start a write attempt"
            );
            unavailable()
        }
        WriteError::Backends {
            source: Some(cause), ..
        } if cause.is_over_budget() => over_budget("PutObject", "write", limit_reached(BUDGET_SPENT)),
        WriteError::Full(cause) => no_space(&cause, BACKENDS_FULL),
        WriteError::Backends { .. } | WriteError::Key(_) => {
            tracing::warn!(
                error = &error as &dyn std::error::Error,
                "a body could not be stored"
            );
            unavailable()
        }
        WriteError::NoEntropy(_) | WriteError::Internal { .. } => {
            tracing::error!(
                error = &error as &dyn std::error::Error,
                "a body could not be stored"
            );
            Error::Internal
        }
    }
}

/// A body could not be read.
pub(crate) fn read_failed(error: &ReadError) -> Error {
    if matches!(error, ReadError::Replicas { last: Some(last), .. } if last.is_over_budget()) {
        return over_budget("GetObject", "read", Error::BudgetSpent);
    }
    if matches!(error, ReadError::Replicas { last: Some(last), .. } if last.is_local_overload()) {
        return super::memory::SLOW_DOWN;
    }
    tracing::error!(
        error = error as &dyn std::error::Error,
        "an object could not be read"
    );
    match error {
        ReadError::Open(_) => Error::Internal,
        ReadError::Replicas { .. } => unavailable(),
    }
}

/// The store of an import or migration has failed a client's request.
pub(crate) fn store_failed(error: &node_backend::Error) -> Error {
    if error.is_over_budget() {
        return over_budget("GetObject", "read", Error::BudgetSpent);
    }
    tracing::warn!(
        error = error as &dyn std::error::Error,
        "cannot read from the store of an import or migration"
    );
    unavailable()
}

/// Why a write did not happen, in the words of the surface.
pub(crate) fn rejected(command: &'static str, rejection: Rejection, conditions: &WriteConditions) -> Error {
    match rejection {
        Rejection::NoSuchBucket => Error::NoSuchBucket,
        Rejection::BucketNotEmpty => Error::BucketNotEmpty,
        Rejection::NoSuchKey => Error::NoSuchKey { marker: None },
        Rejection::PreconditionFailed => Error::PreconditionFailed(failed_condition(conditions)),
        Rejection::NoSuchUpload => Error::NoSuchUpload,
        Rejection::PartTooSmall(number) => match PartNumber::new(u64::from(number.get())) {
            // The size is unknown here. The check before the command is sent reports the real size.
            Some(number) => Error::PartTooSmall {
                number,
                size: 0,
                minimum: MIN_PART_SIZE,
            },
            None => Error::Internal,
        },
        Rejection::Locked => Denial::ObjectLock.error(
            "this version with a retention or a legal hold; HeadObject shows which. A governance \
             retention can be overridden with x-amz-bypass-governance-retention.",
        ),
        Rejection::NoObjectLock => Error::refused(
            ErrorCode::InvalidRequest,
            "Bucket is missing Object Lock Configuration",
        ),
        Rejection::LockNeedsVersioning => Error::refused(
            ErrorCode::InvalidBucketState,
            "A bucket with Object Lock must have versioning enabled.",
        ),
        Rejection::Standby => Error::refused(
            ErrorCode::InvalidBucketState,
            "This bucket is a read-only standby. Write to its primary, or ask an operator to run `holdfast admin \
             buckets replication promote` or `holdfast admin site promote`.",
        ),
        Rejection::Covered => Error::refused(
            ErrorCode::InvalidBucketState,
            "This bucket is replicated with its whole site, and cannot have a rule of its own.",
        ),
        Rejection::NotStandby => Error::refused(
            ErrorCode::InvalidBucketState,
            "This bucket accepts no replicated writes until its operator demotes it to a standby.",
        ),
        Rejection::ReplicationNeedsVersioning => Error::refused(
            ErrorCode::InvalidBucketState,
            "A replicated bucket must have versioning enabled.",
        ),
        Rejection::AheadOfClock => Error::refused(
            ErrorCode::RequestTimeTooSkewed,
            "The version is dated more than 15 minutes ahead. Synchronize the clocks of both clusters, \
             and run `holdfast admin cluster upgrade` at the standby.",
        ),
        Rejection::ExternalContent => Error::refused(
            ErrorCode::InvalidRequest,
            "An imported version cannot be locked. Copy it, and lock the copy.",
        ),
        Rejection::RecordTooLarge => Error::refused(
            ErrorCode::MetadataTooLarge,
            "The metadata, tags and ACL are too large together.",
        ),
        // The state changed after the proposer read it, so a retry may succeed.
        Rejection::PartsChanged | Rejection::SourceChanged | Rejection::Changed => Error::OperationAborted,
        // The epoch, the backend or the key was retired while the body was being written.
        Rejection::EpochNotOpen(_)
        | Rejection::BackendClosed(_)
        | Rejection::NoSuchKeyVersion
        | Rejection::Unsealed => {
            tracing::warn!(
                command,
                ?rejection,
                "write rejected at commit because its epoch, backend or key changed; the client must retry"
            );
            unavailable()
        }
        other => {
            tracing::error!(command, rejection = ?other, "a command was rejected as malformed");
            Error::Internal
        }
    }
}

fn failed_condition(conditions: &WriteConditions) -> Condition {
    if conditions.if_match.is_some() {
        Condition::IfMatch
    } else {
        Condition::IfNoneMatch
    }
}
