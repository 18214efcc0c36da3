//! Packs: files that each hold many small replicas, so that a put creates no file and shares its sync.
//!
//! An epoch numbers its attempts consecutively, so a key alone determines its pack and its slot in that pack's table.
//! There is no index in memory and nothing to recover at startup. Records never move: a delete punches a hole, and the
//! last delete removes the file. Every change holds the file's `flock`, so handles and processes can share a disk.
//!
//! The format is specified in `docs/reference/disk-format.md`.

mod append;
mod erase;
mod file;
mod format;
mod list;
mod lookup;
#[cfg(test)]
mod tests;

pub(super) use append::Appender;
pub(super) use erase::{delete, remove_if_empty};
pub use format::pack_of;
pub(super) use format::{Address, MAX_BODY, pack_number};
pub(super) use list::Lister;
pub(super) use lookup::{read, read_cached, read_indexed};
