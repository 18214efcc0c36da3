//! Runs a put in a background task that continues if the caller stops waiting.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures_util::FutureExt;
use node_backend::BackendKey;
use node_backend::limit::QueueFlag;
use node_backend::meter::charged_as_caller;
use node_backend::request_clock::RequestClock;
use raft_trace::Instrument;
use raft_types::BlobAttempt;
use tokio::task::JoinHandle;

use super::destination::{FailedReplica, UnsentAttempt, VerifiedReplica};
use super::loan::WriteMemory;
use crate::replicas::attached::AttachedBackend;

/// The result of a put. `None` if the task panicked, which the panic hook logs, or the process is shutting down.
pub(crate) type PutResult = Option<Result<VerifiedReplica, FailedReplica>>;

/// The task of one put. It holds the attempt's ticket, so an abandoned put continues until the backend responds or
/// times out, and only then is the attempt discarded. If it were discarded earlier, its data could arrive after the
/// deletion and leak.
#[derive(Debug)]
pub(super) struct PutTask {
    pub(super) attempt: BlobAttempt,
    pub(super) backend: Arc<AttachedBackend>,
    pub(super) key: BackendKey,
    /// Set for a small put from memory, which may be hedged.
    pub(super) clock: Option<RequestClock>,
    queued: QueueFlag,
    task: JoinHandle<Result<VerifiedReplica, FailedReplica>>,
}

impl PutTask {
    /// Spawns the put. The task holds `memory`, the body's memory grant, until the put finishes.
    pub(super) fn start<F>(
        destination: UnsentAttempt,
        memory: Arc<WriteMemory>,
        put: impl FnOnce(UnsentAttempt) -> F,
    ) -> Self
    where
        F: Future<Output = Result<VerifiedReplica, FailedReplica>> + Send + 'static,
    {
        let attempt = destination.attempt.clone();
        let key = destination.key.clone();
        let backend = Arc::clone(&destination.backend);
        let queued = QueueFlag::default();
        let put = charged_as_caller(queued.scope(put(destination))).instrument(raft_trace::current());
        let task = tokio::spawn(async move {
            let _memory = memory;
            put.await
        });
        Self {
            attempt,
            backend,
            key,
            clock: None,
            queued,
            task,
        }
    }

    /// Like [`start`](Self::start), and times the put for hedging.
    pub(super) fn start_timed<F>(
        destination: UnsentAttempt,
        memory: Arc<WriteMemory>,
        put: impl FnOnce(UnsentAttempt) -> F,
    ) -> Self
    where
        F: Future<Output = Result<VerifiedReplica, FailedReplica>> + Send + 'static,
    {
        let clock = RequestClock::start();
        let timed = |destination: UnsentAttempt| {
            let backend = Arc::clone(&destination.backend);
            let clock = clock.clone();
            clock.scope(put(destination)).inspect(move |result| {
                if result.is_ok() {
                    backend.put_hedging.record(clock.elapsed());
                }
            })
        };
        let mut task = Self::start(destination, memory, timed);
        task.clock = Some(clock);
        task
    }

    /// Whether the put has had to wait in this node's queue.
    pub(super) fn has_queued(&self) -> bool {
        self.queued.is_set()
    }

    /// Counts a put that takes too long against its backend, unless this node's queue has delayed it.
    pub(super) fn note_overdue(&self) {
        if !self.has_queued() {
            self.backend.circuit.write_failed();
        }
    }
}

impl Future for PutTask {
    type Output = PutResult;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<PutResult> {
        let ended = ready!(Pin::new(&mut self.task).poll(cx)).ok();
        // Log here instead of in the task, so that the line carries the request id.
        if let Some(Err(failed)) = &ended
            && !failed.cause.is_over_budget()
            && !failed.cause.is_idle_close()
        {
            log_failure(failed);
        }
        Poll::Ready(ended)
    }
}

pub(super) fn log_failure(FailedReplica { cause, .. }: &FailedReplica) {
    tracing::warn!(
        backend = %cause.backend(),
        error = cause as &dyn std::error::Error,
        "failed to write a replica"
    );
}
