//! Converts between the port's errors and gRPC statuses.

use tonic::{Code, Status};

use crate::port::Error;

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
        Code::FailedPrecondition | Code::PermissionDenied => Error::Refused(words()),
        Code::Aborted => Error::Changed(words()),
        Code::DeadlineExceeded => Error::Late(words()),
        Code::Internal => Error::Internal(words()),
        Code::Unavailable => Error::Unavailable(words()),
        _ => return None,
    })
}
