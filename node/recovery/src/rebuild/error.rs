//! Rebuild errors and their remedies.

use node_crypto::keys::{KeyringError, ProviderError};
use raft_machine::Fault;
use raft_types::{BackendName, ClusterId, InvalidName, Rejection};

use crate::incarnation::NewLifeError;

/// A rebuild failure. Nothing on a backend was changed, and the command may be run again.
#[allow(missing_docs, reason = "each message describes its variant")]
#[derive(Debug, thiserror::Error)]
pub enum RebuildError {
    #[error(transparent)]
    NewLife(#[from] NewLifeError),
    #[error(transparent)]
    Raft(#[from] raft::Error),
    #[error(transparent)]
    Fault(#[from] Fault),
    #[error(
        "cannot read backend {backend}: {why}; rerun the command when it is available, or pass `--without \
         {backend}` if it is permanently lost"
    )]
    Backend { backend: BackendName, why: String },
    #[error(
        "backend {0} has no readable identity: mount it or fix its configuration, or pass `--without {0}` if it \
         is new or lost"
    )]
    NoIdentity(BackendName),
    #[error("no backend is left to rebuild from")]
    NoBackend,
    #[error("--without {0}: no such backend in the configuration")]
    UnknownBackend(BackendName),
    #[error(
        "backend {0} is in the backup but not in the configuration: add it under its original name, or pass \
         `--without {0}` if it is gone"
    )]
    UnnamedBackend(BackendName),
    #[error(
        "backend {0} is known under another name, or its name belongs to another backend: configure each backend \
         once, under the name it has in the backup. If it replaced an earlier {0}, give it a new name, keep an \
         entry for {0}, and pass `--without {0}`"
    )]
    OtherBackend(BackendName),
    #[error("{what} belongs to cluster {found}, but the first backend belongs to cluster {expected}")]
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
    #[error("{0} is encrypted, but no keyring was found on the scanned backends")]
    NoKeyring(String),
    #[error(
        "--keyring-of {0}: no scanned backend has a keyring of that incarnation; a keyring is deleted when its \
         quarantine ends"
    )]
    NoKeyringOf(u32),
    #[error(
        "--keyring-of {0}: the backup is from a later incarnation, which discarded the data that this keyring \
         decrypts; use an earlier backup, or none"
    )]
    BackupAfterKeyring(u32),
    #[error(
        "bucket {0} belongs to a history that a later restore has left; use a later time, or `holdfast restore --until`"
    )]
    LeftHistory(String),
    #[error(
        "--until: the backup of that time may be of another history, from before a rollback or from a copy of the \
         cluster; rebuild without --until, or choose a time before the histories parted"
    )]
    UntilAcrossHistories,
    #[error(
        "backend {0} is in the backup and reachable, but not in the configuration: add it under that name"
    )]
    Unconfigured(BackendName),
    #[error("the master key cannot be loaded: {0}")]
    Master(#[from] ProviderError),
    #[error("the configured master key cannot unwrap bucket key {0}")]
    Locked(node_crypto::KeyRef),
    #[error(
        "named key {0} cannot be unwrapped: check encryption.vault and its Transit key, and rerun the command. If the \
         key is permanently lost, pass `--without-key {0}`, which discards its writes after the backup"
    )]
    NamedKey(String),
    #[error("the settings of the backup cannot be used: {0}")]
    Settings(String),
    #[error("the keys cannot be used: {0}")]
    Keys(String),
    #[error(
        "{0} is not encrypted, so anyone with write access to that backend could have forged it. Pass \
         `--unencrypted adopt` if the cluster stored objects before encryption was enabled, otherwise \
         `--unencrypted skip`"
    )]
    Unencrypted(String),
    #[error(
        "bucket {0} differs between the keyring and the backup: the cluster continued from a state older than \
         this backup; use another backup, or none"
    )]
    OtherHistory(String),
    #[error(
        "{blobs} blobs have more replicas than replication.factor {factor} in this configuration would keep: set \
         the cluster's original factor and storage classes (k+m shards count as m+1 replicas), or pass \
         `--drop-surplus`. Verified replicas are not read again"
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
    #[error("the rebuild cannot read back {0}; empty the data directory and start again")]
    Lost(&'static str),
}
