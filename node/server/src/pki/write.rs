//! Atomic, crash-safe file writes.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use super::PkiError;
use super::folder::Existing;

/// Writes a file with these permission bits, and its name, to disk.
///
/// # Errors
/// There is one of that name and it is to be kept, or the system refuses.
pub fn write(path: &Path, contents: &str, mode: u32, existing: Existing) -> Result<(), PkiError> {
    match try_write(path, contents, mode, existing) {
        Ok(()) => Ok(()),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Err(PkiError::Exists(path.to_owned())),
        Err(source) => Err(PkiError::Write {
            path: path.to_owned(),
            source,
        }),
    }
}

fn try_write(path: &Path, contents: &str, mode: u32, existing: Existing) -> io::Result<()> {
    let temporary = beside(path);
    // What a crash left of an earlier try was never a file of ours.
    match fs::remove_file(&temporary) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let mut file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&temporary)?;
    file.write_all(contents.as_bytes())?;
    file.set_permissions(fs::Permissions::from_mode(mode))?;
    file.sync_all()?;
    match existing {
        // A link never takes the place of what is there.
        Existing::Keep => {
            let linked = fs::hard_link(&temporary, path);
            fs::remove_file(&temporary)?;
            linked?;
        }
        Existing::Replace => fs::rename(&temporary, path)?,
    }
    File::open(folder_of(path)).and_then(|folder| folder.sync_all())
}

fn beside(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".tmp");
    name.into()
}

fn folder_of(path: &Path) -> &Path {
    path.parent()
        .filter(|folder| !folder.as_os_str().is_empty())
        .unwrap_or(Path::new("."))
}
