//! Slow clients, malformed requests and too many connections.

use std::time::Instant;

use super::super::phase::EVICTION_AGE;
use super::*;

const SHORT: Duration = Duration::from_millis(500);

fn impatient() -> ServerOptions {
    ServerOptions {
        timeouts: IdleTimeouts {
            head: SHORT,
            idle: SHORT,
        },
        write_timeout: SHORT,
        ..LONG_TIMEOUTS
    }
}

#[tokio::test]
async fn a_connection_carries_one_request_after_the_other() {
    let running = start(LONG_TIMEOUTS);
    let mut client = Raw::connect(running.address).await;
    for number in 0..50 {
        let path = format!("/object-{number}");
        assert_eq!(
            client.get(&path).await.body,
            format!("GET localhost {path}").as_bytes()
        );
    }
    client
        .send("PUT /echo HTTP/1.1\r\nHost: a\r\nContent-Length: 5\r\n\r\nhello")
        .await;
    assert_eq!(client.answer().await.body, b"hello");
}

#[tokio::test]
async fn two_requests_in_one_packet_are_answered_in_order() {
    let running = start(LONG_TIMEOUTS);
    let mut client = Raw::connect(running.address).await;
    client
        .send("GET /one HTTP/1.1\r\nHost: a\r\n\r\nGET /two HTTP/1.1\r\nHost: a\r\n\r\n")
        .await;
    assert_eq!(client.answer().await.body, b"GET a /one");
    assert_eq!(client.answer().await.body, b"GET a /two");
}

#[tokio::test]
async fn trickling_head_times_out() {
    let running = start(ServerOptions {
        timeouts: IdleTimeouts {
            head: SHORT,
            idle: Duration::from_secs(60),
        },
        ..LONG_TIMEOUTS
    });
    let mut client = Raw::connect(running.address).await;
    // The same timeout applies to the first head and to later ones.
    assert_eq!(client.get("/first").await.status(), 200);
    client.send("GET /second HTTP/1.1\r\n").await;
    let begun = Instant::now();
    let (mut reading, mut writing) = client.0.into_split();
    let dripping = tokio::spawn(async move {
        while writing.write_all(b"x-drip: y\r\n").await.is_ok() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    });
    let mut rest = Vec::new();
    let _ = soon(reading.read_to_end(&mut rest)).await;
    dripping.abort();
    assert!(rest.is_empty(), "{:?}", String::from_utf8_lossy(&rest));
    assert!(
        begun.elapsed() >= SHORT / 2,
        "cut off after {:?}",
        begun.elapsed()
    );
}

#[tokio::test]
async fn silent_connection_is_closed() {
    let running = start(ServerOptions {
        timeouts: IdleTimeouts {
            head: SHORT,
            idle: Duration::from_secs(60),
        },
        ..LONG_TIMEOUTS
    });
    assert!(Raw::connect(running.address).await.end().await.is_empty());
}

#[tokio::test]
async fn an_idle_connection_is_closed_and_a_busy_one_is_not() {
    let running = start(impatient());
    let mut idle = Raw::connect(running.address).await;
    let mut busy = Raw::connect(running.address).await;
    busy.send("GET /hold HTTP/1.1\r\nHost: a\r\n\r\n").await;
    running.surface.held.acquire().await.unwrap().forget();
    assert_eq!(idle.get("/").await.status(), 200);
    assert!(idle.end().await.is_empty());
    // The busy one is older than the idle one was when it was closed.
    running.surface.release.add_permits(1);
    assert_eq!(busy.answer().await.body, b"released");
}

#[tokio::test]
async fn a_body_may_take_longer_than_a_head() {
    let running = start(impatient());
    let mut client = Raw::connect(running.address).await;
    client
        .send("PUT /echo HTTP/1.1\r\nHost: a\r\nContent-Length: 4\r\n\r\n")
        .await;
    for byte in [b"a", b"b", b"c", b"d"] {
        tokio::time::sleep(SHORT / 2).await;
        client.send(byte).await;
    }
    assert_eq!(client.answer().await.body, b"abcd");
}

#[tokio::test]
async fn stalled_reader_times_out() {
    let running = start(impatient());
    let mut client = Raw::connect(running.address).await;
    client.send("GET /endless HTTP/1.1\r\nHost: a\r\n\r\n").await;
    soon(running.surface.dropped_bodies.acquire())
        .await
        .unwrap()
        .forget();
}

