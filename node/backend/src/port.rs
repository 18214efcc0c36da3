//! The `Backend` trait and its contract.

use std::fmt::Debug;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use raft_types::BackendName;
use raft_types::checksum::Crc64;

use crate::body::Body;
use crate::capabilities::Capabilities;
use crate::download::{ByteRange, Download};
use crate::error::Result;
use crate::findings::Findings;
use crate::key::{BackendKey, KeyPrefix};
use crate::listing::{ListRequest, Page, ProviderVersion, Target};

pub use crate::head::{Evidence, Head};

/// The future returned by a backend call.
pub type Reply<'a, T> = BoxFuture<'a, Result<T>>;

/// A store of immutable bodies under flat keys.
///
/// # Contract
/// The crate's conformance suite tests these rules for every implementation and decorator.
///
/// 1. **A put is atomic.** Gets, heads and object listings see the whole body or nothing. Once the put has succeeded,
///    the body is visible to every node that uses the backend.
/// 2. **A successful put is durable**, as far as the backend can guarantee. A directory backend has synced the data,
///    the file name and every ancestor directory.
/// 3. **A failed or cancelled put** leaves either nothing visible or, if the backend had received the last byte, the
///    whole body. Any other leftovers appear in [`Listing::Incomplete`]. If the body itself fails
///    ([`ErrorKind::Body`]), nothing becomes visible. Callers must assume that a failed attempt may be stored, and must
///    not reuse its key.
/// 4. **Nothing is overwritten.** [`PutMode::Create`] rejects an existing key and leaves its data unchanged, if
///    [`Capabilities::create`] supports that. Attempt keys are never reused in any case.
/// 5. **A get returns exactly what a put stored**, in whole or as a range, with exactly the declared length, or it
///    fails. It may fail after the first byte.
/// 6. **A delete is idempotent**: deleting a missing key succeeds. A successful delete is durable, even across power
///    loss, and affects only the given keys.
/// 7. **A listing is complete**: every entry that exists throughout the listing appears exactly once. Entries changed
///    concurrently may or may not appear. Keys of any format are listed, and none is modified.
/// 8. **A call makes at most one try** at each step. There are no internal retries and no extra requests, except for
///    one [`probe`](Self::probe) at first use.
/// 9. **Dropping a future cancels its work** at the next opportunity. No work continues indefinitely.
/// 10. **Memory use is constant**: it does not grow with the size of a body, unless the caller passes the whole body in
///     memory.
///
/// Methods return boxed futures to keep the trait dyn-compatible. One small allocation is negligible compared with a
/// request's system calls.
///
/// [`Listing::Incomplete`]: crate::Listing::Incomplete
/// [`ErrorKind::Body`]: crate::ErrorKind::Body
pub trait Backend: Debug + Send + Sync + 'static {
    /// The configured name.
    fn name(&self) -> &Arc<BackendName>;

    /// The capabilities beyond the contract. They may change after a probe.
    fn capabilities(&self) -> Capabilities;

    /// Stores `body` under `key`.
    ///
    /// # Errors
    /// [`AlreadyExists`](crate::ErrorKind::AlreadyExists), [`Full`](crate::ErrorKind::Full),
    /// [`Body`](crate::ErrorKind::Body), [`Corrupt`](crate::ErrorKind::Corrupt) if the stored data does not match
    /// [`PutOptions::checksum`], and the errors common to all calls: [`Unavailable`](crate::ErrorKind::Unavailable),
    /// [`Throttled`](crate::ErrorKind::Throttled), [`Denied`](crate::ErrorKind::Denied),
    /// [`NotOurs`](crate::ErrorKind::NotOurs), [`Invalid`](crate::ErrorKind::Invalid).
    fn put<'a>(&'a self, key: &'a BackendKey, body: Body, options: PutOptions) -> Reply<'a, Stored>;

    /// Reads the body stored under `key`, or a range of it.
    ///
    /// # Errors
    /// [`NotFound`](crate::ErrorKind::NotFound), [`Corrupt`](crate::ErrorKind::Corrupt) if the range extends past the
    /// stored data, and the errors common to all calls.
    fn get<'a>(&'a self, key: &'a BackendKey, options: GetOptions) -> Reply<'a, Download>;

    /// Returns the metadata of the body stored under `key`.
    ///
    /// # Errors
    /// [`NotFound`](crate::ErrorKind::NotFound) and the errors common to all calls.
    fn head<'a>(&'a self, key: &'a BackendKey) -> Reply<'a, Head>;

    /// Deletes up to [`MAX_DELETE_BATCH`](crate::listing::MAX_DELETE_BATCH) targets and returns one result for each, in
    /// order. Deleting a missing target succeeds.
    ///
    /// # Errors
    /// The outer error means that the whole batch failed. Any of the targets may still have been deleted.
    fn delete<'a>(&'a self, targets: &'a [Target]) -> Reply<'a, Vec<Result<()>>>;

    /// Lists one page of the entries under a prefix.
    ///
    /// # Errors
    /// The errors common to all calls.
    fn list<'a>(&'a self, request: &'a ListRequest) -> Reply<'a, Page>;

    /// Detects a provider's capabilities again, by writing and deleting a few system objects. Returns `None` for a
    /// backend with fixed capabilities. Decorators forward this call.
    ///
    /// # Errors
    /// The same errors as a put.
    fn probe(&self) -> Reply<'_, Option<Findings>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    /// Cleans up `prefix` after its epoch was swept and will receive no more writes. A backend with directories removes
    /// the empty ones and keeps the others.
    ///
    /// # Errors
    /// The errors common to all calls.
    fn tidy<'a>(&'a self, prefix: &'a KeyPrefix) -> Reply<'a, ()> {
        let _ = prefix;
        Box::pin(std::future::ready(Ok(())))
    }
}

