//! Circuit breaker decorator: reports the outcome of each request to a [`Circuit`].
//!
//! It never rejects a request. Callers check the circuit and choose another backend. A caller with no alternative,
//! such as one reading the last replica of a blob, can still try.

mod circuit;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::poll_fn;
use raft_types::BackendName;
use tokio::time::Instant;

pub use circuit::{BreakerSettings, Circuit, CircuitState, Outlook, Reading};

use crate::body::Body;
use crate::capabilities::Capabilities;
use crate::download::{Download, ReadBody};
use crate::error::{Class, Error, ErrorKind, Operation, Result};
use crate::findings::Findings;
use crate::key::{BackendKey, KeyPrefix};
use crate::listing::{ListRequest, Listing, Page, Target};
use crate::port::{Backend, GetOptions, Head, PutOptions, Reply, Stored};

/// A backend that breaks a get off whose reader has kept it waiting so long is not at fault: providers close idle
/// connections. Summed over the body, since buffers hide from the provider that a slow reader moves, and from the
/// reader that the connection is gone. A backend that is down fails the get that follows.
const LONG_UNREAD: Duration = Duration::from_secs(5);

/// Watches the requests to a backend. One that is dropped counts neither way.
#[derive(Debug)]
pub struct Breaker<B> {
    inner: B,
    circuit: Arc<Circuit>,
}

impl<B: Backend> Breaker<B> {
    /// Tells `circuit` of the requests to `inner`.
    pub fn new(inner: B, circuit: Arc<Circuit>) -> Self {
        Self { inner, circuit }
    }

    fn note<T>(&self, result: Result<T>) -> Result<T> {
        match &result {
            Ok(_) => self.circuit.succeeded(),
            Err(error) => note_error(&self.circuit, error),
        }
        result
    }

    /// A get succeeds with its last byte: a backend that breaks every body off is not healthy.
    fn watch(&self, body: ReadBody) -> ReadBody {
        let mut left = body.length();
        let mut is_streamed = false;
        let body = body.map_stream(|mut stream| {
            is_streamed = true;
            let circuit = Arc::clone(&self.circuit);
            let (mut unread_for, mut unread_since) = (Duration::ZERO, Some(Instant::now()));
            Box::pin(poll_fn(move |cx| {
                if let Some(since) = unread_since.take() {
                    unread_for += since.elapsed();
                }
                let next = ready!(stream.poll_next_unpin(cx));
                unread_since = Some(Instant::now());
                match &next {
                    Some(Ok(piece)) if piece.len() as u64 >= left => circuit.succeeded(),
                    Some(Ok(piece)) => left -= piece.len() as u64,
                    Some(Err(error)) if unread_for < LONG_UNREAD => note_error(&circuit, error),
                    Some(Err(_)) | None => {}
                }
                Poll::Ready(next)
            }))
        });
        if !is_streamed {
            self.circuit.succeeded();
        }
        body
    }
}

/// Counts what speaks against the backend as a whole. An error of one key or of the caller does not, or a client could
/// put a backend out of use; nor does the lack of one permission, unless it is that to read.
fn note_error(circuit: &Circuit, error: &Error) {
    let is_locked_out = matches!(
        (error.kind(), error.operation()),
        (ErrorKind::Denied, Operation::Get)
    );
    if error.class() == Class::Retry || is_locked_out {
        circuit.failed();
    }
}

impl<B: Backend> Backend for Breaker<B> {
    fn name(&self) -> &Arc<BackendName> {
        self.inner.name()
    }

    fn capabilities(&self) -> Capabilities {
        self.inner.capabilities()
    }

    fn put<'a>(&'a self, key: &'a BackendKey, body: Body, options: PutOptions) -> Reply<'a, Stored> {
        Box::pin(async move { self.note(self.inner.put(key, body, options).await) })
    }

    fn get<'a>(&'a self, key: &'a BackendKey, options: GetOptions) -> Reply<'a, Download> {
        Box::pin(async move {
            let began = Instant::now();
            let download = self.inner.get(key, options).await;
            let Download { head, body } = download.inspect_err(|error| note_error(&self.circuit, error))?;
            self.circuit.answered_after(began.elapsed());
            Ok(Download {
                head,
                body: self.watch(body),
            })
        })
    }

    fn head<'a>(&'a self, key: &'a BackendKey) -> Reply<'a, Head> {
        Box::pin(async move { self.note(self.inner.head(key).await) })
    }

    fn delete<'a>(&'a self, targets: &'a [Target]) -> Reply<'a, Vec<Result<()>>> {
        Box::pin(async move {
            match self.inner.delete(targets).await {
                // Nothing was deleted, which is no sign of health.
                Ok(each) if each.iter().all(Result::is_err) => Ok(each),
                result => self.note(result),
            }
        })
    }

    fn list<'a>(&'a self, request: &'a ListRequest) -> Reply<'a, Page> {
        // An adapter may know this answer, like that of `tidy`, without asking its backend.
        if request.listing == Listing::Incomplete {
            return self.inner.list(request);
        }
        Box::pin(async move { self.note(self.inner.list(request).await) })
    }

    fn probe(&self) -> Reply<'_, Option<Findings>> {
        self.inner.probe()
    }

    fn tidy<'a>(&'a self, prefix: &'a KeyPrefix) -> Reply<'a, ()> {
        self.inner.tidy(prefix)
    }
}