#[tokio::test]
async fn a_slow_reader_is_served() {
    let running = start(ServerOptions {
        write_timeout: Duration::from_secs(2),
        ..impatient()
    });
    let mut client = Raw::connect(running.address).await;
    client.send("GET /endless HTTP/1.1\r\nHost: a\r\n\r\n").await;
    let begun = Instant::now();
    let mut taken = 0;
    let mut buffer = vec![0; 64 << 10];
    while begun.elapsed() < Duration::from_secs(3) {
        taken += soon(client.0.read(&mut buffer)).await.unwrap();
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    assert!(taken > 0);
    assert_eq!(
        running.surface.dropped_bodies.available_permits(),
        0,
        "gave up a client that makes progress"
    );
}

#[tokio::test]
async fn a_head_that_is_too_large_is_answered_431() {
    let running = start(LONG_TIMEOUTS);
    let mut client = Raw::connect(running.address).await;
    let fits = format!(
        "GET / HTTP/1.1\r\nHost: a\r\nx-large: {}\r\n\r\n",
        "y".repeat(7 << 10)
    );
    client.send(fits).await;
    assert_eq!(client.answer().await.status(), 200);
    client
        .send(format!(
            "GET / HTTP/1.1\r\nHost: a\r\nx-large: {}\r\n\r\n",
            "y".repeat(9 << 10)
        ))
        .await;
    assert_eq!(client.answer().await.status(), 431);
    client.end().await;
    let mut client = Raw::connect(running.address).await;
    client
        .send(format!(
            "GET /{} HTTP/1.1\r\nHost: a\r\n\r\n",
            "y".repeat(9 << 10)
        ))
        .await;
    assert_eq!(client.answer().await.status(), 431);
    let mut client = Raw::connect(running.address).await;
    let many: String = (0..200).map(|number| format!("x-{number}: y\r\n")).collect();
    client
        .send(format!("GET / HTTP/1.1\r\nHost: a\r\n{many}\r\n"))
        .await;
    assert_eq!(client.answer().await.status(), 431);
}

#[tokio::test]
async fn malformed_heads_are_answered_400_and_end_the_connection() {
    let running = start(LONG_TIMEOUTS);
    for head in [
        "GET / HTTP/1.1\r\nHost: a\r\nContent-Length: +5\r\n\r\n",
        "GET / HTTP/1.1\r\nHost: a\r\nContent-Length: 5, 5\r\n\r\n",
        "PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: 5\r\nContent-Length: 6\r\n\r\n",
        "PUT / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: xchunked\r\n\r\n",
        "PUT / HTTP/1.0\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n",
        "GET / HTTP/1.1\r\nHost : a\r\n\r\n",
        "GET / HTTP/1.1\r\nHost: a\r\n folded: b\r\n\r\n",
        "GET /\0 HTTP/1.1\r\nHost: a\r\n\r\n",
        "nonsense\r\n\r\n",
        "GET / HTTP/9.9\r\nHost: a\r\n\r\n",
        "\x16\x03\x01\x02\x00\x01\x00\x01\r\n\r\n",
    ] {
        let mut client = Raw::connect(running.address).await;
        client.send(head).await;
        assert_eq!(client.answer().await.status(), 400, "{head:?}");
        assert!(client.end().await.is_empty(), "{head:?}");
    }
}

#[tokio::test]
async fn a_request_whose_framing_is_ambiguous_ends_its_connection() {
    let running = start(LONG_TIMEOUTS);
    for head in [
        "PUT /echo HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\nTransfer-Encoding: chunked\r\n\r\n",
        "PUT /echo HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\nContent-Length: 3\r\n\r\n",
    ] {
        let mut client = Raw::connect(running.address).await;
        client.send(head).await;
        client
            .send("2\r\nhi\r\n0\r\n\r\nGET /smuggled HTTP/1.1\r\nHost: a\r\n\r\n")
            .await;
        let answer = client.answer().await;
        assert_eq!(answer.body, b"hi", "{head:?}");
        assert!(answer.closes(), "{head:?}");
        let rest = client.end().await;
        assert!(rest.is_empty(), "{head:?}: {:?}", String::from_utf8_lossy(&rest));
    }
}

/// Clients that sign trailers send every upload this way; closing would cost them a handshake per upload.
#[tokio::test]
async fn a_body_in_chunks_alone_keeps_its_connection() {
    let running = start(LONG_TIMEOUTS);
    let mut client = Raw::connect(running.address).await;
    for _ in 0..2 {
        client
            .send("PUT /echo HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nhi\r\n0\r\n\r\n")
            .await;
        let answer = client.answer().await;
        assert_eq!(answer.body, b"hi");
        assert!(!answer.closes());
    }
}

#[tokio::test]
async fn full_server_evicts_idle_connections() {
    let running = start(ServerOptions {
        max_connections: 2,
        ..LONG_TIMEOUTS
    });
    let mut idle = Raw::connect(running.address).await;
    assert_eq!(idle.get("/").await.status(), 200);
    let mut busy = Raw::connect(running.address).await;
    busy.send("GET /hold HTTP/1.1\r\nHost: a\r\n\r\n").await;
    running.surface.held.acquire().await.unwrap().forget();
    // The third stays in the accept queue until the idle one is evicted.
    let mut third = Raw::connect(running.address).await;
    assert_eq!(third.get("/third").await.body, b"GET localhost /third");
    assert!(idle.end().await.is_empty());
    running.surface.release.add_permits(1);
    assert_eq!(busy.answer().await.body, b"released");
}

#[tokio::test]
async fn one_user_gets_three_quarters_of_the_connections() {
    let running = start(ServerOptions {
        max_connections: 8,
        ..LONG_TIMEOUTS
    });
    assert_share_is_six_transfers(&running).await;
}

#[tokio::test]
async fn one_user_gets_three_quarters_of_the_request_slots() {
    for config in [
        "server: {max_concurrent_requests: 8}",
        "server: {max_concurrent_requests: 2, max_concurrent_reads: 8}",
    ] {
        assert_share_is_six_transfers(&start_with(LONG_TIMEOUTS, config, None)).await;
    }
}

async fn assert_share_is_six_transfers(running: &Running) {
    let mut transfers = Vec::new();
    for _ in 0..6 {
        let mut client = Raw::connect(running.address).await;
        client.send("GET /transfer?ann HTTP/1.1\r\nHost: a\r\n\r\n").await;
        running.surface.held.acquire().await.unwrap().forget();
        transfers.push(client);
    }
    let mut last = Raw::connect(running.address).await;
    assert_eq!(last.get("/transfer?ann").await.body, b"refused");
    running.surface.release.add_permits(7);
    for client in &mut transfers {
        assert_eq!(client.answer().await.body, b"released");
    }
    assert_eq!(last.get("/transfer?ann").await.body, b"released");
}

/// A connection limit low enough for a test to reach.
const FEW_SLOTS: ServerOptions = ServerOptions {
    max_connections: 40,
    ..LONG_TIMEOUTS
};

/// Keeps every slot occupied with sockets that send nothing or an incomplete request, until aborted.
fn crowd(address: SocketAddr) -> tokio::task::JoinSet<()> {
    let mut crowd = tokio::task::JoinSet::new();
    for number in 0..2 * FEW_SLOTS.max_connections {
        crowd.spawn(async move {
            loop {
                let Ok(mut socket) = TcpStream::connect(address).await else {
                    continue;
                };
                if number % 3 == 0 {
                    let _ = socket.write_all(b"GET / HTTP/1.1\r\nx-").await;
                }
                // Wait for eviction.
                let _ = socket.read_to_end(&mut Vec::new()).await;
            }
        });
    }
    crowd
}

async fn until_crowded(running: &Running) {
    let full = || *running.server.remaining.borrow() >= FEW_SLOTS.max_connections;
    until_true("the use of all connection slots", SOON, full).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_silent_sockets_do_not_starve_clients() {
    let running = start(FEW_SLOTS);
    let opened = Instant::now();
    let mut pooled = Raw::connect(running.address).await;
    assert_eq!(pooled.get("/before").await.status(), 200);
    let _crowd = crowd(running.address);
    until_crowded(&running).await;
    // An active client is served until its connection reaches the age limit.
    let pooled = tokio::spawn(async move {
        let mut answers = 0;
        loop {
            let answer = pooled.get("/pooled").await;
            assert_eq!(answer.status(), 200);
            if answer.closes() {
                assert!(opened.elapsed() >= EVICTION_AGE, "after {:?}", opened.elapsed());
                return answers;
            }
            answers += 1;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    });
    for _ in 0..3 {
        // A new client queues behind the waiting connections, each of which gets about a second.
        let begun = Instant::now();
        let mut newcomer = Raw::connect(running.address).await;
        assert_eq!(newcomer.get("/new").await.status(), 200);
        assert!(begun.elapsed() < Duration::from_secs(10), "{:?}", begun.elapsed());
    }
    let answers = soon(pooled).await.unwrap();
    assert!(answers > 10, "{answers} answers");
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_handshakes_do_not_starve_clients() {
    use super::tls::{Certificate, handshake, start_tls};
    use node_config::{HttpProtocols, TlsVersion};
    let (certificate, der) = Certificate::new(HttpProtocols::Http1, TlsVersion::V1_2);
    let (running, _tls) = start_tls(&certificate, FEW_SLOTS);
    let _crowd = crowd(running.address);
    until_crowded(&running).await;
    let mut stream = handshake(running.address, &der, &[], rustls::ALL_VERSIONS)
        .await
        .unwrap();
    soon(stream.write_all(b"GET /new HTTP/1.1\r\nHost: a\r\n\r\n"))
        .await
        .unwrap();
    let mut head = [0; 12];
    soon(stream.read_exact(&mut head)).await.unwrap();
    assert_eq!(&head, b"HTTP/1.1 200");
}

#[tokio::test]
async fn panic_fails_only_its_request() {
    let running = start(LONG_TIMEOUTS);
    let mut other = Raw::connect(running.address).await;
    other.send("GET /hold HTTP/1.1\r\nHost: a\r\n\r\n").await;
    running.surface.held.acquire().await.unwrap().forget();

    let mut client = Raw::connect(running.address).await;
    let answer = client.get("/panic").await;
    assert_eq!(answer.status(), 500);
    assert!(answer.closes());
    assert_s3_error(&answer, "InternalError");
    assert!(client.end().await.is_empty());

    let mut client = Raw::connect(running.address).await;
    client.send("GET /broken HTTP/1.1\r\nHost: a\r\n\r\n").await;
    let rest = client.end().await;
    assert!(!rest.ends_with(b"0\r\n\r\n"), "a broken body must not look whole");

    running.surface.release.add_permits(1);
    assert_eq!(other.answer().await.body, b"released");
}
