//! Opens the configured backends and attaches them.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use node_backend::backoff::Backoff;
use node_backend::disk::LocalDisk;
use node_backend::fs::{FsBackend, FsOptions, RootPolicy};
use node_backend::identity::{Found, Verdict, read_identity};
use node_backend::limit::{Limit, LimitOptions};
use node_backend::memory::MemoryBackend;
use node_backend::meter::{Meter, Metered};
use node_backend::observe::Observe;
use node_backend::s3::{S3Backend, S3Options};
use node_backend::timeout::Timeout;
use node_backend::{Backend, BodyMemory, ErrorKind, Operation};
use node_common::chain;
use node_common::names::BACKEND_METRICS;
use node_config::{BackendKind, BackendSettings};
use node_storage::metadata::Metadata;
use node_storage::replicas::{AttachError, Attachment, Backends, enter, was_removed};
use raft_machine::queries;
use raft_types::records::{BackendState, Identity};
use raft_types::{BackendName, ClusterId, Incarnation};
use tokio::time::timeout;

use crate::attachment::access::BackendAccess;
use crate::attachment::mounts;

/// How long startup waits for a backend that it can do without. A hung backend is attached later, when it responds.
const LONGEST_ATTACH: Duration = Duration::from_secs(5);

/// Timeout for reading a bucket's identity. Unlike disk I/O, a request to a provider can time out without leaking a
/// thread.
const LONGEST_LOOK: Duration = Duration::from_secs(30);

/// Requests that may wait for one of a backend's `max_connections`.
const MAX_WAITING: usize = 4096;

/// The result of attaching a backend at startup; `None` if it did not respond in time.
type Attempt = Option<Result<(), AttachError>>;

/// Attaches backends on behalf of one session.
pub struct Attacher<'a> {
    /// The replicated metadata.
    pub metadata: &'a Metadata,
    /// The cluster's id and incarnation.
    pub identity: &'a Identity,
    /// The backends that this node has attached.
    pub backends: &'a Backends,
    /// The credentials and peer connections that reach the backends.
    pub access: &'a BackendAccess,
    /// Idle timeout for backend requests.
    pub timeout: Duration,
    /// The memory budget shared by all bodies in flight.
    pub memory: &'a BodyMemory,
}

