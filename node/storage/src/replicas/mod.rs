//! The data path: writes a body as replicated blobs and reads ranges back.
//!
//! This module contains attempts and their tickets, the current epoch, write fan-out and read failover. Placement
//! belongs in `node-planner`, commit contents in `objects` and deletion in `jobs`. Data written here is invisible to
//! clients until a request handler commits it.
//!
//! Entry points: [`Epochs`] issues tickets, [`BlobWriter`] writes a body and [`BlobReader`] reads one.

mod attach;
mod attached;
mod attempts;
mod backup_sizes;
mod cache;
mod cache_files;
mod capacity;
mod checked;
mod claim;
mod classes;
mod commit;
mod condition;
mod connections;
mod demand;
mod destination;
pub(crate) mod disk_weights;
mod doubts;
mod epoch;
mod eviction;
mod failover_memory;
mod fanout;
mod hedge;
mod key_table;
mod loan;
pub mod markers;
mod memory_share;
mod offline;
mod ownership;
mod pieces;
mod placing;
mod policy;
mod provider_health;
mod put_task;
mod quotas;
mod reader;
mod replay;
mod reservation;
mod reservations;
mod retry_budget;
mod route;
mod shards;
mod silence;
mod size_limit;
mod slowness;
mod space;
#[cfg(test)]
mod tests;
mod ticket;
mod verify;
mod view;
mod writer;

pub use attach::{AttachError, Attachment, enter, was_removed};
pub use attached::{AttachedBackend, Backends};
pub use backup_sizes::BackupSizes;
pub use cache::ReadCache;
pub(crate) use capacity::Capacity;
pub(crate) use checked::CheckedBody;
pub use classes::ClassPlacement;
pub(crate) use classes::spans_domains;
pub use commit::commit;
pub use condition::Condition;
pub(crate) use demand::{Waiter, max_headroom};
pub(crate) use destination::{BeginError, Destination, VerifiedReplica};
pub(crate) use epoch::{AdvanceError, EpochsError};
pub use epoch::{EpochLimits, Epochs};
pub(crate) use eviction::{Cut, Cuts, Eviction, Need, extend_cut};
pub(crate) use failover_memory::FailoverMemory;
pub(crate) use key_table::{KeySource, KeyTable};
pub(crate) use loan::Loan;
pub use loan::WriteMemory;
pub(crate) use memory_share::MemoryShare;
pub use offline::OfflineReader;
pub(crate) use pieces::PieceRead;
pub use policy::ListedBackend;
pub use policy::StoragePolicy;
pub use quotas::Quotas;
pub use reader::BlobReader;
pub(crate) use reader::{PieceStream, ReadError, Suspicion};
pub(crate) use route::{PlaceError, Route};
pub use shards::{ShardCursor, ShardFile, ShardReadError, ShardStream, shard_layout};
pub(crate) use slowness::{DiskFault, Stall};
pub(crate) use space::Space;
pub(crate) use ticket::Discarded;
pub use ticket::Discards;
#[cfg(test)]
pub(crate) use ticket::Ticket;
pub use verify::{Depth, Verification};
pub use view::{BackendView, SpaceSplit};
pub use writer::{BlobWriter, frame};
pub(crate) use writer::{BodyFacts, WriteError, WrittenBody};
