//! Raft consensus and durable storage for the cluster metadata.
//!
//! This is the only crate that uses openraft and RocksDB. Their types appear in no public signature, on-disk record
//! or wire message.
//!
//! # Entry points
//!
//! 1. [`Store::open`] opens, locks and verifies a data directory, and rejects a damaged one.
//! 2. [`Store::bootstrap`] creates a cluster and [`Store::start`] starts a member. Both give a running [`Node`].
//! 3. [`MetadataHandle`] serves reads: [`MetadataHandle::read`] is linearizable on any node and returns a [`View`]
//!    for the queries of `raft_machine`.
//! 4. [`Session::submit`] applies a command at most once and returns its outcome.
//! 5. [`MetadataHandle::copy_state`] exports the state for a backup. [`Store::restore`] and [`Store::recover`] start
//!    a new cluster incarnation, offline.
//! 6. [`Node::shutdown`] stops the node gracefully. Unrecoverable errors terminate the process through [`Fatal`].
//!
//! # Layers
//!
//! A module imports only from the rows below it and from the modules to its right.
//!
//! | layer | modules |
//! |---|---|
//! | lifecycle | `node`, its planners `members` and `compaction`, `incarnation` |
//! | services | `peering`, `monitor`, `session`, `copy` |
//! | running member | `handle`, `replication`, `health` |
//! | open data directory | `store` |
//! | transport and messages | `network` |
//! | databases | `state_machine`, `snapshot`, `state`, `log` |
//! | files | `torn_tail`, `directory`, `rocksdb_options` |
//! | foundation | `consensus`, `clock`, `tick`, `timing`, `memory`, `telemetry`, `failpoint`, `random`, `fatal`, `error` |
//!
//! # Out of scope
//!
//! This crate has no policy and no S3 logic: commands are implemented in `raft_machine`, requests in `api` and
//! `node-storage`. Every fsync is listed in the documentation of `directory`, `log`, `state` or `snapshot`, and a
//! failed fsync is never retried.

#![cfg_attr(
    test,
    allow(clippy::disallowed_methods, reason = "tests may read the machine's clocks")
)]

pub mod failpoint;
pub mod memory;

mod clock;
mod compaction;
mod consensus;
mod copy;
mod directory;
mod error;
mod fatal;
mod handle;
mod health;
mod incarnation;
mod log;
mod members;
mod monitor;
mod network;
mod node;
mod opaque;
mod peering;
mod random;
mod replication;
mod rocksdb_options;
mod session;
mod snapshot;
mod state;
mod state_machine;
mod store;
mod symptoms;
mod telemetry;
mod tick;
mod timing;
mod torn_tail;

#[cfg(test)]
mod storage_suite;
#[cfg(test)]
mod testing;

pub use clock::{ClockVerdict, TOLERANCE};
pub use compaction::CompactionLimits;
pub use copy::{CopyAbout, LogSegment, StateCopy, check_copy};
pub use copy::{LogComparison, LogFingerprints};
pub use error::{CopyError, Damage, Error};
pub use fatal::{Fatal, FatalCause};
pub use handle::{
    Applied, BarrierError, Boot, Leadership, Member, MemberRole, MetadataHandle, NodeIdentity, Overview,
    OverviewError, ProposeError, ReadIndex, Report, ReportError, Role, TransferError,
};
pub use incarnation::{
    Beginning, NewLife, OtherNode, Rebuilding, Replacement, RollForward, Scratch, ScratchRow, Survey,
    Whereabouts,
};
pub use monitor::{Finding, PeerLink};
pub use network::{Dial, PeerIo, PeerStream};
pub use node::{Node, NodeOptions};
pub use opaque::Opaque;
pub use peering::{Admission, Divergence, Join, Peering, Witness};
pub use session::{ExecuteError, OpenSessionError, Session, SessionOptions};
pub use state::{NotInMemory, RowWatch, StatePosition, View};
pub use store::{Condition, OpenOptions, Store};
pub use tick::next_tick;
