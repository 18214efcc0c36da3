//! Finds the binaries of the build that the running test belongs to.

use std::path::PathBuf;

/// The binary `name` in the nearest folder above the running executable that has one. Cargo does not promise how deep
/// below a profile's binaries it puts the tests.
pub fn binary(name: &str) -> Option<PathBuf> {
    let test = std::env::current_exe().ok()?;
    let mut candidates = test.ancestors().skip(1).map(|folder| folder.join(name));
    candidates.find(|path| path.is_file())
}
