//! The causes of refused changes to users, groups and policies.
//!
//! The admin error and its gRPC codes are released, and cannot tell these causes apart. So the constructors here put a
//! marker into the message, and only [`Refusal::of`] reads it.

use api_admin::port::Error;
use api_s3::documents::{Policy, SessionPolicy};
use tonic::{Code, Status};

const EXISTS: &str = "exists already";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    AlreadyExists,
    LimitExceeded,
    MalformedPolicy,
}

impl Refusal {
    pub(crate) fn of(status: &Status) -> Option<Self> {
        let message = status.message();
        match status.code() {
            Code::AlreadyExists => Some(Self::AlreadyExists),
            Code::FailedPrecondition if message.ends_with(EXISTS) => Some(Self::AlreadyExists),
            Code::FailedPrecondition if message.contains(SessionPolicy::AT_LIMIT) => {
                Some(Self::LimitExceeded)
            }
            Code::InvalidArgument if message.starts_with(Policy::MALFORMED) => Some(Self::MalformedPolicy),
            _ => None,
        }
    }
}

pub(crate) fn already_exists(entity: &str) -> Error {
    Error::Refused(format!("{entity} {EXISTS}"))
}

/// `fact` ends with the amount that is the limit.
pub(crate) fn limit_exceeded(fact: &str, remedy: &str) -> Error {
    Error::Refused(format!("{fact}, {}; {remedy}", SessionPolicy::AT_LIMIT))
}
