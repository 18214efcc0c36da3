//! A connection accepted on one runtime and used on another.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// An accepted connection.
///
/// A socket is watched by the runtime on which it was made, whoever reads it. Left with the one that serves S3,
/// each message of a peer would have to wake a thread there first, and heartbeats would wait behind bodies.
#[derive(Debug)]
pub struct Accepted {
    /// `None` after a move that failed.
    socket: Option<TcpStream>,
    handed_over: bool,
}

impl Accepted {
    pub(super) fn new(socket: TcpStream) -> Self {
        Self {
            socket: Some(socket),
            handed_over: false,
        }
    }

    /// Lets the runtime of whoever uses it next watch it from then on.
    pub(super) fn hand_over(&mut self) {
        self.handed_over = true;
    }

    fn socket(&mut self) -> io::Result<Pin<&mut TcpStream>> {
        if std::mem::take(&mut self.handed_over)
            && let Some(socket) = self.socket.take()
        {
            self.socket = Some(TcpStream::from_std(socket.into_std()?)?);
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
        self.socket.as_ref().is_some_and(TcpStream::is_write_vectored)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.socket()?.poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.socket()?.poll_shutdown(context)
    }
}
