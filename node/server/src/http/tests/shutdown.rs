//! Server shutdown.

use super::*;
use crate::http::Drained;

/// Some kernels allow filters on TCP sockets only with privileges.
fn may_filter_sockets() -> bool {
    let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let accept_all = socket2::SockFilter::new(0x06, 0, 0, u32::MAX);
    socket2::SockRef::from(&listener)
        .attach_filter(&[accept_all])
        .is_ok()
}

#[tokio::test]
async fn draining_finishes_running_requests_and_accepts_nothing_more() {
    let running = start(LONG_TIMEOUTS);
    let mut client = Raw::connect(running.address).await;
    client.send("GET /hold HTTP/1.1\r\nHost: a\r\n\r\n").await;
    running.surface.held.acquire().await.unwrap().forget();
    let mut idle = Raw::connect(running.address).await;
    assert_eq!(idle.get("/").await.status(), 200);

    let draining = tokio::spawn(running.server.drain(SOON));
    assert!(idle.end().await.is_empty(), "idle connections are closed at once");
    // Without a filter, the listener stays open for the handshake grace period, and must serve what arrives in it.
    if !may_filter_sockets()
        && let Ok(late) = TcpStream::connect(running.address).await
    {
        assert_eq!(Raw(late).get("/").await.status(), 200);
    }
    assert!(TcpStream::connect(running.address).await.is_err());
    assert!(!draining.is_finished());
    running.surface.release.add_permits(1);
    let answer = client.answer().await;
    assert_eq!(answer.body, b"released");
    assert!(answer.closes());
    assert_eq!(soon(draining).await.unwrap(), Drained::Whole);
}

#[tokio::test]
async fn drain_timeout_closes_connections() {
    let running = start(LONG_TIMEOUTS);
    let mut clients = Vec::new();
    for _ in 0..3 {
        let mut client = Raw::connect(running.address).await;
        client.send("GET /hold HTTP/1.1\r\nHost: a\r\n\r\n").await;
        running.surface.held.acquire().await.unwrap().forget();
        clients.push(client);
    }
    assert_eq!(
        soon(running.server.drain(Duration::from_millis(50))).await,
        Drained::Cut(3)
    );
    for client in &mut clients {
        assert!(client.end().await.is_empty());
    }
}

#[tokio::test]
async fn a_server_without_connections_drains_at_once() {
    let running = start(LONG_TIMEOUTS);
    assert_eq!(soon(running.server.drain(SOON)).await, Drained::Whole);
    assert!(TcpStream::connect(running.address).await.is_err());
}

#[tokio::test]
async fn drain_serves_the_accept_queue() {
    use std::io::Write;
    for _ in 0..10 {
        let running = start(LONG_TIMEOUTS);
        let address = running.address;
        // On a single thread, the accept loop cannot run between these connects and the shutdown.
        let late: Vec<_> = (0..5)
            .map(|_| {
                let mut stream = std::net::TcpStream::connect(address).unwrap();
                stream
                    .write_all(b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n")
                    .unwrap();
                stream.set_nonblocking(true).unwrap();
                Raw(TcpStream::from_std(stream).unwrap())
            })
            .collect();
        let drained = tokio::spawn(running.server.drain(SOON));
        for mut late in late {
            let answer = late.answer().await;
            assert_eq!(answer.status(), 200);
            assert!(answer.closes());
        }
        assert_eq!(soon(drained).await.unwrap(), Drained::Whole);
        assert!(TcpStream::connect(address).await.is_err());
    }
}

#[tokio::test]
async fn drain_allows_a_first_request() {
    let running = start(LONG_TIMEOUTS);
    let mut new = Raw::connect(running.address).await;
    let mut accepted = running.server.remaining.clone();
    soon(accepted.wait_for(|connections| *connections == 1))
        .await
        .unwrap();
    let mut old = Raw::connect(running.address).await;
    assert_eq!(old.get("/").await.status(), 200);
    let drained = tokio::spawn(running.server.drain(SOON));
    assert!(old.end().await.is_empty(), "the others have been told");
    let answer = new.get("/").await;
    assert_eq!(answer.status(), 200);
    assert!(answer.closes());
    assert_eq!(soon(drained).await.unwrap(), Drained::Whole);
}

#[tokio::test]
async fn stopping_server_disables_keep_alive() {
    let running = start(LONG_TIMEOUTS);
    let mut old = Raw::connect(running.address).await;
    assert!(!old.get("/").await.closes());
    running.server.leave();
    for client in [&mut old, &mut Raw::connect(running.address).await] {
        let answer = client.get("/still-here").await;
        assert_eq!(answer.body, b"GET localhost /still-here");
        assert!(answer.closes());
        assert!(client.end().await.is_empty());
    }
}

#[tokio::test]
async fn partial_head_does_not_block_shutdown() {
    let running = start(ServerOptions {
        timeouts: IdleTimeouts {
            head: Duration::from_millis(200),
            idle: Duration::from_secs(60),
        },
        ..LONG_TIMEOUTS
    });
    let mut client = Raw::connect(running.address).await;
    assert_eq!(client.get("/").await.status(), 200);
    client.send("GET /hal").await;
    assert_eq!(soon(running.server.drain(SOON)).await, Drained::Whole);
    client.end().await;
}

#[tokio::test]
async fn a_dropped_server_ends_everything() {
    let running = start(LONG_TIMEOUTS);
    let mut client = Raw::connect(running.address).await;
    client.send("GET /hold HTTP/1.1\r\nHost: a\r\n\r\n").await;
    running.surface.held.acquire().await.unwrap().forget();
    drop(running.server);
    assert!(client.end().await.is_empty());
}

#[tokio::test]
async fn second_bind_reports_port_in_use() {
    let first = bind(&(Ipv4Addr::LOCALHOST, 0).into()).unwrap();
    let again = (Ipv4Addr::LOCALHOST, first.address().port()).into();
    let error = bind(&again).unwrap_err().to_string();
    assert!(error.ends_with("the address is already in use"), "{error}");
    let everywhere = node_config::ListenAddr {
        host: node_config::ListenHost::Any,
        port: again.port,
    };
    assert!(
        bind(&everywhere).is_err(),
        "half of what was asked for is not enough"
    );
    drop(first);
    assert!(bind(&again).is_ok());
}

#[tokio::test]
async fn every_interface_is_ipv4_too() {
    let address = node_config::ListenAddr {
        host: node_config::ListenHost::Any,
        port: 0,
    };
    let listener = bind(&address).unwrap();
    assert!(
        TcpStream::connect((Ipv4Addr::LOCALHOST, listener.address().port()))
            .await
            .is_ok()
    );
}

#[tokio::test]
async fn waiting_request_frees_its_slot_and_ends_with_the_drain() {
    let running = start_with(LONG_TIMEOUTS, "server: {max_concurrent_requests: 1}", None);
    let mut client = Raw::connect(running.address).await;
    client.send("GET /wait?changes HTTP/1.1\r\nHost: a\r\n\r\n").await;
    running.surface.held.acquire().await.unwrap().forget();
    let mut other = Raw::connect(running.address).await;
    assert_eq!(other.get("/").await.status(), 200);
    drop(other);

    let draining = tokio::spawn(running.server.drain(SOON));
    assert_eq!(client.answer().await.body, b"draining");
    assert_eq!(soon(draining).await.unwrap(), Drained::Whole);
}
