//! Backend kinds and the encryption mode.

use std::path::PathBuf;

use node_backend::s3::S3Options;

/// The `type` key of a backend.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum BackendType {
    Fs,
    S3,
    Memory,
    Node,
}

/// The kinds of backends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BackendKind {
    /// A directory.
    Fs {
        /// The directory; absolute.
        path: PathBuf,
        /// Which nodes can access it.
        sharing: Sharing,
    },
    /// A bucket at a provider.
    S3(Box<S3Options>),
    /// Memory of the process; for tests.
    Memory,
    /// A directory of one node, which serves it to the others.
    Node {
        /// The node.
        node: raft_types::NodeName,
        /// The directory there; absolute.
        path: PathBuf,
    },
}

impl BackendKind {
    /// Whether this is a storage service outside the cluster, which needs credentials and whose outages end without
    /// an operator.
    #[must_use]
    pub fn is_provider(&self) -> bool {
        // No wildcard, so that a new kind must be classified here.
        match self {
            Self::S3(_) => true,
            Self::Fs { .. } | Self::Memory | Self::Node { .. } => false,
        }
    }
}

/// Which nodes can access the directory of an `fs` backend.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sharing {
    /// Every node.
    Shared,
    /// This node alone.
    NodeLocal,
}

/// Whether encryption is on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EncryptionMode {
    /// Everything is encrypted; there is a master key.
    On,
    /// Encryption is disabled.
    Off,
}
