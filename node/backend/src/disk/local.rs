//! A directory of this node, behind the one handle that the node and its peers share.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use raft_types::BackendName;
use raft_types::address::{FOLDER, IDENTITY_KEY};
use tokio::sync::{Mutex as AsyncMutex, watch};

use crate::body::Body;
use crate::budget::BodyMemory;
use crate::capabilities::Capabilities;
use crate::download::Download;
use crate::error::{Error, ErrorKind, Operation, Result};
use crate::fs::{CAPABILITIES, DirectoryId, FsBackend, FsOptions, Packing, RootPolicy};
use crate::identity::{Found, Identity, Verdict, read_identity};
use crate::key::{BackendKey, KeyPrefix};
use crate::listing::{ListRequest, Page, Target};
use crate::port::{Backend, GetOptions, Head, PutOptions, Reply, Stored};
use crate::space::Reserve;

/// How long a write waits for this node to read its metadata, so that nodes that start together refuse each other nothing.
const START_WAIT: Duration = Duration::from_millis(500);

/// Reads always pass. Writes and deletes need a handle through which the expected identity was read.
pub struct LocalDisk {
    name: Arc<BackendName>,
    reserve: Reserve,
    packing: Packing,
    is_guarded: bool,
    was_used: AtomicBool,
    expected: watch::Sender<Option<Identity>>,
    state: Mutex<State>,
    /// Outlives a cancelled request, so that a hung disk blocks only one thread.
    opening: AsyncMutex<Option<Reply<'static, FsBackend>>>,
}

/// A change of directory that holds back writes until it is [accepted](LocalDisk::accept).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DirectoryChange(u64);

struct State {
    /// `None` once the disk is closed.
    path: Option<PathBuf>,
    memory: BodyMemory,
    /// A stale handle stays open until it is replaced, so that no other directory can get its device and inode.
    handle: Option<Arc<Handle>>,
    latest: DirectoryChange,
    accepted: DirectoryChange,
}

struct Handle {
    backend: FsBackend,
    /// The change that led to this directory.
    change: DirectoryChange,
    verified: Mutex<Option<Identity>>,
    is_stale: AtomicBool,
}

/// What a write needs of the directory's identity.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Requirement {
    /// For the identity itself.
    Nothing,
    /// For keyrings and probes, which a starting cluster writes before each of its nodes has metadata.
    ExpectedIfKnown,
    Expected,
}

impl Requirement {
    fn of(key: &BackendKey) -> Self {
        let name = key.as_str().strip_prefix(FOLDER).unwrap_or_default();
        if key.as_str() == IDENTITY_KEY {
            Self::Nothing
        } else if name.starts_with("/keyring/") || name.starts_with("/probe/") {
            Self::ExpectedIfKnown
        } else {
            Self::Expected
        }
    }
}

impl State {
    /// Drops the handle unless the path still leads to its directory.
    fn observe(&mut self, at_path: Option<DirectoryId>) {
        let superseded = self
            .handle
            .take_if(|handle| Some(handle.backend.directory()) != at_path);
        if superseded.is_some() {
            self.latest.0 += 1;
        }
    }
}

impl LocalDisk {
    pub(super) fn new(name: &BackendName, path: &Path, reserve: Reserve, packing: Packing) -> Self {
        Self {
            name: Arc::new(name.clone()),
            reserve,
            packing,
            is_guarded: true,
            was_used: AtomicBool::new(false),
            expected: watch::Sender::new(None),
            state: Mutex::new(State {
                path: Some(path.to_owned()),
                memory: BodyMemory::unbounded(),
                handle: None,
                latest: DirectoryChange::default(),
                accepted: DirectoryChange::default(),
            }),
            opening: AsyncMutex::new(None),
        }
    }

    /// Takes writes whatever the directory holds.
    pub(super) fn unguarded(self) -> Self {
        Self {
            is_guarded: false,
            ..self
        }
    }

    /// Sets the identity that writes require.
    pub fn require(&self, identity: Identity) {
        self.expected.send_replace(Some(identity));
    }

    /// Whether this is the disk's path.
    pub fn is_at(&self, path: &Path) -> bool {
        self.state.lock().path.as_deref() == Some(path)
    }

    /// The path, and the latest change of the directory there. `None` once the disk is closed.
    pub fn location(&self) -> Option<(PathBuf, DirectoryChange)> {
        let state = self.state.lock();
        Some((state.path.clone()?, state.latest))
    }

