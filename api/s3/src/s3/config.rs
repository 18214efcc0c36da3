//! Configuration and limits of the S3 front end.

use std::fmt;
use std::time::Duration;

use http::uri::Scheme;

use super::auth::AuthConfig;
use super::token::TokenKey;

/// The settings of an [`S3Service`](super::S3Service). The node reads files; this crate does not.
#[derive(Clone)]
pub struct S3Config {
    /// Hosts below this domain name buckets (`bucket.domain`); path style works always.
    pub domain: Option<String>,
    /// The region that requests must be signed for; any when there is none.
    pub region: Option<String>,
    /// How clients reach this listener; used in response URLs if a request has no `Connection` extension.
    pub scheme: Scheme,
    /// Names this node in `x-amz-id-2`.
    pub host_id: String,
    /// Authenticates the tokens of listings.
    pub token_key: TokenKey,
    /// Whether every stored byte is encrypted by the cluster, which lets clients ask for that.
    pub encryption: ServerSideEncryption,
    /// Time and memory limits.
    pub limits: Limits,
    /// The accepted signature versions.
    pub options: S3Options,
}

/// The signature versions that a front end accepts besides version 4.
#[derive(Debug, Clone)]
pub struct S3Options {
    /// Whether URLs presigned with Signature Version 2 are served.
    pub presigned_v2: bool,
    /// Whether Signature Version 2 is accepted in the `Authorization` header.
    pub header_v2: bool,
}

impl Default for S3Options {
    fn default() -> Self {
        Self {
            presigned_v2: true,
            header_v2: false,
        }
    }
}

/// Whether the cluster encrypts what it stores.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ServerSideEncryption {
    /// Everything: `x-amz-server-side-encryption: AES256` is granted.
    Always,
    /// Not everything: it is refused.
    NotAlways,
}

/// Time and memory limits.
#[derive(Debug, Clone)]
pub struct Limits {
    /// Maximum size of one PUT or part, in bytes.
    pub max_put: u64,
    /// Bytes of XML documents that all requests together may hold in memory; those of 64 KiB and less
    /// do not count.
    pub document_memory: usize,
    /// How long a completion or copy may run before its response starts with keep-alive white space, and the interval
    /// at which more is sent. Clients time out after 60 seconds.
    pub keep_alive: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            // The limit of S3: 10,000 parts of it make an object of 48.8 TiB.
            max_put: 5 << 30,
            // Sixteen of the largest documents at once.
            document_memory: 64 << 20,
            keep_alive: Duration::from_secs(5),
        }
    }
}

impl S3Config {
    /// The region shown to clients.
    pub(crate) fn region(&self) -> &str {
        self.region.as_deref().unwrap_or("us-east-1")
    }

    /// The settings for signature verification.
    pub(crate) fn auth(&self) -> AuthConfig {
        AuthConfig {
            region: self.region.as_deref().map(Box::from),
        }
    }
}

impl fmt::Debug for S3Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("S3Config")
            .field("domain", &self.domain)
            .field("region", &self.region)
            .field("scheme", &self.scheme)
            .field("host_id", &self.host_id)
            .field("encryption", &self.encryption)
            .field("limits", &self.limits)
            .finish_non_exhaustive()
    }
}
