//! An in-process node for white-box tests: a real single-node cluster in its own directory, in-memory backends, use
//! cases called directly, and jobs run step by step.
//!
//! [`World`] is wired like `node::assembly`. Faults are scripted: for backends with [`node_backend::fault`], for
//! commands with [`Wire`], and for bodies with [`TestBody`]. Tests wait for scripted events, never for time to pass.
//!
//! Every test ends with [`World::finish`], which checks that the backends hold exactly the data that the metadata
//! references, and that all state invariants hold.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "test helpers fail by panicking"
)]
#![cfg_attr(
    not(test),
    allow(dead_code, unused_imports, reason = "other crates' tests use only a part")
)]

mod body;
#[cfg(test)]
pub(crate) mod counters;
mod findings;
mod levels;
#[cfg(test)]
pub(crate) mod log;
#[cfg(test)]
mod matrix;
mod oracle;
mod outages;
mod requests;
mod targets;
mod vault;
mod wire;
mod world;

pub(crate) use body::Feeder;
pub use body::TestBody;
pub(crate) use requests::key_of;
pub use requests::{collect, conditions};
pub use vault::FakeVault;
pub use wire::Fate;
pub(crate) use wire::Wire;
pub(crate) use world::{CHUNK, TestBackend, caller_named};
pub use world::{Options, World, bodies, open as open_store};

use std::future::Future;
use std::task::Poll;
use std::time::Duration;

/// How long a test waits for what must happen.
const DEADLINE: Duration = Duration::from_secs(30);

/// Waits until `holds`; fails with what it said last.
pub async fn until<F: Future<Output = Result<(), String>>>(what: &str, holds: impl FnMut() -> F) {
    cluster_tests_kit::wait::until_every(what, DEADLINE, Duration::from_millis(2), holds).await;
}

/// Polls a future so many times, each time when it was woken, and drops it where it waits then. Its
/// output, if it has ended before.
pub(crate) async fn poll_times<F: Future>(future: F, times: usize) -> Option<F::Output> {
    if times == 0 {
        return None;
    }
    let mut future = Box::pin(future);
    let mut polled = 0;
    std::future::poll_fn(move |cx| {
        polled += 1;
        match future.as_mut().poll(cx) {
            Poll::Ready(output) => Poll::Ready(Some(output)),
            Poll::Pending if polled >= times => Poll::Ready(None),
            Poll::Pending => Poll::Pending,
        }
    })
    .await
}

/// Pseudo-random bytes, the same for the same seed.
pub fn bytes(seed: u64, length: usize) -> bytes::Bytes {
    cluster_tests_kit::data::random_bytes(seed, length).into()
}

/// Whether a request got a 507 whose message names `limit`.
#[cfg(test)]
pub(crate) fn hit_limit<T>(result: &Result<T, api_s3::port::Error>, limit: &str) -> bool {
    let Err(api_s3::port::Error::Refused(refusal)) = result else {
        return false;
    };
    refusal.code == api_s3::s3::ErrorCode::QuotaExceeded && refusal.message.contains(limit)
}
