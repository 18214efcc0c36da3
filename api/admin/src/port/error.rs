/// Failure of an admin call. The enum is closed, so that each protocol maps every variant. Messages are human-readable
/// and name the affected resource.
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
