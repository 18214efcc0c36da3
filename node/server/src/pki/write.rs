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
        Existing::Keep => match fs::hard_link(&temporary, path) {
            Ok(()) => fs::remove_file(&temporary)?,
            Err(_) => rename_new(&temporary, path)?,
        },
        Existing::Replace => fs::rename(&temporary, path)?,
    }
    File::open(folder_of(path)).and_then(|folder| folder.sync_all())
}

/// For file systems without hard links, such as FAT. Reserves the name first, so a crash can leave an empty file.
fn rename_new(temporary: &Path, path: &Path) -> io::Result<()> {
    if let Err(error) = File::create_new(path) {
        fs::remove_file(temporary)?;
        return Err(error);
    }
    fs::rename(temporary, path)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_hard_links_no_file_is_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("kit");
        let temporary = beside(&path);
        for (contents, is_written) in [("first", true), ("second", false)] {
            fs::write(&temporary, contents).unwrap();
            assert_eq!(rename_new(&temporary, &path).is_ok(), is_written);
            assert_eq!(fs::read_to_string(&path).unwrap(), "first");
            assert!(!temporary.exists());
        }
    }
}
