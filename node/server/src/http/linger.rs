//! Lingering close: keeps reading after a response that was sent before the request body ended.
//!
//! Closing a socket with unread data makes the kernel send a reset, which discards the error response that
//! the client has not read yet. A client that sends its whole body before reading (many do, unless they wait
//! for `100 Continue`) would see a broken connection and retry. So the write side is shut down first, and
//! incoming data is discarded for a while.

use std::mem::MaybeUninit;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, ReadBuf};
use tokio::time::{Instant, Sleep, sleep};

/// Limits on the bytes discarded and the time spent.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    pub(super) bytes: u64,
    /// Total timeout.
    pub(super) longest: Duration,
    /// Idle timeout.
    pub(super) silence: Duration,
}

/// The byte limit covers eight parts of the size that common tools upload, and caps the cost of an endless sender
/// at a fraction of a CPU second. The timeouts match nginx.
pub(super) const BOUNDS: Bounds = Bounds {
    bytes: 64 << 20,
    longest: Duration::from_secs(30),
    silence: Duration::from_secs(5),
};

/// Bytes per socket read.
const PIECE_BYTES: usize = 16 << 10;

/// Discards incoming data, up to the limits.
#[derive(Debug)]
pub(super) struct Linger {
    left: u64,
    until: Instant,
    silence: Duration,
    timer: Pin<Box<Sleep>>,
}

impl Linger {
    /// Starts the timeouts.
    pub(super) fn new(bounds: Bounds) -> Self {
        Self {
            left: bounds.bytes,
            until: Instant::now() + bounds.longest,
            silence: bounds.silence,
            timer: Box::pin(sleep(bounds.silence.min(bounds.longest))),
        }
    }

    /// Ready when the client closes its side, goes idle, or reaches a limit.
    pub(super) fn poll(
        &mut self,
        socket: &mut (impl AsyncRead + Unpin),
        context: &mut Context<'_>,
    ) -> Poll<()> {
        loop {
            let mut piece = [MaybeUninit::uninit(); PIECE_BYTES];
            let mut piece = ReadBuf::uninit(&mut piece);
            let Poll::Ready(read) = Pin::new(&mut *socket).poll_read(context, &mut piece) else {
                ready!(self.timer.as_mut().poll(context));
                return Poll::Ready(());
            };
            let bytes = piece.filled().len() as u64;
            let now = Instant::now();
            if read.is_err() || bytes == 0 || bytes >= self.left || now >= self.until {
                return Poll::Ready(());
            }
            self.left -= bytes;
            self.timer.as_mut().reset((now + self.silence).min(self.until));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};
    use tokio::time::timeout;

    use super::*;

    const SHORT: Duration = Duration::from_millis(200);
    const LONG: Duration = Duration::from_secs(60);

    async fn linger(socket: &mut (impl AsyncRead + Unpin), bounds: Bounds) -> Duration {
        let begun = Instant::now();
        let mut linger = Linger::new(bounds);
        timeout(LONG, poll_fn(|context| linger.poll(socket, context)))
            .await
            .unwrap();
        begun.elapsed()
    }

    #[tokio::test]
    async fn a_client_that_ends_its_side_is_not_waited_for() {
        let (mut near, mut far) = duplex(64);
        far.write_all(b"the rest").await.unwrap();
        drop(far);
        let bounds = Bounds {
            bytes: 1_000,
            longest: 10 * LONG,
            silence: 10 * LONG,
        };
        linger(&mut near, bounds).await;
    }

    #[tokio::test]
    async fn linger_ends_at_idle_timeout() {
        let (mut near, mut far) = duplex(64);
        far.write_all(b"the rest").await.unwrap();
        let bounds = Bounds {
            bytes: 1_000,
            longest: 10 * LONG,
            silence: SHORT,
        };
        assert!(linger(&mut near, bounds).await >= SHORT);
    }

    #[tokio::test]
    async fn linger_ends_at_total_timeout() {
        let (mut near, mut far) = duplex(64);
        let dripping = tokio::spawn(async move {
            while far.write_all(b"x").await.is_ok() {
                tokio::time::sleep(SHORT / 20).await;
            }
        });
        let bounds = Bounds {
            bytes: 1_000,
            longest: SHORT,
            silence: 10 * LONG,
        };
        assert!(linger(&mut near, bounds).await >= SHORT);
        drop(near);
        dripping.await.unwrap();
    }

    #[tokio::test]
    async fn linger_ends_at_byte_limit() {
        let (mut near, mut far) = duplex(1 << 20);
        far.write_all(&[7; 100_000]).await.unwrap();
        let bounds = Bounds {
            bytes: 50_000,
            longest: 10 * LONG,
            silence: 10 * LONG,
        };
        linger(&mut near, bounds).await;
        drop(far);
        let mut rest = Vec::new();
        near.read_to_end(&mut rest).await.unwrap();
        assert!(
            rest.len() <= 50_000 && rest.len() >= 50_000 - PIECE_BYTES,
            "{} bytes are left",
            rest.len()
        );
    }
}
