//! The errors that a client sees, decoded from gRPC statuses.

use tonic::{Code, Status};

/// An error that a node returned, by its gRPC code. Messages are human-readable and name the affected resource.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The request is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The named resource does not exist.
    #[error("{0}")]
    NotFound(String),
    /// The request is unsafe or impossible in the current state. Nothing was changed.
    #[error("{0}")]
    Refused(String),
    /// Conflict with a concurrent change. This call changed nothing.
    #[error("{0}")]
    Changed(String),
    /// Accepted, but not in effect everywhere before the timeout. It may still complete.
    #[error("{0}")]
    Late(String),
    /// There is no leader, or the node is not ready. A change may or may not take effect.
    #[error("{0}")]
    Unavailable(String),
    /// An unexpected error; see the node's log.
    #[error("{0}")]
    Internal(String),
}

/// Failure of an admin call.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// The node returned an error.
    #[error(transparent)]
    Said(#[from] Error),
    /// The node runs a release that does not know this call.
    #[error("the node runs an older release that does not support this request")]
    Unknown,
    /// The stream broke; a change may or may not happen.
    #[error("the connection to the node failed: {0}")]
    Broken(String),
}

impl From<Status> for CallError {
    fn from(status: Status) -> Self {
        if let Some(error) = decode_error(&status) {
            return Self::Said(error);
        }
        match status.code() {
            Code::Unimplemented => Self::Unknown,
            _ => Self::Broken(with_causes(&status)),
        }
    }
}

pub(crate) fn with_causes(status: &Status) -> String {
    let mut text = status.message().to_owned();
    let mut cause = std::error::Error::source(status);
    while let Some(error) = cause {
        if !text.contains(&error.to_string()) {
            text = format!("{text}: {error}");
        }
        cause = error.source();
    }
    text
}

/// Decodes a status that a node returned. `None` for any other status: the connection failed, or the
/// node does not implement the RPC.
fn decode_error(status: &Status) -> Option<Error> {
    // A status from the server has no source error, so one with a source was created locally.
    if std::error::Error::source(status).is_some() {
        return None;
    }
    let words = || status.message().to_owned();
    Some(match status.code() {
        Code::InvalidArgument => Error::Invalid(words()),
        Code::NotFound => Error::NotFound(words()),
        Code::FailedPrecondition | Code::PermissionDenied | Code::AlreadyExists => Error::Refused(words()),
        Code::Aborted => Error::Changed(words()),
        Code::DeadlineExceeded => Error::Late(words()),
        Code::Internal => Error::Internal(words()),
        Code::Unavailable => Error::Unavailable(words()),
        _ => return None,
    })
}
