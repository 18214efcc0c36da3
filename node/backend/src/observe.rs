//! Metrics decorator: requests by operation and status, failures by kind, bytes and latency.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Instant;

use bytes::Bytes;
use futures_util::Stream;
use metrics::{Counter, Histogram};
use raft_time::Age as _;
use raft_trace::timings::{Cause, Timer, Timings};
use raft_trace::{Instrument, Span};
use raft_types::BackendName;

use crate::body::Body;
use crate::capabilities::Capabilities;
use crate::download::{ByteStream, Download};
use crate::error::{Class, Error, ErrorKind, Operation, Result};
use crate::findings::Findings;
use crate::key::{BackendKey, KeyPrefix};
use crate::listing::{ListRequest, Page, Target};
use crate::port::{Backend, GetOptions, Head, PutOptions, Reply, Stored};

/// The metric names. The caller supplies them, so that all metric names are declared in one place.
#[derive(Debug, Clone, Copy)]
pub struct MetricNames {
    /// Counter of finished requests; labels `backend`, `operation`, `status`.
    pub requests: &'static str,
    /// Counter of failed requests; labels `backend`, `operation`, `reason`, `class`.
    pub failures: &'static str,
    /// Histogram of response times in seconds (time to first byte for a get); labels `backend`, `operation`.
    pub seconds: &'static str,
    /// Counter of bytes of successful puts; label `backend`.
    pub bytes_stored: &'static str,
    /// Counter of bytes returned by gets; label `backend`.
    pub bytes_read: &'static str,
}

/// Measures the requests to `inner`.
///
/// The status of a request is `success`, `error`, or `cancelled` if it was dropped before it finished or met the close
/// of an idle connection. The reason of a failure is the [label](ErrorKind::label) of its error. A get finishes when
/// its body ends. Each failed key in a batch delete counts as a separate failed request, so that it appears in the
/// metrics.
#[derive(Debug)]
pub struct Observe<B> {
    inner: B,
    meters: Arc<Meters>,
}

/// Metric handles, registered lazily so that events that never occur create no series.
#[derive(Debug)]
struct Meters {
    names: MetricNames,
    backend: Arc<BackendName>,
    succeeded: [OnceLock<Counter>; OPERATIONS],
    seconds: [OnceLock<Histogram>; OPERATIONS],
    bytes_stored: OnceLock<Counter>,
    bytes_read: OnceLock<Counter>,
}

/// The number of operations.
const OPERATIONS: usize = Operation::ALL.len();

/// A request in flight.
struct Running {
    meters: Arc<Meters>,
    operation: Operation,
    finished: bool,
    span: Span,
    timer: Timer,
}

/// A get's body stream, instrumented to count its bytes and outcome.
struct Measured {
    stream: ByteStream,
    running: Running,
    remaining: u64,
}

impl<B: Backend> Observe<B> {
    /// Measures `inner` under these names.
    pub fn new(inner: B, names: MetricNames) -> Self {
        let meters = Arc::new(Meters {
            names,
            backend: Arc::clone(inner.name()),
            succeeded: Default::default(),
            seconds: Default::default(),
            bytes_stored: OnceLock::new(),
            bytes_read: OnceLock::new(),
        });
        Self { inner, meters }
    }

    /// The inner backend.
    pub fn inner(&self) -> &B {
        &self.inner
    }

    fn timer(&self) -> Timer {
        Timings::current().timer(|| Cause::Backend(self.meters.backend.to_string()))
    }

    /// Awaits the response and records its latency. The caller records the outcome.
    async fn timed<T>(
        &self,
        operation: Operation,
        timer: Timer,
        reply: Reply<'_, T>,
    ) -> (Running, Result<T>) {
        timer.set_running(true);
        let mut running = Running {
            meters: Arc::clone(&self.meters),
            operation,
            finished: false,
            timer,
            span: raft_trace::span!(
                "backend",
                otel.name = format!("backend.{}", operation.label()),
                otel.kind = "client",
                s3o.backend.name = self.meters.backend.as_str(),
            ),
        };
        let started = raft_time::monotonic();
        let answer = reply.instrument(running.span.clone()).await;
        running.timer.set_running(false);
        self.meters.took(operation, started);
        if answer.as_ref().is_err_and(Error::is_idle_close) {
            running.finished = true;
            self.meters.cancelled(operation);
        }
        (running, answer)
    }

    async fn whole<T>(&self, operation: Operation, reply: Reply<'_, T>) -> Result<T> {
        let (running, answer) = self.timed(operation, self.timer(), reply).await;
        running.finish(answer.as_ref().err().map(|error| error.kind()));
        answer
    }
}

impl Meters {
    fn count(&self, operation: Operation, failed: Option<&ErrorKind>) {
        let Some(kind) = failed else {
            let Some(succeeded) = self.succeeded.get(operation as usize) else {
                return;
            };
            return succeeded
                .get_or_init(|| self.requests(operation, "success"))
                .increment(1);
        };
        self.requests(operation, "error").increment(1);
        metrics::counter!(
            self.names.failures,
            "backend" => self.backend.to_string(),
            "operation" => operation.label(),
            "reason" => kind.label(),
            "class" => class_label(kind.class()),
        )
        .increment(1);
    }

    fn cancelled(&self, operation: Operation) {
        self.requests(operation, "cancelled").increment(1);
    }

