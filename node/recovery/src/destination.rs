//! Where a restore or a rebuild prepares its metadata. Metadata that is there already stays until the new one is
//! complete, and is then moved aside.

use std::path::{Path, PathBuf};

use node_cluster::backup::fetch::Fetched;
use node_config::NodeConfig;
use node_server::lifecycle::AssembleError as Error;
use raft::{Condition, CopyAbout, Replacement, Store};
use raft_types::{ClusterId, NodeName};

use crate::incarnation::other_members::Others;
use crate::incarnation::{NewLifeError, open, open_folder};

/// The data directory that a recovery writes to, and the metadata that it replaces.
#[derive(Default)]
pub struct Destination {
    /// A copy of the old metadata, unless there is none or it is damaged.
    pub old: Option<Fetched>,
    members: Vec<(NodeName, String)>,
    replacement: Option<Replacement>,
}

/// Nodes that must not be running, besides those of the configuration and the backup.
pub struct Members<'a> {
    known: &'a [(NodeName, String)],
    dead: &'a [NodeName],
}

impl Destination {
    /// Locks the data directory. The store is empty, unless an interrupted command has just been completed in it.
    pub async fn open(local: &NodeConfig, warn: &dyn Fn(String)) -> Result<(Self, Store), Error> {
        let mut destination = Self::default();
        match open(local).await {
            Ok(store) if store.condition() == Condition::Pristine || store.completed_life()?.is_some() => {
                return Ok((destination, store));
            }
            Ok(store) if matches!(store.condition(), Condition::Member(_)) => {
                match Fetched::from_store(&store) {
                    Err(error)
                        if matches!(
                            error.downcast_ref(),
                            Some(raft::Error::Damaged { .. } | raft::Error::NewLife(_))
                        ) =>
                    {
                        warn(format!("the old metadata cannot be read: {error}"));
                    }
                    copy => destination.old = Some(copy?),
                }
                destination.members = store.other_members().into_iter().collect();
            }
            Ok(_) => {}
            Err(NewLifeError::Raft(
                error @ (raft::Error::Damaged { .. }
                | raft::Error::Database { .. }
                | raft::Error::Foreign { .. }),
            )) => {
                warn(format!("the old metadata cannot be read: {error}"));
            }
            Err(error) => return Err(error.into()),
        }
        let folder = destination
            .replacement
            .insert(Replacement::begin(&local.data_dir)?)
            .folder();
        // An empty one is reused for the replicas that an interrupted rebuild has verified.
        if let Ok(store) = open_folder(local, &folder).await
            && store.condition() == Condition::Pristine
        {
            return Ok((destination, store));
        }
        std::fs::remove_dir_all(&folder)?;
        Ok((destination, open_folder(local, &folder).await?))
    }

    /// Fails if the old metadata belongs to another cluster.
    pub fn check_cluster(&self, cluster: ClusterId) -> Result<(), Error> {
        match self.old.as_ref().map(|old| old.state.identity().0) {
            Some(other) if other != cluster => Err(format!("the data directory belongs to cluster {other}, but the backup to {cluster}; use an empty data directory").into()),
            _ => Ok(()),
        }
    }

    /// The nodes that the old metadata lists. The operator has declared those in `dead` lost.
    pub fn members<'a>(&'a self, dead: &'a [NodeName]) -> Members<'a> {
        Members {
            known: &self.members,
            dead,
        }
    }

    /// Puts the committed store in place. Returns where the old metadata is now.
    pub fn finish(self) -> Result<Option<PathBuf>, Error> {
        Ok(self.replacement.map(Replacement::commit).transpose()?)
    }
}

/// A copy of metadata that was moved aside.
pub async fn read_folder(local: &NodeConfig, folder: &Path) -> Result<Fetched, Error> {
    let mut earlier = local.clone();
    earlier.data_dir = folder.to_owned();
    Fetched::from_store(&open(&earlier).await?)
}

/// Copies of all metadata that was moved aside and can be read.
pub async fn replaced_folders(local: &NodeConfig) -> Vec<Fetched> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(&local.data_dir).into_iter().flatten().flatten() {
        if entry.file_name().to_string_lossy().starts_with("replaced-")
            && entry.path().join("IDENTITY").is_file()
        {
            found.extend(read_folder(local, &entry.path()).await);
        }
    }
    found
}

impl Members<'_> {
    /// Fails unless the other nodes, including those that the backup lists, are gone.
    pub async fn check_gone(
        &self,
        store: &Store,
        local: &NodeConfig,
        backup: Option<&CopyAbout>,
        cluster: ClusterId,
    ) -> Result<(), NewLifeError> {
        let members = self
            .known
            .iter()
            .chain(backup.iter().flat_map(|about| &about.members));
        Others::find(store, local, members.cloned().collect(), self.dead)
            .await?
            .are_gone(cluster)
    }
}
