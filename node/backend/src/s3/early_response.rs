//! Reads the response of a provider that closes the connection during an upload.
//!
//! A provider may refuse a put after its headers, and close with the body unread. The next write then fails, and hyper
//! would drop the connection with the response still in the socket. A full or throttled provider would look unreachable.

use std::io::{self, ErrorKind, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use aws_sdk_s3::error::BoxError;
use aws_smithy_types::body::SdkBody;
use bytes::Bytes;
use http::Response;
use http_body::{Body, Frame, SizeHint};
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_util::client::legacy::connect::{Connected, Connection};
use tokio::time::{Sleep, sleep};

use super::pool::LastResponse;

/// How long a write error is delayed. The response arrives before the reset, so this only covers scheduling. Without a
/// limit, hyper would wait forever to flush the connection before closing it.
const GRACE: Duration = Duration::from_secs(1);

/// The error for a success response to an incomplete request.
pub(super) const EARLY_SUCCESS: &str = "the provider reported success before the last byte was sent";

/// The pool attaches this to every response of a connection.
#[derive(Clone, Default)]
struct WriteFailed(Arc<AtomicBool>);

/// Whether a reset has cut off the request that `response` belongs to.
pub(super) fn was_cut_off<B>(response: &Response<B>) -> bool {
    let failed = response.extensions().get::<WriteFailed>();
    failed.is_some_and(|failed| failed.0.load(Ordering::Relaxed))
}

/// Passes a body that is in memory to the connection, with its last byte in a frame of its own.
///
/// hyper takes a frame of any size at once, but takes the next only when its buffer has drained below the limit. A
/// provider that responds before the last frame is taken cannot have read the body.
pub(super) struct WatchedBody {
    whole: SdkBody,
    last: Option<Bytes>,
    is_taken: Arc<AtomicBool>,
}

impl WatchedBody {
    /// Wraps `body`, which must have a single frame. The returned flag is set when its last byte is taken.
    pub(super) fn wrap(body: &mut SdkBody) -> Arc<AtomicBool> {
        let is_taken = Arc::new(AtomicBool::new(false));
        let watched = Self {
            whole: std::mem::replace(body, SdkBody::empty()),
            last: None,
            is_taken: Arc::clone(&is_taken),
        };
        *body = SdkBody::from_body_1_x(watched);
        is_taken
    }
}

impl Body for WatchedBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        if let Some(last) = self.last.take() {
            self.is_taken.store(true, Ordering::Relaxed);
            return Poll::Ready(Some(Ok(Frame::data(last))));
        }
        let mut next = ready!(Pin::new(&mut self.whole).poll_frame(cx));
        if let Some(Ok(frame)) = &mut next
            && let Some(bytes) = frame.data_mut()
        {
            self.last = Some(bytes.split_off(bytes.len().saturating_sub(1)));
        }
        Poll::Ready(next)
    }

    fn size_hint(&self) -> SizeHint {
        let unread = self.whole.content_length().unwrap_or(0);
        SizeHint::with_exact(unread + u64::from(self.last.is_some()))
    }
}

/// Delays the write error of a reset connection, while reads continue. Without a response, the read fails at once.
pub(super) struct ReadAfterReset<S> {
    stream: S,
    reset: Option<Reset>,
    write_failed: WriteFailed,
}

struct Reset {
    kind: ErrorKind,
    grace: Pin<Box<Sleep>>,
}

impl<S: Unpin> ReadAfterReset<S> {
    pub(super) fn new(stream: S) -> Self {
        Self {
            stream,
            reset: None,
            write_failed: WriteFailed::default(),
        }
    }

    fn delay_reset<T>(
        &mut self,
        cx: &mut Context<'_>,
        write: impl FnOnce(Pin<&mut S>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        let reset = match &mut self.reset {
            Some(reset) => reset,
            None => match ready!(write(Pin::new(&mut self.stream), cx)) {
                Err(error) if matches!(error.kind(), ErrorKind::ConnectionReset | ErrorKind::BrokenPipe) => {
                    self.write_failed.0.store(true, Ordering::Relaxed);
                    self.reset.insert(Reset {
                        kind: error.kind(),
                        grace: Box::pin(sleep(GRACE)),
                    })
                }
                result => return Poll::Ready(result),
            },
        };
        ready!(reset.grace.as_mut().poll(cx));
        Poll::Ready(Err(reset.kind.into()))
    }
}

impl<S: Read + Unpin> Read for ReadAfterReset<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl<S: Write + Unpin> Write for ReadAfterReset<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.delay_reset(cx, |stream, cx| stream.poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.delay_reset(cx, |stream, cx| stream.poll_write_vectored(cx, slices))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.delay_reset(cx, Write::poll_flush)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

impl<S: Connection> Connection for ReadAfterReset<S> {
    fn connected(&self) -> Connected {
        let connected = self.stream.connected().extra(self.write_failed.clone());
        connected.extra(LastResponse::default())
    }
}

#[cfg(test)]
mod tests {
    use hyper_util::rt::TokioIo;
    use tokio::io::{AsyncWriteExt, duplex};
    use tokio::time::timeout;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_write_fails_after_the_grace_period() {
        let (near, far) = duplex(16);
        drop(far);
        let mut stream = TokioIo::new(ReadAfterReset::new(TokioIo::new(near)));
        assert!(timeout(GRACE / 2, stream.write_all(b"body")).await.is_err());
        let flushed = timeout(GRACE, stream.flush()).await.unwrap();
        assert_eq!(flushed.unwrap_err().kind(), ErrorKind::BrokenPipe);
    }
}
