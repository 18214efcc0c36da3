//! Starts a new cluster incarnation on a stopped node, either after all other nodes were lost or from a
//! backup.
//!
//! This opens the data directory, checks that no other member is alive and leaves the rest to `raft`. The
//! node takes over the previous incarnation's backends the next time it serves.

pub mod other_members;

use std::fs::File;
use std::io::{BufReader, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use futures_util::future::join_all;
use node_cluster::attachment::access::BackendAccess;
use node_cluster::attachment::open::incarnation_on;
use node_cluster::backup::SealedReader;
use node_config::{ClusterConfig, Config, NodeConfig};
use node_crypto::ClusterSecret;
use node_crypto::keys::KeyFileError;
use node_identity::secret;
use node_server::lifecycle::AssembleError;
use raft::{Beginning, CopyAbout, CopyError, Fatal, NewLife, OpenOptions, Store, Survey, check_copy};
use raft_types::{BackendName, ClusterId, Incarnation, NodeName};

use self::other_members::Others;

/// Buffer size for reading the backup.
const BUFFER_BYTES: usize = 1 << 20;

/// Why a new incarnation was not started. Nothing was changed.
#[derive(Debug, thiserror::Error)]
pub enum NewLifeError {
    /// The data directory was rejected, or the new incarnation could not be started.
    #[error(transparent)]
    Raft(#[from] raft::Error),
    /// Root would leave files that the node cannot open.
    #[error(
        "{} is owned by uid {owner}, which could not open files written there by root: run this command \
         as that user, for example with `runuser -u holdfast -- holdfast …`", path.display()
    )]
    OtherOwner {
        /// The data directory's lock, or the nearest folder above it that exists.
        path: PathBuf,
        /// The uid of its owner.
        owner: u32,
    },
    /// The other nodes cannot be queried.
    #[error("cannot check the other nodes: {0}")]
    Peers(#[source] AssembleError),
    /// Another member is running. It has the cluster's history, from which this node would diverge.
    #[error(
        "{name} is running and belongs to this cluster: a new incarnation requires that no other member \
         is left; start this node normally so that it reconnects, or stop {name} first if it \
         cannot continue"
    )]
    OtherLives {
        /// The member.
        name: NodeName,
    },
    /// A member's address accepts connections, but the listener cannot be identified.
    #[error(
        "{name} may still be running: {address} accepts connections but could not be identified ({why}); \
         a new incarnation requires that no other member is left. Fix the connection problem, \
         such as an expired certificate, or pass `--dead {name}` if that node is permanently \
         lost"
    )]
    MayLive {
        /// The member.
        name: NodeName,
        /// The member's address.
        address: String,
        /// Why identification failed.
        why: String,
    },
    /// This node cannot check whether the other members are running.
    #[error(
        "the cluster has other members ({names}) that cannot be checked without a `cluster` section, and \
         a new incarnation would take the backends away from any that are running; restore this \
         node's `cluster` section, or pass `--dead NAME` for each member that is permanently \
         lost"
    )]
    Unasked {
        /// Their names.
        names: String,
    },
    /// The cluster is running without this node, or has done so since the node was lost.
    #[error("backend {backend} belongs to the later incarnation {} of this cluster, so this node's metadata is \
     outdated; move it aside and join the cluster, or restore a backup if no node of that \
     incarnation is left", later.counter)]
    Past {
        /// The backend.
        backend: BackendName,
        /// The incarnation that uses the backend.
        later: Incarnation,
    },
    /// The cluster secret is missing.
    #[error("the cluster secret from the time of the backup is required at {}: {source}", path.display())]
    Secret {
        /// The expected path of the secret.
        path: PathBuf,
        /// Why it cannot be used.
        source: KeyFileError,
    },
    /// The backup cannot be read.
    #[error("cannot open {}: {source}", path.display())]
    File {
        /// The backup.
        path: PathBuf,
        /// The underlying error.
        source: std::io::Error,
    },
    /// The backup cannot be used.
    #[error("{}: {source}", path.display())]
    Backup {
        /// The backup.
        path: PathBuf,
        /// The underlying error.
        source: CopyError,
    },
}

/// The recovery of a surviving node after quorum loss.
#[derive(Debug)]
pub struct Recovery {
    store: Store,
    beginning: Beginning,
    later: Option<(BackendName, Incarnation)>,
    /// The cluster state known to this node.
    pub survey: Survey,
    /// The results of probing the other nodes.
    pub others: Others,
}

