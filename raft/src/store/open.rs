//! Opening a data directory.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use raft_machine::queries;
use raft_types::{BootNonce, ClusterId, DiskId, NodeId, NodeName};

use super::{health_record, switch};
use crate::directory::{
    DirectoryLock, Identity, Membership, Phase, REPLACEMENT, SCRATCH, STAGING, files, identity,
};
use crate::error::{Damage, Error};
use crate::fatal::Fatal;
use crate::log::{self, LogIdentity, LogStore};
use crate::random;
use crate::snapshot::{self, SnapshotStore};
use crate::state::{self, StateStore};
use crate::timing::Timing;

/// Which directory to open, and for whom.
#[derive(Debug, Clone)]
pub struct OpenOptions {
    /// The data directory. Created with its parents if it is missing.
    pub path: PathBuf,
    /// The node's configured name.
    pub node_name: NodeName,
    /// Terminates the process after an unrecoverable error.
    pub fatal: Fatal,
}

/// How far a data directory has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Condition {
    /// Empty: may bootstrap a cluster, or join one.
    Pristine,
    /// A bootstrap was cut off. Bootstrapping again completes it, under this cluster id.
    HalfBootstrapped(ClusterId),
    /// Belongs to a cluster.
    Member(ClusterId),
}

/// An open data directory: verified, locked against other processes, not running.
pub struct Store {
    pub(crate) path: PathBuf,
    pub(crate) name: NodeName,
    pub(crate) nonce: BootNonce,
    pub(crate) identity: Identity,
    pub(crate) fatal: Fatal,
    pub(crate) log: LogStore,
    pub(crate) state: Arc<StateStore>,
    pub(crate) snapshots: Arc<SnapshotStore>,
    /// Whether this open completed an interrupted switch to a new incarnation.
    pub(crate) renewed: bool,
    pub(crate) timing: Timing,
    /// Both databases hold it too.
    pub(crate) lock: Arc<DirectoryLock>,
}

/// The steps after which a test may inject a crash.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    IdentityCreating,
    LogCreated,
    StateCreated,
    SnapshotsCreated,
    IdentityPristine,
    BootCounted,
}

impl Store {
    /// Opens a data directory, or creates it where there is nothing at all. Counts a boot.
    ///
    /// Blocks on the disk. Reads the end of the log.
    ///
    /// # Errors
    /// Every reason for which a directory is refused; see [`Error`].
    pub fn open(options: OpenOptions) -> Result<Self, Error> {
        Self::open_with(options, &mut |_| Ok(()))
    }

    /// As [`Store::open`]; `after` is called after each durable step.
    pub(crate) fn open_with(
        options: OpenOptions,
        after: &mut dyn FnMut(Step) -> Result<(), Error>,
    ) -> Result<Self, Error> {
        let OpenOptions {
            path,
            node_name: name,
            fatal,
        } = options;
        files::create_directory_all(&path).map_err(Error::io("create", &path))?;
        files::make_private(&path).map_err(Error::io("change the mode of", &path))?;
        // Both databases keep it until they are closed.
        let lock = Arc::new(DirectoryLock::take(&path)?);
        let mut identity = match Identity::read(&path)? {
            Some(identity) => identity,
            None => new_identity(&path, &name, after)?,
        };
        let has_other_name = identity.node_name != name.as_str();
        if has_other_name && identity.life_phase() != Phase::Member {
            return Err(other_node(&path, &identity, &name));
        }
        if identity.life_phase() == Phase::Creating {
            create_databases(&path, &identity, after)?;
            identity.set_life_phase(Phase::Pristine);
            identity.write(&path)?;
            after(Step::IdentityPristine)?;
        }
        let renewed = identity.life_phase() == Phase::Renewing;
        if renewed {
            tracing::info!("completing an interrupted switch to a new cluster incarnation");
            switch::put_in_place(&path, &mut identity, &mut |_| Ok(()))?;
        }
        health_record::finish_reset(&path, &identity)?;
        require_folders(&path)?;
        // Counted before anything is written under this boot.
        identity.boot += 1;
        identity.write(&path)?;
        after(Step::BootCounted)?;

        let left_over = path.join(STAGING);
        files::remove_directory(&left_over).map_err(Error::io("remove", &left_over))?;
        if identity.life_phase() == Phase::Member {
            let scratch = path.join(SCRATCH);
            files::remove_directory(&scratch).map_err(Error::io("remove", &scratch))?;
        }
        let state = StateStore::open(&path, Arc::clone(&lock))?;
        if has_other_name {
            match known_name(&path, &identity, &state, &name)? {
                Known::As(known) if known == name => {
                    identity.node_name = name.to_string();
                    identity.write(&path)?;
                }
                // The file follows once the cluster knows the new name.
                Known::Alone => {}
                Known::As(_) => return Err(other_node(&path, &identity, &name)),
            }
        }
        let snapshots = SnapshotStore::open(&path)?;
        let log = LogStore::open(&path, fatal.clone(), Arc::clone(&lock))?;
        compare_identities(&path, &identity, &log, &state)?;
        compare_progress(&path, &log, &state, &snapshots)?;
        snapshot::remove_outdated(&path, progress(&state, &snapshots))?;
        log.verify(&path, state.applied_index().saturating_add(1))?;
        Ok(Self {
            nonce: BootNonce(random::draw()?),
            path,
            name,
            identity,
            fatal,
            log,
            state: Arc::new(state),
            snapshots: Arc::new(snapshots),
            renewed,
            timing: Timing::default(),
            lock,
        })
    }