/// Options for a put.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PutOptions {
    /// Whether the key may already exist.
    pub mode: PutMode,
    /// The body's CRC64-NVME, if known in advance. On a mismatch the put fails with
    /// [`Corrupt`](crate::ErrorKind::Corrupt) and nothing becomes visible.
    pub checksum: Option<Crc64>,
}

/// Whether a put may overwrite an existing key.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub enum PutMode {
    /// Fail with [`AlreadyExists`](crate::ErrorKind::AlreadyExists) if the key exists.
    #[default]
    Create,
    /// Replace the old body atomically. Only for system objects; fails with [`Invalid`](crate::ErrorKind::Invalid) for
    /// an attempt key.
    Replace,
}

/// Options for a get.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct GetOptions {
    /// The range to read; `None` reads the whole body.
    pub range: Option<ByteRange>,
}

/// The result of a put, as reported by the backend.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stored {
    /// Its size in bytes.
    pub size: u64,
    /// The checksum of the stored data.
    pub evidence: Evidence,
    /// The new version, on a versioned backend. A delete must specify it.
    pub version: Option<ProviderVersion>,
}

/// The result of comparing [`Evidence`] with a body's known size and checksum.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Confirmation {
    /// The size and the checksum match.
    Confirmed,
    /// The size matches, but there is no checksum to compare. Verify with a head request or by reading the body back.
    SizeOnly,
    /// The size or the checksum differs.
    Differs,
}

impl Stored {
    /// Compares the stored body with the expected `size` and CRC64-NVME `checksum`.
    pub fn confirms(&self, size: u64, checksum: Crc64) -> Confirmation {
        if self.size != size {
            return Confirmation::Differs;
        }
        match self.evidence {
            Evidence::Crc64(found) if found == checksum => Confirmation::Confirmed,
            Evidence::Crc64(_) => Confirmation::Differs,
            Evidence::Md5(_) | Evidence::None => Confirmation::SizeOnly,
        }
    }
}

impl GetOptions {
    /// Reads only `range`.
    pub fn range(range: ByteRange) -> Self {
        Self { range: Some(range) }
    }
}

impl<B: Backend + ?Sized> Backend for Arc<B> {
    fn name(&self) -> &Arc<BackendName> {
        (**self).name()
    }

    fn capabilities(&self) -> Capabilities {
        (**self).capabilities()
    }

    fn put<'a>(&'a self, key: &'a BackendKey, body: Body, options: PutOptions) -> Reply<'a, Stored> {
        (**self).put(key, body, options)
    }

    fn get<'a>(&'a self, key: &'a BackendKey, options: GetOptions) -> Reply<'a, Download> {
        (**self).get(key, options)
    }

    fn head<'a>(&'a self, key: &'a BackendKey) -> Reply<'a, Head> {
        (**self).head(key)
    }

    fn delete<'a>(&'a self, targets: &'a [Target]) -> Reply<'a, Vec<Result<()>>> {
        (**self).delete(targets)
    }

    fn list<'a>(&'a self, request: &'a ListRequest) -> Reply<'a, Page> {
        (**self).list(request)
    }

    fn probe(&self) -> Reply<'_, Option<Findings>> {
        (**self).probe()
    }

    fn tidy<'a>(&'a self, prefix: &'a KeyPrefix) -> Reply<'a, ()> {
        (**self).tidy(prefix)
    }
}
