//! The external interfaces of a node.
//!
//! This crate turns client requests into typed calls on the node, and their results into responses. It holds the S3
//! front end ([`s3`]), the admin API ([`admin`]) and the traits through which both call the node ([`port`]).
//!
//! Authorization, name ownership, storage, metadata, listeners, TLS and configuration files belong elsewhere. The clock
//! decides nothing here except whether a signature has expired.
//!
//! Entry points: [`s3::S3Service`] serves S3 requests for any [`port::ObjectGateway`], and [`admin::serve`] serves
//! admin calls for any [`port::admin::AdminGateway`]. The node implements both traits.
//!
//! ```text
//!  hyper ──▶ s3::S3Service ──▶ s3::route (one parse) ──▶ s3::auth ──▶ s3::ops ──▶ port::ObjectGateway
//!                                                           │            ▲
//!                                                           └▶ s3::body ─┘ verified while it streams
//! ```

pub mod admin;
pub mod documents;
pub mod port;
pub mod s3;

mod code;
mod context;
mod time;
