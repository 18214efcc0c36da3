//! Errors from opening a data directory, starting a node or reading a state export.
//!
//! Every message that rejects a directory tells the operator what to do. Missing data is never reinitialised
//! automatically.

use std::io;
use std::path::{Path, PathBuf};

/// Why a data directory was not opened, or a node not started.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Another process has the directory open.
    #[error("{} is in use by another process; stop that process first (each node needs its own data directory)", path.display())]
    InUse {
        /// The data directory.
        path: PathBuf,
    },
    /// The directory is written in a format that this release does not know.
    #[error("{} has format {found}, but this release supports up to {supported}; start the release that \
             wrote it, or a later one", path.display())]
    NewerFormat {
        /// The file or database.
        path: PathBuf,
        /// The format found there.
        found: u32,
        /// The newest format that this release reads.
        supported: u32,
    },
    /// The state is at a feature level that this release does not know.
    #[error(transparent)]
    Level(#[from] raft_types::UnknownLevel),
    /// The directory is not whole.
    #[error("the data directory {} is damaged: {damage}; {}", path.display(), damage.advice())]
    Damaged {
        /// The data directory.
        path: PathBuf,
        /// What is wrong with it.
        damage: Damage,
    },
    /// The parts of the directory do not belong together.
    #[error("{} does not belong to this data directory: {what} is {found} there and {expected} in IDENTITY; \
             restore the matching directories, or give the node an empty data directory and rejoin under a \
             new identity", path.display())]
    Foreign {
        /// The database or file.
        path: PathBuf,
        /// Which property differs.
        what: &'static str,
        /// What stands there.
        found: String,
        /// What the identity file says.
        expected: String,
    },
    /// The directory belongs to a node of another name.
    #[error("{} belongs to the node {stored:?}, but this node is configured as {configured:?}; correct `node_name` or the path of the data directory", path.display())]
    OtherNode {
        /// The data directory.
        path: PathBuf,
        /// The name it was created for.
        stored: String,
        /// The configured name.
        configured: String,
    },
    /// The directory belongs to no cluster, but a running node was asked for.
    #[error("{} does not belong to a cluster yet; bootstrap or join one", path.display())]
    NotAMember {
        /// The data directory.
        path: PathBuf,
    },
    /// The directory belongs to a cluster, so that it cannot start another one.
    #[error("{} already belongs to cluster {cluster} and cannot be bootstrapped again; a new cluster needs \
             an empty data directory", path.display())]
    AlreadyMember {
        /// The data directory.
        path: PathBuf,
        /// The cluster it belongs to.
        cluster: String,
    },
    /// The node cannot become a part of a cluster by itself.
    #[error("cannot form or join a cluster: {0}")]
    Formation(String),
    /// An operation on the file system failed.
    #[error("cannot {action} {}: {source}", path.display())]
    Io {
        /// What was tried.
        action: &'static str,
        /// The file or folder.
        path: PathBuf,
        /// Why it failed.
        source: io::Error,
    },
    /// RocksDB failed.
    #[error("the database {} cannot be used: {message}", path.display())]
    Database {
        /// The database.
        path: PathBuf,
        /// RocksDB's message.
        message: String,
    },
    /// A thread or runtime could not be started.
    #[error("cannot start {what}: {source}")]
    Start {
        /// Which one.
        what: &'static str,
        /// Why not.
        source: io::Error,
    },
    /// The Raft core did not start, or stopped while the node was starting.
    #[error("the Raft core did not start: {0}")]
    Core(String),
    /// The node did not recover the state that it had before it stopped.
    #[error("the node did not recover its state within {seconds} s: {what}")]
    Recovery {
        /// The limit.
        seconds: u64,
        /// What was being waited for.
        what: String,
    },
    /// The directory holds a node, so no backup is restored into it.
    #[error("{} already contains a node's data; a restore or a rebuild needs an empty data directory", path.display())]
    NotEmpty {
        /// The data directory.
        path: PathBuf,
    },
    /// What was to be restored is not whole.
    #[error(transparent)]
    Copy(#[from] CopyError),
    /// A new incarnation of the cluster could not begin.
    #[error("cannot start a new cluster incarnation: {0}")]
    NewLife(String),
    /// The operating system gave no random numbers.
    #[error("cannot get random numbers from the operating system: {0}")]
    Random(String),
}

/// What is wrong with a data directory.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Damage {
    /// The identity file cannot be read.
    #[error("IDENTITY cannot be read: {0}")]
    Identity(String),
    /// There is data, but no identity file.
    #[error("IDENTITY is missing although {0} exists")]
    IdentityMissing(&'static str),
    /// A part of a complete directory is gone.
    #[error("{0} is missing")]
    Missing(&'static str),
    /// The pointer to the current state cannot be read.
    #[error("state/CURRENT cannot be read: {0}")]
    Pointer(String),
    /// The pointer names a generation that does not exist.
    #[error("state/CURRENT names generation {0}, which does not exist")]
    GenerationMissing(u64),
    /// RocksDB found its own files damaged.
    #[error("{database}: {message}")]
    Database {
        /// Which database.
        database: &'static str,
        /// RocksDB's message.
        message: String,
    },
    /// A log record cannot be read.
    #[error("the log record {index} cannot be read: {problem}")]
    Record {
        /// Its index.
        index: u64,
        /// What is wrong with it.
        problem: String,
    },
    /// Log records are missing between two that exist.
    #[error("the log has a gap: {before} is followed by {after}")]
    Gap {
        /// The last index before the gap, or what stands for it.
        before: String,
        /// The first index after it.
        after: u64,
    },
    /// A row that every complete database has is missing or unreadable.
    #[error("the row {row} of {database} cannot be read: {problem}")]
    Row {
        /// Which database.
        database: &'static str,
        /// Which row.
        row: &'static str,
        /// What is wrong with it.
        problem: String,
    },
    /// A published snapshot is not what its manifest says.
    #[error("snapshot {name} is incomplete or corrupt: {problem}")]
    Snapshot {
        /// Its folder.
        name: String,
        /// What is wrong with it.
        problem: String,
    },
}

impl Damage {
    /// What an operator can do. The same for every kind: a damaged replica is replaced, not mended.
    fn advice(&self) -> &'static str {
        "if the disk or its permissions are at fault, fix them and start again. Otherwise keep the directory for \
         inspection: a member of a larger cluster rejoins with the line from `holdfast admin cluster nodes invite --replace NAME` \
         or with an empty data directory, and a single node is restored with `holdfast restore`"
    }
}

impl Error {
    pub(crate) fn io(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        move |source| Self::Io { action, path, source }
    }

    pub(crate) fn damaged(path: &Path, damage: Damage) -> Self {
        Self::Damaged {
            path: path.to_owned(),
            damage,
        }
    }
}

/// Why a state export cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum CopyError {
    /// Reading or decrypting the export failed, or its files cannot be written.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// A later release wrote it.
    #[error(
        "the state export has format {found}, but this release supports up to {supported}; use the release \
         that wrote it, or a later one"
    )]
    Newer {
        /// Its format.
        found: u32,
        /// The newest supported format.
        supported: u32,
    },
    /// The state is at a feature level that this release does not know.
    #[error(transparent)]
    Level(#[from] raft_types::UnknownLevel),
    /// The header is invalid.
    #[error("invalid state export header: {0}")]
    Header(String),
    /// A file does not match its checksum.
    #[error("file {0} in the state export is corrupt")]
    File(String),
    /// Data follows the last file.
    #[error("the state export has trailing data")]
    Trailing,
}
