//! Fatal errors: the only path by which this crate terminates the process.
//!
//! Some failures are unrecoverable. After a failed `fsync` it is unknown which writes reached the disk (a second
//! `fsync` may report success for pages that the kernel has dropped), and a stopped Raft core never restarts. A
//! process that kept running would serve stale reads and accept writes that are never applied. So it exits, and the
//! supervisor (systemd, Nomad, Kubernetes) restarts it from the data on disk.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

/// The messages that RocksDB returns, instead of the OS error, for a WAL on which another thread has just failed
/// (`file/writable_file_writer.h`, `db/log_writer.cc`).
const ECHOES: [&str; 2] = ["Writer has previous error", "Seen error. Skip writing buffer"];
/// How long an echo waits for the thread that has the error itself. That one needs nothing but a processor.
const ECHO_WAIT: Duration = Duration::from_secs(5);

/// Why the process cannot go on.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FatalCause {
    /// Writing to the log database failed.
    #[error("writing to the Raft log failed: {0}")]
    LogWrite(String),
    /// Flushing the log's write-ahead log to the disk failed. It must not be tried again.
    #[error("fsync of the Raft log failed: {0}")]
    LogSync(String),
    /// A log record that should exist is missing or unreadable.
    #[error("reading the Raft log failed: {0}")]
    LogRead(String),
    /// The state machine could not apply a committed entry.
    #[error("applying the log failed: {0}")]
    Apply(String),
    /// A snapshot could not be built or installed.
    #[error("snapshot operation failed: {0}")]
    Snapshot(String),
    /// The cluster has taken this node out.
    #[error(
        "this node was removed from the cluster; to rejoin, use `holdfast admin cluster nodes invite`, or empty its data \
         directory and give it a new token"
    )]
    Removed,
    /// The Raft core stopped unexpectedly.
    #[error("the Raft core has stopped: {0}")]
    CoreStopped(String),
    /// The node's metadata cannot be trusted. [`Store::open_or_heal`](crate::Store::open_or_heal) deals with it.
    #[error("this node restarts, because {0}")]
    Restart(String),
}

impl FatalCause {
    /// Whether this cause only reports another thread's failure.
    fn is_echo(&self) -> bool {
        let text = self.to_string();
        ECHOES.iter().any(|echo| text.contains(echo))
    }
}

/// Shared handle to the process's way out.
///
/// Only the first cause counts: later ones are consequences and are only logged.
#[derive(Clone)]
pub struct Fatal {
    inner: Arc<Inner>,
}

struct Inner {
    triggered: Mutex<bool>,
    /// Told when `triggered` is set.
    reported: Condvar,
    action: Box<dyn Fn(&FatalCause) + Send + Sync>,
}

impl Fatal {
    /// Ends the process at once, without running destructors: RocksDB's threads may be in the
    /// middle of a write, and everything that was acknowledged is already on the disk.
    #[must_use]
    pub fn abort() -> Self {
        Self::with(|_| std::process::abort())
    }

    /// Calls `action` instead, exactly once. For processes with their own way to stop, and tests.
    pub fn with(action: impl Fn(&FatalCause) + Send + Sync + 'static) -> Self {
        Self {
            inner: Arc::new(Inner {
                triggered: Mutex::new(false),
                reported: Condvar::new(),
                action: Box::new(action),
            }),
        }
    }

    /// Reports `cause` and runs the action, unless another cause was first.
    ///
    /// A cause that only echoes the failure of another thread blocks until that thread has reported, for 5 s at most:
    /// the operator is to read "No space left on device", not "previous error".
    pub(crate) fn trigger(&self, cause: &FatalCause) {
        self.trigger_within(cause, ECHO_WAIT);
    }

    fn trigger_within(&self, cause: &FatalCause, echo_wait: Duration) {
        tracing::error!(%cause, "fatal error, terminating the process");
        let mut triggered = self.inner.triggered.lock();
        if cause.is_echo() {
            self.inner
                .reported
                .wait_while_for(&mut triggered, |triggered| !*triggered, echo_wait);
        }
        if std::mem::replace(&mut *triggered, true) {
            return;
        }
        drop(triggered);
        (self.inner.action)(cause);
        self.inner.reported.notify_all();
    }

    /// Whether a cause was reported.
    #[must_use]
    pub(crate) fn is_triggered(&self) -> bool {
        *self.inner.triggered.lock()
    }
}

impl Default for Fatal {
    fn default() -> Self {
        Self::abort()
    }
}

impl fmt::Debug for Fatal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Fatal")
            .field("triggered", &self.is_triggered())
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn only_the_first_cause_runs_the_action() {
        let calls = Arc::new(AtomicUsize::new(0));
        let seen = Arc::clone(&calls);
        let fatal = Fatal::with(move |cause| {
            assert_eq!(cause, &FatalCause::LogSync("EIO".into()));
            seen.fetch_add(1, Ordering::Relaxed);
        });
        assert!(!fatal.is_triggered());
        fatal.trigger(&FatalCause::LogSync("EIO".into()));
        fatal.trigger(&FatalCause::CoreStopped("storage".into()));
        assert!(fatal.is_triggered());
        assert_eq!(calls.load(Ordering::Relaxed), 1);
    }

    fn echo() -> FatalCause {
        FatalCause::LogSync("IO error: Writer has previous error.".into())
    }

    #[test]
    fn an_echo_that_comes_first_leaves_the_last_words_to_the_failure_itself() {
        let (causes, cause) = mpsc::channel();
        let fatal = Fatal::with(move |cause| causes.send(cause.clone()).unwrap());
        let full = FatalCause::LogWrite("No space left on device".into());
        std::thread::scope(|scope| {
            let echoing = scope.spawn(|| fatal.trigger_within(&echo(), Duration::from_hours(1)));
            // Wakes somebody only once the echo waits, which then waits again.
            while !fatal.inner.reported.notify_one() && !echoing.is_finished() {
                std::thread::yield_now();
            }
            fatal.trigger(&full);
        });
        assert_eq!(cause.try_iter().collect::<Vec<_>>(), [full]);
    }

    #[test]
    fn an_echo_of_a_failure_that_nobody_reports_ends_the_process_too() {
        let (causes, cause) = mpsc::channel();
        let fatal = Fatal::with(move |cause| causes.send(cause.clone()).unwrap());
        fatal.trigger_within(&echo(), Duration::ZERO);
        assert_eq!(cause.try_recv(), Ok(echo()));
    }
}
