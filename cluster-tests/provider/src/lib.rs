//! An S3 provider for tests and benchmarks: `s3s-fs`, as its authors wrote it, on a port of this machine.
//!
//! Lives here: the listener, and the seam at which a test watches, delays or falsifies requests. May not: anything
//! that makes the server behave better than it does.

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
