//! The messages of `proto/peer.proto` and their conversion to and from openraft types.
//!
//! The `generated` test writes the generated code. Incoming messages are validated here before use: a missing or
//! inconsistent field is an error and is never replaced by a default.

mod convert;

#[rustfmt::skip]
#[allow(
    clippy::all,
    missing_docs,
    unreachable_pub,
    dead_code,
    rustdoc::all,
    reason = "written by a generator"
)]
mod generated {
    include!("holdfast.peer.v1.rs");
}

pub(crate) use convert::vote;
pub(crate) use generated::*;

/// A message that no peer of this protocol sends.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("malformed message: {0}")]
pub(crate) struct Malformed(pub(crate) &'static str);

/// The longest message, in either direction. Append requests are bounded by the log reader, snapshot
/// pieces and proposals by their senders, all far below.
pub(crate) const MESSAGE_BYTES: usize = 16 << 20;
