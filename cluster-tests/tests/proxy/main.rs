//! Tests of the fault-injecting links, over real sockets: data passes intact and in order, and each fault affects open
//! connections, is counted when it does, and ends when the link is healed.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests fail by panicking"
)]

mod bench;
mod ends;
mod faults;
mod mesh;
mod stream;

use std::io::ErrorKind;
use std::net::Ipv4Addr;
use std::time::Duration;

use cluster_tests::proxy::Link;
use cluster_tests::wait;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// Far above what any of these steps takes: a step that hangs fails its test instead of stopping it.
const PATIENCE: Duration = Duration::from_secs(60);

async fn within<T>(what: &str, step: impl Future<Output = T>) -> T {
    wait::within(what, PATIENCE, step).await
}

async fn listen() -> TcpListener {
    TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("a port")
}

async fn accept(listener: &TcpListener) -> TcpStream {
    let (stream, _) = within("a connection", listener.accept())
        .await
        .expect("a connection");
    stream
}

async fn connect(link: &Link) -> TcpStream {
    let connected = within("a connection", TcpStream::connect(link.address())).await;
    connected.expect("the link listens")
}

/// Both ends of a connection through a link, as its target takes it.
async fn pair(link: &Link, target: &TcpListener) -> (TcpStream, TcpStream) {
    let client = connect(link).await;
    (client, accept(target).await)
}

async fn send(stream: &mut TcpStream, text: &str) {
    let sent = stream.write_all(text.as_bytes());
    within("a write", sent).await.expect("an open connection");
}

async fn receive(stream: &mut TcpStream, text: &str) {
    let mut received = vec![0; text.len()];
    let read = stream.read_exact(&mut received);
    within("a read", read).await.expect("an open connection");
    assert_eq!(String::from_utf8_lossy(&received), text);
}

/// Whether there is neither anything to read nor an end.
fn hears_nothing(stream: &TcpStream) -> bool {
    let mut byte = [0];
    matches!(stream.try_read(&mut byte), Err(error) if error.kind() == ErrorKind::WouldBlock)
}

async fn is_reset(stream: &mut TcpStream) -> bool {
    let mut bytes = Vec::new();
    let read = within("an end", stream.read_to_end(&mut bytes)).await;
    matches!(read, Err(error) if error.kind() == ErrorKind::ConnectionReset)
}

/// Ends a connection with a reset.
fn reset(stream: TcpStream) {
    stream.set_zero_linger().expect("an open socket");
}
