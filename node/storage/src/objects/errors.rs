//! Logs internal errors and maps them to client errors.

use api_s3::documents::Denial;
use api_s3::port::{Condition, Error, PartNumber, WriteConditions};
use api_s3::s3::ErrorCode;
use raft::{ExecuteError, NotInMemory};
use raft_machine::Fault;
use raft_types::limits::MIN_PART_SIZE;
use raft_types::{BucketId, Outcome, Rejection};

use crate::keys::KeysError;
use crate::replicas::{BeginError, EpochsError, FullBackends, PlaceError, ReadError, SpaceLimit, WriteError};
pub(super) use crate::unavailable::unavailable;
use node_common::names;

/// Why a body was not written. The write path decides on this type, and converts it to the client's [`Error`] last.
#[derive(Debug)]
pub(crate) enum WriteRefusal {
    /// Freeing space may let the write succeed.
    NoSpace(SpaceRefusal),
    /// Any other failure, including a spent monthly budget. The write does not wait for space after it.
    Other(Error),
}

/// A refusal for lack of space, with the hints that its message will carry. The client gets 507.
#[derive(Debug, Clone)]
pub(crate) struct SpaceRefusal {
    pub(super) cause: SpaceCause,
    /// Set if the write needs space on several backends.
    pub(super) full: Option<FullBackends>,
    /// A backend was full although its usage showed space, so a provider may have a cap below its `quota_bytes`.
    pub(super) suspects_provider_cap: bool,
    /// A protected window or a snapshot keeps deleted data.
    pub(super) has_protected_history: bool,
    /// Sweeps have kept replicas without a row.
    pub(super) has_kept_replicas: bool,
}

/// The limit that a write has reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SpaceCause {
    /// The `quota_bytes` of the backends.
    Quota,
    /// The backends themselves, as opposed to their quotas.
    BackendsFull,
    /// The disks of the data directories.
    MetadataFull,
}

impl From<Error> for WriteRefusal {
    fn from(error: Error) -> Self {
        Self::Other(error)
    }
}

impl From<WriteRefusal> for Error {
    fn from(refusal: WriteRefusal) -> Self {
        match refusal {
            WriteRefusal::NoSpace(refusal) => refusal.into(),
            WriteRefusal::Other(error) => error,
        }
    }
}

