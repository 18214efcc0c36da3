//! The Raft log: entries, vote and commit pointer, in a dedicated RocksDB database (`<data>/raftlog`).
//!
//! # Layout
//!
//! | column family | key | value |
//! |---|---|---|
//! | `log` | group (u32 BE) · index (u64 BE) | a [`record`] |
//! | `meta` | group (u32 BE) · name | protobuf: `vote`, `committed`, `purged`; `format`, `identity` under group 0 |
//!
//! There is a single group, 0. Both column families are flushed together (`atomic_flush`), so `purged` is always
//! consistent with the deletion that it describes.
//!
//! # Durability
//!
//! 1. Entries and votes are written to the WAL unsynced, in the order in which the Raft core issues them, and are
//!    readable immediately.
//! 2. One thread ([`flusher`]) then syncs the WAL for everything written so far and reports completions in order:
//!    group commit without a linger delay, with at most one `fsync` in flight. Votes are acknowledged through the
//!    same queue, so they are never reordered with entries.
//! 3. A failed sync is fatal, because it is unknown what reached the disk ([`Fatal`]).
//! 4. `committed` is written with the next append. It is a hint for restarts and needs no sync.
//! 5. The current WAL is synced before RocksDB starts a new one. Only the last WAL can have an unsynced tail, so a
//!    power loss leaves no gap.
//! 6. Each write records which earlier writes were synced ([`crate::torn_tail`]). Startup uses this to distinguish
//!    a torn tail, which is truncated, from corruption, which is an error.
//! 7. Truncation and purge need no sync of their own: they precede the next acknowledged write in the same WAL. A
//!    purge that is lost in a power failure is redone at the next start.
//!
//! [`Fatal`]: crate::Fatal

pub(crate) mod batch;
mod cache;
mod flusher;
mod keys;
mod open;
mod options;
mod progress;
mod read;
pub(crate) mod record;
mod sizes;
mod store;
mod write;

pub(crate) use cache::payload_bytes;
pub(crate) use open::{FOLDER, LogIdentity};
pub(crate) use store::LogStore;

#[cfg(test)]
mod tests;
