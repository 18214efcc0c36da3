//! The data path: writes a body as replicated blobs and reads ranges back.
//!
//! This module contains attempts and their tickets, the current epoch, write fan-out and read failover. The
//! placement algorithm belongs in `node-planner`, commit contents in `objects` and deletion in `jobs`. Data written
//! here is invisible to clients until a request handler commits it.
//!
//! Entry points: [`Epochs`] issues tickets, [`BlobWriter`] writes a body and [`BlobReader`] reads one.
//!
//! The folders `write`, `read`, `placement` and `health` hold one topic each. The files beside them attach backends,
//! and share connections and memory between those topics.

mod attach;
mod attached;
mod connections;
mod extra_requests;
mod health;
pub mod markers;
mod memory_share;
mod ownership;
mod placement;
mod read;
#[cfg(test)]
mod tests;
mod write;

pub use attach::{AttachError, Attachment, enter, was_removed};
pub use attached::{AttachedBackend, Backends};
pub(crate) use extra_requests::{ExtraDebit, ExtraKind, ExtraRefusal};
pub use health::condition::Condition;
pub use health::idle_check::Liveness;
pub use health::outage::Outage;
pub(crate) use health::outage::OutageRecord;
pub use health::probes::ProbeSchedule;
pub(crate) use health::slowness::{DiskFault, StallTimer};
pub(crate) use memory_share::MemoryShare;
pub use placement::backup_sizes::BackupSizes;
pub(crate) use placement::capacity::Capacity;
pub use placement::classes::ClassPlacement;
pub(crate) use placement::classes::spans_domains;
pub(crate) use placement::demand::{SpaceWaiter, max_headroom};
pub(crate) use placement::disk_weights;
pub(crate) use placement::eviction::{EvictionPlanner, EvictionTarget, HistoryCut, HistoryCuts, extend_cut};
pub(crate) use placement::kept_replicas::EpochCount;
pub use placement::kept_replicas::{KeptReplicas, ReplicaCount};
pub use placement::policy::ListedBackend;
pub use placement::policy::StoragePolicy;
pub use placement::quotas::Quotas;
pub(crate) use placement::route::{FullBackends, PlaceError, SpaceLimit, WriteRoute};
pub(crate) use placement::space::Space;
pub use placement::view::{BackendView, SpaceSplit};
pub use read::cache::ReadCache;
pub(crate) use read::checked::CheckedBody;
pub use read::chunks::ChunkStore;
pub use read::chunks::disk::{CacheMemory, DiskChunks, DiskKeeper};
#[cfg(any(test, feature = "testing"))]
pub use read::chunks::memory::MemoryChunks;
pub use read::chunks::shared::{DialHome, SharedChunks};
pub(crate) use read::key_table::{KeySource, KeyTable};
pub use read::offline::OfflineReader;
pub(crate) use read::pieces::PieceRead;
pub use read::reader::BlobReader;
pub(crate) use read::reader::{
    CachedPrefix, ChunkAccess, ClaimSignal, PieceStream, ReadError, SuspectReport,
};
pub use read::shards::{ShardCursor, ShardFile, shard_layout};
pub use read::verify::{Depth, Verification};
pub use write::commit::commit;
pub(crate) use write::confirmation::retry_throttled;
pub(crate) use write::destination::{BeginError, UnsentAttempt, VerifiedReplica};
pub(crate) use write::epoch::{AdvanceError, EpochsError};
pub use write::epoch::{EpochLimits, Epochs};
pub(crate) use write::failover_memory::FailoverMemory;
pub(crate) use write::loan::MemoryLoan;
pub use write::loan::WriteMemory;
pub(crate) use write::parallel::BlobBuffers;
#[cfg(test)]
pub(crate) use write::ticket::AttemptTicket;
pub use write::ticket::DiscardQueue;
pub(crate) use write::ticket::DiscardedAttempt;
pub use write::writer::{BlobWriter, frame};
pub(crate) use write::writer::{BodyFacts, WriteError, WrittenBody};
