//! An S3 provider for tests and benchmarks: unmodified `s3s-fs` on a local port.
//!
//! Contains the listener and the hooks with which a test observes, delays or falsifies requests. It must not
//! contain anything that makes the server behave better than it really does.

mod front;
mod provider;

pub use front::{Front, RequestHead, ResponseHead, Treatment, operation};
pub use provider::Provider;

/// The one bucket.
pub const BUCKET: &str = "store";
/// The key that may use it.
pub const ACCESS_KEY: &str = "PROVIDERPROVIDER";
/// Its secret.
pub const SECRET_KEY: &str = "a-secret-of-the-provider-0123456789";
/// A region to sign for.
pub const REGION: &str = "us-east-1";
