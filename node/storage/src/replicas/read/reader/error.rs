//! The errors of a read.

use node_backend::Class;
use raft_types::ids::{BackendId, BlobId, IncarnationCounter};

use crate::replicas::read::pieces::OpenError;
use crate::replicas::read::shards::ShardReadError;

/// Why a piece could not be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReadError {
    /// The piece cannot be opened. This does not indicate a bad replica.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// Every replica failed.
    #[error("no replica of blob {blob} could be read")]
    Replicas {
        /// The blob.
        blob: BlobId,
        /// The error of the last replica tried.
        #[source]
        last: Option<ReplicaError>,
    },
}

/// Why reading one replica failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReplicaError {
    /// The backend failed.
    #[error(transparent)]
    Backend(#[from] node_backend::Error),
    /// The data failed verification.
    #[error(transparent)]
    Damaged(#[from] node_crypto::frame::DecodeError),
    /// The shards of a coding failed. Each bad shard has been reported.
    #[error(transparent)]
    Shards(#[from] ShardReadError),
    /// The read left a slow disk for another replica.
    #[error("its disk is slow")]
    Slow,
    /// The buffers for the source could not be reserved.
    #[error("server.body_memory has too little free to read it")]
    NoMemory,
    /// This node has not attached the backend.
    #[error("backend {0} is not attached on this node")]
    NotAttached(BackendId),
    /// The incarnation that wrote the replica is unknown.
    #[error("unknown incarnation {0}")]
    UnknownIncarnation(IncarnationCounter),
    /// An internal error.
    #[error("failed to build the backend key")]
    Key(#[from] node_backend::KeyError),
}

impl ReplicaError {
    /// Whether it suggests that the replica is missing or corrupt.
    pub(crate) fn is_evidence(&self) -> bool {
        match self {
            Self::Backend(error) => error.class() == Class::Suspect,
            Self::Damaged(_) => true,
            Self::Slow
            | Self::NoMemory
            | Self::Shards(_)
            | Self::NotAttached(_)
            | Self::UnknownIncarnation(_)
            | Self::Key(_) => false,
        }
    }

    /// Whether this node was too busy to send the get.
    pub(crate) fn is_local_overload(&self) -> bool {
        match self {
            Self::NoMemory => true,
            Self::Backend(error)
            | Self::Shards(ShardReadError::TooFew {
                last: Some(error), ..
            }) => error.is_from_local_queue(),
            _ => false,
        }
    }

    pub(crate) fn is_over_budget(&self) -> bool {
        matches!(self, Self::Backend(error) if error.is_over_budget())
            || matches!(self, Self::Shards(error) if error.is_over_budget())
    }
}