    fn requests(&self, operation: Operation, status: &'static str) -> Counter {
        metrics::counter!(
            self.names.requests,
            "backend" => self.backend.to_string(),
            "operation" => operation.label(),
            "status" => status,
        )
    }

    fn took(&self, operation: Operation, started: Instant) {
        let Some(seconds) = self.seconds.get(operation as usize) else {
            return;
        };
        let histogram = seconds.get_or_init(|| {
            metrics::histogram!(
                self.names.seconds,
                "backend" => self.backend.to_string(),
                "operation" => operation.label(),
            )
        });
        histogram.record(started.age());
    }

    fn stored(&self, bytes: u64) {
        let register = || metrics::counter!(self.names.bytes_stored, "backend" => self.backend.to_string());
        self.bytes_stored.get_or_init(register).increment(bytes);
    }

    fn read(&self, bytes: u64) {
        let register = || metrics::counter!(self.names.bytes_read, "backend" => self.backend.to_string());
        self.bytes_read.get_or_init(register).increment(bytes);
    }
}

impl Running {
    fn finish(mut self, failed: Option<&ErrorKind>) {
        self.finish_once(failed);
    }

    fn finish_once(&mut self, failed: Option<&ErrorKind>) {
        if !self.finished {
            self.finished = true;
            self.meters.count(self.operation, failed);
            if let Some(kind) = failed {
                self.timer.count(|spent| spent.errors += 1);
                raft_trace::fail(&self.span, kind.label());
            }
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if !self.finished {
            self.meters.cancelled(self.operation);
        }
    }
}

impl Stream for Measured {
    type Item = Result<Bytes>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let next = self.stream.as_mut().poll_next(cx);
        self.running.timer.set_running(next.is_pending());
        match &next {
            Poll::Ready(Some(Ok(piece))) => {
                let length = piece.len() as u64;
                self.running.meters.read(length);
                self.running.timer.count(|spent| spent.bytes += length);
                self.remaining = self.remaining.saturating_sub(length);
                // The reader has what it wanted and does not come back to see the end.
                if self.remaining == 0 {
                    self.running.finish_once(None);
                }
            }
            Poll::Ready(Some(Err(error))) => self.running.finish_once(Some(error.kind())),
            Poll::Ready(None) if self.remaining > 0 => {
                self.running.finish_once(Some(&ErrorKind::corrupt("short")));
            }
            Poll::Ready(None) | Poll::Pending => {}
        }
        next
    }
}

fn class_label(class: Class) -> &'static str {
    match class {
        Class::Suspect => "suspect",
        Class::Retry => "retry",
        Class::Elsewhere => "elsewhere",
        Class::Stop => "stop",
        Class::Caller => "caller",
    }
}

impl<B: Backend> Backend for Observe<B> {
    fn name(&self) -> &Arc<BackendName> {
        self.inner.name()
    }

    fn capabilities(&self) -> Capabilities {
        self.inner.capabilities()
    }

    fn put<'a>(&'a self, key: &'a BackendKey, mut body: Body, options: PutOptions) -> Reply<'a, Stored> {
        Box::pin(async move {
            let timer = self.timer();
            body.timer = timer.clone();
            let reply = self.inner.put(key, body, options);
            let (mut running, answer) = self.timed(Operation::Put, timer, reply).await;
            running.finish_once(answer.as_ref().err().map(|error| error.kind()));
            let stored = answer?;
            running.timer.count(|spent| spent.bytes += stored.size);
            self.meters.stored(stored.size);
            Ok(stored)
        })
    }

    fn get<'a>(&'a self, key: &'a BackendKey, options: GetOptions) -> Reply<'a, Download> {
        Box::pin(async move {
            let reply = self.inner.get(key, options);
            let (running, answer) = self.timed(Operation::Get, self.timer(), reply).await;
            let Download { head, body } = match answer {
                Ok(download) => download,
                Err(error) => {
                    running.finish(Some(error.kind()));
                    return Err(error);
                }
            };
            if body.as_memory().is_some() {
                self.meters.read(body.length());
                running.timer.count(|spent| spent.bytes += body.length());
                running.finish(None);
                return Ok(Download { head, body });
            }
            let remaining = body.length();
            let body = body.map_stream(|stream| {
                Box::pin(Measured {
                    stream,
                    running,
                    remaining,
                })
            });
            Ok(Download { head, body })
        })
    }

    fn head<'a>(&'a self, key: &'a BackendKey) -> Reply<'a, Head> {
        Box::pin(self.whole(Operation::Head, self.inner.head(key)))
    }

    fn delete<'a>(&'a self, targets: &'a [Target]) -> Reply<'a, Vec<Result<()>>> {
        Box::pin(async move {
            let outcomes = self.whole(Operation::Delete, self.inner.delete(targets)).await?;
            for error in outcomes.iter().filter_map(|outcome| outcome.as_ref().err()) {
                self.meters.count(Operation::Delete, Some(error.kind()));
            }
            Ok(outcomes)
        })
    }

    fn list<'a>(&'a self, request: &'a ListRequest) -> Reply<'a, Page> {
        Box::pin(self.whole(Operation::List, self.inner.list(request)))
    }

    fn probe(&self) -> Reply<'_, Option<Findings>> {
        self.inner.probe()
    }

    fn tidy<'a>(&'a self, prefix: &'a KeyPrefix) -> Reply<'a, ()> {
        Box::pin(self.whole(Operation::Tidy, self.inner.tidy(prefix)))
    }
}
