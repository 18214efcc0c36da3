//! One upload or download at 16 KiB/s.

use std::io;
use std::net::SocketAddr;
use std::ops::Range;
use std::time::{Duration, Instant};

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::sleep_until;

use crate::suite::MIB;

const BYTES_PER_SECOND: usize = 16 << 10;
/// Takes 64 s, which is longer than the server's timeouts.
pub(super) const SLOW_BYTES: usize = MIB;
/// With the default of megabytes, the kernel would hide the client's pace from the server.
const SOCKET_BUFFER: u32 = 64 << 10;

type Stream = BufReader<TcpStream>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Direction {
    Upload,
    Download,
}

/// Moves `fast_start` bytes at full speed, [`SLOW_BYTES`] slowly, and the rest of `length` at full speed.
pub(super) struct Transfer {
    pub(super) direction: Direction,
    pub(super) head: Vec<u8>,
    pub(super) fast_start: usize,
    pub(super) length: usize,
}

impl Transfer {
    /// Sends or expects the start of `content`. Returns the period of the slow part.
    pub(super) async fn run(&self, address: SocketAddr, content: &[u8]) -> io::Result<Range<Instant>> {
        let socket = TcpSocket::new_v4()?;
        socket.set_recv_buffer_size(SOCKET_BUFFER)?;
        socket.set_send_buffer_size(SOCKET_BUFFER)?;
        let connection = socket.connect(address).await?;
        connection.set_nodelay(true)?;
        let mut stream = BufReader::with_capacity(BYTES_PER_SECOND, connection);
        stream.write_all(&self.head).await?;
        if self.direction == Direction::Download {
            expect_success(&mut stream).await?;
        }
        let period = self.move_body(&mut stream, &content[..self.length]).await;
        if self.direction == Direction::Upload {
            // A refusal explains a failed write.
            expect_success(&mut stream).await?;
        }
        period
    }

    async fn move_body(&self, stream: &mut Stream, body: &[u8]) -> io::Result<Range<Instant>> {
        let (fast, rest) = body.split_at(self.fast_start);
        let (slow, rest) = rest.split_at(SLOW_BYTES);
        self.move_bytes(stream, fast).await?;
        let begun = Instant::now();
        let mut due = begun;
        for piece in slow.chunks(BYTES_PER_SECOND) {
            self.move_bytes(stream, piece).await?;
            due += Duration::from_secs(1);
            sleep_until(due.into()).await;
        }
        let period = begun..Instant::now();
        self.move_bytes(stream, rest).await?;
        Ok(period)
    }

    async fn move_bytes(&self, stream: &mut Stream, bytes: &[u8]) -> io::Result<()> {
        if self.direction == Direction::Upload {
            return stream.write_all(bytes).await;
        }
        let mut buffer = vec![0_u8; BYTES_PER_SECOND];
        for expected in bytes.chunks(BYTES_PER_SECOND) {
            let received = &mut buffer[..expected.len()];
            stream.read_exact(received).await?;
            if *received != *expected {
                return Err(io::Error::other("wrong bytes"));
            }
        }
        Ok(())
    }
}

/// Reads the head of a response, and fails unless its status is 200.
async fn expect_success(stream: &mut Stream) -> io::Result<()> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        if stream.read_line(&mut head).await? == 0 {
            return Err(io::Error::other("closed without a response"));
        }
        if !head.starts_with("HTTP/1.1 200") {
            return Err(io::Error::other(head.trim_end()));
        }
    }
    Ok(())
}
