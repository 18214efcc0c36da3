//! `holdfast admin backends disks`.

use std::time::Duration;

use api_admin::proto::disks_client::DisksClient;
use api_admin::proto::{AddDiskRequest, RemoveDiskRequest};
use api_admin::{AdminConnection, CallError};
use clap::Subcommand;

use crate::kept_replicas::{Sweep, announce};
use crate::{AdminError, OutputFormat, follow};

#[derive(Subcommand)]
pub(crate) enum DisksCommand {
    /// Add a directory of a running node as a disk, in that node's zone.
    Add {
        /// Name of the node.
        node: String,
        /// An existing directory on that node.
        path: String,
        /// Allow the root file system, or one that another disk of the node is on.
        #[arg(long)]
        same_filesystem: bool,
    },
    /// Put a new disk in the place of a failed or working one, and wait until the old one is not needed.
    Replace {
        /// Backend name of the old disk.
        disk: String,
        /// The new directory, on the same node. Defaults to the old path.
        path: Option<String>,
        /// Allow the root file system, or one that another disk of the node is on.
        #[arg(long)]
        same_filesystem: bool,
    },
    /// Move a disk's data to the others, and remove it. If interrupted, run it again.
    Remove {
        /// Backend name of the disk.
        disk: String,
        /// Finish as soon as the data has moved, and leave the old copies on the disk. Otherwise they are kept for
        /// garbage.min_age and then deleted.
        #[arg(long)]
        now: bool,
    },
}

impl DisksCommand {
    pub(crate) async fn at(
        self,
        node: &AdminConnection,
        wait: Duration,
        form: OutputFormat,
    ) -> Result<(), AdminError> {
        let mut request = AddDiskRequest::default();
        match self {
            Self::Remove { disk, now } => return remove(node, disk, now).await,
            Self::Add {
                node,
                path,
                same_filesystem,
            } => {
                request.node = node;
                request.path = Some(path);
                request.same_filesystem = same_filesystem;
            }
            Self::Replace {
                disk,
                path,
                same_filesystem,
            } => {
                request.replaces = Some(disk);
                request.path = path;
                request.same_filesystem = same_filesystem;
            }
        }
        let added = DisksClient::new(node.channel())
            .add_disk(request.clone())
            .await?
            .into_inner();
        form.write(&added, |added| format!("added backend {}", added.backend))?;
        follow::attachment(node, &added.backend, wait).await?;
        match request.replaces {
            Some(old) => remove(node, old, true).await?,
            None => eprintln!(
                "holdfast: the disk takes new writes; `holdfast admin backends rebalance` moves existing data to it"
            ),
        }
        Ok(())
    }
}

async fn remove(node: &AdminConnection, disk: String, now: bool) -> Result<(), AdminError> {
    announce(node, Sweep::OfBackend(&disk)).await;
    let mut client = DisksClient::new(node.channel());
    let request = RemoveDiskRequest { backend: disk, now };
    follow::retirement(async || client.remove_disk(request.clone()).await.map_err(CallError::from)).await?;
    eprintln!("holdfast: disk {} is removed", request.backend);
    Ok(())
}
