//! A socket wrapper that reports incoming data, times out peers that read nothing or too slowly, and does a
//! lingering close if the peer may still be sending.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use api_s3::s3::body::Pace;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep};

use super::activity::Activity;
use super::linger::{BOUNDS, Linger};

/// Wraps the socket of one connection.
#[derive(Debug)]
pub(super) struct MonitoredSocket<S> {
    socket: S,
    activity: Arc<Activity>,
    limit: Duration,
    /// Runs while a write is blocked. Allocated lazily and reused, because most connections never block and the
    /// rest block often.
    timer: Option<Pin<Box<Sleep>>>,
    /// When the current write blocked.
    waiting: Option<Instant>,
    pace: Pace,
    /// Starts once the write side is shut down.
    linger: Option<Linger>,
}

impl<S> MonitoredSocket<S> {
    pub(super) fn new(socket: S, activity: Arc<Activity>, limit: Duration) -> Self {
        Self {
            socket,
            activity,
            limit,
            timer: None,
            waiting: None,
            pace: Pace::default(),
            linger: None,
        }
    }

    /// Records the bytes written. Fails if one write blocks for too long, or many make too little progress.
    fn bounded<T>(
        &mut self,
        context: &mut Context<'_>,
        result: Poll<io::Result<T>>,
        bytes: impl FnOnce(&T) -> usize,
    ) -> Poll<io::Result<T>> {
        let limit = self.limit;
        if let Poll::Ready(result) = result {
            let waited = self.waiting.take().map(|since| since.elapsed());
            if waited.is_some() {
                self.activity.drained();
            }
            let taken = result.as_ref().map_or(0, bytes) as u64;
            if self.pace.is_too_slow(waited.unwrap_or_default(), taken, limit) {
                return Poll::Ready(Err(too_slow(
                    "the client read too slowly for server.write_timeout",
                )));
            }
            return Poll::Ready(result);
        }
        let timer = self.timer.get_or_insert_with(|| Box::pin(sleep(limit)));
        if self.waiting.is_none() {
            let now = Instant::now();
            self.waiting = Some(now);
            timer.as_mut().reset(now + limit);
        }
        match timer.as_mut().poll(context) {
            Poll::Ready(()) => Poll::Ready(Err(too_slow(
                "the client read nothing within server.write_timeout",
            ))),
            Poll::Pending => Poll::Pending,
        }
    }
}

fn too_slow(what: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, what)
}

impl<S: AsyncRead + Unpin> AsyncRead for MonitoredSocket<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let result = Pin::new(&mut self.socket).poll_read(context, buffer);
        if buffer.filled().len() > before {
            self.activity.received();
        }
        result
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for MonitoredSocket<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.socket).poll_write(context, bytes);
        self.bounded(context, result, |taken| *taken)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let result = Pin::new(&mut self.socket).poll_flush(context);
        self.bounded(context, result, |()| 0)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.linger.is_none() {
            let result = Pin::new(&mut self.socket).poll_shutdown(context);
            ready!(self.bounded(context, result, |()| 0))?;
            if !self.activity.has_unread_input() {
                return Poll::Ready(Ok(()));
            }
        }
        let Self { linger, socket, .. } = &mut *self;
        let linger = linger.get_or_insert_with(|| Linger::new(BOUNDS));
        linger.poll(socket, context).map(Ok)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.socket).poll_write_vectored(context, bytes);
        self.bounded(context, result, |taken| *taken)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};

    use super::super::activity::{IdleTimeouts, Multiplexing};
    use super::*;

    const LIMIT: Duration = Duration::from_secs(1);

    /// Writes endlessly to a client that reads `bytes` every `pause`, and returns the time until the write failed.
    async fn time_until_disconnect(bytes: usize, pause: Duration, longest: Duration) -> Option<Duration> {
        let (near, mut far): (DuplexStream, DuplexStream) = duplex(64);
        let timeouts = IdleTimeouts {
            head: LIMIT,
            idle: LIMIT,
        };
        let mut near = MonitoredSocket::new(near, Activity::new(timeouts, Multiplexing::None), LIMIT);
        let begun = Instant::now();
        let taking = tokio::spawn(async move {
            let mut buffer = vec![0; bytes];
            loop {
                tokio::time::sleep(pause).await;
                if far.read_exact(&mut buffer).await.is_err() {
                    return;
                }
            }
        });
        let writing = async {
            loop {
                if let Err(error) = near.write_all(&[7; 256]).await {
                    return error;
                }
            }
        };
        let dropped_bodies = tokio::time::timeout(longest, writing).await.ok()?;
        assert_eq!(dropped_bodies.kind(), io::ErrorKind::TimedOut);
        drop(near);
        taking.await.unwrap();
        Some(begun.elapsed())
    }

    #[tokio::test]
    async fn trickling_reader_times_out() {
        let pause = Duration::from_millis(50);
        let after = time_until_disconnect(1, pause, 20 * LIMIT).await.expect("an end");
        assert!(after >= LIMIT, "{after:?}");
    }

    #[tokio::test]
    async fn steady_reader_is_served() {
        let after = time_until_disconnect(200, Duration::from_millis(50), 3 * LIMIT).await;
        assert_eq!(after, None);
    }
}
