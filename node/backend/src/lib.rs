//! Storage backends, which hold the replicas of blobs.
//!
//! # Contents
//! - The [`Backend`] trait, whose documentation is the contract, its argument types ([`BackendKey`], [`Body`],
//!   [`GetOptions`], [`ListRequest`], [`Target`]) and one [`Error`] type, classified by how the caller can handle
//!   it.
//! - Implementations: [`s3`] (a bucket at a provider), [`fs`] (a directory), [`disk`] (another node's) and
//!   [`memory`] (for tests).
//! - [`plain`]: other programs' objects, for import, migration and export.
//! - [`identity`]: the object that records which cluster owns a backend.
//! - [`meter`]: charges each request to a monthly budget before it is sent.
//! - [`budget`]: the memory budget for bodies in flight.
//! - Decorators, each a [`Backend`] that wraps another: [`guard`] (identity check before destructive requests),
//!   [`observe`] (metrics), [`limit`] (concurrency limit), [`timeout`] (idle timeout), [`count`] (request counts),
//!   [`breaker`] (circuit breaker), [`backoff`] (throttling and retries at providers),
//!   [`fault`] (fault injection for tests).
//! - The conformance suite in `conformance` (feature `conformance`), which every implementation and decorator
//!   passes.
//!
//! # Out of scope
//! Policy: placement, retries, backend selection and metadata belong to the caller, and each call for a blob makes at
//! most one try. Cryptography: data is already framed when it arrives and is returned unchanged. Garbage collection:
//! this crate never decides what to delete; it only rejects deletes when the identity does not match.
//!
//! # Decorator stack
//! ```text
//!   replica writer / reader, jobs               (crate `node-storage`)
//!        │ dyn Backend
//!   guard → breaker → backoff → limit → observe → timeout → (fault) → fs | memory | s3
//! ```
//! A decorator holds its inner backend by value (`Limit<FsBackend>`) or shared (`Limit<Arc<dyn Backend>>`):
//! `Arc<dyn Backend>` also implements [`Backend`].

#![cfg_attr(
    test,
    allow(clippy::disallowed_methods, reason = "tests may read the machine's clocks")
)]

pub mod backoff;
pub mod body;
pub mod breaker;
pub mod budget;
pub mod capabilities;
mod cause;
#[cfg(any(test, feature = "conformance"))]
pub mod conformance;
pub mod count;
pub mod disk;
pub mod download;
pub mod error;
pub mod fault;
pub mod file_system;
pub mod findings;
pub mod fs;
pub mod guard;
mod head;
mod host;
pub mod https;
pub mod identity;
pub mod key;
pub mod limit;
pub mod listing;
pub mod memory;
pub mod meter;
pub mod observe;
pub mod plain;
pub mod port;
pub mod request_clock;
pub mod s3;
mod shared_md5;
pub mod space;
pub mod timeout;

pub use body::{Body, BodyError, BodyWriter};
pub use budget::{BodyMemory, Taken};
pub use capabilities::Capabilities;
pub use cause::IdleClose;
pub use download::{ByteRange, Download, ReadBody};
pub use error::{Class, Error, ErrorKind, Operation, Result};
pub use findings::Findings;
pub use guard::Guard;
pub use identity::{Identity, Verdict};
pub use key::{BackendKey, KeyError, KeyKind, KeyPrefix};
pub use listing::{
    Entry, EntryKind, IncompleteId, ListRequest, Listing, Page, Position, ProviderVersion, Target, TargetKind,
};
pub use port::{Backend, Evidence, GetOptions, Head, PutMode, PutOptions, Reply, Stored};
pub use shared_md5::SharedMd5;
