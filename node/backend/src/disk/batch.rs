//! Batches: several small calls to one disk in one HTTP exchange, which costs more than such a call itself.
//!
//! A batch is only a transport. Each call passes the caller's decorators and the disk's checks, and gets its own result.
//! The disk's node runs the calls concurrently, so puts share a sync, and sends each result as soon as it has it, so a
//! read that hangs holds back no other.

mod queue;
mod record;
mod serve;
#[cfg(test)]
mod tests;

pub(super) use queue::Batcher;
pub use serve::batches_served;
pub(super) use serve::serve;

/// The longest put or get in a batch.
pub const MAX_BATCHED_BYTES: u64 = 8 << 10;

/// Limits a batch to 512 KiB of data.
const MAX_CALLS: usize = 64;

/// Marks a request as a batch.
pub(super) const HEADER: &str = "x-batch";

tokio::task_local! {
    static BATCHING: bool;
}

/// If `is_enabled`, the small calls of `work` to other nodes' disks travel in batches. A call can wait in a queue for
/// that, so this suits only background work.
pub fn with_batching<F: Future>(is_enabled: bool, work: F) -> impl Future<Output = F::Output> {
    BATCHING.scope(is_enabled, work)
}
