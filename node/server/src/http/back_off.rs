//! Backoff for the accept loop after accept errors.

use std::io;
use std::time::Duration;

use raft_time::ExponentialBackoff;
use tokio::time::Instant;

/// Initial and maximum backoff after running out of file descriptors or memory. Retrying immediately would take CPU
/// time from the tasks that could free them.
const BACKOFF: ExponentialBackoff =
    ExponentialBackoff::new(Duration::from_millis(10), Duration::from_secs(1));

/// Increasing backoff after system errors.
#[derive(Default)]
pub(crate) struct BackOff {
    wait: Duration,
    /// The end of the current backoff, if any.
    pub(crate) until: Option<Instant>,
}

impl BackOff {
    /// Starts the next backoff.
    pub(crate) fn begin(&mut self) {
        self.wait = BACKOFF.after(self.wait);
        self.until = Some(Instant::now() + self.wait);
    }
}

/// Whether the failure concerns a connection that was gone before it was accepted.
pub(crate) fn is_connection_error(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ConnectionAborted
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::ConnectionRefused
            | io::ErrorKind::Interrupted
            | io::ErrorKind::WouldBlock
    )
}