    /// Sets the size of the state's block cache in bytes. The default is 96 MiB.
    pub fn set_block_cache_size(&self, bytes: usize) {
        self.state.block_cache().set_capacity(bytes);
    }

    /// Sets the longest round trip or log sync with which the node must work. The default and minimum is 250 ms.
    pub fn set_max_round_trip(&mut self, limit: Duration) {
        self.timing.max_round_trip = limit.max(Timing::default().max_round_trip);
    }

    /// Sets how often this node, as the leader, has all nodes compare their states. The default depends on their size.
    pub fn set_digest_interval(&mut self, interval: Duration) {
        self.timing.digest_interval = Some(interval);
    }

    /// How far the directory has come.
    #[must_use]
    pub fn condition(&self) -> Condition {
        let cluster = || ClusterId(sixteen(&self.identity.cluster_id));
        match self.identity.life_phase() {
            Phase::Creating | Phase::Pristine => Condition::Pristine,
            Phase::Bootstrapping => Condition::HalfBootstrapped(cluster()),
            Phase::Member | Phase::Renewing => Condition::Member(cluster()),
        }
    }

    /// The directory's random id.
    #[must_use]
    pub(crate) fn disk_id(&self) -> DiskId {
        DiskId(sixteen(&self.identity.disk_id))
    }

    /// How often the directory has been opened, this time included.
    #[must_use]
    pub fn boot(&self) -> u64 {
        self.identity.boot
    }

    /// The cluster that the directory belongs to, or is about to.
    pub(crate) fn membership(&self) -> Option<Membership> {
        let entered = self.identity.membership();
        // The state has the current incarnation; an identity file from a single-node release has none.
        let Ok(Some(bound)) = queries::identity(&self.state.view()) else {
            return entered;
        };
        Some(Membership {
            cluster: bound.cluster,
            incarnation: bound.incarnation,
            domain: bound.domain,
            founders: entered.map_or_else(Vec::new, |entered| entered.founders),
        })
    }

    /// The node's number; `None` before it has one.
    #[must_use]
    pub fn node_id(&self) -> Option<NodeId> {
        (self.identity.raft_id != 0).then_some(NodeId(self.identity.raft_id))
    }

    /// Writes a changed identity; the log's copy follows.
    pub(crate) fn write_identity(&self) -> Result<(), Error> {
        self.identity.write(&self.path)
    }

    /// Writes what the log should know of the identity.
    pub(crate) fn write_log_identity(&self) -> Result<(), Error> {
        self.log.set_identity(&log_identity(&self.identity))
    }
}

impl std::fmt::Debug for Store {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Store")
            .field("path", &self.path)
            .field("condition", &self.condition())
            .finish_non_exhaustive()
    }
}

fn other_node(path: &Path, identity: &Identity, name: &NodeName) -> Error {
    Error::OtherNode {
        path: path.to_owned(),
        stored: identity.node_name.clone(),
        configured: name.to_string(),
    }
}

/// The name under which the other members know this node.
enum Known {
    /// There are no others: it may take any name.
    Alone,
    As(NodeName),
}

fn known_name(path: &Path, identity: &Identity, state: &StateStore, name: &NodeName) -> Result<Known, Error> {
    let nodes = queries::nodes(&state.view()).map_err(|fault| Error::Database {
        path: path.join(state::FOLDER),
        message: fault.to_string(),
    })?;
    let own = nodes.iter().find(|(node, _)| node.0 == identity.raft_id);
    Ok(match own {
        Some((_, own)) if nodes.len() > 1 || own.name == *name => Known::As(own.name.clone()),
        Some(_) => Known::Alone,
        None => Known::As(
            NodeName::new(identity.node_name.as_str())
                .map_err(|error| Error::damaged(path, Damage::Identity(error.to_string())))?,
        ),
    })
}

fn new_identity(
    path: &Path,
    name: &NodeName,
    after: &mut dyn FnMut(Step) -> Result<(), Error>,
) -> Result<Identity, Error> {
    for part in [log::FOLDER, state::FOLDER, snapshot::FOLDER] {
        if path.join(part).exists() {
            return Err(Error::damaged(path, Damage::IdentityMissing(part)));
        }
    }
    refuse_foreign_folders(path)?;
    let identity = Identity::new(name.as_str(), random::draw()?);
    identity.write(path)?;
    after(Step::IdentityCreating)?;
    Ok(identity)
}