impl Attacher<'_> {
    /// Attaches every backend that this node can use. An unusable backend does not block access to data on
    /// the others.
    ///
    /// # Errors
    /// No backend is usable or expected to recover on its own, or the metadata prevents attaching.
    pub async fn attach_all(&self, backends: &[BackendSettings]) -> Result<(), AttachError> {
        let mut usable = 0;
        let mut is_provider_away = false;
        let mut first = None;
        let mut silent = Vec::new();
        for (settings, attempt) in self.try_all(backends).await? {
            let is_provider = settings.kind.is_provider() || self.access.is_remote_disk(settings);
            let Some(attached) = attempt else {
                tracing::error!(
                    backend = %settings.name,
                    "backend is not responding: data stored only there is unreadable until it recovers"
                );
                is_provider_away |= is_provider;
                silent.push(settings);
                continue;
            };
            match attached {
                Ok(()) => usable += 1,
                Err(error) if error.is_of_the_backend() => {
                    tracing::error!(
                        backend = %settings.name,
                        error = chain(&error),
                        "backend is unusable: until it is available, it receives no writes and data \
                         stored only there is unreadable"
                    );
                    // A provider that was in use can also refuse requests for a while, at a usage cap for example.
                    let row = queries::backend_by_name(&self.metadata.local(), &settings.name)?;
                    let was_in_use = row.is_some_and(|(_, row)| row.state != BackendState::Attaching);
                    let refuses = was_in_use && matches!(error, AttachError::Backend { .. });
                    let is_over_budget =
                        matches!(&error, AttachError::Backend { source, .. } if source.is_over_budget());
                    is_provider_away |= is_over_budget || (is_provider && (error.is_outage() || refuses));
                    first.get_or_insert(error);
                }
                Err(error) => return Err(error),
            }
        }
        // An outage ends without an operator, and the cluster needs this node's vote meanwhile.
        if usable > 0 || is_provider_away {
            return Ok(());
        }
        // No backend is usable, so wait for those that timed out.
        for settings in silent {
            match self.attach(settings).await {
                Ok(()) => return Ok(()),
                Err(error) => {
                    first.get_or_insert(error);
                }
            }
        }
        first.map_or(Ok(()), Err)
    }

    /// Creates the missing records in order, then attaches concurrently.
    async fn try_all<'s>(
        &self,
        backends: &'s [BackendSettings],
    ) -> Result<Vec<(&'s BackendSettings, Attempt)>, AttachError> {
        let mut attempts = Vec::new();
        for settings in backends {
            if was_removed(self.metadata, &settings.name)? {
                continue;
            }
            let row = queries::backend_by_name(&self.metadata.local(), &settings.name)?;
            let state = row.map(|(_, row)| row.state);
            let mut finished = None;
            if self.access.is_remote_disk(settings) {
                if state.is_none() {
                    // Attaching repeats this if it fails.
                    let _ = timeout(LONGEST_ATTACH, enter_backend(self.metadata, settings)).await;
                }
            } else if matches!(state, None | Some(BackendState::Attaching)) {
                // In turn: without conditional writes, two names for one bucket could both write their identity.
                finished = Some(self.try_attach(settings).await);
            }
            attempts.push(async move {
                match finished {
                    Some(attempt) => (settings, attempt),
                    None => (settings, self.try_attach(settings).await),
                }
            });
        }
        Ok(join_all(attempts).await)
    }

    async fn try_attach(&self, settings: &BackendSettings) -> Attempt {
        timeout(LONGEST_ATTACH, Box::pin(self.attach(settings)))
            .await
            .ok()
    }

    /// Attaches a backend, reusing its record if it has one.
    ///
    /// # Errors
    /// The backend is unusable. If only its identity object is missing or damaged, it is still attached for reads.
    pub async fn attach(&self, settings: &BackendSettings) -> Result<(), AttachError> {
        let meter: Arc<dyn Meter> = self.backends.usage().account(&settings.name);
        let adapter = match self.access.local_directory(settings) {
            Some(path) => {
                let disk = Box::pin(self.open_local(settings, path)).await?;
                decorated(Metered::new(disk, Some(meter)), self.timeout)
            }
            None => open(settings, self.timeout, self.memory, self.access, Some(meter)).await?,
        };
        if let Some(limit) = self.access.secrets.max_connections(&settings.name) {
            self.backends.share_connections(&settings.name, limit.get());
        }
        self.attachment()
            .attach(&settings.name, kind(&settings.kind), settings.prefix(), adapter)
            .await
    }

    /// Reopens a directory of this node, and sets the identity that its writes require.
    async fn open_local(
        &self,
        settings: &BackendSettings,
        path: &Path,
    ) -> Result<Arc<LocalDisk>, AttachError> {
        let name = &settings.name;
        let disk = self.access.disks.register(name, path, settings.node().is_some());
        // A working directory stays in use until its identity is found at the new path.
        if !disk.is_at(path) && self.backends.takes_writes(name) {
            let found = found_on(settings, self.access, None).await?;
            let verdict = self.identity_of(settings).await?.judge(found);
            if verdict != Verdict::Ours {
                return Err(AttachError::NotOurs {
                    name: name.clone(),
                    verdict,
                });
            }
        }
        open_within(self.timeout, name, disk.reopen(path, self.memory)).await?;
        disk.require(self.identity_of(settings).await?);
        mounts::accept_change(&disk, self.metadata).await;
        Ok(disk)
    }

    async fn identity_of(&self, settings: &BackendSettings) -> Result<node_backend::Identity, AttachError> {
        self.attachment()
            .identity_of(&settings.name, kind(&settings.kind), &settings.prefix())
            .await
    }

    fn attachment(&self) -> Attachment<'_> {
        Attachment {
            metadata: self.metadata,
            identity: self.identity,
            backends: self.backends,
        }
    }
}

