//! Packs: files that each hold many small replicas, so that a put creates no file and shares its sync.
//!
//! An epoch numbers its attempts consecutively, so a key alone determines its pack and its slot in that pack's table.
//! There is no index in memory and nothing to recover at startup. Records never move: a delete punches a hole, and the
//! last delete removes the file. Every change holds the file's `flock`, so handles and processes can share a disk.
//!
//! A file per small replica would cost an inode, a whole block, and syncs of the file and its directory.
//!
//! An embedded store was rejected: its shared manifest and index would let one damaged block affect unrelated replicas,
//! and the offline reader could not read it. RocksDB would also share its background threads with the metadata, so a
//! hung object disk would stall the metadata.
//!
//! Holes replace compaction, so a delete needs no space for a copy, and cannot lose another replica in a move.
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
