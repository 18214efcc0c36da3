//! Credentials for signing requests.

use std::fmt;
use std::sync::Arc;

use aws_credential_types::provider::future;
use aws_sdk_s3::config::{Credentials, ProvideCredentials};

/// An access key and its secret. The secret is never printed, and is zeroized when the last clone is dropped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AccessKey(Credentials);

impl AccessKey {
    /// Creates an access key from its id and secret.
    pub fn new(id: &str, secret: &str) -> Self {
        Self(Credentials::new(id, secret, None, None, "configuration"))
    }
}

/// Supplies the access key for each request, so that the key can be rotated while the backend is in use.
#[derive(Clone)]
pub struct KeySource(Arc<dyn Fn() -> AccessKey + Send + Sync>);

impl KeySource {
    /// Signs with the key returned by `current`, which must not block.
    pub fn new(current: impl Fn() -> AccessKey + Send + Sync + 'static) -> Self {
        Self(Arc::new(current))
    }

    pub(super) fn credentials(&self) -> Credentials {
        (self.0)().0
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
        future::ProvideCredentials::ready(Ok(self.credentials()))
    }
}

impl fmt::Debug for KeySource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KeySource(..)")
    }
}