/// Creates a backend's record, even if a removed backend had the same name.
///
/// # Errors
/// The metadata command failed.
pub async fn enter_backend(metadata: &Metadata, settings: &BackendSettings) -> Result<(), AttachError> {
    enter(metadata, &settings.name, kind(&settings.kind), &settings.prefix())
        .await
        .map(drop)
}

/// The name of the kind that a backend's record stores.
pub fn kind(kind: &BackendKind) -> &'static str {
    match kind {
        BackendKind::Fs { .. } => "fs",
        BackendKind::S3(_) => "s3",
        BackendKind::Memory => "memory",
        BackendKind::Node { .. } => "node",
    }
}

/// Opens a backend without attaching it. A directory gets a handle of its own, which does not follow mounts.
pub async fn open(
    settings: &BackendSettings,
    limit: Duration,
    memory: &BodyMemory,
    access: &BackendAccess,
    meter: Option<Arc<dyn Meter>>,
) -> Result<Arc<dyn Backend>, AttachError> {
    match &settings.kind {
        BackendKind::Memory => Ok(decorated(
            Metered::new(MemoryBackend::new(settings.name.clone()), meter),
            limit,
        )),
        BackendKind::S3(options) => open_bucket(&settings.name, options, access, limit, meter).await,
        BackendKind::Node { node, .. } if *node != access.own => Ok(decorated(
            Metered::new(access.remote_disk(&settings.name, node), meter),
            limit,
        )),
        BackendKind::Fs { path, .. } | BackendKind::Node { path, .. } => {
            let folder = open_within(limit, &settings.name, open_folder(&settings.name, path)).await?;
            let folder = folder
                .with_memory(memory.clone())
                .with_reserve(access.disks.reserve().clone());
            Ok(decorated(Metered::new(folder, meter), limit))
        }
    }
}

async fn open_within<T>(
    limit: Duration,
    name: &BackendName,
    opening: impl Future<Output = node_backend::Result<T>>,
) -> Result<T, AttachError> {
    let opened = timeout(limit, opening).await.unwrap_or_else(|elapsed| {
        let error =
            node_backend::Error::new(ErrorKind::Unavailable, Operation::Open, &Arc::new(name.clone()));
        Err(error.with_source(elapsed))
    });
    opened.map_err(|source| AttachError::Backend {
        name: name.clone(),
        source,
    })
}

async fn open_bucket(
    name: &BackendName,
    options: &S3Options,
    access: &BackendAccess,
    limit: Duration,
    meter: Option<Arc<dyn Meter>>,
) -> Result<Arc<dyn Backend>, AttachError> {
    let opened = match access.secrets.source(name) {
        Some(keys) => S3Backend::open(name.clone(), options.clone(), keys, limit).await,
        None => {
            let error = node_backend::Error::new(ErrorKind::Denied, Operation::Open, &Arc::new(name.clone()));
            Err(error.with_source(
                "this node's configuration file has no credentials for the backend: add the backend to \
                 the file and reload",
            ))
        }
    };
    let bucket = opened.map_err(|source| AttachError::Backend {
        name: name.clone(),
        source,
    })?;
    let bucket = bucket.with_meter(meter).with_class(access.class_of(name));
    let mut adapter = decorated(bucket.keeping_connections(), limit);
    // The queue is outside the timeout and the metrics, which judge the provider.
    if let Some(concurrent) = access.secrets.max_connections(name) {
        let options = LimitOptions {
            concurrent,
            waiting: MAX_WAITING,
        };
        adapter = Arc::new(Limit::new(adapter, options).with_longest_wait(limit));
    }
    Ok(Arc::new(Backoff::new(adapter)))
}

async fn open_folder(name: &BackendName, path: &Path) -> node_backend::Result<FsBackend> {
    let options = FsOptions {
        path: path.to_owned(),
        root: RootPolicy::MustExist,
    };
    FsBackend::open(name.clone(), options).await
}

