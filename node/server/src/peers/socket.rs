//! TCP options for inbound and outbound peer connections.

use std::io;
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;

/// Silence after which the other side is asked whether it lives. Streams that carry heartbeats notice a
/// dead peer long before; this ends those on which nobody waits, whose other end lost its power.
const KEEPALIVE_AFTER: Duration = Duration::from_secs(15);

/// Time between two such questions; the system asks a few times before it gives up.
const KEEPALIVE_EVERY: Duration = Duration::from_secs(5);

/// Read buffer below TLS, which by itself reads 4 to 16 KiB per system call. Holds a default chunk and its framing.
pub(super) const READ_BUFFER: usize = 80 << 10;

/// Encrypted bytes per write on a stream that carries blobs: four default chunks and their framing. rustls's own limit
/// of 64 KiB splits a chunk into two writes. Raft keeps that limit, so that heartbeats wait behind fewer bytes.
pub(super) const WRITE_BUFFER: usize = 272 << 10;

/// Unsent bytes that the kernel takes. By default, each connection to a stalled peer would hold megabytes.
const UNSENT_BYTES: u32 = 512 << 10;

/// Sends small messages at once, and notices in the end when the other side is gone.
pub(super) fn prepare(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    if let Err(error) = SockRef::from(stream).set_tcp_notsent_lowat(UNSENT_BYTES) {
        tracing::debug!(%error, "cannot limit the unsent bytes");
    }
    let keepalive = TcpKeepalive::new()
        .with_time(KEEPALIVE_AFTER)
        .with_interval(KEEPALIVE_EVERY);
    SockRef::from(stream).set_tcp_keepalive(&keepalive)
}

/// Ends an idle connection whose peer answers no probe for five seconds. For protocols without heartbeats, whose
/// requests would otherwise wait for their own timeout after a machine has lost its power or network.
pub(super) fn detect_silence(stream: &TcpStream, protocol: &[u8]) -> io::Result<()> {
    let socket = SockRef::from(stream);
    let probe = Duration::from_secs(2);
    socket.set_tcp_keepalive(
        &TcpKeepalive::new()
            .with_time(probe)
            .with_interval(probe / 2)
            .with_retries(3),
    )?;
    // This also covers unacknowledged data. It would fire on the full window of a live peer whose disk pauses.
    socket
        .set_tcp_user_timeout((protocol != node_config::tls::DISK_PROTOCOL).then_some(Duration::from_secs(5)))
}
