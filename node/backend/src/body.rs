//! The body of a put: a known number of bytes, in memory or streamed.

use std::error::Error as StdError;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_util::Stream;
use raft_trace::timings::Timer;
use tokio::sync::mpsc;

use crate::shared_md5::SharedMd5;

/// Maximum number of pieces that a [`BodyWriter`] may be ahead of the backend. One being written, one ready and two in
/// transit keep both sides busy. A piece is at most one frame chunk (1 MiB), so a body buffers at most 4 MiB.
pub(crate) const CHANNEL_PIECES: usize = 4;

/// A body of known length.
///
/// The body yields exactly [`length`](Self::length) bytes or fails. A source that is too short or too long causes a
/// [`BodyError`], which backends must not treat as the end of the body. To abort a put, drop the writer before the last
/// byte, or fail the stream at any point, even after its last byte.
pub struct Body {
    length: u64,
    taken: u64,
    progress: Option<Progress>,
    source: Source,
    /// The backend's timer. It stops while the client or a slower replica holds up the body.
    pub(crate) timer: Timer,
    pub(crate) md5: Option<SharedMd5>,
}

enum Source {
    Memory(Bytes),
    Channel(mpsc::Receiver<Bytes>),
    Stream(Pin<Box<dyn Stream<Item = Result<Bytes, BoxError>> + Send>>),
    /// The body has ended or failed.
    Spent,
}

type BoxError = Box<dyn StdError + Send + Sync>;

/// The writing end of [`Body::channel`]. Dropping it before the last byte fails the put.
#[derive(Debug)]
pub struct BodyWriter {
    sender: mpsc::Sender<Bytes>,
}

/// A handle for observing how much of a [`Body`] a backend has consumed.
#[derive(Debug, Clone, Default)]
pub struct Progress(Arc<Come>);

#[derive(Debug, Default)]
struct Come {
    taken: AtomicU64,
    /// Counts progress other than consuming bytes, such as a completed sync.
    steps: AtomicU64,
    starved: AtomicBool,
}

/// Why a body could not be read completely.
#[derive(Debug, thiserror::Error)]
pub enum BodyError {
    /// The source ended, or its writer was dropped, before the last byte.
    #[error("the body ended after {got} of {expected} bytes")]
    Short {
        /// The declared length, in bytes.
        expected: u64,
        /// The number of bytes received.
        got: u64,
    },
    /// The source yielded more than the declared length.
    #[error("the body exceeds its declared length of {expected} bytes")]
    Long {
        /// The declared length, in bytes.
        expected: u64,
    },
    /// The source failed.
    #[error("failed to read the body from its source")]
    Source(#[source] BoxError),
}

/// The put that a [`BodyWriter`] feeds has ended, failed or been dropped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the backend stopped accepting the body")]
pub struct Closed;

impl Body {
    /// Creates a body from bytes in memory.
    pub fn from_bytes(bytes: Bytes) -> Self {
        Self::of(bytes.len() as u64, Source::Memory(bytes))
    }

    /// Creates a body of `length` bytes that is written piece by piece, with backpressure. The body is complete after
    /// its last byte, and further writes fail.
    pub fn channel(length: u64) -> (BodyWriter, Self) {
        let (sender, receiver) = mpsc::channel(CHANNEL_PIECES);
        (BodyWriter { sender }, Self::of(length, Source::Channel(receiver)))
    }

    /// Creates a body of `length` bytes that reads `stream` to its end.
    pub fn from_stream<S>(length: u64, stream: S) -> Self
    where
        S: Stream<Item = Result<Bytes, BoxError>> + Send + 'static,
    {
        Self::of(length, Source::Stream(Box::pin(stream)))
    }

    fn of(length: u64, source: Source) -> Self {
        Self {
            length,
            taken: 0,
            progress: None,
            source,
            timer: Timer::default(),
            md5: None,
        }
    }

    /// Shares the MD5, if a provider needs it, with other bodies that have the same bytes.
    #[must_use]
    pub fn with_md5(mut self, md5: Option<SharedMd5>) -> Self {
        self.md5 = md5;
        self
    }

    /// The declared length in bytes.
    pub fn length(&self) -> u64 {
        self.length
    }

    /// Whether the body has ended or failed. After a stream's last byte, this becomes true only with one more call to
    /// [`next`](Self::next), because the stream may still fail.
    pub fn is_finished(&self) -> bool {
        matches!(self.source, Source::Spent)
    }

    /// Returns a handle that tracks the backend's progress on this body.
    pub fn progress(&mut self) -> Progress {
        self.progress.get_or_insert_default().clone()
    }

    /// Whether a put of this body never waits for its source.
    pub fn is_in_memory(&self) -> bool {
        matches!(self.source, Source::Memory(_))
    }

