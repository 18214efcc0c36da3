//! A FUSE file system that simulates power loss by discarding unsynced data.
//!
//! A test runs a program on a [`PowerCutFs`] and cuts the power at any sync boundary. The program then finds its
//! durable data plus a random part of its unsynced data, so a missing `fsync` loses data reliably instead of
//! rarely. The mount can also simulate a full disk and failing or slow syncs, and can ignore individual syncs to
//! prove that a test would detect their absence.
//!
//! ```no_run
//! # use std::{path::Path, time::Duration};
//! # use cluster_tests_powercut::{CutPolicy, MountOptions, PowerCutFs, Side};
//! # fn test(backing: &Path, mountpoint: &Path) -> Result<(), Box<dyn std::error::Error>> {
//! let options = MountOptions::locate()?;
//! let Some(fs) = PowerCutFs::mount_or_skip("name of the test", backing, mountpoint, &options)? else {
//!     return Ok(());
//! };
//! fs.freeze_at(7, Side::Before)?;
//! // Run the program on the mount until it fails, kill it, and then:
//! fs.wait_off(Duration::from_secs(30))?;
//! let report = fs.cut(CutPolicy::random(42))?;
//! fs.power_on(Duration::from_secs(10))?;
//! // Restart it: every acknowledged write must be present. Print `report` if one is missing.
//! # println!("{report}");
//! # Ok(())
//! # }
//! ```
//!
//! # The model
//!
//! Running processes see the *live* state, like the page cache. The *durable* state survives a cut:
//!
//! - `fsync` of a **file** makes its content, size and attributes durable; `fdatasync` its content and size. Both
//!   cover the file as it was when the call began, under any of its names. Neither makes the file's **name**
//!   durable. (Journaling file systems often do so for a new file as a side effect, but POSIX does not guarantee
//!   it, and the stricter model finds more bugs.)
//! - A **name** (create, link, rename, unlink, mkdir, rmdir, symlink) becomes durable on `fsync` of its directory,
//!   together with all earlier changes to that directory. A directory whose own name is not durable is lost with
//!   all its contents.
//! - A **rename within one directory** is atomic, including the replacement of an existing name.
//! - A **rename of a file between two directories** is two changes: adding the new name, then removing the old one.
//!   Each becomes durable with its own directory. After `fsync` of only the new parent the file may have both
//!   names; after `fsync` of only the old parent it may have neither.
//! - A **move of a directory between two directories** is a single change, since a directory has one parent. An
//!   `fsync` of either parent makes it durable, along with all earlier changes to both parents and all earlier
//!   directory moves.
//! - The durable **removal of a directory** also makes earlier removals from it durable.
//! - A write through an `O_SYNC` or `O_DSYNC` handle (or `pwritev2` with `RWF_DSYNC`) is a write followed by a sync
//!   of the whole file. Real file systems guarantee only the written range.
//! - `sync_file_range`, `syncfs` and `sync` never reach a FUSE file system, so they make **nothing** durable here.
//!   Neither does `close`. (`msync` with `MS_SYNC` is an `fsync` of the file.)
//! - Pages of a shared writable mapping are unsynced. Until the kernel writes them back, even a torn cut cannot
//!   keep them.
//!
//! A cut discards everything else, except what its [`CutPolicy`] keeps: for each file, either a random prefix of
//! the unsynced changes, torn within a write, or the full length with holes; and optionally a random subset of the
//! unsynced names. All choices are determined by the policy's seed.
//!
//! After a cut every operation fails with `EIO`, and the test is expected to kill the processes. It can then resume
//! the mount with the surviving state ([`Control::power_on`]) or write that state to an ordinary directory
//! ([`Control::materialize`]).
//!
//! # Notes for programs under test
//!
//! Code that creates a directory must sync it, including code that creates one for another program. RocksDB syncs
//! its own directory at every step, but not that directory's parent, nor the parent of a checkpoint. Apart from
//! that, SQLite and RocksDB are correct under this model at every boundary.
//!
//! The kernel holds the inode lock during a FUSE sync, which blocks writes to the same file. With slow syncs, a
//! program's group commits therefore form later than they would on ext4.
//!
//! # Contents
//!
//! The client ([`PowerCutFs`], [`Control`]), the protocol types ([`Command`], [`Answer`] and their parts), and the
//! [`daemon`] (the `holdfast-powercut` binary). The crate is independent of Holdfast. All file contents are held in
//! memory.

pub mod daemon;

mod client;
mod command;
mod delay;
mod fault;
mod fuse;
mod mount;
mod pattern;
mod power;
mod protocol;
mod rng;
mod server;
mod skip;
mod state;
mod sync;
mod translate;
mod volume;

pub use client::{Control, ControlError, PowerCutFs};
pub use mount::{BINARY_ENV, BINARY_NAME, MountError, MountOptions};
pub use protocol::{
    Answer, Boundary, Command, CutPoint, CutPolicy, CutReport, Effect, Fault, FaultCount, FaultError,
    OpClass, OpCounts, Outage, Side, Space, Stats, SyncKind, UnsyncedData, UnsyncedNames,
};
pub use skip::{REQUIRE_FUSE, SKIP_REPORT, require_or_skip};
