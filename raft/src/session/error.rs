//! Session errors.

use raft_types::Outcome;

use crate::handle::ProposeError;

/// Why a command has no outcome.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ExecuteError {
    /// The command was not applied and never will be. What it names is the caller's.
    #[error("the command was not applied: {0}")]
    NotApplied(#[source] ProposeError),
    /// The command may have been applied, or may still be. Its number is being settled, and
    /// [`Session::outcome_of`](crate::Session::outcome_of) returns the result. Until then, do not touch the data that it
    /// names, and tell the client only that the outcome is unknown.
    #[error("the outcome of command {number} is unknown")]
    Unknown {
        /// Its number.
        number: u64,
    },
    /// The session is sealed. Counts as unknown: an earlier delivery may have been applied, and what the
    /// command names is the sweep's. The node opens another session.
    #[error("the session is fenced")]
    SessionSealed,
}

/// Why no session was opened.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum OpenSessionError {
    /// Timed out. The session may be open; retrying is safe.
    #[error("timed out opening the session: {0}")]
    NoAnswer(#[source] ProposeError),
    /// A later boot of this node is known: another process runs with a copy of the data directory, or
    /// this one was put back from a backup.
    #[error(
        "a later boot of this node is registered; is another process running with a copy of its data directory?"
    )]
    Superseded,
    /// The node was removed from the cluster.
    #[error("this node is not a member of the cluster, or was removed")]
    NoSuchNode,
    /// The boot could not be counted in the data directory.
    #[error("cannot increment the boot counter: {0}")]
    Boot(String),
    /// The state answered with something else.
    #[error("unexpected outcome from the state machine: {0:?}")]
    Unexpected(Box<Outcome>),
    /// The node is being shut down.
    #[error("the node is shutting down")]
    Shutdown,
}
