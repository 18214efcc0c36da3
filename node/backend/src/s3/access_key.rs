//! Credentials for signing requests.

use std::fmt;
use std::sync::Arc;

use aws_credential_types::provider::{self, future};
use aws_sdk_s3::config::{Credentials, ProvideCredentials};

use super::chain::{LazyChain, Refreshing};

/// An access key and its secret. The secret is never printed, and is zeroized when the last clone is dropped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AccessKey(Credentials);

impl AccessKey {
    /// Creates an access key from its id and secret.
    pub fn new(id: &str, secret: &str) -> Self {
        Self(Credentials::new(id, secret, None, None, "configuration"))
    }

    /// Creates a temporary key, which is valid only with its session token.
    pub fn with_session_token(id: &str, secret: &str, token: &str) -> Self {
        Self(Credentials::new(
            id,
            secret,
            Some(token.to_owned()),
            None,
            "configuration",
        ))
    }
}

/// Supplies the access key for each request, so that the key can be rotated while the backend is in use.
#[derive(Clone)]
pub struct KeySource(Source);

#[derive(Clone)]
enum Source {
    Configured(Arc<dyn Fn() -> AccessKey + Send + Sync>),
    Chain(Arc<Refreshing<LazyChain>>),
}

impl KeySource {
    /// Signs with the key returned by `current`, which must not block.
    pub fn new(current: impl Fn() -> AccessKey + Send + Sync + 'static) -> Self {
        Self(Source::Configured(Arc::new(current)))
    }

    /// Uses the AWS credential chain: environment, profile, web identity, container role and instance role.
    pub fn default_chain(region: &str) -> Self {
        Self(Source::Chain(Arc::new(Refreshing::new(LazyChain::new(region)))))
    }

    pub(super) async fn credentials(&self) -> provider::Result {
        match &self.0 {
            Source::Configured(current) => Ok(current().0),
            Source::Chain(chain) => Box::pin(chain.get(raft_time::wall())).await,
        }
    }
}

impl From<AccessKey> for KeySource {
    fn from(key: AccessKey) -> Self {
        Self::new(move || key.clone())
    }
}

impl ProvideCredentials for KeySource {
    fn provide_credentials<'a>(&'a self) -> future::ProvideCredentials<'a>
    where
        Self: 'a,
    {
        future::ProvideCredentials::new(self.credentials())
    }
}

impl fmt::Debug for KeySource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KeySource(..)")
    }
}
