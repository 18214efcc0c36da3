//! Converts between the port's errors and gRPC statuses.

use tonic::{Code, Status};

use crate::port::Error;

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

impl From<Error> for Status {
    fn from(error: Error) -> Self {
        let (code, words) = match error {
            Error::Invalid(words) => (Code::InvalidArgument, words),
            Error::NotFound(words) => (Code::NotFound, words),
            Error::Refused(words) => (Code::FailedPrecondition, words),
            Error::Changed(words) => (Code::Aborted, words),
            Error::Late(words) => (Code::DeadlineExceeded, words),
            Error::Unavailable(words) => (Code::Unavailable, words),
            Error::Internal(words) => (Code::Internal, words),
        };
        Self::new(code, words)
    }
}

/// Converts a status returned by a node to a port error. `None` for any other status: the connection failed, or the
/// node does not implement the RPC.
pub(super) fn decode_error(status: &Status) -> Option<Error> {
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