/// Reads a backend's identity without attaching it. Waits indefinitely for a disk.
///
/// # Errors
/// The backend cannot be opened or read.
pub async fn found_on(
    settings: &BackendSettings,
    access: &BackendAccess,
    meter: Option<Arc<dyn Meter>>,
) -> Result<Found, AttachError> {
    let name = &settings.name;
    let prefix = settings.prefix();
    let found = match &settings.kind {
        // A memory backend always starts empty.
        BackendKind::Memory => Ok(Found::Missing),
        BackendKind::Node { node, .. } if *node != access.own => {
            read_identity(
                &Timeout::new(access.remote_disk(name, node), LONGEST_LOOK),
                &prefix,
            )
            .await
        }
        BackendKind::Fs { path, .. } | BackendKind::Node { path, .. } => {
            match open_folder(name, path).await {
                Ok(folder) => read_identity(&folder, &prefix).await,
                Err(error) => Err(error),
            }
        }
        BackendKind::S3(options) => {
            let bucket = open_bucket(name, options, access, LONGEST_LOOK, meter).await?;
            read_identity(&*bucket, &prefix).await
        }
    };
    found.map_err(|source| AttachError::Backend {
        name: settings.name.clone(),
        source,
    })
}

/// The incarnation of `cluster` that currently owns a backend, or `None` if this node cannot determine it.
pub async fn incarnation_on(
    settings: &BackendSettings,
    access: &BackendAccess,
    cluster: ClusterId,
) -> Option<Incarnation> {
    match found_on(settings, access, None).await {
        Ok(Found::Identity(found)) if found.cluster == cluster => Some(found.incarnation),
        _ => None,
    }
}

fn decorated(backend: impl Backend, limit: Duration) -> Arc<dyn Backend> {
    Arc::new(Observe::new(Timeout::new(backend, limit), BACKEND_METRICS))
}

#[cfg(test)]
mod tests {
    use node_config::Loader;

    use super::*;

    #[tokio::test]
    async fn startup_waits_for_silent_backends_together() {
        const SILENT: u32 = 6;
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let mut yaml = "backends:\n".to_owned();
        for number in 0..SILENT {
            yaml += &format!(
                "- {{name: b{number}, endpoint: 'http://{address}', bucket: bucket{number}, access_key_id: c, secret_access_key: c}}\n"
            );
        }
        let config = Loader::new().text("test.yaml", &yaml).load().unwrap().config;
        let world = node_storage::testing::World::new().await;
        let attacher = Attacher {
            metadata: &world.metadata,
            identity: &world.identity,
            backends: &world.attached,
            access: &BackendAccess::new(&config).unwrap(),
            timeout: config.cluster.backend_timeout,
            memory: &BodyMemory::unbounded(),
        };
        for backend in &config.cluster.backends {
            let adapter = Arc::new(MemoryBackend::new(backend.name.clone()));
            attacher
                .attachment()
                .attach(&backend.name, "s3", backend.prefix(), adapter)
                .await
                .unwrap();
        }
        let all_connected = async {
            let mut connections = Vec::new();
            for _ in 0..SILENT {
                connections.push(listener.accept().await.unwrap());
            }
        };
        // In turn, the last backend would be tried only after this limit.
        tokio::select! {
            attached = Box::pin(attacher.attach_all(&config.cluster.backends)) => panic!("{attached:?}"),
            connected = timeout(LONGEST_ATTACH * (SILENT - 2), all_connected) => connected.unwrap(),
        }
        world.shutdown().await;
    }

    #[tokio::test]
    async fn every_kind_of_backend_is_bounded_by_the_timeout_of_the_settings() {
        let folder = tempfile::tempdir().unwrap();
        let yaml = format!(
            "server: {{backend_timeout: 7s}}\nbackends: [{{name: a, type: memory}}, {{name: b, path: {}}}, \
             {{name: c, endpoint: 'http://localhost', bucket: c, access_key_id: c, secret_access_key: c}}]",
            folder.path().display()
        );
        let loaded = Loader::new().text("test.yaml", &yaml).load().unwrap();
        let access = BackendAccess::new(&loaded.config).unwrap();
        let settings = loaded.config.cluster;
        let memory = BodyMemory::unbounded();
        for backend in &settings.backends {
            let opened = open(backend, settings.backend_timeout, &memory, &access, None)
                .await
                .unwrap();
            let stack = format!("{opened:?}");
            assert!(
                stack.contains("Timeout") && stack.contains("limit: 7s"),
                "{stack}"
            );
        }
    }
}
