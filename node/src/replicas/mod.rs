//! The data path: writes a body as replicated blobs and reads ranges back.
//!
//! This module contains attempts and their tickets, the current epoch, write fan-out and read failover. Placement
//! belongs in `node-planner`, commit contents in `objects` and deletion in `jobs`. Data written here is invisible to
//! clients until a request handler commits it.
//!
//! Entry points: [`Epochs`] issues tickets, [`BlobWriter`] writes a body and [`BlobReader`] reads one.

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
mod put_task;
mod quotas;
mod reader;
mod reads;
mod replay;
mod reservation;
mod reservations;
mod route;
#[cfg(test)]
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