impl Recovery {
    /// Opens a stopped node's data directory and probes all other nodes. Changes nothing. `dead` lists the nodes that
    /// the operator has declared lost, regardless of what responds at their addresses.
    ///
    /// # Errors
    /// The directory is in use or belongs to no cluster.
    pub async fn prepare(config: &Config, dead: &[NodeName]) -> Result<Self, NewLifeError> {
        let local = &config.node;
        let store = open(local).await?;
        let survey = store.survey()?;
        let others = Others::find(&store, local, Vec::new(), dead).await?;
        let newest = newest_incarnation(config, survey.cluster).await?;
        Ok(Self {
            store,
            beginning: beginning(local, newest.as_ref()),
            later: newest.filter(|(_, incarnation)| incarnation.counter > survey.incarnation.counter),
            survey,
            others,
        })
    }

    /// Checks that no other member is running, which would forbid a new incarnation.
    ///
    /// # Errors
    /// Another member is or may be running.
    pub fn check_others(&self) -> Result<(), NewLifeError> {
        self.others.are_gone(self.survey.cluster)
    }

    /// Starts a new incarnation with this node as its only member. Blocks on the disk.
    ///
    /// # Errors
    /// Another member is or may be running, or the disk is full or fails.
    pub fn begin(self) -> Result<NewLife, NewLifeError> {
        match self.completed()? {
            Some(begun) => Ok(begun),
            None => Ok(self.stage()?.commit()?),
        }
    }

    /// Checks that a new incarnation may start. Returns the one that an interrupted recovery has started.
    pub fn completed(&self) -> Result<Option<NewLife>, NewLifeError> {
        self.check_others()?;
        if let Some((backend, later)) = self.later.clone() {
            return Err(NewLifeError::Past { backend, later });
        }
        Ok(self.store.completed_life()?)
    }

    /// What this node's log shows of its history.
    pub fn log_fingerprints(&self) -> raft::LogFingerprints {
        self.store.log_fingerprints()
    }

    /// Prepares the new incarnation, after [`completed`](Self::completed) has found none.
    pub fn stage(self) -> Result<raft::Rebuilding, NewLifeError> {
        Ok(self.store.stage_recovery(&self.beginning)?)
    }
}

/// A backup that has been read and verified in full.
#[derive(Debug)]
pub struct Restore {
    file: PathBuf,
    /// The cluster secret that opens the backup.
    pub secret: ClusterSecret,
    /// The cluster and point in time that the backup covers.
    pub about: CopyAbout,
}

impl Restore {
    /// Reads a backup to its end. Changes nothing, and makes no data directory. Blocks on the disk.
    ///
    /// # Errors
    /// The secret is missing, or the backup cannot be used.
    pub fn check(local: &NodeConfig, file: &Path) -> Result<Self, NewLifeError> {
        let secret = earlier_secret(local)?;
        let about = read(file, &secret, check_copy)?;
        let file = file.to_owned();
        Ok(Self { file, secret, about })
    }

    /// Like [`check`](Self::check), and warns of a file that a machine could have forged after it was shut out.
    pub fn check_and_warn(
        local: &NodeConfig,
        file: &Path,
        warn: &dyn Fn(String),
    ) -> Result<Self, NewLifeError> {
        let backup = Self::check(local, file)?;
        if unseal(file, &backup.secret)?.has_replaced_secret() {
            warn(format!(
                "{} is sealed with a replaced cluster secret; use it only if the lost machine could not write to it",
                file.display()
            ));
        }
        Ok(backup)
    }

    /// Its incarnation and last log index.
    pub fn position(&self) -> (raft_types::IncarnationCounter, u64) {
        (self.about.incarnation.counter, self.about.index)
    }

    /// Reads the backup's contents from the start.
    pub fn copy(&self) -> Result<impl Read, NewLifeError> {
        unseal(&self.file, &self.secret)
    }

    /// Starts a new incarnation from the backup, in this node's empty data directory. `dead` lists the nodes that the
    /// operator has declared lost, regardless of what responds at their addresses.
    ///
    /// # Errors
    /// The directory is not empty, a member of the cluster is or may be running, or the disk is full or fails.
    pub async fn begin(self, config: &Config, dead: &[NodeName]) -> Result<NewLife, NewLifeError> {
        let local = &config.node;
        let store = open(local).await?;
        // Probe the members recorded in the backup, regardless of this node's configuration file.
        let others = Others::find(&store, local, self.about.members, dead).await?;
        others.are_gone(self.about.cluster)?;
        let newest = newest_incarnation(config, self.about.cluster).await?;
        let beginning = beginning(local, newest.as_ref());
        let restored = raft_time::spawn_blocking(move || {
            read(&self.file, &self.secret, |copy| {
                Ok(store.restore(copy, &beginning))
            })
        });
        let restored = restored
            .await
            .map_err(|error| raft::Error::NewLife(error.to_string()))?;
        Ok(restored??)
    }
}