impl From<SpaceRefusal> for Error {
    fn from(refusal: SpaceRefusal) -> Self {
        let is_named = refusal.full.is_some();
        let mut message = refusal.full.map(|full| format!("{full}. ")).unwrap_or_default();
        message.push_str(match refusal.cause {
            SpaceCause::Quota => BACKEND_QUOTA,
            SpaceCause::BackendsFull if is_named => "Delete objects, or add storage.",
            SpaceCause::BackendsFull => BACKENDS_FULL,
            SpaceCause::MetadataFull => METADATA_FULL,
        });
        if refusal.suspects_provider_cap {
            message.push_str(PROVIDER_CAP_HINT);
        }
        if refusal.has_protected_history {
            message.push_str(PROTECTED_HISTORY_HINT);
        }
        if refusal.has_kept_replicas {
            message.push_str(KEPT_REPLICAS_HINT);
        }
        limit_reached(&message)
    }
}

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
pub(crate) fn place_failed(error: PlaceError) -> WriteRefusal {
    match error {
        PlaceError::Fault(fault) => state_fault(fault).into(),
        PlaceError::TooLarge => Error::refused(ErrorCode::EntityTooLarge, TOO_LARGE).into(),
        PlaceError::NoCapacity { .. } => no_space(&error, SpaceCause::Quota),
        PlaceError::DisksFull => no_space(&error, SpaceCause::BackendsFull),
        PlaceError::FullBackends(full) => too_few_with_space(full),
        PlaceError::MetadataFull => no_space(&error, SpaceCause::MetadataFull),
        PlaceError::AvailableFull => available_backends_full().into(),
        PlaceError::OverBudget => over_budget("PutObject", "write", limit_reached(BUDGET_SPENT)).into(),
        PlaceError::TooFew { .. } | PlaceError::TooNarrow => {
            tracing::warn!(%error, "write rejected");
            unavailable().into()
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
const PROVIDER_CAP_HINT: &str =
    " If a provider has reached its storage cap, lower its quota_bytes below that cap.";
/// Does not name the bucket, which may be another tenant's.
const PROTECTED_HISTORY_HINT: &str =
    " Protected history or snapshots keep deleted data; `holdfast admin status` names them.";
const KEPT_REPLICAS_HINT: &str =
    " Replicas that no metadata refers to take up space; `holdfast admin status` says how to free it.";

/// 507 with the cause in its message.
pub(super) fn limit_reached(message: &str) -> Error {
    Error::refused(ErrorCode::QuotaExceeded, message)
}

pub(super) fn freeing_space() -> Error {
    let message =
        "The storage is full of deleted data and history, which are being freed. Retry the request.";
    Error::refused(ErrorCode::SlowDown, message)
}

pub(super) fn space_held() -> Error {
    let message = "The storage is full of deleted data and history, and deletions wait after a cold start. Retry later, \
                   or end the wait as `holdfast admin status` says.";
    Error::refused(ErrorCode::SlowDown, message)
}

pub(super) fn available_backends_full() -> Error {
    let message = "Some backends are full, and the others are down or in too few machines or zones. Delete objects, add \
                   storage, or retry later.";
    Error::refused(ErrorCode::ServiceUnavailable, message)
}

fn no_space(error: &dyn std::error::Error, cause: SpaceCause) -> WriteRefusal {
    WriteRefusal::NoSpace(space_refusal(error, cause))
}

fn too_few_with_space(full: FullBackends) -> WriteRefusal {
    let cause = match full.limit {
        SpaceLimit::Quota => SpaceCause::Quota,
        SpaceLimit::Backend => SpaceCause::BackendsFull,
    };
    let mut refusal = space_refusal(&full, cause);
    refusal.full = Some(full);
    WriteRefusal::NoSpace(refusal)
}

fn space_refusal(error: &dyn std::error::Error, cause: SpaceCause) -> SpaceRefusal {
    metrics::counter!(names::EARLY_REJECTIONS).increment(1);
    tracing::info!(%error, "write rejected");
    SpaceRefusal {
        cause,
        full: None,
        suspects_provider_cap: false,
        has_protected_history: false,
        has_kept_replicas: false,
    }
}

/// A body was not written.
pub(crate) fn write_failed(error: WriteError) -> WriteRefusal {
    match error {
        WriteError::Body(error) => Error::Body(error).into(),
        WriteError::Begin(BeginError::Epoch(EpochsError::NoCapacity { .. })) => {
            no_space(&error, SpaceCause::Quota)
        }
        WriteError::Begin(error) => {
            tracing::warn!(
                error = &error as &dyn std::error::Error,
                "failed to start a write attempt"
            );
            unavailable().into()
        }
        WriteError::Backends {
            source: Some(cause), ..
        } if cause.is_over_budget() => over_budget("PutObject", "write", limit_reached(BUDGET_SPENT)).into(),
        WriteError::Full(cause) => no_space(&cause, SpaceCause::BackendsFull),
        WriteError::FullBackends(full) => too_few_with_space(full),
        WriteError::Backends { .. } | WriteError::Key(_) => {
            tracing::warn!(
                error = &error as &dyn std::error::Error,
                "a body could not be stored"
            );
            unavailable().into()
        }
        WriteError::NoEntropy(_) | WriteError::Internal { .. } => {
            tracing::error!(
                error = &error as &dyn std::error::Error,
                "a body could not be stored"
            );
            Error::Internal.into()
        }
    }
}

/// A body could not be read.
pub(crate) fn read_failed(error: &ReadError) -> Error {
    if matches!(error, ReadError::Replicas { last: Some(last), .. } if last.is_over_budget()) {
        return read_over_budget();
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

/// The monthly budgets do not cover a read.
pub(crate) fn read_over_budget() -> Error {
    over_budget("GetObject", "read", Error::BudgetSpent)
}

/// The store of an import or migration has failed a client's request.
pub(crate) fn store_failed(error: &node_backend::Error) -> Error {
    if error.is_over_budget() {
        return read_over_budget();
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
            "Object Lock protects this version with a retention or a legal hold; HeadObject shows which. A governance \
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
             buckets replication promote` or `holdfast admin cluster site promote`.",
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn space_refusal_names_its_cause_before_its_hints() {
        let WriteRefusal::NoSpace(mut refusal) = place_failed(PlaceError::DisksFull) else {
            panic!("full disks must be a refusal for lack of space");
        };
        assert_eq!(Error::from(refusal.clone()), limit_reached(BACKENDS_FULL));

        refusal.suspects_provider_cap = true;
        refusal.has_protected_history = true;
        let message = format!("{BACKENDS_FULL}{PROVIDER_CAP_HINT}{PROTECTED_HISTORY_HINT}");
        assert_eq!(Error::from(refusal), limit_reached(&message));
    }

    #[test]
    fn spent_budget_is_not_a_lack_of_space() {
        let WriteRefusal::Other(error) = place_failed(PlaceError::OverBudget) else {
            panic!("a write must not wait for space because of its budget");
        };
        assert_eq!(error, limit_reached(BUDGET_SPENT));
    }
}
