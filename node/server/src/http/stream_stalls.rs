//! Ends the HTTP/2 streams whose client has stopped reading.
//!
//! Over HTTP/1.1, such a client blocks the socket, which then times out. Over HTTP/2 it can withhold the flow-control
//! window of one stream, and go on with the others. hyper polls each response in a task of its own, and resets the
//! stream if that task ends early.

use std::cell::Cell;
use std::time::Duration;

use tokio::time::{Instant, sleep};

tokio::task_local! {
    /// When this task's response passed its latest chunk on, unless the next one was requested since.
    static WAITING_SINCE: Cell<Option<Instant>>;
}

/// Records that a chunk was passed to the connection, which polls for the next once the client reads.
pub(super) fn chunk_sent() {
    // HTTP/1.1 has no such task.
    let _ = WAITING_SINCE.try_with(|since| since.set(Some(Instant::now())));
}

/// The most bytes to pass on at once. Over HTTP/2 only whole chunks count as progress, so a slow client needs small ones.
pub(super) fn largest_chunk() -> usize {
    WAITING_SINCE.try_with(|_| 16 << 10).unwrap_or(usize::MAX)
}

pub(super) fn chunk_polled() {
    let _ = WAITING_SINCE.try_with(Cell::take);
}

#[derive(Clone, Copy)]
pub(super) struct StreamExecutor {
    pub(super) write_timeout: Duration,
}

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for StreamExecutor {
    fn execute(&self, stream: F) {
        let stalled = until_stalled(self.write_timeout);
        tokio::spawn(WAITING_SINCE.scope(Cell::new(None), async move {
            tokio::select! {
                biased;
                () = stream => {}
                () = stalled => tracing::debug!("client read none of a response within server.write_timeout"),
            }
        }));
    }
}

async fn until_stalled(limit: Duration) {
    let mut waited = Duration::ZERO;
    while waited < limit {
        sleep(limit.saturating_sub(waited)).await;
        waited = WAITING_SINCE
            .with(Cell::get)
            .map_or(Duration::ZERO, |since| since.elapsed());
    }
}