/// Reads the cluster secret of the incarnation that is being recovered.
pub fn earlier_secret(local: &NodeConfig) -> Result<ClusterSecret, NewLifeError> {
    secret::of_earlier_incarnation(local).map_err(|source| NewLifeError::Secret {
        path: secret::place(local),
        source,
    })
}

/// Opens a backup and passes its contents to the callback.
fn read<T>(
    path: &Path,
    secret: &ClusterSecret,
    with: impl FnOnce(&mut dyn Read) -> Result<T, CopyError>,
) -> Result<T, NewLifeError> {
    with(&mut unseal(path, secret)?).map_err(|source| NewLifeError::Backup {
        path: path.to_owned(),
        source,
    })
}

fn unseal<'a>(
    path: &Path,
    secret: &'a ClusterSecret,
) -> Result<SealedReader<'a, BufReader<File>>, NewLifeError> {
    let file = File::open(path).map_err(|source| NewLifeError::File {
        path: path.to_owned(),
        source,
    })?;
    let opened = SealedReader::new(BufReader::with_capacity(BUFFER_BYTES, file), secret);
    opened.map_err(|source| NewLifeError::Backup {
        path: path.to_owned(),
        source: source.into(),
    })
}

/// Opens the store in the node's data directory.
pub async fn open(local: &NodeConfig) -> Result<Store, NewLifeError> {
    require_roots_own(&local.data_dir)?;
    node_cluster::ballast::release_if_needed(&local.data_dir);
    open_folder(local, &local.data_dir).await
}

/// Opens the store at `path` under this node's name.
pub async fn open_folder(local: &NodeConfig, path: &Path) -> Result<Store, NewLifeError> {
    let options = OpenOptions {
        path: path.to_owned(),
        node_name: local.name.clone(),
        fatal: Fatal::abort(),
    };
    let opened = raft_time::spawn_blocking(move || Store::open(options)).await;
    Ok(opened.map_err(|error| raft::Error::NewLife(error.to_string()))??)
}

/// The lock file's owner is the user that runs the node. If the node has never run, the directory's owner is used.
pub fn require_roots_own(data_dir: &Path) -> Result<(), NewLifeError> {
    if !rustix::process::geteuid().is_root() {
        return Ok(());
    }
    let lock = data_dir.join("LOCK");
    let nearest = lock
        .ancestors()
        .find_map(|path| Some((path, path.metadata().ok()?.uid())));
    match nearest {
        Some((path, owner @ 1..)) => Err(NewLifeError::OtherOwner {
            path: path.to_owned(),
            owner,
        }),
        _ => Ok(()),
    }
}

/// The newest incarnation in any backend's identity, and that backend's name.
pub(crate) async fn newest_incarnation(
    config: &Config,
    cluster: ClusterId,
) -> Result<Option<(BackendName, Incarnation)>, NewLifeError> {
    let access = BackendAccess::new(config).map_err(|error| NewLifeError::Peers(error.into()))?;
    let backends = &config.cluster.backends;
    let reads = backends
        .iter()
        .map(|settings| incarnation_on(settings, &access, cluster));
    let found = join_all(reads).await;
    let mut newest: Option<(BackendName, Incarnation)> = None;
    for (settings, incarnation) in backends.iter().zip(found) {
        if let Some(incarnation) = incarnation
            && newest
                .as_ref()
                .is_none_or(|(_, known)| known.counter < incarnation.counter)
        {
            newest = Some((settings.name.clone(), incarnation));
        }
    }
    Ok(newest)
}

pub(crate) fn beginning(local: &NodeConfig, newest: Option<&(BackendName, Incarnation)>) -> Beginning {
    let advertised = |cluster: &ClusterConfig| cluster.advertise_addr.clone();
    Beginning {
        address: local.cluster.as_ref().map(advertised).unwrap_or_default(),
        above: newest
            .map(|(_, incarnation)| incarnation.counter)
            .unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn root_keeps_out_of_a_directory_below_the_folder_of_another_user() {
        let folder = tempfile::tempdir().unwrap();
        require_roots_own(folder.path()).unwrap();
        // Only root is ever refused.
        if !rustix::process::geteuid().is_root() {
            return;
        }
        std::os::unix::fs::chown(folder.path(), Some(1), None).unwrap();
        let refused = require_roots_own(&folder.path().join("metadata"));
        assert!(matches!(refused, Err(NewLifeError::OtherOwner { path, .. }) if path == folder.path()));
    }
}
