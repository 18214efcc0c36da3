//! Architecture tests: which crates may depend on each other, which crates may use which libraries, and whether
//! documentation links resolve. Changing a rule changes the architecture, so update `docs/dev/ARCHITECTURE.md` first.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests fail by panicking"
)]

mod crates;
mod documents;
mod makefile;
mod modules;

use std::path::{Path, PathBuf};

use cargo_metadata::{Metadata, MetadataCommand};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .parent()
        .expect("the workspace root")
        .to_path_buf()
}

fn metadata() -> Metadata {
    MetadataCommand::new()
        .manifest_path(root().join("Cargo.toml"))
        .no_deps()
        .exec()
        .expect("cargo metadata describes the workspace")
}

fn read(path: &Path) -> String {
    std::fs::read_to_string(path).expect("a readable document")
}
