//! Caches one document of an issuer, with single-flight, rate-limited refreshes.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep_until};

use super::OidcError;

/// How long a document is used without contacting the issuer.
const FRESH: Duration = Duration::from_secs(300);
/// How long it is used while the issuer is down.
const MAX_AGE: Duration = Duration::from_secs(3600);
/// The pause between fetches. Anyone can cause one, with a token that names an unknown key.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// How long a failure is repeated without another attempt.
const BACKOFF: Duration = Duration::from_secs(5);
/// Keeps a slow issuer from occupying all of the node's request slots.
pub(super) const MAX_WAITING: usize = 64;

type Fetch<T> = BoxFuture<'static, Result<T, OidcError>>;

#[derive(Debug)]
pub(super) struct Cache<T> {
    document: parking_lot::Mutex<Option<(Instant, Arc<T>)>>,
    /// Locked during a fetch.
    last_attempt: Arc<tokio::sync::Mutex<Option<Attempt<T>>>>,
    waiting: Semaphore,
}

#[derive(Debug)]
struct Attempt<T> {
    started: Instant,
    ended: Instant,
    outcome: Result<Arc<T>, OidcError>,
}

pub(super) fn busy() -> OidcError {
    OidcError::Unavailable("Too many requests are waiting for the identity provider. Try again.".to_owned())
}

impl<T: Send + Sync + 'static> Cache<T> {
    pub(super) fn new() -> Arc<Self> {
        Arc::new(Self {
            document: parking_lot::Mutex::new(None),
            last_attempt: Arc::default(),
            waiting: Semaphore::new(MAX_WAITING),
        })
    }

    /// The cached document if it `suffices`, or else one whose fetch started after this call.
    pub(super) async fn get(
        self: &Arc<Self>,
        suffices: &(dyn Fn(&T) -> bool + Sync),
        fetch: Fetch<T>,
    ) -> Result<Arc<T>, OidcError> {
        if let Some(document) = self.cached(FRESH, suffices) {
            return Ok(document);
        }
        let refreshed = self.refresh(suffices, fetch).await;
        refreshed.or_else(|error| self.cached(MAX_AGE, suffices).ok_or(error))
    }

    fn cached(&self, max_age: Duration, suffices: &(dyn Fn(&T) -> bool + Sync)) -> Option<Arc<T>> {
        let (fetched, document) = self.document.lock().clone()?;
        (fetched.elapsed() < max_age && suffices(&document)).then_some(document)
    }

    async fn refresh(
        self: &Arc<Self>,
        suffices: &(dyn Fn(&T) -> bool + Sync),
        fetch: Fetch<T>,
    ) -> Result<Arc<T>, OidcError> {
        let arrived = Instant::now();
        let _permit = self.waiting.try_acquire().map_err(|_| busy())?;
        let mut last_attempt = Arc::clone(&self.last_attempt).lock_owned().await;
        if let Some(document) = self.cached(FRESH, suffices) {
            return Ok(document);
        }
        if let Some(last) = &*last_attempt {
            let backs_off = last.outcome.is_err() && last.ended.elapsed() < BACKOFF;
            if backs_off || last.started > arrived {
                return last.outcome.clone();
            }
            sleep_until(last.ended + MIN_INTERVAL).await;
        }
        // In a task, so that a client cannot evade the rate limit by disconnecting. The fetch has a timeout.
        let cache = Arc::clone(self);
        let task = tokio::spawn(async move {
            let started = Instant::now();
            let outcome = fetch.await.map(Arc::new);
            if let Ok(document) = &outcome {
                *cache.document.lock() = Some((started, Arc::clone(document)));
            }
            *last_attempt = Some(Attempt {
                started,
                ended: Instant::now(),
                outcome: outcome.clone(),
            });
            outcome
        });
        let interrupted = "The request to the identity provider was interrupted. Try again.";
        task.await
            .map_err(|_| OidcError::Unavailable(interrupted.to_owned()))?
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use futures_util::future::join_all;
    use tokio::time::advance;

    use super::*;

    /// Needs at least the version `wanted` from an issuer that serves the version `served`, or is down.
    async fn get(cache: &Arc<Cache<usize>>, wanted: usize, served: Option<usize>) -> Option<usize> {
        let suffices = |version: &usize| *version >= wanted;
        let document = cache
            .get(&suffices, Box::pin(ready(served.ok_or_else(busy))))
            .await;
        document.ok().map(|version| *version)
    }

    #[tokio::test(start_paused = true)]
    async fn document_expires() {
        let cache = Cache::new();
        assert_eq!(get(&cache, 0, Some(1)).await, Some(1));
        assert_eq!(get(&cache, 0, Some(2)).await, Some(1));
        advance(FRESH).await;
        assert_eq!(get(&cache, 0, Some(2)).await, Some(2));
    }

    #[tokio::test(start_paused = true)]
    async fn outage_is_bridged_for_a_limited_time() {
        let cache = Cache::new();
        assert_eq!(get(&cache, 0, Some(1)).await, Some(1));
        advance(FRESH).await;
        assert_eq!(get(&cache, 0, None).await, Some(1));
        advance(MAX_AGE).await;
        assert_eq!(get(&cache, 0, None).await, None);
        assert_eq!(get(&cache, 0, Some(2)).await, None);
        advance(BACKOFF).await;
        assert_eq!(get(&cache, 0, Some(2)).await, Some(2));
    }

    #[tokio::test(start_paused = true)]
    async fn misses_share_one_delayed_fetch() {
        let cache = Cache::new();
        let start = Instant::now();
        assert_eq!(get(&cache, 0, Some(1)).await, Some(1));
        let misses = (2..10).map(|served| get(&cache, usize::MAX, Some(served)));
        assert_eq!(join_all(misses).await, [Some(2); 8]);
        assert!(start.elapsed() >= MIN_INTERVAL);
    }
}