    /// Whether a request of any node has begun since the last call. Its end would not do: a hung request has none.
    pub fn take_use(&self) -> bool {
        self.was_used.swap(false, Ordering::Relaxed)
    }

    /// Replaces the handle with an unverified one of `path`.
    pub async fn reopen(&self, path: &Path, memory: &BodyMemory) -> Result<()> {
        {
            let mut state = self.state.lock();
            if let Some(current) = &mut state.path {
                path.clone_into(current);
            }
            state.memory = memory.clone();
            if let Some(handle) = &state.handle {
                handle.is_stale.store(true, Ordering::Relaxed);
            }
        }
        self.handle().await.map(drop)
    }

    /// Refuses further requests. The directory is released when the last running one ends.
    pub(super) fn close(&self) {
        let mut state = self.state.lock();
        state.path = None;
        state.handle = None;
        if let Ok(mut opening) = self.opening.try_lock() {
            *opening = None;
        }
    }

    /// Drops the handle if the path now leads elsewhere. Waits for as long as the disk hangs.
    pub async fn compare_with_path(&self) {
        let (Some(handle), Ok(path)) = (self.current(), self.path()) else {
            return;
        };
        // A failing disk is found by its requests.
        let Ok(at_path) = handle.backend.directory_at(path).await else {
            return;
        };
        let mut state = self.state.lock();
        if state.latest == handle.change {
            state.observe(at_path);
        }
    }

    /// The change that holds back writes, if any.
    pub fn pending_change(&self) -> Option<DirectoryChange> {
        let state = self.state.lock();
        (state.latest != state.accepted).then_some(state.latest)
    }

    /// Admits writes again, unless the directory has changed once more.
    pub fn accept(&self, change: DirectoryChange) {
        let mut state = self.state.lock();
        if state.latest == change {
            state.accepted = change;
        }
    }

    /// Whether the directory has the required identity.
    pub async fn is_verified(&self) -> bool {
        match self.handle().await {
            Ok(handle) => self
                .verify(&handle, Requirement::Expected, Operation::Open)
                .await
                .is_ok(),
            Err(_) => false,
        }
    }

    fn path(&self) -> Result<PathBuf> {
        let path = self.state.lock().path.clone();
        path.ok_or_else(|| self.unavailable(Operation::Open, "the disk was removed"))
    }

    fn current(&self) -> Option<Arc<Handle>> {
        self.state.lock().handle.clone()
    }

    fn fresh(&self) -> Option<Arc<Handle>> {
        self.current()
            .filter(|handle| !handle.is_stale.load(Ordering::Relaxed))
    }

    async fn handle(&self) -> Result<Arc<Handle>> {
        self.was_used.store(true, Ordering::Relaxed);
        if let Some(handle) = self.fresh() {
            return Ok(handle);
        }
        let mut opening = self.opening.lock().await;
        if let Some(handle) = self.fresh() {
            return Ok(handle);
        }
        let name = BackendName::clone(&self.name);
        let options = FsOptions {
            path: self.path()?,
            root: RootPolicy::MustExist,
        };
        let open: Reply<'static, FsBackend> = Box::pin(FsBackend::open(name, options));
        let opened = opening.get_or_insert(open).await;
        *opening = None;
        Ok(self.install(opened?))
    }

    fn install(&self, backend: FsBackend) -> Arc<Handle> {
        let mut state = self.state.lock();
        state.observe(Some(backend.directory()));
        let handle = Arc::new(Handle {
            backend: backend
                .with_memory(state.memory.clone())
                .with_reserve(self.reserve.clone())
                .with_packing(self.packing.clone()),
            change: state.latest,
            verified: Mutex::new(None),
            is_stale: AtomicBool::new(false),
        });
        if state.path.is_some() {
            state.handle = Some(Arc::clone(&handle));
        }
        handle
    }

    async fn writable(&self, requirement: Requirement, operation: Operation) -> Result<Arc<Handle>> {
        let handle = match self.handle().await {
            Err(error) if error.is_not_found() => {
                return Err(self.unavailable(operation, "its directory is missing; mount its disk"));
            }
            opened => opened?,
        };
        if self.is_guarded && requirement != Requirement::Nothing {
            self.verify(&handle, requirement, operation).await?;
            if requirement == Requirement::Expected && self.pending_change().is_some() {
                return Err(self.unavailable(operation, "its directory has just changed"));
            }
        }
        Ok(handle)
    }

