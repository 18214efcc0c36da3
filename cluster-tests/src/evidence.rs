//! Preserves the artifacts of a failed test. A campaign keeps all of them; other tests can be rerun.

use std::fs;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use crate::say::say;

/// The folder that a campaign writes to.
const REPORTS: &str = "HOLDFAST_REPORTS";

/// The folder that reports go to, if there is one. It is made.
pub fn reports() -> Option<PathBuf> {
    let folder = PathBuf::from(std::env::var_os(REPORTS)?);
    fs::create_dir_all(&folder).expect("the folder of reports");
    Some(folder)
}

/// Whether a campaign is failing at this moment: then its folders stay.
pub fn is_kept() -> bool {
    std::thread::panicking() && std::env::var_os(REPORTS).is_some()
}

/// Writes a text beside the reports, or where temporary files lie. Says where it is.
pub fn keep(what: &str, text: &str) -> String {
    let folder = reports().unwrap_or_else(std::env::temp_dir);
    let file = tempfile::Builder::new()
        .prefix(&format!("holdfast-{what}-"))
        .suffix(".txt")
        .tempfile_in(folder);
    let kept = file.and_then(|file| {
        fs::write(file.path(), text)?;
        Ok(file.keep()?.1)
    });
    match kept {
        Ok(path) => format!("the whole {what} is in {}", path.display()),
        Err(error) => format!("the {what} could not be kept: {error}"),
    }
}

/// A folder that goes with its owner, but stays where a campaign fails.
#[derive(Debug)]
pub struct Folder(TempDir);

impl Folder {
    /// A new, empty one.
    pub fn make() -> Self {
        Self(TempDir::new().expect("a folder"))
    }

    /// Where it is.
    pub fn path(&self) -> &Path {
        self.0.path()
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        if is_kept() {
            self.0.disable_cleanup(true);
            say(&format!("{} stays for a second look", self.path().display()));
        }
    }
}
