//! The causes that [`Error`](crate::Error) recognizes in its source.

use std::time::Duration;

/// Why a request was not sent.
#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    /// The budget of this name does not cover it.
    #[error("the monthly {0} budget is spent; see `holdfast admin backends usage`")]
    Spent(String),
    /// The cluster could not be asked for a grant.
    #[error("cannot get a budget grant: {0}")]
    NoGrant(String),
}

/// The cause of a timeout.
#[derive(Debug, thiserror::Error)]
#[error("no progress for {0:?}")]
pub(crate) struct Stalled(pub(crate) Duration);

/// The cause of a request that never left this node's queue.
#[derive(Debug, thiserror::Error)]
#[error(
    "too many requests are queued for this backend on this node; raise its max_connections, or run fewer transfers"
)]
pub(crate) struct Queued;

/// The cause of a request that was sent while the provider was closing its idle connection.
#[derive(Debug, thiserror::Error)]
#[error("the provider closed an idle connection")]
pub struct IdleClose(#[source] Box<dyn std::error::Error + Send + Sync>);

impl IdleClose {
    /// Wraps the error of the connection.
    pub fn new(cause: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Self {
        Self(cause.into())
    }
}
