//! The result of a get: object metadata and a stream that yields exactly the expected length or fails.

use std::fmt;
use std::num::NonZeroU64;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use futures_util::Stream;
use raft_types::BackendName;

use crate::error::{Error, ErrorKind, Operation, Result};
use crate::head::Head;
use crate::key::BackendKey;

/// The response to a get.
#[derive(Debug)]
pub struct Download {
    /// Metadata of the whole object, even if only a range was requested.
    pub head: Head,
    /// The requested bytes.
    pub body: ReadBody,
}

/// A non-empty byte range of a stored body.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct ByteRange {
    offset: u64,
    length: NonZeroU64,
}

/// The bytes of a stored body, as a stream of non-empty pieces.
///
/// The stream yields exactly [`length`](Self::length) bytes or an error. A source that ends early causes
/// [`ErrorKind::Corrupt`], for every kind of backend. Dropping the body cancels the request.
pub struct ReadBody {
    length: u64,
    given: u64,
    source: ReadSource,
}

/// The source of a streamed [`ReadBody`].
pub type ByteStream = Pin<Box<dyn Stream<Item = Result<Bytes>> + Send>>;

enum ReadSource {
    Memory(Bytes),
    Stream {
        stream: ByteStream,
        backend: Arc<BackendName>,
        key: BackendKey,
    },
    Spent,
}

impl ByteRange {
    /// `length` bytes from `offset`. Returns `None` if the range is empty or its end overflows `u64`.
    pub fn new(offset: u64, length: u64) -> Option<Self> {
        let length = NonZeroU64::new(length)?;
        offset.checked_add(length.get())?;
        Some(Self { offset, length })
    }

    /// The offset of the first byte.
    pub(crate) fn offset(self) -> u64 {
        self.offset
    }

    /// The length in bytes, at least one.
    pub fn length(self) -> u64 {
        self.length.get()
    }

    /// The range as half-open bounds.
    pub(crate) fn bounds(self) -> Range<u64> {
        self.offset..self.offset + self.length.get()
    }

    /// Resolves an optional range against a body of `size` bytes.
    ///
    /// # Errors
    /// [`ErrorKind::Corrupt`] if the range extends past the end of the body. Ranges are derived from the blob's
    /// metadata, so the stored body must be truncated.
    pub fn resolve(range: Option<Self>, size: u64) -> Result<Range<u64>, ErrorKind> {
        let Some(range) = range else { return Ok(0..size) };
        let bounds = range.bounds();
        if bounds.end > size {
            return Err(ErrorKind::corrupt(format!(
                "requested range is out of bounds: {size} bytes are stored, requested bytes {} to {}",
                bounds.start,
                bounds.end - 1
            )));
        }
        Ok(bounds)
    }
}

impl ReadBody {
    /// Creates a body from bytes in memory.
    pub fn from_bytes(bytes: Bytes) -> Self {
        let length = bytes.len() as u64;
        Self {
            length,
            given: 0,
            source: ReadSource::Memory(bytes),
        }
    }

    /// Creates a body of `length` bytes from `stream`. `backend` and `key` are used in errors.
    pub fn from_stream(
        length: u64,
        stream: ByteStream,
        backend: &Arc<BackendName>,
        key: &BackendKey,
    ) -> Self {
        let source = ReadSource::Stream {
            stream,
            backend: Arc::clone(backend),
            key: key.clone(),
        };
        Self {
            length,
            given: 0,
            source,
        }
    }

    /// The total length in bytes.
    pub fn length(&self) -> u64 {
        self.length
    }

    /// Returns the whole body if it is in memory and unread.
    pub(crate) fn as_memory(&self) -> Option<&Bytes> {
        match &self.source {
            ReadSource::Memory(bytes) => Some(bytes),
            _ => None,
        }
    }

    /// Wraps the stream of a streamed body. A body in memory is returned unchanged. The new stream must yield the same
    /// number of bytes.
    #[must_use]
    pub fn map_stream(mut self, wrap: impl FnOnce(ByteStream) -> ByteStream) -> Self {
        self.source = match self.source {
            ReadSource::Stream { stream, backend, key } => ReadSource::Stream {
                stream: wrap(stream),
                backend,
                key,
            },
            other => other,
        };
        self
    }

    /// The next piece; `None` after exactly [`length`](Self::length) bytes.
    pub async fn next(&mut self) -> Option<Result<Bytes>> {
        std::future::poll_fn(|cx| self.poll_piece(cx)).await
    }

    /// Collects the body into one buffer, without copying if it has a single piece. The caller must first check that
    /// [`length`](Self::length) bytes fit in memory.
    ///
    /// # Errors
    /// The stream's error.
    pub async fn collect(mut self) -> Result<Bytes> {
        let Some(first) = self.next().await.transpose()? else {
            return Ok(Bytes::new());
        };
        let Some(second) = self.next().await.transpose()? else {
            return Ok(first);
        };
        let mut all = BytesMut::with_capacity(usize::try_from(self.length).unwrap_or(0));
        all.extend_from_slice(&first);
        all.extend_from_slice(&second);
        while let Some(piece) = self.next().await.transpose()? {
            all.extend_from_slice(&piece);
        }
        Ok(all.freeze())
    }

    fn poll_piece(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes>>> {
        loop {
            match &mut self.source {
                ReadSource::Spent => return Poll::Ready(None),
                ReadSource::Memory(bytes) => {
                    let bytes = std::mem::take(bytes);
                    self.given = self.length;
                    self.source = ReadSource::Spent;
                    return Poll::Ready((!bytes.is_empty()).then_some(Ok(bytes)));
                }
                ReadSource::Stream { .. } if self.given == self.length => self.source = ReadSource::Spent,
                ReadSource::Stream { stream, backend, key } => {
                    let outcome = match ready!(stream.as_mut().poll_next(cx)) {
                        Some(Ok(piece)) if piece.is_empty() => continue,
                        Some(Ok(piece)) if piece.len() as u64 > self.length - self.given => Err(broken(
                            backend,
                            key,
                            format!("received more than the expected {} bytes", self.length),
                        )),
                        Some(Ok(piece)) => {
                            self.given += piece.len() as u64;
                            Ok(piece)
                        }
                        Some(Err(error)) => Err(error),
                        None => {
                            let what =
                                format!("the body ended after {} of {} bytes", self.given, self.length);
                            Err(broken(backend, key, what))
                        }
                    };
                    if outcome.is_err() {
                        self.source = ReadSource::Spent;
                    }
                    return Poll::Ready(Some(outcome));
                }
            }
        }
    }
}

fn broken(backend: &Arc<BackendName>, key: &BackendKey, what: String) -> Error {
    Error::new(ErrorKind::corrupt(what), Operation::Get, backend).with_key(key)
}

impl Stream for ReadBody {
    type Item = Result<Bytes>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.poll_piece(cx)
    }
}

impl fmt::Debug for ReadBody {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReadBody")
            .field("length", &self.length)
            .field("given", &self.given)
            .finish_non_exhaustive()
    }
}
