//! Filesystem backend: stores each body as a file under a root directory.
//!
//! Keys map to paths, and attempts are sharded into subdirectories (the module `place` defines this on-disk format).
//! A put writes a temporary file next to the final name, syncs it, renames it without replacing and syncs the
//! directory. Each ancestor directory is synced into its parent before the first put that depends on it succeeds. A
//! delete is synced before it is acknowledged.
//!
//! All paths are resolved relative to an open root directory without following symbolic links, so no entry can lead
//! outside the root. Directories and files are accessible to their owner only. Entries that map to no key (links,
//! sockets, non-UTF-8 names) are never listed or modified.
//!
//! Blocking I/O runs on a thread pool dedicated to this backend (see the module `threads`). A small put or get is
//! one task on the pool. A large one is split into pieces with a bounded number in flight, so a slow client does not
//! hold a thread. On local file systems that support non-blocking reads, a small read from the page cache bypasses
//! the pool.
//!
//! A key cannot be a parent directory of another key. Holdfast never generates such keys.

mod durable;
mod failure;
mod headroom;
mod place;
mod read;
mod remove;
mod store;
mod threads;
mod tree;
mod walk;

use std::path::PathBuf;
use std::sync::Arc;

use futures_util::StreamExt;
use raft_types::BackendName;

use crate::body::Body;
use crate::budget::BodyMemory;
use crate::capabilities::{Capabilities, CreateSupport, EvidenceSupport, ListOrder, VersionSupport};
use crate::download::{ByteRange, Download, ReadBody};
use crate::error::{Error, ErrorKind, Operation, Result};
use crate::key::{BackendKey, KeyKind, KeyPrefix};
use crate::listing::{ListRequest, Page, Target};
use crate::port::{Backend, GetOptions, Head, PutMode, PutOptions, Reply, Stored};
use crate::space::Reserve;
use failure::Failure;
use headroom::Headroom;
use place::Place;
use read::Content;
use threads::Threads;
pub use tree::RootPolicy;
use tree::Tree;

/// Maximum file size: the lowest limit among common Linux file systems (ext4 with 4 KiB blocks).
const MAX_FILE: u64 = 16 << 40;

pub(crate) const CAPABILITIES: Capabilities = Capabilities {
    create: CreateSupport::Refused,
    evidence: EvidenceSupport::Crc64,
    versions: VersionSupport::Unversioned,
    order: ListOrder::ByKey,
    max_put: MAX_FILE,
    clock: None,
};

/// Options for a directory backend.
#[derive(Debug, Clone)]
pub struct FsOptions {
    /// The directory.
    pub path: PathBuf,
    /// Whether to create the directory if it is missing.
    pub root: RootPolicy,
}

/// A directory as a [`Backend`].
#[derive(Debug)]
pub struct FsBackend {
    name: Arc<BackendName>,
    tree: Arc<Tree>,
    memory: BodyMemory,
    reserve: Reserve,
}

impl FsBackend {
    /// Opens the directory and keeps it open. A file system mounted over it later is not visible.
    ///
    /// # Errors
    /// [`NotFound`](ErrorKind::NotFound) when it is missing and [`RootPolicy::MustExist`];
    /// [`Denied`](ErrorKind::Denied), [`Unavailable`](ErrorKind::Unavailable).
    pub async fn open(name: BackendName, options: FsOptions) -> Result<Self> {
        let name = Arc::new(name);
        let threads = Threads::new(&name);
        let of_tree = Arc::clone(&threads);
        let opening = threads.step(move || Tree::open(&options.path, options.root, of_tree));
        match opening.await {
            Ok(tree) => Ok(Self {
                name,
                tree: Arc::new(tree),
                memory: BodyMemory::unbounded(),
                reserve: Reserve::default(),
            }),
            Err(failure) => Err(failure.into_error(Operation::Open, &name, None)),
        }
    }

    /// Uses spare capacity in `memory` for larger write buffers, which speed up large bodies.
    #[must_use]
    pub fn with_memory(self, memory: BodyMemory) -> Self {
        Self { memory, ..self }
    }

    /// Keeps `reserve` free instead of the default reserve.
    #[must_use]
    pub fn with_reserve(self, reserve: Reserve) -> Self {
        Self { reserve, ..self }
    }

    /// Resolves paths segment by segment, as on an old kernel or in a sandbox.
    #[cfg(test)]
    pub(crate) fn without_openat2(self) -> Self {
        let Self {
            name,
            tree,
            memory,
            reserve,
        } = self;
        let tree = Arc::into_inner(tree).map(Tree::without_openat2).map(Arc::new);
        Self {
            name,
            memory,
            reserve,
            tree: tree.unwrap_or_else(|| unreachable!("a new backend is not shared")),
        }
    }

