//! The AWS credential chain, cached and refreshed before its credentials expire.

use std::time::{Duration, SystemTime};

use aws_config::default_provider::credentials::DefaultCredentialsChain;
use aws_config::provider_config::ProviderConfig;
use aws_credential_types::provider::error::CredentialsError;
use aws_credential_types::provider::{Result, future};
use aws_sdk_s3::config::{Credentials, ProvideCredentials, Region};
use aws_smithy_runtime_api::client::http::{SharedHttpConnector, http_client_fn};
use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, OnceCell};
use tokio::time::timeout;

use super::connector::{Connector, system_roots};
use crate::https::Trust;

/// Credentials are refreshed this long before they expire, and at this interval if they never do.
const MARGIN: Duration = Duration::from_secs(5 * 60);
/// Minimum time between two refreshes while the cached credentials are valid.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
const LOAD_TIMEOUT: Duration = Duration::from_secs(10);

/// Builds the chain at first use, because that needs a runtime.
#[derive(Debug)]
pub(super) struct LazyChain {
    region: Region,
    chain: OnceCell<DefaultCredentialsChain>,
}

impl LazyChain {
    pub(super) fn new(region: &str) -> Self {
        Self {
            region: Region::new(region.to_owned()),
            chain: OnceCell::new(),
        }
    }

    async fn build(&self) -> std::result::Result<DefaultCredentialsChain, CredentialsError> {
        // Container and instance roles need no TLS.
        let roots = system_roots().await.unwrap_or_else(|_| Trust::empty().into());
        let connector =
            Connector::new(None, roots, LOAD_TIMEOUT).map_err(CredentialsError::provider_error)?;
        let connector = SharedHttpConnector::new(connector);
        let config =
            ProviderConfig::default().with_http_client(http_client_fn(move |_, _| connector.clone()));
        let builder = DefaultCredentialsChain::builder().configure(config);
        Ok(builder.region(self.region.clone()).build().await)
    }
}

impl ProvideCredentials for LazyChain {
    fn provide_credentials<'a>(&'a self) -> future::ProvideCredentials<'a>
    where
        Self: 'a,
    {
        future::ProvideCredentials::new(async {
            let chain = self.chain.get_or_try_init(|| self.build()).await?;
            chain.provide_credentials().await
        })
    }
}

/// Caches a provider's credentials. One request refreshes them while the others go on with the old ones.
#[derive(Debug)]
pub(super) struct Refreshing<P> {
    provider: P,
    /// The credentials, and when to refresh them.
    cached: Mutex<Option<(Credentials, SystemTime)>>,
    loading: AsyncMutex<()>,
}

impl<P: ProvideCredentials> Refreshing<P> {
    pub(super) fn new(provider: P) -> Self {
        Self {
            provider,
            cached: Mutex::default(),
            loading: AsyncMutex::default(),
        }
    }

    pub(super) async fn get(&self, now: SystemTime) -> Result {
        if let Some((credentials, is_due)) = self.valid(now) {
            if !is_due {
                return Ok(credentials);
            }
            return self.load(now).await.or_else(|error| {
                let error = &error as &dyn std::error::Error;
                tracing::warn!(error, "failed to refresh AWS credentials; using the current ones");
                Ok(credentials)
            });
        }
        let _loading = self.loading.lock().await;
        match self.valid(now) {
            Some((credentials, _)) => Ok(credentials),
            None => self.load(now).await,
        }
    }

    /// The cached credentials unless they have expired, and whether this caller should refresh them.
    fn valid(&self, now: SystemTime) -> Option<(Credentials, bool)> {
        let mut cached = self.cached.lock();
        let (credentials, refresh_at) = cached.as_mut()?;
        if credentials.expiry().is_some_and(|expiry| expiry <= now) {
            return None;
        }
        let is_due = *refresh_at <= now;
        if is_due {
            *refresh_at = now + RETRY_INTERVAL;
        }
        Some((credentials.clone(), is_due))
    }

    async fn load(&self, now: SystemTime) -> Result {
        let loaded = timeout(LOAD_TIMEOUT, self.provider.provide_credentials()).await;
        let credentials = loaded.map_err(|_| CredentialsError::provider_timed_out(LOAD_TIMEOUT))??;
        let due = credentials
            .expiry()
            .map_or(now + MARGIN, |expiry| expiry - MARGIN);
        *self.cached.lock() = Some((credentials.clone(), due.max(now + RETRY_INTERVAL)));
        Ok(credentials)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};
    use std::time::UNIX_EPOCH;

    use aws_credential_types::credential_fn::provide_credentials_fn;

    use super::*;

    #[tokio::test]
    async fn credentials_are_refreshed_early_and_outlive_a_failed_refresh() {
        static LOADS: AtomicU64 = AtomicU64::new(0);
        fn minute(n: u64) -> SystemTime {
            UNIX_EPOCH + Duration::from_secs(60 * n)
        }
        let cache = Refreshing::new(provide_credentials_fn(|| async {
            match LOADS.fetch_add(1, Ordering::Relaxed) + 1 {
                n @ 1..=2 => Ok(Credentials::new(
                    n.to_string(),
                    "secret",
                    None,
                    Some(minute(60 * n)),
                    "test",
                )),
                _ => Err(CredentialsError::provider_error("down")),
            }
        }));
        for (now, key) in [(0, "1"), (54, "1"), (56, "2"), (119, "2")] {
            assert_eq!(cache.get(minute(now)).await.unwrap().access_key_id(), key);
        }
        assert_eq!(LOADS.load(Ordering::Relaxed), 3);
        cache.get(minute(120)).await.unwrap_err();
    }
}
