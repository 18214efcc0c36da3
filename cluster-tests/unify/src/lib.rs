//! Depends on every third-party crate of the workspace, with every feature that any member enables.
//!
//! As a dev-dependency of all members, it makes `cargo test -p` reuse the workspace's build. Release builds do not see it.
