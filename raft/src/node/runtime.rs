//! A dedicated runtime for Raft tasks, so that streaming request bodies cannot starve heartbeats.

use std::sync::mpsc;
use std::time::Duration;

use raft_time::host::{self, Runtime};
use tokio::runtime::{Builder, Handle};

use crate::error::Error;

/// How long dropping a node waits for its tasks, which stop at their next await.
const CUT_OFF_LIMIT: Duration = Duration::from_secs(5);

/// A runtime that can be dropped in async code. Dropping it cancels its tasks and waits for them, because RocksDB
/// aborts a process that exits while its threads are running.
pub(super) struct RaftRuntime(Option<Runtime>);

impl RaftRuntime {
    /// Starts its threads, at least one.
    pub(super) fn start(worker_threads: usize) -> Result<(Self, Handle), Error> {
        let mut builder = Builder::new_multi_thread();
        builder.worker_threads(worker_threads.max(1)).thread_name("raft");
        let runtime = Runtime::build(builder.enable_all()).map_err(|source| Error::Start {
            what: "the Raft runtime",
            source,
        })?;
        let handle = runtime.handle().clone();
        Ok((Self(Some(runtime)), handle))
    }

    /// Takes the runtime for a graceful shutdown.
    pub(super) fn take(&mut self) -> Option<Runtime> {
        self.0.take()
    }
}

impl Drop for RaftRuntime {
    fn drop(&mut self) {
        let Some(runtime) = self.0.take() else { return };
        if host::simulator().is_some() {
            return drop(runtime);
        }
        // Tokio does not allow a blocking shutdown in async code, so use another thread.
        let (ended, wait) = mpsc::channel();
        let ending = std::thread::Builder::new().spawn(move || {
            runtime.shutdown_timeout(CUT_OFF_LIMIT);
            // The caller may have stopped waiting.
            let _ = ended.send(());
        });
        if ending.is_ok() {
            // Ignore a timeout.
            let _ = wait.recv_timeout(CUT_OFF_LIMIT);
        }
    }
}