/// The temporary folders are deleted by name. A node creates them only after its identity, so one that exists
/// earlier may hold another program's files.
fn refuse_foreign_folders(path: &Path) -> Result<(), Error> {
    for name in [snapshot::INCOMING, STAGING, SCRATCH, REPLACEMENT] {
        let folder = path.join(name);
        // An interrupted replacement has moved the old identity aside, and still holds the new one.
        let is_own = name == REPLACEMENT && folder.join(identity::FILE).exists();
        if folder.exists() && !is_own {
            let reason = format!(
                "it contains `{name}`, which the node would delete as a temporary folder; move that away, or \
                 choose an empty directory"
            );
            let source = io::Error::new(io::ErrorKind::AlreadyExists, reason);
            return Err(Error::io("create a data directory in", path)(source));
        }
    }
    Ok(())
}

/// Creates the databases. Existing folders hold no data and are replaced.
pub(crate) fn create_databases(
    path: &Path,
    identity: &Identity,
    after: &mut dyn FnMut(Step) -> Result<(), Error>,
) -> Result<(), Error> {
    for part in [log::FOLDER, state::FOLDER, snapshot::FOLDER] {
        let part = path.join(part);
        files::remove_directory(&part).map_err(Error::io("remove", &part))?;
    }
    let log_path = path.join(log::FOLDER);
    files::create_directory(&log_path).map_err(Error::io("create", &log_path))?;
    LogStore::create(&log_path, &log_identity(identity))?;
    after(Step::LogCreated)?;
    StateStore::create(path)?;
    after(Step::StateCreated)?;
    SnapshotStore::create(path)?;
    after(Step::SnapshotsCreated)
}

fn require_folders(path: &Path) -> Result<(), Error> {
    for (part, name) in [
        (log::FOLDER, "raftlog/"),
        (state::FOLDER, "state/"),
        (snapshot::FOLDER, "snapshots/"),
    ] {
        if !path.join(part).is_dir() {
            return Err(Error::damaged(path, Damage::Missing(name)));
        }
    }
    Ok(())
}

pub(crate) fn log_identity(identity: &Identity) -> LogIdentity {
    LogIdentity {
        disk_id: sixteen(&identity.disk_id),
        cluster_id: (!identity.cluster_id.is_empty()).then(|| sixteen(&identity.cluster_id)),
        raft_id: identity.raft_id,
    }
}

/// The folders may have been put together from several directories.
fn compare_identities(
    path: &Path,
    identity: &Identity,
    log: &LogStore,
    state: &StateStore,
) -> Result<(), Error> {
    let expected = log_identity(identity);
    let mut found = log.identity(path)?;
    if identity.life_phase() == Phase::Bootstrapping && found.cluster_id.is_none() {
        // Cut off between the two writes.
        found.cluster_id = expected.cluster_id;
        found.raft_id = expected.raft_id;
    }
    let foreign = |part: &str, what, found: String, expected: String| Error::Foreign {
        path: path.join(part),
        what,
        found,
        expected,
    };
    let text = |id: Option<[u8; 16]>| id.map_or_else(|| "none".to_owned(), hex::encode);
    if found.disk_id != expected.disk_id {
        let found = hex::encode(found.disk_id);
        let expected = hex::encode(expected.disk_id);
        return Err(foreign(log::FOLDER, "the disk id", found, expected));
    }
    if found.cluster_id != expected.cluster_id {
        let found = text(found.cluster_id);
        let expected = text(expected.cluster_id);
        return Err(foreign(log::FOLDER, "the cluster id", found, expected));
    }
    if found.raft_id != expected.raft_id {
        let found = found.raft_id.to_string();
        let expected = expected.raft_id.to_string();
        return Err(foreign(log::FOLDER, "the node id", found, expected));
    }
    let bound = state
        .generation()
        .cluster_id()
        .map_err(|damage| Error::damaged(path, damage))?;
    if bound.is_some() && bound != expected.cluster_id {
        return Err(foreign(
            state::FOLDER,
            "the cluster id",
            text(bound),
            text(expected.cluster_id),
        ));
    }
    Ok(())
}

/// Index of the last entry that the state, or at least the snapshot, holds.
fn progress(state: &StateStore, snapshots: &SnapshotStore) -> u64 {
    let covered = snapshots.last().map_or(0, |last| last.index());
    state.applied_index().max(covered)
}

/// Every entry after what the state, or at least the snapshot, holds must still be in the log.
fn compare_progress(
    path: &Path,
    log: &LogStore,
    state: &StateStore,
    snapshots: &SnapshotStore,
) -> Result<(), Error> {
    match log.extent().purged {
        Some(purged) if purged > progress(state, snapshots) => {
            let damage = Damage::Gap {
                before: format!("{} (the last one in the state)", state.applied_index()),
                after: purged.saturating_add(1),
            };
            Err(Error::damaged(path, damage))
        }
        _ => Ok(()),
    }
}

/// The length is checked when the identity is read.
fn sixteen(bytes: &[u8]) -> [u8; 16] {
    <[u8; 16]>::try_from(bytes).unwrap_or_default()
}