    /// Returns the whole body if it is in memory and unread.
    ///
    /// # Errors
    /// Returns the body unchanged if it must be streamed.
    pub(crate) fn into_memory(mut self) -> Result<Bytes, Self> {
        if self.taken != 0 {
            return Err(self);
        }
        match std::mem::replace(&mut self.source, Source::Spent) {
            Source::Memory(bytes) => {
                self.count(bytes.len());
                Ok(bytes)
            }
            source => {
                self.source = source;
                Err(self)
            }
        }
    }

    /// Reports that the backend has made progress on bytes that it already consumed.
    pub(crate) fn came_further(&self) {
        if let Some(progress) = &self.progress {
            progress.0.steps.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Reports that the backend has stopped waiting for the next piece. Any further delay counts against the backend.
    pub(crate) fn stop_waiting(&self) {
        self.timer.set_running(true);
        if let Some(progress) = &self.progress {
            progress.0.starved.store(false, Ordering::Relaxed);
        }
    }

    /// The next piece, never an empty one; `None` after exactly [`length`](Self::length) bytes.
    ///
    /// # Errors
    /// The source failed, or was too short or too long. An error ends the body.
    pub async fn next(&mut self) -> Option<Result<Bytes, BodyError>> {
        std::future::poll_fn(|cx| self.poll_piece(cx)).await
    }

    fn poll_piece(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
        let piece = self.poll_source(cx);
        self.timer.set_running(piece.is_ready());
        if let Some(progress) = &self.progress {
            progress.0.starved.store(piece.is_pending(), Ordering::Relaxed);
        }
        piece
    }

    fn poll_source(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
        loop {
            if matches!(self.source, Source::Spent) {
                return Poll::Ready(None);
            }
            // A writer has no end to tell beside the last byte, and may live on.
            if self.taken == self.length && matches!(self.source, Source::Channel(_)) {
                self.source = Source::Spent;
                return Poll::Ready(None);
            }
            let next = match &mut self.source {
                Source::Memory(bytes) => {
                    let bytes = std::mem::take(bytes);
                    self.source = Source::Spent;
                    Some(Ok(bytes))
                }
                Source::Channel(receiver) => ready!(receiver.poll_recv(cx)).map(Ok),
                Source::Stream(stream) => ready!(stream.as_mut().poll_next(cx)),
                Source::Spent => None,
            };
            let outcome = match next {
                None if self.taken == self.length => {
                    self.source = Source::Spent;
                    return Poll::Ready(None);
                }
                Some(Ok(piece)) if piece.is_empty() => continue,
                Some(Ok(piece)) if piece.len() as u64 > self.length - self.taken => Err(BodyError::Long {
                    expected: self.length,
                }),
                Some(Ok(piece)) => {
                    self.count(piece.len());
                    if self.taken == self.length && matches!(self.source, Source::Channel(_)) {
                        self.source = Source::Spent;
                    }
                    Ok(piece)
                }
                Some(Err(cause)) => Err(BodyError::Source(cause)),
                None => Err(BodyError::Short {
                    expected: self.length,
                    got: self.taken,
                }),
            };
            if outcome.is_err() {
                self.source = Source::Spent;
            }
            return Poll::Ready(Some(outcome));
        }
    }

    fn count(&mut self, bytes: usize) {
        self.taken += bytes as u64;
        if let Some(progress) = &self.progress {
            progress.0.taken.fetch_add(bytes as u64, Ordering::Relaxed);
        }
    }
}

impl BodyWriter {
    /// Sends the next piece, waiting while the channel is full.
    ///
    /// # Errors
    /// The put has ended. Its result contains the reason.
    pub async fn write(&mut self, piece: Bytes) -> Result<(), Closed> {
        self.sender.send(piece).await.map_err(|_| Closed)
    }

    /// Resolves when the put has ended, failed or been dropped.
    pub async fn closed(&self) {
        self.sender.closed().await;
    }
}

impl Progress {
    /// The number of bytes consumed so far.
    pub fn taken(&self) -> u64 {
        self.0.taken.load(Ordering::Relaxed)
    }

    /// A value that changes whenever the backend consumes a piece or reports other progress.
    pub(crate) fn mark(&self) -> (u64, u64) {
        (self.taken(), self.0.steps.load(Ordering::Relaxed))
    }

    /// Whether the backend is waiting for the source. Any delay is then caused by the source, not the backend.
    pub(crate) fn is_starved(&self) -> bool {
        self.0.starved.load(Ordering::Relaxed)
    }
}

impl From<Bytes> for Body {
    fn from(bytes: Bytes) -> Self {
        Self::from_bytes(bytes)
    }
}

impl Stream for Body {
    type Item = Result<Bytes, BodyError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.poll_piece(cx)
    }
}

impl fmt::Debug for Body {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Body")
            .field("length", &self.length)
            .field("taken", &self.taken)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::stream;

