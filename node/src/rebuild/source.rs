//! Read access to a backend during a rebuild, with retries.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use node_backend::identity::{Found, read_identity};
use node_backend::{
    Backend, BackendKey, Class, Entry, GetOptions, Identity, KeyPrefix, ListRequest, Listing,
};
use raft_types::BackendName;

use super::RebuildError;
use crate::lifecycle::chain;

/// Tries per request. A rebuild sends millions of requests, so it must ride out brief provider errors. A longer outage
/// fails the run, which can be resumed.
const TRIES: u32 = 6;
/// Pause before the second try, doubled for each further one: three seconds in all.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
/// Longest pause that a provider may ask for.
const LONGEST_PAUSE: Duration = Duration::from_secs(30);

/// A backend whose identity has been read.
#[derive(Debug)]
pub(crate) struct Source {
    pub(super) backend: Arc<dyn Backend>,
    pub(super) kind: &'static str,
    pub(super) prefix: KeyPrefix,
    pub(super) identity: Identity,
}

/// The objects under a prefix, page by page.
pub(super) struct Pages<'a> {
    source: &'a Source,
    next: Option<ListRequest>,
}

impl Source {
    /// Reads the identity of a backend.
    ///
    /// # Errors
    /// It cannot be asked, or has none: a disk that is not mounted must not pass for one that holds nothing.
    pub(crate) async fn identify(
        backend: Arc<dyn Backend>,
        kind: &'static str,
        prefix: KeyPrefix,
    ) -> Result<Self, RebuildError> {
        let found = retried(|| read_identity(&*backend, &prefix)).await?;
        let Found::Identity(identity) = found else {
            return Err(RebuildError::NoIdentity(BackendName::clone(backend.name())));
        };
        // An adapter passes version ids on only once it knows that the provider keeps versions, which this finds out
        // without a write. A copy that is adopted without its id costs a listing when it is deleted.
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

    pub(super) fn name(&self) -> &BackendName {
        self.backend.name()
    }

    pub(super) fn list(&self, prefix: KeyPrefix) -> Pages<'_> {
        Pages {
            source: self,
            next: Some(ListRequest::first(Listing::Objects, prefix)),
        }
    }

    /// A small object, whole.
    pub(super) async fn read(&self, key: &BackendKey) -> Result<Bytes, RebuildError> {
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
    pub(super) async fn next(&mut self) -> Result<Option<Vec<Entry>>, RebuildError> {
        let Some(request) = self.next.take() else {
            return Ok(None);
        };
        let page = retried(|| self.source.backend.list(&request)).await?;
        self.next = page.next.map(|position| request.after(position));
        Ok(Some(page.entries))
    }
}

/// Sends a request, retrying transient failures with exponential backoff.
pub(super) async fn retried<T, F>(request: impl Fn() -> F) -> Result<T, RebuildError>
where
    F: Future<Output = node_backend::Result<T>>,
{
    let (mut tries, mut pause) = (1, FIRST_PAUSE);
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
        (tries, pause) = (tries + 1, pause * 2);
    }
}
