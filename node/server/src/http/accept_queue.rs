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

/// How long handshakes may take that had begun: some times the way to a balancer and back.
const HANDSHAKES: Duration = Duration::from_millis(10);

/// A program for the kernel that drops what begins a connection (SYN without ACK) and lets all else pass. It
/// sees segments from their TCP header on, whose flags are the byte at 13.
const NO_BEGINNINGS: [SockFilter; 5] = [
    // Load the flags; keep SYN and ACK of them; is it SYN alone? Then drop; else let pass.
    SockFilter::new(0x30, 0, 0, 13),
    SockFilter::new(0x54, 0, 0, 0x12),
    SockFilter::new(0x15, 0, 1, 0x02),
    SockFilter::new(0x06, 0, 0, 0),
    SockFilter::new(0x06, 0, 0, u32::MAX),
];

/// Closes the port and returns the connections that were waiting, `most` at most.
pub(super) async fn drain_and_close(listener: TcpListener, most: usize) -> Vec<TcpStream> {
    if let Err(error) = SockRef::from(&listener).attach_filter(&NO_BEGINNINGS) {
        // Then a connection may come between the last look and the end, a moment of microseconds.
        tracing::debug!(%error, "cannot block new connections before closing the listener");
    }
    sleep(HANDSHAKES).await;
    waiting(listener, most).unwrap_or_else(|error| {
        tracing::debug!(%error, "cannot drain the accept queue");
        Vec::new()
    })
}

/// Asks the kernel itself: the runtime may not have heard of the last ones yet.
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
