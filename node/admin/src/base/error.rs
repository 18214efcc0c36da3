//! The internal error of the handlers whose callers branch on the cause of a refusal.
//!
//! The port's [`Error`] and its gRPC codes are released, and cannot tell these causes apart. [`HandlerError`] converts to
//! both at the edge. A [`Status`] keeps the cause as its source, which the IAM API reads in this process; tonic does
//! not send a source to clients.

use std::error::Error as _;
use std::fmt;
use std::sync::Arc;

use api_admin::port::Error;
use raft_machine::Fault;
use tonic::{Code, Status};

use crate::base::service::fault;

/// Failure of a change to users, groups or policies. Each variant holds the complete message.
#[derive(Clone, Debug)]
pub(crate) enum HandlerError {
    AlreadyExists(String),
    LimitExceeded(String),
    MalformedPolicy(String),
    /// The released error says all that callers need.
    Other(Error),
}

impl HandlerError {
    pub(crate) fn already_exists(entity: &str) -> Self {
        Self::AlreadyExists(format!("{entity} exists already"))
    }

    /// `fact` ends with the amount that is the limit.
    pub(crate) fn limit_exceeded(fact: &str, remedy: &str) -> Self {
        Self::LimitExceeded(format!("{fact}, which is the limit; {remedy}"))
    }

    /// The error that a handler in this process converted to `status`.
    pub(crate) fn cause_of(status: &Status) -> Option<&Self> {
        status.source()?.downcast_ref()
    }

    /// Drops the cause.
    pub(crate) fn into_released(self) -> Error {
        match self {
            Self::AlreadyExists(message) | Self::LimitExceeded(message) => Error::Refused(message),
            Self::MalformedPolicy(message) => Error::Invalid(message),
            Self::Other(error) => error,
        }
    }

    /// Converts to a status with the given code, and keeps the cause.
    pub(crate) fn into_status(self, code: Code) -> Status {
        let mut status = Status::new(code, self.to_string());
        status.set_source(Arc::new(self));
        status
    }
}

impl fmt::Display for HandlerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AlreadyExists(message) | Self::LimitExceeded(message) | Self::MalformedPolicy(message) => {
                f.write_str(message)
            }
            Self::Other(error) => write!(f, "{error}"),
        }
    }
}

impl std::error::Error for HandlerError {}

impl From<Error> for HandlerError {
    fn from(error: Error) -> Self {
        Self::Other(error)
    }
}

impl From<Fault> for HandlerError {
    fn from(error: Fault) -> Self {
        Self::Other(fault(error))
    }
}

impl From<HandlerError> for Status {
    fn from(error: HandlerError) -> Self {
        let released = Self::from(error.clone().into_released());
        match error {
            HandlerError::Other(_) => released,
            refusal => refusal.into_status(released.code()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_get_the_released_codes_and_messages() {
        for (error, code, message) in [
            (
                HandlerError::already_exists("user ann"),
                Code::FailedPrecondition,
                "user ann exists already",
            ),
            (
                HandlerError::limit_exceeded("the user has 20 keys", "delete one"),
                Code::FailedPrecondition,
                "the user has 20 keys, which is the limit; delete one",
            ),
            (
                HandlerError::MalformedPolicy("bad".to_owned()),
                Code::InvalidArgument,
                "bad",
            ),
            (Error::NotFound("gone".to_owned()).into(), Code::NotFound, "gone"),
        ] {
            let response = Status::from(error).into_http::<()>();
            let received = Status::from_header_map(response.headers()).unwrap();
            assert_eq!((received.code(), received.message()), (code, message));
            assert!(received.source().is_none());
        }
    }
}
