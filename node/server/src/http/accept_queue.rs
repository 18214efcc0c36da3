//! Drains the accept queue before closing a listener.
//!
//! The kernel completes connections before they are accepted, and closing the listener resets those still
//! queued. A load balancer has sent its request by then and cannot tell whether it was executed. So the
//! listener first blocks new connections, then accepts the queued ones, then closes. A client that connects
//! in between retransmits its SYN a second later and is refused, which every load balancer handles.

use std::io;
use std::time::Duration;

use socket2::{SockFilter, SockRef};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::sleep;

/// Grace period for TCP handshakes in progress: a few round trips to a load balancer.
const HANDSHAKE_GRACE: Duration = Duration::from_millis(10);

/// A BPF filter that drops connection requests (SYN without ACK) and accepts everything else. Its input starts at
/// the TCP header, whose flags are at offset 13.
const DROP_SYN_FILTER: [SockFilter; 5] = [
    // Load the flags and mask SYN and ACK. Drop the segment if only SYN is set.
    SockFilter::new(0x30, 0, 0, 13),
    SockFilter::new(0x54, 0, 0, 0x12),
    SockFilter::new(0x15, 0, 1, 0x02),
    SockFilter::new(0x06, 0, 0, 0),
    SockFilter::new(0x06, 0, 0, u32::MAX),
];

/// Closes the listener and returns up to `most` queued connections.
pub(super) async fn drain_and_close(listener: TcpListener, most: usize) -> Vec<TcpStream> {
    if let Err(error) = SockRef::from(&listener).attach_filter(&DROP_SYN_FILTER) {
        // Without the filter, a connection can arrive in the microseconds between the last accept and the close.
        tracing::debug!(%error, "cannot block new connections before closing the listener");
    }
    sleep(HANDSHAKE_GRACE).await;
    waiting(listener, most).unwrap_or_else(|error| {
        tracing::debug!(%error, "cannot drain the accept queue");
        Vec::new()
    })
}

/// Accepts directly from the kernel, because the runtime may not have seen the latest readiness events.
fn waiting(listener: TcpListener, most: usize) -> io::Result<Vec<TcpStream>> {
    let listener = listener.into_std()?;
    let mut waiting = Vec::new();
    while waiting.len() < most {
        match listener.accept() {
            Ok((stream, _)) => {
                stream.set_nonblocking(true)?;
                waiting.push(TcpStream::from_std(stream)?);
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
            Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(waiting)
}
