//! Failures of replication, classified by what they hold up.

use api_s3::port;
use node_backend::ErrorKind;
use node_common::chain;

use super::failure::INVALID;
use crate::objects::RewriteError;

/// A failure with its cause, for operators. It can quote the destination.
#[derive(Debug, thiserror::Error)]
#[error("{text}")]
pub struct Error {
    pub(crate) scope: Scope,
    text: String,
    is_denied: bool,
    /// Whether the destination has no space.
    pub(super) is_full: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// Every version would fail now.
    Bucket,
    /// Only repeated tries can tell.
    Unknown,
    Version,
    /// The version was permanently deleted at the destination.
    Gone,
}

impl Error {
    pub(crate) fn bucket(text: impl Into<String>) -> Self {
        Self::new(Scope::Bucket, text)
    }

    pub(crate) fn new(scope: Scope, text: impl Into<String>) -> Self {
        Self {
            scope,
            text: text.into(),
            is_denied: false,
            is_full: false,
        }
    }

    /// Whether the request was refused, as for a name that the store does not accept. Each store has its own codes.
    pub(super) fn is_refusal(&self) -> bool {
        self.scope == Scope::Version || (self.scope == Scope::Unknown && self.is_denied)
    }

    pub(super) fn unexpected_response() -> Self {
        Self::bucket("the destination sent an invalid replication response; check the target's `endpoint`")
    }
}

impl From<node_backend::Error> for Error {
    fn from(error: node_backend::Error) -> Self {
        let scope = match (error.kind(), error.s3_code().unwrap_or_default()) {
            _ if error.is_unsent() => Scope::Bucket,
            (ErrorKind::Throttled { .. } | ErrorKind::Full, _)
            | (_, "InvalidBucketState" | "RequestTimeTooSkewed" | "NoSuchBucket") => Scope::Bucket,
            (ErrorKind::Invalid { .. }, _)
            | (
                _,
                "InvalidRequest" | "InvalidArgument" | "InvalidTag" | "EntityTooLarge" | "NotImplemented",
            ) => {
                return Self::new(Scope::Version, format!("{INVALID}: {}", chain(&error)));
            }
            (ErrorKind::NotFound, _) => Scope::Gone,
            _ => Scope::Unknown,
        };
        Self {
            is_denied: matches!(error.kind(), ErrorKind::Denied),
            is_full: matches!(error.kind(), ErrorKind::Full),
            ..Self::new(scope, chain(&error))
        }
    }
}

impl From<port::Error> for Error {
    fn from(error: port::Error) -> Self {
        let scope = match error {
            port::Error::BudgetSpent | port::Error::SlowDown { .. } => Scope::Bucket,
            _ => Scope::Unknown,
        };
        Self::new(scope, format!("cannot read from this cluster: {error}"))
    }
}

impl From<RewriteError> for Error {
    fn from(error: RewriteError) -> Self {
        match error {
            RewriteError::Wait(reason) => Self::bucket(reason),
            RewriteError::Impossible(reason) => Self::new(Scope::Version, reason),
            RewriteError::Failed(error) => error.into(),
            RewriteError::Store(error) => error.into(),
        }
    }
}

impl From<raft_machine::Fault> for Error {
    fn from(fault: raft_machine::Fault) -> Self {
        Self::bucket(chain(&fault))
    }
}

impl From<tokio::task::JoinError> for Error {
    fn from(error: tokio::task::JoinError) -> Self {
        Self::bucket(error.to_string())
    }
}
