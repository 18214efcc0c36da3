//! The S3 front end: turns requests into typed calls on the node, and their results into responses.
//!
//! [`s3::S3Service`] serves any [`port::ObjectGateway`], which the node implements. Authorization, storage, listeners and
//! TLS belong elsewhere. The clock decides nothing here except whether a signature has expired.
//!
//! ```text
//!  hyper ──▶ s3::S3Service ──▶ s3::route (one parse) ──▶ s3::auth ──▶ s3::ops ──▶ port::ObjectGateway
//!                                                           │            ▲
//!                                                           └▶ s3::body ─┘ verified while it streams
//! ```

#![cfg_attr(
    test,
    allow(clippy::disallowed_methods, reason = "tests may read the machine's clocks")
)]

pub mod documents;
pub mod port;
pub mod s3;

mod code;
mod context;
mod time;
