//! Tries a directory that is to become a disk.

use std::io::{self, ErrorKind, Write};
use std::path::Path;
use std::time::Duration;

use node_backend::fs::{FsBackend, FsOptions, RootPolicy};
use node_backend::identity::{Found, read_identity};
use node_backend::{KeyPrefix, file_system};
use node_common::chain;
use node_server::lifecycle::AssembleError as Error;
use serde::{Deserialize, Serialize};

use super::disks;

const LIMIT: Duration = Duration::from_secs(5);

/// A directory that its node can write to.
#[derive(Serialize, Deserialize)]
pub struct Directory {
    /// Identifies its file system on that machine.
    pub device: u64,
    /// Whether that is the root file system, as for a mount point without its disk.
    pub is_on_root: bool,
    /// The [`disks::label`] of the backend that it holds.
    pub label: Option<String>,
    /// Whether it is, or is inside, a node's data directory.
    pub is_in_data_dir: bool,
}

/// Writes and syncs a file without a name.
pub(crate) async fn try_write(path: &Path) -> io::Result<()> {
    raft_time::host::count(raft_time::host::Cost::DiskProbe);
    let path = path.to_owned();
    let write = move || {
        let mut file = tempfile::tempfile_in(path)?;
        file.write_all(&[0; 4096])?;
        file.sync_data()
    };
    raft_time::spawn_blocking(write).await?
}

/// The error says how to make the directory usable.
pub async fn inspect(path: &Path) -> Result<Directory, String> {
    let inspect = async {
        try_write(path).await.map_err(|error| advice(path, &error))?;
        let mut is_in_data_dir = false;
        let real = raft_time::host::fs(std::fs::canonicalize, path)
            .await
            .map_err(|error| advice(path, &error))?;
        for folder in real.ancestors() {
            if folder != real
                && raft_time::host::fs(std::fs::exists, folder.join(".holdfast/identity"))
                    .await
                    .unwrap_or(false)
            {
                return Err(format!(
                    "{} overlaps with the backend in {}; use a separate directory",
                    path.display(),
                    folder.display()
                ));
            }
            is_in_data_dir |= raft_time::host::fs(std::fs::exists, folder.join("raftlog/CURRENT"))
                .await
                .unwrap_or(false);
        }
        let label = label_of(path).await.map_err(|error| error.to_string())?;
        let device = raft_time::host::fs(file_system::device, path)
            .await
            .map_err(|error| advice(path, &error))?;
        Ok(Directory {
            device,
            is_on_root: raft_time::host::fs(file_system::device, "/")
                .await
                .is_ok_and(|root| root == device),
            label,
            is_in_data_dir,
        })
    };
    let done = tokio::time::timeout(LIMIT, inspect).await;
    done.unwrap_or_else(|_| Err(format!("{} does not respond; check its disk", path.display())))
}

fn advice(path: &Path, error: &io::Error) -> String {
    let path = path.display();
    let uid = rustix::process::geteuid().as_raw();
    match error.kind() {
        ErrorKind::NotFound | ErrorKind::NotADirectory => {
            format!(
                "there is no directory {path}; mount the disk or create the directory, and run `chown {uid} {path}`"
            )
        }
        ErrorKind::PermissionDenied => {
            format!("the service may not write to {path}; run `chown {uid} {path}`")
        }
        ErrorKind::ReadOnlyFilesystem => format!(
            "{path} is read-only for the service; mount the disk writable below /var/lib/holdfast, or run `systemctl edit \
             holdfast`, add ReadWritePaths={path} and restart the service"
        ),
        _ => format!("cannot write to {path}: {error}"),
    }
}

/// Which backend a directory holds, if any.
pub async fn label_of(path: &Path) -> Result<Option<String>, Error> {
    if !path.join(".holdfast").try_exists()? {
        return Ok(None);
    }
    let options = FsOptions {
        path: path.to_owned(),
        root: RootPolicy::MustExist,
    };
    let read = async {
        Ok::<_, Error>(
            read_identity(
                &FsBackend::open("disk".parse()?, options).await?,
                &KeyPrefix::root(),
            )
            .await?,
        )
    };
    match read
        .await
        .map_err(|error| format!("cannot read {}: {}", path.display(), chain(&*error)))?
    {
        Found::Identity(identity) => Ok(Some(disks::label(identity.cluster, identity.nonce))),
        Found::Missing => Ok(None),
        Found::Unreadable => Err(format!(
            "{} holds a backend with a damaged identity; mend it with `holdfast admin backends attach` while its \
             node runs, or move it away",
            path.display()
        )
        .into()),
    }
}
