//! Idle timeout decorator: fails requests that make no progress.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_util::Stream;
use raft_types::BackendName;
use tokio::time::{Instant, Sleep, sleep, timeout};

use crate::body::{Body, BodyError, Progress};
use crate::capabilities::Capabilities;
use crate::cause::Stalled;
use crate::download::{ByteStream, Download};
use crate::error::{Error, ErrorKind, Operation, Result};
use crate::findings::Findings;
use crate::key::{BackendKey, KeyPrefix};
use crate::listing::{ListRequest, Page, Target};
use crate::port::{Backend, GetOptions, Head, PutOptions, Reply, Stored};

/// The number of progress checks per timeout period for a streamed put. The put times out at most one check interval
/// late.
const LOOKS: u32 = 4;

/// If a backend aborts a put after waiting this long for the body, it is not at fault. Providers abort after about 20
/// s, and a client may stall for longer.
const LONG_STARVED: Duration = Duration::from_secs(5);

/// A delete gets one timeout period per this many targets, because a directory backend handles a batch as many
/// operations.
const TARGETS_PER_LIMIT: usize = 100;

/// Fails a request with [`Unavailable`](ErrorKind::Unavailable) if it makes no progress within the limit. A large body
/// can take as long as it needs, but a hung disk or provider cannot block a request forever.
///
/// Time spent waiting for a put's source or a get's reader does not count. A thread that is blocked in a system call is
/// abandoned, and continues when the call returns.
#[derive(Debug)]
pub struct Timeout<B> {
    inner: B,
    limit: Duration,
}

impl<B: Backend> Timeout<B> {
    /// Applies the idle timeout `limit` to the requests to `inner`.
    pub fn new(inner: B, limit: Duration) -> Self {
        Self { inner, limit }
    }

    /// The inner backend.
    pub fn inner(&self) -> &B {
        &self.inner
    }

    fn stalled(&self, operation: Operation) -> Error {
        stalled(self.limit, operation, self.inner.name())
    }

    async fn within<T>(&self, limit: Duration, operation: Operation, reply: Reply<'_, T>) -> Result<T> {
        match timeout(limit, reply).await {
            Ok(answer) => answer,
            Err(_) => Err(self.stalled(operation)),
        }
    }

    /// Runs a put for as long as it makes progress or is waiting for its source.
    async fn streaming(&self, progress: Progress, mut put: Reply<'_, Stored>) -> Result<Stored> {
        let look = (self.limit / LOOKS).min(LONG_STARVED);
        let mut mark = progress.mark();
        let mut since = Instant::now();
        let mut moved = since;
        loop {
            if let Ok(answer) = timeout(look, &mut put).await {
                let has_waited =
                    progress.is_starved() && progress.mark() == mark && moved.elapsed() >= LONG_STARVED;
                return if has_waited {
                    answer.map_err(blame_source)
                } else {
                    answer
                };
            }
            let now = progress.mark();
            if now != mark {
                moved = Instant::now();
            }
            if now != mark || progress.is_starved() {
                mark = now;
                since = Instant::now();
            } else if since.elapsed() >= self.limit {
                return Err(self.stalled(Operation::Put));
            }
        }
    }
}

/// Attributes the failure to the body's source. Otherwise a few stalled clients could open a healthy backend's circuit
/// for everyone.
fn blame_source(error: Error) -> Error {
    if error.is_unsent() || !matches!(error.kind(), ErrorKind::Unavailable) {
        return error;
    }
    let backend = Arc::clone(error.backend());
    Error::new(
        ErrorKind::Body(BodyError::Source(error.into())),
        Operation::Put,
        &backend,
    )
}

fn stalled(limit: Duration, operation: Operation, backend: &Arc<BackendName>) -> Error {
    Error::new(ErrorKind::Unavailable, operation, backend).with_source(Stalled(limit))
}

/// A get's body stream with an idle timeout. The timer runs only while the reader is waiting for a piece.
struct Timely {
    stream: ByteStream,
    limit: Duration,
    backend: Arc<BackendName>,
    key: BackendKey,
    /// Created at the first wait, and reset for each later one.
    timer: Option<Pin<Box<Sleep>>>,
    waiting: bool,
}

impl Stream for Timely {
    type Item = Result<Bytes>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let next = self.stream.as_mut().poll_next(cx);
        if next.is_ready() {
            self.waiting = false;
            return next;
        }
        let limit = self.limit;
        let begins = !std::mem::replace(&mut self.waiting, true);
        let timer = self.timer.get_or_insert_with(|| Box::pin(sleep(limit)));
        if begins {
            timer.as_mut().reset(Instant::now() + limit);
        }
        match timer.as_mut().poll(cx) {
            Poll::Ready(()) => {
                let error = stalled(limit, Operation::Get, &self.backend).with_key(&self.key);
                Poll::Ready(Some(Err(error)))
            }
            Poll::Pending => Poll::Pending,
        }
    }
}

