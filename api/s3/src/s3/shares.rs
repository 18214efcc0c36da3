//! Admits long bodies to their user's share of the connections, and reports an exhausted share.

use std::time::Duration;

use http::request::Parts;
use raft_trace::requester::{Exhausted, Requester};

use super::code::ErrorCode;
use super::error::S3Error;

/// The longest length that the headers declare for the request's body.
pub(super) fn declared_length(parts: &Parts) -> u64 {
    let length = |name: &str| -> Option<u64> { parts.headers.get(name)?.to_str().ok()?.parse().ok() };
    length("content-length")
        .max(length("x-amz-decoded-content-length"))
        .unwrap_or(0)
}

pub(super) fn admit(requester: &Requester, length: u64) -> Result<(), S3Error> {
    if requester.admit_body(length) {
        Ok(())
    } else {
        Err(slow_down(requester.refusal().unwrap_or(Exhausted::Connections)))
    }
}

pub(super) fn slow_down(resource: Exhausted) -> S3Error {
    let message = match resource {
        Exhausted::Connections => {
            "Long transfers hold this user's share of the node's connections. Run fewer at once, or raise \
             server.max_connections."
        }
        Exhausted::RequestSlots => {
            "Long transfers hold this user's share of the node's requests in flight. Run fewer at once, or raise \
             server.max_concurrent_requests (max_concurrent_reads or max_concurrent_writes, if set)."
        }
        Exhausted::SignedChunks => {
            "Uploads hold this user's share of the node's memory for signed chunks. Run fewer at once, or send \
             chunks of 64 KiB."
        }
    };
    S3Error::with_message(ErrorCode::SlowDown, message)
        .retry_after(Duration::from_secs(1))
        .close()
}