    async fn verify(&self, handle: &Handle, requirement: Requirement, operation: Operation) -> Result<()> {
        if requirement == Requirement::Expected && self.expected().is_none() {
            let mut changes = self.expected.subscribe();
            let _ = tokio::time::timeout(START_WAIT, changes.wait_for(Option::is_some)).await;
        }
        let expected = self.expected();
        if expected.is_some() && *handle.verified.lock() == expected {
            return Ok(());
        }
        let found = handle.note(read_identity(&handle.backend, &KeyPrefix::root()).await)?;
        match expected.map(|expected| expected.judge(found)) {
            Some(Verdict::Ours) => {
                *handle.verified.lock() = expected;
                Ok(())
            }
            Some(verdict) => {
                Err(self.unavailable(operation, &format!("{verdict}; check which disk is mounted")))
            }
            None if requirement == Requirement::ExpectedIfKnown && matches!(found, Found::Identity(_)) => {
                Ok(())
            }
            None => Err(self.unavailable(operation, "its node has not verified its identity yet")),
        }
    }

    fn expected(&self) -> Option<Identity> {
        *self.expected.borrow()
    }

    /// Fails a write that went to a directory which is no longer at the path.
    fn confirm(&self, handle: &Handle, operation: Operation) -> Result<()> {
        if self.state.lock().latest == handle.change {
            return Ok(());
        }
        Err(self.unavailable(operation, "its directory changed during the request"))
    }

    fn unavailable(&self, operation: Operation, why: &str) -> Error {
        Error::new(ErrorKind::Unavailable, operation, &self.name).with_source(why.to_owned())
    }
}

impl Handle {
    /// A disk that failed and was mounted again needs a new handle.
    fn note<T>(&self, result: Result<T>) -> Result<T> {
        if result
            .as_ref()
            .is_err_and(|error| matches!(error.kind(), ErrorKind::Unavailable))
        {
            self.is_stale.store(true, Ordering::Relaxed);
        }
        result
    }
}

impl fmt::Debug for LocalDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("LocalDisk").field(&self.name).finish()
    }
}

impl Backend for LocalDisk {
    fn name(&self) -> &Arc<BackendName> {
        &self.name
    }

    fn capabilities(&self) -> Capabilities {
        CAPABILITIES
    }

    fn put<'a>(&'a self, key: &'a BackendKey, body: Body, options: PutOptions) -> Reply<'a, Stored> {
        Box::pin(async move {
            let handle = self.writable(Requirement::of(key), Operation::Put).await?;
            let stored = handle.backend.put(key, body, options).await?;
            self.confirm(&handle, Operation::Put)?;
            Ok(stored)
        })
    }

    fn get<'a>(&'a self, key: &'a BackendKey, options: GetOptions) -> Reply<'a, Download> {
        Box::pin(async move {
            let handle = self.handle().await?;
            handle.note(handle.backend.get(key, options).await)
        })
    }

    fn head<'a>(&'a self, key: &'a BackendKey) -> Reply<'a, Head> {
        Box::pin(async move {
            let handle = self.handle().await?;
            handle.note(handle.backend.head(key).await)
        })
    }

    fn delete<'a>(&'a self, targets: &'a [Target]) -> Reply<'a, Vec<Result<()>>> {
        let strictest = targets.iter().map(|target| Requirement::of(&target.key)).max();
        Box::pin(async move {
            let requirement = strictest.unwrap_or(Requirement::Nothing);
            let handle = self.writable(requirement, Operation::Delete).await?;
            let outcomes = handle.note(handle.backend.delete(targets).await)?;
            self.confirm(&handle, Operation::Delete)?;
            Ok(outcomes)
        })
    }

    fn list<'a>(&'a self, request: &'a ListRequest) -> Reply<'a, Page> {
        Box::pin(async move {
            let handle = self.handle().await?;
            handle.note(handle.backend.list(request).await)
        })
    }

    fn tidy<'a>(&'a self, prefix: &'a KeyPrefix) -> Reply<'a, ()> {
        Box::pin(async move {
            let handle = self.writable(Requirement::Expected, Operation::Tidy).await?;
            handle.note(handle.backend.tidy(prefix).await)
        })
    }
}

#[cfg(test)]
mod tests;
