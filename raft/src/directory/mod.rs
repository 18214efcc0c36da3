//! The data directory: its layout, identity file and lock. [`crate::store`] creates and validates it.
//!
//! ```text
//! <data>/            mode 0700
//!   LOCK             held by the process that has it open
//!   IDENTITY         format, disk id, node name, boot counter, phase, cluster id, raft id
//!   HEALTH           whether the metadata can be trusted, and the peers' progress (crate::store)
//!   raftlog/         the log                  (crate::log)
//!   state/CURRENT    names the generation     (crate::state)
//!   state/CENSUS     the counts of blobs at the last clean stop
//!   state/00000001/  the state
//!   snapshots/       the published snapshot   (crate::snapshot)
//!   incoming/        a partially received snapshot (crate::snapshot)
//!   new-life/        staging area of a restore or a recovery (crate::incarnation)
//! ```
//!
//! Directories have mode 0700 and Holdfast's own files 0600. RocksDB creates its files under the process umask; the
//! parent directories keep other users out regardless.
//!
//! # Creation and bootstrap, step by step
//!
//! Each step is durable before the next one starts, so a crash leaves one of the states below. The phase in
//! `IDENTITY` identifies which.
//!
//! | phase | steps of the phase | after a crash |
//! |---|---|---|
//! | (no file) | folder, `LOCK` | created from scratch |
//! | creating | `IDENTITY` → log → state → snapshots | everything except `IDENTITY` is discarded and recreated; it never held data |
//! | pristine | `IDENTITY` | opens; may bootstrap or join |
//! | bootstrapping | cluster id in `IDENTITY` → in the log → first membership → first entry committed | is bootstrapped again, under the same cluster id |
//! | member | `IDENTITY` | opens |
//! | renewing | see [`crate::incarnation`] | the new incarnation is moved into place, then opens |
//!
//! From *pristine* on, a missing or inconsistent part is an error. Only healing recreates the databases.

pub(crate) mod files;
pub(crate) mod identity;
mod lock;
mod membership;

pub(crate) use identity::{Identity, Phase};
pub(crate) use lock::DirectoryLock;
pub(crate) use membership::{Founder, Membership};

/// The staging directory for a new incarnation, inside the data directory.
pub(crate) const STAGING: &str = "new-life";
/// The scratch directory of a rebuild, inside the data directory.
pub(crate) const SCRATCH: &str = "rebuild";
/// The directory in which a restore or a rebuild prepares the replacement of existing metadata.
pub(crate) const REPLACEMENT: &str = "replacement";
