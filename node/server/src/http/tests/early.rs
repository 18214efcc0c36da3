//! Responses sent before the request body ends.

use tokio::time::timeout;

use super::surface::REFUSAL;
use super::*;
use crate::http::linger::BOUNDS;

/// More than all buffers between a client and a server hold.
const BODY: usize = 4 << 20;

/// Sends the head and the whole body before reading the response.
async fn send_all_first(client: &mut Raw, head: &str) -> Answer {
    client.send(head).await;
    let body = vec![b'x'; BODY];
    soon(client.0.write_all(&body))
        .await
        .unwrap_or_else(|error| panic!("{head:?}: the body was cut off: {error}"));
    client.answer().await
}

fn put(path: &str) -> String {
    format!("PUT {path} HTTP/1.1\r\nHost: a\r\nContent-Length: {BODY}\r\n\r\n")
}

#[tokio::test]
async fn a_client_that_sends_all_of_its_body_first_reads_the_whole_refusal() {
    let running = start(LONG_TIMEOUTS);
    for _ in 0..20 {
        let mut client = Raw::connect(running.address).await;
        let answer = send_all_first(&mut client, &put("/refuse")).await;
        assert_eq!(
            (answer.status(), answer.body.as_slice()),
            (403, REFUSAL.as_bytes())
        );
        assert!(answer.closes());
        assert!(client.end().await.is_empty());
    }
    // The client also receives responses from the listener's own routes, and after a panic.
    for (path, status) in [("/health", 200), ("/panic", 500)] {
        let head = put(path).replace("PUT /health", "GET /health");
        let mut client = Raw::connect(running.address).await;
        assert_eq!(
            send_all_first(&mut client, &head).await.status(),
            status,
            "{path}"
        );
    }
    // A rejected head can be followed by a body too.
    let large = format!(
        "PUT / HTTP/1.1\r\nHost: a\r\nx-large: {}\r\n",
        "y".repeat(9 << 10)
    );
    for (head, status) in [(large.as_str(), 431), ("PUT / HTTP/1.1\r\nHost : a\r\n\r\n", 400)] {
        let mut client = Raw::connect(running.address).await;
        assert_eq!(
            send_all_first(&mut client, head).await.status(),
            status,
            "{head:?}"
        );
    }
}

#[tokio::test]
async fn a_refused_client_that_sends_for_ever_is_cut_off() {
    let running = start(LONG_TIMEOUTS);
    let mut client = Raw::connect(running.address).await;
    client
        .send("PUT /refuse HTTP/1.1\r\nHost: a\r\nContent-Length: 1000000000000\r\n\r\n")
        .await;
    let piece = vec![b'x'; 1 << 20];
    let mut sent = 0;
    while soon(client.0.write_all(&piece)).await.is_ok() {
        sent += piece.len();
        assert!(sent < 1 << 30, "it is still listened to after {sent} bytes");
    }
    assert!(sent >= 32 << 20, "it was cut off after {sent} bytes");
}

#[tokio::test]
async fn a_body_that_was_read_costs_no_lingering() {
    let running = start(LONG_TIMEOUTS);
    running.server.leave();
    let mut client = Raw::connect(running.address).await;
    client
        .send("PUT /echo HTTP/1.1\r\nHost: a\r\nContent-Length: 5\r\n\r\nhello")
        .await;
    let answer = client.answer().await;
    assert!(answer.closes());
    assert_eq!(answer.body, b"hello");
    // The server releases the connection although the client keeps its side open.
    assert!(client.end().await.is_empty());
    let drained = timeout(BOUNDS.silence, running.server.drain(Duration::from_secs(3600))).await;
    assert_eq!(drained.ok(), Some(crate::http::Drained::Whole));
}
