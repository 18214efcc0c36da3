//! Why a rebuild has stopped, and what an operator can do about it.

use node_crypto::keys::{KeyringError, ProviderError};
use raft_machine::Fault;
use raft_types::{BackendName, ClusterId, InvalidName, Rejection};

use crate::assembly::NewLifeError;

/// Why no cluster was rebuilt. Nothing on a backend was changed, and the command may be run again.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RebuildError {
    #[error(transparent)]
    NewLife(#[from] NewLifeError),
    #[error(transparent)]
    Raft(#[from] raft::Error),
    #[error(transparent)]
    Fault(#[from] Fault),
    #[error(
        "backend {backend} cannot be read: {why}; run the command again when it can, or say `--without {backend}` if it is lost for ever"
    )]
    Backend { backend: BackendName, why: String },
    #[error(
        "backend {0} has no identity that can be read: mount it or mend its configuration, or say `--without {0}` if it is new or lost"
    )]
    NoIdentity(BackendName),
    #[error("no backend is left to rebuild from")]
    NoBackend,
    #[error("--without {0}: the configuration names no such backend")]
    UnknownBackend(BackendName),
    #[error(
        "the backup knows backend {0}, and the configuration does not: name it as it was, and say `--without {0}` if it is gone"
    )]
    UnnamedBackend(BackendName),
    #[error(
        "backend {0} is known under another name, or its name as that of another backend: name each once, and as the backup does. If it has replaced an earlier {0}, give it a new name, keep an entry for {0}, and say `--without {0}`"
    )]
    OtherBackend(BackendName),
    #[error("{what} belongs to cluster {found}, the first backend to cluster {expected}")]
    OtherCluster {
        what: String,
        found: ClusterId,
        expected: ClusterId,
    },
    #[error(
        "the newest keyring, {key} on backend {backend}, cannot be used with the configured master key: {source}"
    )]
    Keyring {
        backend: BackendName,
        key: String,
        source: KeyringError,
    },
    #[error("{0} is encrypted, and none of the backends that are read holds a keyring")]
    NoKeyring(String),
    #[error(
        "--keyring-of {0}: no backend that is read holds a keyring of that life; it is deleted when its quarantine ends"
    )]
    NoKeyringOf(u32),
    #[error(
        "--keyring-of {0}: the backup is of a later life, which has given up what that keyring opens; take an earlier backup, or none"
    )]
    BackupAfterKeyring(u32),
    #[error("the master key cannot be loaded: {0}")]
    Master(#[from] ProviderError),
    #[error("the configured master key does not unwrap bucket key {0}")]
    Locked(node_crypto::KeyRef),
    #[error("the settings of the backup cannot be used: {0}")]
    Settings(String),
    #[error("the keys cannot be used: {0}")]
    Keys(String),
    #[error(
        "{0} is not encrypted, so whoever can write to that backend may have made it. Say `--unencrypted adopt` if the cluster has stored objects before encryption was switched on, else `--unencrypted skip`"
    )]
    Unencrypted(String),
    #[error(
        "bucket {0} is another one in the keyring than in the backup: the cluster went on from an earlier state than this backup; take another backup, or none"
    )]
    OtherHistory(String),
    #[error(
        "{blobs} blobs have more copies than replication.factor {factor} of this file would keep: set the factor that the cluster had, or say `--drop-surplus`. What was verified is not read again"
    )]
    Surplus { blobs: u64, factor: u32 },
    #[error("{what} contradicts the backup or another backend: {rejection:?}")]
    Rejected { what: String, rejection: Rejection },
    #[error(transparent)]
    Name(#[from] InvalidName),
    #[error(transparent)]
    Key(#[from] node_backend::KeyError),
    #[error(transparent)]
    NoEntropy(#[from] node_crypto::NoEntropy),
    #[error("the rebuild cannot read {0} back; empty the data directory and begin again")]
    Lost(&'static str),
}
