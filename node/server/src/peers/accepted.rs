//! A connection accepted on one runtime and used on another, which a fence can end.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use node_config::tls::shut_out::{Fence, participant};
use raft_types::secrets::Participant;
use rustls::CommonState;
use tokio::io::{AsyncRead, AsyncWrite, BufReader, ReadBuf};
use tokio::net::TcpStream;

use super::socket::READ_BUFFER;

/// An accepted connection.
///
/// A socket stays registered with the runtime that accepted it. If that were the S3 runtime,
/// each message of a peer would have to wake a thread there first, and heartbeats would wait behind bodies.
#[derive(Debug)]
pub struct Accepted {
    /// `None` after a move that failed.
    socket: Option<BufReader<TcpStream>>,
    handed_over: bool,
    fence: Arc<Fence>,
    peer: Option<Participant>,
}

impl Accepted {
    pub(super) fn new(socket: TcpStream) -> Self {
        Self {
            // Every read bypasses a buffer of one byte, so the hand-over loses nothing.
            socket: Some(BufReader::with_capacity(1, socket)),
            handed_over: false,
            fence: Arc::default(),
            peer: None,
        }
    }

    /// A connection that this runtime has opened.
    pub(super) fn dialed(socket: TcpStream) -> Self {
        Self {
            socket: Some(BufReader::with_capacity(READ_BUFFER, socket)),
            handed_over: false,
            fence: Arc::default(),
            peer: None,
        }
    }

    /// From now on, every read and write fails once a fence has excluded the other side.
    pub(super) fn guard(&mut self, session: &CommonState, fence: Arc<Fence>) -> io::Result<()> {
        self.peer = session
            .peer_certificates()
            .and_then(<[_]>::first)
            .and_then(participant);
        self.fence = fence;
        Fence::check(&mut self.fence, self.peer.as_ref())
    }

    /// On its next use, registers the socket with the current runtime and starts buffering reads. Call it only once.
    pub(super) fn hand_over(&mut self) {
        self.handed_over = true;
    }

    fn socket(&mut self) -> io::Result<Pin<&mut BufReader<TcpStream>>> {
        Fence::check(&mut self.fence, self.peer.as_ref())?;
        if std::mem::take(&mut self.handed_over)
            && let Some(socket) = self.socket.take()
        {
            let moved = TcpStream::from_std(socket.into_inner().into_std()?)?;
            self.socket = Some(BufReader::with_capacity(READ_BUFFER, moved));
        }
        let socket = self.socket.as_mut().ok_or(io::ErrorKind::NotConnected)?;
        Ok(Pin::new(socket))
    }
}

impl AsyncRead for Accepted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.socket()?.poll_read(context, buffer)
    }
}

impl AsyncWrite for Accepted {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.socket()?.poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.socket()?.poll_write_vectored(context, bytes)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.as_ref().is_some_and(AsyncWrite::is_write_vectored)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.socket()?.poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.socket()?.poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn reads_ahead_only_after_the_hand_over() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut peer = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let mut accepted = Accepted::new(listener.accept().await.unwrap().0);
        peer.write_all(b"abcd").await.unwrap();
        drop(peer);
        assert_eq!(accepted.read_u8().await.unwrap(), b'a');
        accepted.hand_over();
        assert_eq!(accepted.read_u8().await.unwrap(), b'b');
        assert_eq!(accepted.socket.unwrap().buffer(), b"cd");
    }
}
