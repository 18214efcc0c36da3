//! Stores the state machine's tables in RocksDB (`<data>/state/<generation>`) and applies entries to them.
//!
//! # Layout
//!
//! One ordered key space holds the tables of `raft_machine`, laid out by `raft_types::keys`. Key prefix 0, which no
//! table uses, holds `format` (u32 LE), `applied` (log id) and `membership`.
//!
//! `state/CURRENT` names the active generation. A snapshot is installed into a new generation and the pointer is then
//! updated. Readers of the old generation keep it until they finish.
//!
//! # Durability
//!
//! 1. Each batch of entries is one RocksDB write containing the rows, `applied` and `membership`. It goes to the WAL
//!    but is **not synced**. A killed process loses nothing. A power loss drops a suffix of whole batches, which
//!    openraft reapplies from the log. To rule out gaps, each WAL is synced before the next one starts, and startup
//!    replays the last one only up to the first incomplete write ([`crate::torn_tail`]).
//! 2. The log is purged only up to a snapshot, which is a checkpoint with synced files ([`crate::snapshot`]). If the
//!    state has lost entries that were purged from the log, it is restored from that snapshot.
//! 3. A new generation is complete and synced (each file, then its directory) before `CURRENT` is replaced (file,
//!    rename, directory). The old generation is deleted afterwards.
//! 4. A clean stop replaces `state/CENSUS` (file, rename, directory). Losing that file costs only a scan.

mod apply;
mod bucket_journal;
mod census;
mod census_file;
mod generation;
mod meta;
mod options;
mod store;
mod table_cache;
mod tables;
mod view;
mod watch;

pub use bucket_journal::StatePosition;
pub use tables::NotInMemory;
pub use view::View;
pub use watch::RowWatch;

pub(crate) use apply::{Applier, ApplyError, ToApply};
pub(crate) use generation::{FIRST, FOLDER, Generation, write_pointer};
pub(crate) use store::StateStore;

#[cfg(test)]
mod tests;