    fn error(&self, failure: Failure, operation: Operation, key: &BackendKey) -> Error {
        failure.into_error(operation, &self.name, Some(key))
    }

    async fn store(&self, key: &BackendKey, body: Body, options: PutOptions) -> Result<Stored, Failure> {
        if options.mode == PutMode::Replace && key.kind() == KeyKind::Attempt {
            return Err(Failure::of(ErrorKind::invalid(
                "an attempt cannot be overwritten",
            )));
        }
        store::store(
            Arc::clone(&self.tree),
            Place::of(key)?,
            body,
            options,
            &self.memory,
            Headroom {
                reserve: self.reserve.clone(),
                kind: key.kind(),
            },
        )
        .await
    }

    async fn read(&self, key: &BackendKey, range: Option<ByteRange>) -> Result<Download, Failure> {
        let found = read::read(&self.tree, place_of_stored(key)?, range).await?;
        let body = match found.content {
            Content::Whole(bytes) => ReadBody::from_bytes(bytes),
            Content::Pieces(pieces) => {
                let length = pieces.length();
                let name = Arc::clone(&self.name);
                let of = key.clone();
                let failed = move |failure: Failure| failure.into_error(Operation::Get, &name, Some(&of));
                let stream = pieces.map(move |piece| piece.map_err(&failed));
                ReadBody::from_stream(length, Box::pin(stream), &self.name, key)
            }
        };
        Ok(Download {
            head: found.head,
            body,
        })
    }

    async fn head_of(&self, key: &BackendKey) -> Result<Head, Failure> {
        read::head(&self.tree, place_of_stored(key)?).await
    }
}

/// The path of a key to read. A key that maps to no path is reported as not found.
fn place_of_stored(key: &BackendKey) -> Result<Place, Failure> {
    Place::of(key).map_err(|_| Failure::of(ErrorKind::NotFound))
}

impl Backend for FsBackend {
    fn name(&self) -> &Arc<BackendName> {
        &self.name
    }

    fn capabilities(&self) -> Capabilities {
        CAPABILITIES
    }

    fn put<'a>(&'a self, key: &'a BackendKey, body: Body, options: PutOptions) -> Reply<'a, Stored> {
        Box::pin(async move {
            self.store(key, body, options)
                .await
                .map_err(|failure| self.error(failure, Operation::Put, key))
        })
    }

    fn get<'a>(&'a self, key: &'a BackendKey, options: GetOptions) -> Reply<'a, Download> {
        Box::pin(async move {
            self.read(key, options.range)
                .await
                .map_err(|failure| self.error(failure, Operation::Get, key))
        })
    }

    fn head<'a>(&'a self, key: &'a BackendKey) -> Reply<'a, Head> {
        Box::pin(async move {
            self.head_of(key)
                .await
                .map_err(|failure| self.error(failure, Operation::Head, key))
        })
    }

    fn delete<'a>(&'a self, targets: &'a [Target]) -> Reply<'a, Vec<Result<()>>> {
        Box::pin(async move {
            Target::check_batch(targets, &self.name)?;
            let tree = Arc::clone(&self.tree);
            let batch = targets.to_vec();
            let step = self
                .tree
                .threads()
                .step(move || Ok(remove::delete(&tree, &batch)));
            let outcomes = step
                .await
                .map_err(|failure| failure.into_error(Operation::Delete, &self.name, None))?;
            let named = outcomes.into_iter().zip(targets).map(|(outcome, target)| {
                outcome.map_err(|failure| self.error(failure, Operation::Delete, &target.key))
            });
            Ok(named.collect())
        })
    }

    fn list<'a>(&'a self, request: &'a ListRequest) -> Reply<'a, Page> {
        Box::pin(async move {
            let tree = Arc::clone(&self.tree);
            let request = request.clone();
            self.tree
                .threads()
                .step(move || walk::list(&tree, &request))
                .await
                .map_err(|failure| failure.into_error(Operation::List, &self.name, None))
        })
    }

    fn tidy<'a>(&'a self, prefix: &'a KeyPrefix) -> Reply<'a, ()> {
        Box::pin(async move {
            let tree = Arc::clone(&self.tree);
            let prefix = prefix.clone();
            self.tree
                .threads()
                .step(move || remove::tidy(&tree, prefix.folder_path()))
                .await
                .map_err(|failure| failure.into_error(Operation::Tidy, &self.name, None))
        })
    }
}
