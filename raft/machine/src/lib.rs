//! The state machine: applies commands to tables and answers queries over them.
//!
//! Pure, synchronous and deterministic. [`apply_command`] changes the tables through a [`Transaction`]; [`queries`] read
//! them. Both access the tables only through the [`ReadTables`] trait, so the same code runs on [`MemoryTables`] in
//! tests and on the durable store.
//!
//! This crate does not read clocks or configuration, generate random numbers, iterate over hash maps, or do IO. A
//! command that is not allowed yields a [`Rejection`](raft_types::Rejection), which is a normal outcome. An error
//! ([`Halt`]) means that the next state cannot be determined, and stops the node.
//!
//! Commands are bounded: [`limits`](raft_types::limits) defines how many rows one may write and scan. Larger work is
//! queued as a row that a job processes in batches.

pub mod apply;
pub mod census;
pub mod feed;
pub mod history;
pub mod invariants;
pub mod job_rows;
pub mod listed;
#[cfg(any(test, feature = "testing"))]
pub mod model;
pub mod named_keys;
pub mod pair;
pub mod public_ids;
pub mod queries;
pub mod replication;
pub mod secrets;
pub mod teams;

mod clock;
#[cfg(test)]
mod counting;
mod effect;
mod fault;
mod hold;
mod memory;
mod port;
mod rows;
mod transaction;

pub use apply::{EntryContext, apply_command};
pub use effect::{Applied, Effect};
pub use fault::{Fault, Halt};
pub use hold::RecoveryHold;
pub use memory::{MemoryCursor, MemoryTables};
pub use port::{Cursor, ReadTables, StorageFault};
pub use transaction::{HotRows, MergedCursor, Transaction};
