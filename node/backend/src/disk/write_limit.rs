//! Bounds the bytes that TLS holds for a stalled peer.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Four pieces of a chunked body, each between its length and a line end.
const SLICES_PER_WRITE: usize = 4 * 3;

/// Writes at most four pieces at once, and only after the previous write has reached the socket.
///
/// TLS copies what it accepts into a buffer outside the memory budget. With a limit by count, that buffer follows the
/// size of the pieces: 32 KiB for a slow upload, and 256 KiB for a fast one.
pub(super) struct WriteLimit<S>(pub(super) S);

impl<S: AsyncRead + Unpin> AsyncRead for WriteLimit<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for WriteLimit<S> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(Pin::new(&mut self.0).poll_flush(context))?;
        let count = slices.len().min(SLICES_PER_WRITE);
        Pin::new(&mut self.0).poll_write_vectored(context, &slices[..count])
    }

    fn is_write_vectored(&self) -> bool {
        self.0.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::Duration;

    use bytes::Bytes;
    use futures_util::stream;
    use parking_lot::Mutex;
    use tokio::io::{BufWriter, duplex};
    use tokio::time::timeout;

    use crate::disk::wire::BoxError;
    use crate::disk::{Connect, RemoteDisk};
    use crate::{Backend, BackendKey, Body, PutOptions};

    #[tokio::test(start_paused = true)]
    async fn a_stalled_peer_holds_few_pieces() {
        let peers = Mutex::new(Vec::new());
        let connect: Connect = Arc::new(move || {
            let (near, far) = duplex(4 << 10);
            peers.lock().push(far);
            // Like TLS, this accepts bytes while the socket is full.
            let buffered = BufWriter::with_capacity(272 << 10, near);
            Box::pin(async { Ok(Box::new(buffered) as _) })
        });
        let disk = RemoteDisk::new("disk".parse().unwrap(), connect);
        let taken = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&taken);
        let pieces = stream::repeat_with(move || {
            counter.fetch_add(1, Ordering::Relaxed);
            Ok::<_, BoxError>(Bytes::from(vec![0_u8; 8 << 10]))
        });
        let key = BackendKey::parse("blob").unwrap();
        let put = disk.put(&key, Body::from_stream(1 << 20, pieces), PutOptions::default());
        assert!(timeout(Duration::from_secs(1), put).await.is_err());
        // hyper queues 16 pieces, and one write has four.
        let taken = taken.load(Ordering::Relaxed);
        assert!((16..=20).contains(&taken), "{taken} pieces");
    }
}
