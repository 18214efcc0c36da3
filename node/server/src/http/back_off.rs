//! Backoff for the accept loop after accept errors.

use std::io;
use std::time::Duration;

use tokio::time::Instant;

/// First and longest wait after the system had no descriptor or memory for a connection. Trying on
/// without a wait would take the processor from those who could free one.
const FIRST_BACK_OFF: Duration = Duration::from_millis(10);
const LONGEST_BACK_OFF: Duration = Duration::from_secs(1);

/// Waits after failures of the system, each longer than the one before.
#[derive(Default)]
pub(crate) struct BackOff {
    wait: Duration,
    /// When the wait is over, while there is one.
    pub(crate) until: Option<Instant>,
}

impl BackOff {
    /// Begins a wait.
    pub(crate) fn begin(&mut self) {
        self.wait = (self.wait * 2).clamp(FIRST_BACK_OFF, LONGEST_BACK_OFF);
        self.until = Some(Instant::now() + self.wait);
    }
}

/// Whether the failure concerns a connection that was gone before it was accepted.
pub(crate) fn is_of_one_connection(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ConnectionAborted
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::ConnectionRefused
            | io::ErrorKind::Interrupted
            | io::ErrorKind::WouldBlock
    )
}
