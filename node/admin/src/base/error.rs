//! The error of all admin handlers, and its conversion to a gRPC status.
//!
//! The gRPC codes cannot tell every cause apart. A [`Status`] therefore keeps such a cause as its source, which the IAM
//! API reads in this process; tonic does not send a source to clients.

use std::error::Error as _;
use std::sync::Arc;

use node_common::chain;
use raft::ExecuteError;
use raft_machine::Fault;
use tonic::{Code, Status};

/// Failure of an admin call. Each variant holds the complete message, which names the affected resource.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The request is invalid.
    #[error("{0}")]
    Invalid(String),
    /// A policy in the request is invalid.
    #[error("{0}")]
    MalformedPolicy(String),
    /// The named resource does not exist.
    #[error("{0}")]
    NotFound(String),
    /// The request is unsafe or impossible in the current state. Nothing was changed.
    #[error("{0}")]
    Refused(String),
    /// The user, group or policy to create exists.
    #[error("{0}")]
    AlreadyExists(String),
    /// The change would exceed a limit on users, keys, groups or policies.
    #[error("{0}")]
    LimitExceeded(String),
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

impl Error {
    pub(crate) fn already_exists(entity: &str) -> Self {
        Self::AlreadyExists(format!("{entity} exists already"))
    }

    /// `fact` ends with the amount that is the limit.
    pub(crate) fn limit_exceeded(fact: &str, remedy: &str) -> Self {
        Self::LimitExceeded(format!("{fact}, which is the limit; {remedy}"))
    }

    /// For an enum field that is unset, or has a value of a later release. The values of `E` count up from 1.
    pub(crate) fn invalid_enum<E: TryFrom<i32>>(
        field: &str,
        number: i32,
        name: fn(&E) -> &'static str,
    ) -> Self {
        let values = (1..=i32::MAX).map_while(|known| E::try_from(known).ok());
        let names: Vec<_> = values.map(|value| name(&value)).collect();
        let fact = match number {
            0 => format!("the field `{field}` is missing"),
            _ => format!("this release does not support the value {number} of `{field}`"),
        };
        Self::Invalid(format!("{fact}; set it to one of {}", names.join(", ")))
    }

    /// The error behind a status from this process, if it says more than the status code.
    pub(crate) fn cause_of(status: &Status) -> Option<&Self> {
        status.source()?.downcast_ref()
    }

    /// Converts to a status with the given code, and keeps the cause.
    pub(crate) fn into_status(self, code: Code) -> Status {
        let mut status = Status::new(code, self.to_string());
        status.set_source(Arc::new(self));
        status
    }
}

/// Also logs the failure to read the state, because client requests are affected by it too.
impl From<Fault> for Error {
    fn from(fault: Fault) -> Self {
        tracing::error!(error = &fault as &dyn std::error::Error, "admin query failed");
        Self::Internal(chain(&fault))
    }
}

/// The outcome of the command is unknown.
impl From<ExecuteError> for Error {
    fn from(error: ExecuteError) -> Self {
        Self::Unavailable(format!("{}; check whether the change took effect", chain(&error)))
    }
}

impl From<Error> for Status {
    fn from(error: Error) -> Self {
        match error {
            Error::Invalid(message) => Self::invalid_argument(message),
            Error::NotFound(message) => Self::not_found(message),
            Error::Refused(message) => Self::failed_precondition(message),
            Error::Changed(message) => Self::aborted(message),
            Error::Late(message) => Self::deadline_exceeded(message),
            Error::Unavailable(message) => Self::unavailable(message),
            Error::Internal(message) => Self::internal(message),
            Error::MalformedPolicy(_) => error.into_status(Code::InvalidArgument),
            Error::AlreadyExists(_) | Error::LimitExceeded(_) => error.into_status(Code::FailedPrecondition),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_get_the_code_and_the_message() {
        let variants = [
            (Error::Invalid as fn(String) -> Error, Code::InvalidArgument),
            (Error::MalformedPolicy, Code::InvalidArgument),
            (Error::NotFound, Code::NotFound),
            (Error::Refused, Code::FailedPrecondition),
            (Error::AlreadyExists, Code::FailedPrecondition),
            (Error::LimitExceeded, Code::FailedPrecondition),
            (Error::Changed, Code::Aborted),
            (Error::Late, Code::DeadlineExceeded),
            (Error::Unavailable, Code::Unavailable),
            (Error::Internal, Code::Internal),
        ];
        for (variant, code) in variants {
            let response = Status::from(variant("why".to_owned())).into_http::<()>();
            let received = Status::from_header_map(response.headers()).unwrap();
            assert_eq!((received.code(), received.message()), (code, "why"));
            assert!(received.source().is_none());
        }
    }

    #[test]
    fn refusals_name_their_cause() {
        assert_eq!(
            Error::already_exists("user ann").to_string(),
            "user ann exists already"
        );
        assert_eq!(
            Error::limit_exceeded("the user has 20 keys", "delete one").to_string(),
            "the user has 20 keys, which is the limit; delete one"
        );
    }
}
