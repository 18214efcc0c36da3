//! A dedicated runtime for Raft tasks, so that streaming request bodies cannot starve heartbeats.

use std::sync::mpsc;
use std::time::Duration;

use tokio::runtime::{Builder, Handle, Runtime};

use crate::error::Error;

/// How long dropping a node waits for its tasks, which stop at their next await.
const CUT_OFF_LIMIT: Duration = Duration::from_secs(5);

/// A runtime that may be dropped anywhere. What runs on it is cut off then, as by a kill, and has ended when
/// the drop returns: a process that ends while RocksDB's threads still run is aborted by its library.
pub(super) struct RaftRuntime(Option<Runtime>);

impl RaftRuntime {
    /// Starts its threads, at least one.
    pub(super) fn start(worker_threads: usize) -> Result<(Self, Handle), Error> {
        let runtime = Builder::new_multi_thread()
            .worker_threads(worker_threads.max(1))
            .thread_name("raft")
            .enable_all()
            .build()
            .map_err(|source| Error::Start {
                what: "the Raft runtime",
                source,
            })?;
        let handle = runtime.handle().clone();
        Ok((Self(Some(runtime)), handle))
    }

    /// The runtime itself, to be ended in order.
    pub(super) fn take(&mut self) -> Option<Runtime> {
        self.0.take()
    }
}

impl Drop for RaftRuntime {
    fn drop(&mut self) {
        let Some(runtime) = self.0.take() else { return };
        // In a thread of its own: a runtime must not be ended in async code.
        let (ended, wait) = mpsc::channel();
        let ending = std::thread::Builder::new().spawn(move || {
            runtime.shutdown_timeout(CUT_OFF_LIMIT);
            // The caller may have stopped waiting.
            let _ = ended.send(());
        });
        if ending.is_ok() {
            // An error means that it took too long.
            let _ = wait.recv_timeout(CUT_OFF_LIMIT);
        }
    }
}