    use super::*;

    fn fed(length: u64, pieces: &[&'static str]) -> Body {
        let pieces: Vec<_> = pieces
            .iter()
            .map(|piece| Ok(Bytes::from_static(piece.as_bytes())))
            .collect();
        Body::from_stream(length, stream::iter(pieces))
    }

    async fn drain(mut body: Body) -> Result<String, BodyError> {
        let mut all = String::new();
        while let Some(piece) = body.next().await {
            let piece = piece.inspect_err(|_| assert!(body.is_finished()))?;
            assert!(!piece.is_empty());
            all.push_str(std::str::from_utf8(&piece).unwrap());
        }
        assert!(body.is_finished());
        assert!(body.next().await.is_none());
        Ok(all)
    }

    #[tokio::test]
    async fn a_body_is_exactly_as_long_as_announced_or_fails() {
        assert_eq!(drain(fed(5, &["ab", "", "cde", ""])).await.unwrap(), "abcde");
        assert_eq!(drain(fed(0, &[""])).await.unwrap(), "");
        assert_eq!(drain(Body::from_bytes(Bytes::new())).await.unwrap(), "");
        assert_eq!(
            drain(Body::from_bytes(Bytes::from_static(b"abc"))).await.unwrap(),
            "abc"
        );

        let short = drain(fed(5, &["ab", "cd"])).await.unwrap_err();
        assert!(
            matches!(short, BodyError::Short { expected: 5, got: 4 }),
            "{short:?}"
        );
        for pieces in [&["ab", "cdef"][..], &["abcde", "f"], &["abcdef"]] {
            let long = drain(fed(5, pieces)).await.unwrap_err();
            assert!(matches!(long, BodyError::Long { expected: 5 }), "{long:?}");
        }
    }

    #[tokio::test]
    async fn a_stream_may_fail_in_place_of_its_end() {
        let pieces = [
            Ok(Bytes::from_static(b"abcde")),
            Err("the trailer does not match".into()),
        ];
        let failed = drain(Body::from_stream(5, stream::iter(pieces)))
            .await
            .unwrap_err();
        assert!(matches!(failed, BodyError::Source(_)), "{failed:?}");
    }

    #[tokio::test]
    async fn a_written_body_is_complete_with_its_last_byte_and_fails_without_it() {
        let (mut writer, body) = Body::channel(4);
        let reading = tokio::spawn(drain(body));
        writer.write(Bytes::from_static(b"ab")).await.unwrap();
        writer.write(Bytes::from_static(b"cd")).await.unwrap();
        assert_eq!(reading.await.unwrap().unwrap(), "abcd");
        writer.closed().await;
        assert_eq!(writer.write(Bytes::from_static(b"e")).await, Err(Closed));

        let (mut writer, body) = Body::channel(4);
        writer.write(Bytes::from_static(b"abc")).await.unwrap();
        drop(writer);
        let short = drain(body).await.unwrap_err();
        assert!(
            matches!(short, BodyError::Short { expected: 4, got: 3 }),
            "{short:?}"
        );
    }

    #[tokio::test]
    async fn body_is_starved_only_while_reader_awaits_the_source() {
        use futures_util::FutureExt;
        let (mut writer, mut body) = Body::channel(4);
        let progress = body.progress();
        assert!(!progress.is_starved(), "nobody has asked yet");
        assert!(body.next().now_or_never().is_none());
        assert!(progress.is_starved());
        writer.write(Bytes::from_static(b"ab")).await.unwrap();
        assert!(progress.is_starved(), "what came was not taken yet");
        body.next().await.unwrap().unwrap();
        assert_eq!((progress.is_starved(), progress.taken()), (false, 2));
        assert!(body.next().now_or_never().is_none());
        body.stop_waiting();
        assert!(!progress.is_starved(), "nobody waits for it");
        drop(writer);
        assert!(body.next().await.unwrap().is_err());
        assert!(!progress.is_starved(), "a body that failed asks for nothing");
    }

    #[tokio::test]
    async fn only_an_untouched_body_in_memory_is_given_out_whole() {
        let bytes = Bytes::from_static(b"abc");
        let mut body = Body::from_bytes(bytes.clone());
        let progress = body.progress();
        assert_eq!(body.into_memory().unwrap(), bytes);
        assert_eq!(progress.taken(), 3);

        let body = fed(3, &["abc"]).into_memory().unwrap_err();
        assert_eq!(drain(body).await.unwrap(), "abc");
        let mut body = Body::from_bytes(bytes);
        body.next().await.unwrap().unwrap();
        assert!(body.into_memory().is_err());
    }
}
