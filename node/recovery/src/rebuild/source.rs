//! Read access to a backend during a rebuild, with retries.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use node_backend::identity::{Found, read_identity};
use node_backend::{
    Backend, BackendKey, BodyMemory, Class, Entry, GetOptions, Identity, KeyPrefix, ListRequest, Listing,
};
use node_cluster::attachment::access::BackendAccess;
use node_cluster::attachment::open;
use node_cluster::body_memory;
use node_common::chain;
use node_config::{BackendSettings, Config, NO_NODE};
use raft::memory::MemoryLimit;
use raft_time::ExponentialBackoff;
use raft_types::commands::{Adopt, AdoptBackend, AttachBackend};
use raft_types::{BackendName, PhysicalKey};

use super::RebuildError;
use super::catalog::Listed;

/// Tries per request. A rebuild sends millions of requests, so it must ride out brief provider errors. A longer outage
/// fails the run, which can be resumed.
const TRIES: u32 = 6;
/// Pause before the second try, doubled for each further one: three seconds in all.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
/// Longest pause that a provider may ask for.
const LONGEST_PAUSE: Duration = Duration::from_secs(30);

/// A backend whose identity has been read.
#[derive(Debug)]
pub struct Source {
    /// The opened backend.
    pub backend: Arc<dyn Backend>,
    /// The name of its kind, as its record stores it.
    pub kind: &'static str,
    /// The prefix of its keys.
    pub prefix: KeyPrefix,
    /// The identity object that it holds.
    pub identity: Identity,
}

/// The objects under a prefix, page by page.
pub struct Pages<'a> {
    source: &'a Source,
    next: Option<ListRequest>,
}

impl Source {
    /// Opens a configured backend and reads its identity.
    pub async fn open(
        config: &Config,
        settings: &BackendSettings,
        access: &BackendAccess,
    ) -> Result<Self, RebuildError> {
        let memory = BodyMemory::new(body_memory::size(MemoryLimit::of_process(), &config.node));
        let opened = open::open(settings, config.cluster.backend_timeout, &memory, access, None).await;
        let backend = opened.map_err(|error| RebuildError::Backend {
            backend: settings.name.clone(),
            why: chain(&error),
        })?;
        let mut source = Self::identify(backend, open::kind(&settings.kind), settings.prefix()).await;
        if let Err(RebuildError::Backend { why, .. }) = &mut source
            && let Some(node) = settings.node().filter(|node| **node != access.own)
            && node.as_str() != NO_NODE
        {
            *why = format!("{why} (to serve its disk, {node} must run with its metadata moved aside)");
        }
        source
    }

    /// Reads the identity of a backend.
    ///
    /// # Errors
    /// The backend is unreachable or has no identity. An unmounted disk must not be mistaken for an empty one.
    pub async fn identify(
        backend: Arc<dyn Backend>,
        kind: &'static str,
        prefix: KeyPrefix,
    ) -> Result<Self, RebuildError> {
        let found = retried(|| read_identity(&*backend, &prefix)).await?;
        let Found::Identity(identity) = found else {
            return Err(RebuildError::NoIdentity(BackendName::clone(backend.name())));
        };
        // An adapter reports version ids only once it knows that the provider is versioned, which this listing detects
        // without a write. Deleting a replica that was adopted without its version id costs a listing.
        let versions = ListRequest {
            limit: 1,
            ..ListRequest::first(Listing::Versions, prefix.home())
        };
        retried(|| backend.list(&versions)).await?;
        Ok(Self {
            backend,
            kind,
            prefix,
            identity,
        })
    }

    /// Parses an entry's key strictly as an attempt of this cluster.
    pub(crate) fn attempt(&self, entry: &Entry) -> Option<Listed> {
        let key: PhysicalKey = entry.key.strip_prefix(self.prefix.as_str())?.parse().ok()?;
        let listed = Listed {
            backend: self.identity.backend,
            key,
            size: entry.size,
        };
        (key.cluster == self.identity.cluster).then_some(listed)
    }

    /// The step that registers the backend in the state.
    pub(crate) fn adoption(&self) -> Adopt {
        Adopt::Backend(AdoptBackend {
            backend: self.identity.backend,
            attach: AttachBackend {
                name: self.name().clone(),
                kind: self.kind.to_owned(),
                spec: Bytes::new(),
                prefix: self.prefix.folder_path().to_owned(),
                nonce: self.identity.nonce,
            },
        })
    }

    /// The backend's name.
    pub fn name(&self) -> &BackendName {
        self.backend.name()
    }

    /// Lists the objects under `prefix`, page by page.
    pub fn list(&self, prefix: KeyPrefix) -> Pages<'_> {
        Pages {
            source: self,
            next: Some(ListRequest::first(Listing::Objects, prefix)),
        }
    }

    /// Reads a small object into memory.
    pub async fn read(&self, key: &BackendKey) -> Result<Bytes, RebuildError> {
        retried(|| async {
            self.backend
                .get(key, GetOptions::default())
                .await?
                .body
                .collect()
                .await
        })
        .await
    }
}

impl Pages<'_> {
    /// The next page, or `None` after the last.
    pub async fn next(&mut self) -> Result<Option<Vec<Entry>>, RebuildError> {
        let Some(request) = self.next.take() else {
            return Ok(None);
        };
        let page = retried(|| self.source.backend.list(&request)).await?;
        self.next = page.next.map(|position| request.after(position));
        Ok(Some(page.entries))
    }
}

/// Sends a request, retrying transient failures with exponential backoff.
pub(crate) async fn retried<T, F>(request: impl Fn() -> F) -> Result<T, RebuildError>
where
    F: Future<Output = node_backend::Result<T>>,
{
    let mut tries = 1;
    let mut pause = FIRST_PAUSE;
    loop {
        let error = match request().await {
            Ok(answer) => return Ok(answer),
            Err(error) => error,
        };
        if error.class() != Class::Retry || tries == TRIES {
            return Err(RebuildError::Backend {
                backend: BackendName::clone(error.backend()),
                why: chain(&error),
            });
        }
        tokio::time::sleep(error.retry_after().unwrap_or(pause).min(LONGEST_PAUSE)).await;
        tries += 1;
        pause = ExponentialBackoff::new(FIRST_PAUSE, LONGEST_PAUSE).after(pause);
    }
}
