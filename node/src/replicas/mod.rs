//! Bytes on backends: how a body becomes blobs with replicas, and how a range is read back.
//!
//! Lives here: attempts and their tickets, the epoch in use, the fan-out of a write, the failover of
//! a read. May not: a decision about placement (`node-planner`), what a commit says (`objects`), a deletion
//! (`jobs`). Nothing written here is visible to a client before a use case commits it.
//!
//! Entry points: [`Epochs`] hands out tickets, [`BlobWriter`] writes a body, [`BlobReader`] reads one.

mod attached;
mod attempts;
mod claim;
mod commit;
mod destination;
mod epoch;
mod fanout;
mod latencies;
mod ownership;
mod pieces;
mod placing;
mod policy;
mod portion;
mod portions;
mod put_task;
mod quotas;
mod reader;
mod reads;
mod replay;
mod route;
#[cfg(test)]
#[allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests fail by panicking"
)]
mod tests;
mod ticket;
mod writer;

pub(crate) use attached::{AttachedBackend, Backends};
pub(crate) use commit::commit;
pub(crate) use destination::{BeginError, Destination, VerifiedCopy};
pub(crate) use epoch::{AdvanceError, EpochLimits, Epochs, EpochsError};
pub(crate) use latencies::Latencies;
pub(crate) use pieces::{KeyIds, PieceOpener, PieceRead};
#[cfg(test)]
pub(crate) use policy::ListedBackend;
pub(crate) use policy::StoragePolicy;
pub(crate) use quotas::Quotas;
pub(crate) use reader::{BlobReader, PieceStream, ReadError, Suspicion};
pub(crate) use reads::{ReadGuard, Reads};
pub(crate) use route::{PlaceError, Route};
#[cfg(test)]
pub(crate) use ticket::Ticket;
pub(crate) use ticket::{Discarded, Discards};
pub(crate) use writer::{BlobWriter, BodyFacts, WriteError, WrittenBody, frame};