impl<B: Backend> Backend for Timeout<B> {
    fn name(&self) -> &Arc<BackendName> {
        self.inner.name()
    }

    fn capabilities(&self) -> Capabilities {
        self.inner.capabilities()
    }

    fn put<'a>(&'a self, key: &'a BackendKey, body: Body, options: PutOptions) -> Reply<'a, Stored> {
        Box::pin(async move {
            let md5 = body.md5.clone();
            let stored = match body.into_memory() {
                // Wholly handed over, so there is nothing to watch but its end.
                Ok(bytes) => {
                    let put = self
                        .inner
                        .put(key, Body::from_bytes(bytes).with_md5(md5), options);
                    self.within(self.limit, Operation::Put, put).await
                }
                Err(mut body) => {
                    let progress = body.progress();
                    self.streaming(progress, self.inner.put(key, body, options)).await
                }
            };
            stored.map_err(|error| error.with_key(key))
        })
    }

    fn get<'a>(&'a self, key: &'a BackendKey, options: GetOptions) -> Reply<'a, Download> {
        Box::pin(async move {
            let get = self.inner.get(key, options);
            let Download { head, body } = self
                .within(self.limit, Operation::Get, get)
                .await
                .map_err(|error| error.with_key(key))?;
            let body = body.map_stream(|stream| {
                Box::pin(Timely {
                    stream,
                    limit: self.limit,
                    backend: Arc::clone(self.inner.name()),
                    key: key.clone(),
                    timer: None,
                    waiting: false,
                })
            });
            Ok(Download { head, body })
        })
    }

    fn head<'a>(&'a self, key: &'a BackendKey) -> Reply<'a, Head> {
        Box::pin(async move {
            let head = self.within(self.limit, Operation::Head, self.inner.head(key));
            head.await.map_err(|error| error.with_key(key))
        })
    }

    fn delete<'a>(&'a self, targets: &'a [Target]) -> Reply<'a, Vec<Result<()>>> {
        let limits = u32::try_from(targets.len().div_ceil(TARGETS_PER_LIMIT)).unwrap_or(u32::MAX);
        let limit = self.limit.saturating_mul(limits.max(1));
        Box::pin(self.within(limit, Operation::Delete, self.inner.delete(targets)))
    }

    fn list<'a>(&'a self, request: &'a ListRequest) -> Reply<'a, Page> {
        Box::pin(self.within(self.limit, Operation::List, self.inner.list(request)))
    }

    fn probe(&self) -> Reply<'_, Option<Findings>> {
        // It is many requests, and bounds each by itself.
        self.inner.probe()
    }

    fn tidy<'a>(&'a self, prefix: &'a KeyPrefix) -> Reply<'a, ()> {
        Box::pin(self.within(self.limit, Operation::Tidy, self.inner.tidy(prefix)))
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;
    use crate::memory::MemoryBackend;
    use crate::port::Evidence;

    const LIMIT: Duration = Duration::from_secs(30);

    /// Puts a body whose bytes were all taken, and whose storing then takes so many steps of a pause each.
    async fn put(steps: u32, pause: Duration) -> Result<Stored> {
        let name = BackendName::new("b").unwrap();
        let (_writer, mut body) = Body::channel(1);
        let progress = body.progress();
        let storing = async move {
            for _ in 0..steps {
                tokio::time::sleep(pause).await;
                body.came_further();
            }
            Ok(Stored {
                size: 1,
                evidence: Evidence::None,
                version: None,
            })
        };
        let timeout = Timeout::new(MemoryBackend::new(name), LIMIT);
        timeout.streaming(progress, storing.boxed()).await
    }

    #[tokio::test(start_paused = true)]
    async fn a_backend_that_tires_of_a_silent_source_is_not_to_blame() {
        let memory = MemoryBackend::new(BackendName::new("idle").unwrap());
        let backend = Timeout::new(memory, Duration::from_secs(120));
        for (patience, kind) in [(1, "unavailable"), (20, "body")] {
            let (mut writer, mut body) = Body::channel(10);
            writer.write(Bytes::from_static(b"half")).await.unwrap();
            let progress = body.progress();
            let put = async {
                while timeout(Duration::from_secs(patience), body.next()).await.is_ok() {}
                Err(Error::new(ErrorKind::Unavailable, Operation::Put, backend.name()))
            };
            let error = backend.streaming(progress, put.boxed()).await.unwrap_err();
            assert_eq!(error.kind().label(), kind);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_put_may_take_long_after_its_last_byte_as_long_as_it_comes_further() {
        put(20, LIMIT / 2).await.unwrap();
        let stalled = put(1, 2 * LIMIT).await.unwrap_err();
        assert!(matches!(stalled.kind(), ErrorKind::Unavailable));
    }
}
