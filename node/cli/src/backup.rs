//! `holdfast admin backups create`: writes to a temporary file and renames it, so a backup file is always complete.

use std::ffi::OsString;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use api_admin::proto::BackupRequest;
use api_admin::{AdminConnection, BackupPieces, CallError};
use clap::Args;

use crate::AdminError;
use crate::table::bytes;

#[derive(Args)]
pub(crate) struct BackupArgs {
    /// Output file. It has the suffix `.part` until the backup is complete.
    file: PathBuf,
    /// Overwrite the file if it exists.
    #[arg(long)]
    force: bool,
}

/// Failure to save a backup.
#[derive(Debug, thiserror::Error)]
pub enum KeepError {
    /// The output file exists.
    #[error("{} already exists; use --force to overwrite it", .0.display())]
    Exists(PathBuf),
    /// It could not be written.
    #[error("cannot write {}: {source}", path.display())]
    Write {
        /// The file being written.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
}

impl BackupArgs {
    pub(crate) async fn at(self, node: &AdminConnection) -> Result<(), AdminError> {
        let Self { file, force } = self;
        if !force && file.exists() {
            return Err(KeepError::Exists(file).into());
        }
        // Create the file first, so the cluster does not register a backup that cannot be saved.
        let part = Part::create(&file)?;
        let response = node.admin().backup(BackupRequest {}).await?;
        let mut pieces = BackupPieces::new(response.into_inner());
        let length = part.keep(&mut pieces, &file).await?;
        eprintln!("holdfast: wrote backup {} ({})", file.display(), bytes(length));
        let confirmed = node.admin().confirm_backup(pieces.confirmation()?).await;
        if let Err(error) = confirmed.map_err(CallError::from) {
            eprintln!(
                "holdfast: cannot confirm the backup with the cluster ({error}): data that it refers to may be \
                 deleted before the next backup"
            );
        }
        Ok(())
    }
}

/// The temporary `.part` file. Removed on drop.
struct Part {
    path: PathBuf,
    file: File,
}

impl Part {
    fn create(whole: &Path) -> Result<Self, KeepError> {
        let mut name = OsString::from(whole);
        name.push(".part");
        let path = PathBuf::from(name);
        let file = OpenOptions::new()
            .create(true)
            .truncate(true)
            .write(true)
            .mode(0o600)
            .open(&path)
            .map_err(failed(&path))?;
        Ok(Self { path, file })
    }

    /// Writes and syncs the backup, then renames it to `whole`. Returns its length.
    async fn keep(mut self, pieces: &mut BackupPieces, whole: &Path) -> Result<u64, AdminError> {
        let mut length = 0;
        while let Some(piece) = pieces.next().await? {
            // Nothing else runs in this process.
            self.file.write_all(&piece).map_err(failed(&self.path))?;
            length += piece.len() as u64;
        }
        self.file.sync_all().map_err(failed(&self.path))?;
        fs::rename(&self.path, whole).map_err(failed(whole))?;
        let folder = match whole.parent() {
            Some(folder) if !folder.as_os_str().is_empty() => folder,
            _ => Path::new("."),
        };
        // Sync the directory to make the rename durable.
        File::open(folder)
            .and_then(|folder| folder.sync_all())
            .map_err(failed(folder))?;
        Ok(length)
    }
}

impl Drop for Part {
    fn drop(&mut self) {
        // After the rename there is nothing to remove.
        let _ = fs::remove_file(&self.path);
    }
}

fn failed(path: &Path) -> impl FnOnce(io::Error) -> KeepError {
    let path = path.to_owned();
    move |source| KeepError::Write { path, source }
}
