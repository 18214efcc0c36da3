//! S3 providers for tests and benchmarks, on the loopback interface.
//!
//! | Type | Purpose |
//! |---|---|
//! | [`Provider`] | a listener in this process that serves unmodified `s3s-fs` or forwards to another server |
//! | [`Front`] | hooks with which a test observes, delays or falsifies the requests of a `Provider` |
//! | [`Double`] | a `Front` that imitates a hosted provider's [`Dialect`], injects a [`Fault`] and meters requests |
//! | [`RealServer`] | MinIO, Garage or SeaweedFS as a child process |
//!
//! Nothing here may make a server behave better than it really does.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a harness fails by panicking"
)]

mod dialect;
mod double;
mod fault;
mod front;
mod idle;
mod meter;
pub mod programs;
mod provider;
mod real_server;

pub use dialect::Dialect;
pub use double::Double;
pub use fault::Fault;
pub use front::{Front, RequestHead, ResponseHead, Treatment, operation};
pub use meter::{Meter, Usage};
pub use provider::Provider;
pub use real_server::{RealServer, ServerKind};

/// The one bucket.
pub const BUCKET: &str = "store";
/// The key that may use it.
pub const ACCESS_KEY: &str = "PROVIDERPROVIDER";
/// Its secret.
pub const SECRET_KEY: &str = "a-secret-of-the-provider-0123456789";
/// A region to sign for.
pub const REGION: &str = "us-east-1";
