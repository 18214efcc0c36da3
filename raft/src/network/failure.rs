//! Maps RPC failures to openraft's error types.
//!
//! A peer that cannot be reached, times out or rejects the request is reported as *unreachable*, which makes openraft
//! back off. openraft retries its other error kind immediately, in a busy loop.

use std::error::Error as _;
use std::io;
use std::time::Duration;

use openraft::errors::{RPCError, Unreachable};
use tonic::{Code, Status};

use super::wire::Malformed;
use crate::consensus::TypeConfig;

/// A call that brought no answer, or none that means anything.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CallFailed {
    /// Refused, broken off, or not connected.
    #[error("{}", describe(.0))]
    Status(#[from] Box<Status>),
    /// Nothing came in time.
    #[error("no response within {} ms", .0.as_millis())]
    Silent(Duration),
    /// The answer is not one.
    #[error(transparent)]
    Malformed(#[from] Malformed),
}

impl From<Status> for CallFailed {
    fn from(status: Status) -> Self {
        Self::Status(Box::new(status))
    }
}

impl CallFailed {
    /// The innermost error, which the transport's layers only repeat.
    pub(crate) fn root_cause(&self) -> String {
        let Self::Status(status) = self else {
            return self.to_string();
        };
        let causes = std::iter::successors(status.source(), |&error| error.source());
        causes
            .last()
            .map_or_else(|| status.message().to_owned(), ToString::to_string)
    }

    /// Whether the peer says that the calling node was removed from the cluster.
    pub(crate) fn says_removed(&self) -> bool {
        matches!(self, Self::Status(status) if status.code() == Code::NotFound)
    }

    pub(crate) fn unreachable(&self) -> Unreachable<TypeConfig> {
        Unreachable::new(&io::Error::other(self.to_string()))
    }
}

impl From<CallFailed> for RPCError<TypeConfig> {
    fn from(failed: CallFailed) -> Self {
        RPCError::Unreachable(failed.unreachable())
    }
}

/// Formats a status with its source chain, since "transport error" alone is not useful.
fn describe(status: &Status) -> String {
    let mut text = format!("{:?}: {}", status.code(), status.message());
    let mut cause = status.source();
    while let Some(error) = cause {
        // The transport's layers repeat each other's messages.
        let part = format!(": {error}");
        if !text.contains(&part) {
            text.push_str(&part);
        }
        cause = error.source();
    }
    text
}

/// Waits for an answer, but not for ever.
pub(crate) async fn within<T>(
    limit: Duration,
    call: impl Future<Output = Result<tonic::Response<T>, Status>>,
) -> Result<T, CallFailed> {
    match tokio::time::timeout(limit, call).await {
        Ok(answer) => Ok(answer?.into_inner()),
        Err(_) => Err(CallFailed::Silent(limit)),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn a_cause_is_named_once() {
        for (message, expected) in [
            ("cannot reach a:1", "Unavailable: cannot reach a:1"),
            (
                "transport error",
                "Unavailable: transport error: cannot reach a:1",
            ),
        ] {
            let mut status = Status::unavailable(message);
            status.set_source(Arc::new(io::Error::other("cannot reach a:1")));
            assert_eq!(describe(&status), expected);
        }
    }
}
