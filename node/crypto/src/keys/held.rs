//! The folder beside a node's key files that holds its pending and earlier keys.

use std::io;
use std::path::{Path, PathBuf};

use super::KeyFileError;

/// The folder's name.
pub const FOLDER: &str = "held";
/// Starts the names of cluster secrets, which sort from the oldest to the newest.
pub const SECRET: &str = "secret-";
/// Starts the names of master keys.
pub const MASTER: &str = "master-";

/// Excludes paths and temporary files.
pub fn is_name(name: &str, prefix: &str) -> bool {
    name.strip_prefix(prefix)
        .is_some_and(|rest| rest.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

/// The held files of one kind, sorted. `beside` is any current key file.
pub fn list(beside: &Path, prefix: &str) -> Result<Vec<PathBuf>, KeyFileError> {
    let path = beside.with_file_name(FOLDER);
    let entries = match path.read_dir().and_then(Iterator::collect::<io::Result<Vec<_>>>) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        Err(source) => return Err(KeyFileError::Io { path, source }),
    };
    let named = entries
        .iter()
        .filter(|entry| is_name(&entry.file_name().to_string_lossy(), prefix));
    let mut paths: Vec<_> = named.map(|entry| entry.path()).collect();
    paths.sort();
    Ok(paths)
}
