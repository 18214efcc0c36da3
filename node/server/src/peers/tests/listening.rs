//! Client authentication and resource limits of the peer listener.

use std::io::ErrorKind;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use metrics_exporter_prometheus::PrometheusBuilder;
use tokio::time::interval;

use super::*;

/// A raw connection.
async fn connect(address: SocketAddr) -> TcpStream {
    soon(TcpStream::connect(address)).await.unwrap()
}

/// Waits for the end of a connection; returns what came before it.
async fn end(stream: &mut TcpStream) -> Vec<u8> {
    let mut rest = Vec::new();
    // A reset is an end too.
    let _ = soon(stream.read_to_end(&mut rest)).await;
    rest
}

#[tokio::test]
async fn two_peers_know_each_other_by_name_and_talk_both_ways() {
    let ca = Ca::new();
    let one = Node::new("node-1", &ca.peer("node-1"), &[&ca]);
    let two = Node::new("node-2", &ca.peer("node-2"), &[&ca]);
    let mut listening = Listening::start(&one, PATIENT);
    let (mut here, mut there) = listening.admits_next(&two).await;
    assert_eq!((here.name.as_str(), there.name.as_str()), ("node-2", "node-1"));
    flows(&mut here, &mut there).await;
    flows(&mut there, &mut here).await;
    drop(there);
    let read = soon(here.io.read(&mut [0; 1])).await;
    assert!(
        matches!(&read, Ok(0))
            || read
                .as_ref()
                .is_err_and(|error| error.kind() == ErrorKind::UnexpectedEof),
        "{read:?}"
    );
}

#[test]
fn a_peer_is_heard_while_the_runtime_that_accepted_it_has_no_time() {
    let runtime = || {
        tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap()
    };
    let (serving, consensus) = (runtime(), runtime());
    let ca = Ca::new();
    let one = Node::new("node-1", &ca.peer("node-1"), &[&ca]);
    let two = Node::new("node-2", &ca.peer("node-2"), &[&ca]);
    let (mut here, mut there) =
        serving.block_on(async { Listening::start(&one, PATIENT).admits_next(&two).await });
    // Nothing drives `serving` from here on. The first word may be found by what the handshake left of readiness.
    for _ in 0..2 {
        consensus.block_on(flows(&mut there, &mut here));
    }
}

#[tokio::test]
async fn invalid_peer_certificate_gets_a_specific_tls_alert() {
    let (ca, other) = (Ca::new(), Ca::new());
    let one = Node::new("node-1", &ca.peer("node-1"), &[&ca]);
    let two = Node::new("node-2", &ca.peer("node-2"), &[&ca]);
    let mut listening = Listening::start(&one, PATIENT);
    let admin = Subject::Admin("ann".parse().unwrap());
    let shown: [(Option<Issued>, &str); 8] = [
        (None, "CertificateRequired"),
        (Some(other.peer("node-3")), "UnknownCA"),
        (
            Some(ca.issue(&peer("node-3"), days(-9, -1))),
            "CertificateExpired",
        ),
        (Some(ca.issue(&peer("node-3"), days(1, 9))), "CertificateExpired"),
        (Some(ca.issue(&admin, days(-1, 9))), "CertificateUnknown"),
        (
            Some(ca.odd(|params| params.subject_alt_names.truncate(1))),
            "CertificateUnknown",
        ),
        (
            Some(ca.odd(|params| params.subject_alt_names.push(uri("holdfast://peer/node-3")))),
            "CertificateUnknown",
        ),
        (
            Some(ca.odd(|params| params.extended_key_usages.truncate(1))),
            "UnsupportedCertificate",
        ),
    ];
    for (issued, expected) in &shown {
        let told = refusal(listening.address(), client(issued.as_ref(), &[&ca])).await;
        assert!(told.contains(expected), "{expected}: {told}");
    }
    // Nobody of them was let in.
    listening.admits_next(&two).await;
}

#[tokio::test]
async fn the_ca_itself_is_no_peer() {
    let ca = Ca::new();
    let one = Node::new("node-1", &ca.peer("node-1"), &[&ca]);
    let two = Node::new("node-2", &ca.peer("node-2"), &[&ca]);
    let mut listening = Listening::start(&one, PATIENT);
    let told = refusal(listening.address(), client(Some(&ca.issued), &[&ca])).await;
    assert!(told.contains("alert"), "{told}");
    listening.admits_next(&two).await;
}

#[tokio::test]
async fn listener_rejects_tls_1_2() {
    let ca = Ca::new();
    let one = Node::new("node-1", &ca.peer("node-1"), &[&ca]);
    let listening = Listening::start(&one, PATIENT);
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let mut roots = RootCertStore::empty();
    roots.add(der(&ca.issued)).unwrap();
    let own = ca.peer("node-2");
    let old = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS12])
        .unwrap()
        .with_root_certificates(roots)
        .with_client_auth_cert(vec![der(&own)], key(&own))
        .unwrap();
    let told = refusal(listening.address(), old).await;
    assert!(told.contains("ProtocolVersion"), "{told}");
}

#[tokio::test]
async fn plain_http_gets_no_answer_in_its_language() {
    let ca = Ca::new();
    let one = Node::new("node-1", &ca.peer("node-1"), &[&ca]);
    let listening = Listening::start(&one, PATIENT);
    let mut stream = connect(listening.address()).await;
    soon(stream.write_all(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n"))
        .await
        .unwrap();
    let rest = end(&mut stream).await;
    assert!(!rest.starts_with(b"HTTP/"), "{}", String::from_utf8_lossy(&rest));
}

#[tokio::test]
async fn a_handshake_that_drips_is_ended_although_bytes_come() {
    let ca = Ca::new();
    let one = Node::new("node-1", &ca.peer("node-1"), &[&ca]);
    let limits = ListenerLimits {
        handshake: Duration::from_millis(300),
        ..PATIENT
    };
    let listening = Listening::start(&one, limits);
    let (mut reading, mut writing) = connect(listening.address()).await.into_split();
    let dripping = async {
        // A record of the handshake that announces far more than will ever come.
        let hello = [0x16, 3, 1, 0x3f, 0xff, 1, 0, 0x3f, 0xfb];
        let mut ticks = interval(Duration::from_millis(10));
        for byte in hello.into_iter().chain(std::iter::repeat(3)) {
            ticks.tick().await;
            if writing.write_all(&[byte]).await.is_err() {
                break;
            }
        }
    };
    let ended = async {
        let mut rest = Vec::new();
        let _ = reading.read_to_end(&mut rest).await;
    };
    let begun = std::time::Instant::now();
    soon(async {
        tokio::select! {
            () = dripping => {}
            () = ended => {}
        }
    })
    .await;
    assert!(begun.elapsed() >= limits.handshake, "it ended before its time");
}

#[tokio::test]
async fn a_flood_of_connections_that_say_nothing_keeps_no_peer_out() {
    const FLOOD: usize = 200;
    let ca = Ca::new();
    let one = Node::new("node-1", &ca.peer("node-1"), &[&ca]);
    let two = Node::new("node-2", &ca.peer("node-2"), &[&ca]);
    let limits = ListenerLimits {
        handshakes: 8,
        ..PATIENT
    };
    let mut listening = Listening::start(&one, limits);
    let mut silent = Vec::new();
    for _ in 0..FLOOD {
        silent.push(connect(listening.address()).await);
    }
    let (mut here, mut there) = listening.admits_next(&two).await;
    flows(&mut here, &mut there).await;
    // The oldest made room; no more are held than may be.
    for stream in &mut silent[..FLOOD - limits.handshakes] {
        assert!(end(stream).await.is_empty());
    }
}

#[tokio::test]
async fn streams_that_nobody_takes_are_bounded_in_number_and_time() {
    const WAITING: usize = 16;
    const BEYOND: usize = 4;
    let ca = Ca::new();
    let one = Node::new("node-1", &ca.peer("node-1"), &[&ca]);
    let two = Node::new("node-2", &ca.peer("node-2"), &[&ca]);
    let limits = ListenerLimits {
        handshake: Duration::from_secs(2),
        ..PATIENT
    };
    let mut listening = Listening::start(&one, limits);
    let dialer = Dialer::new(two.load());
    let mut reads = FuturesUnordered::new();
    for _ in 0..WAITING + BEYOND {
        let mut there = dial(&dialer, listening.address()).await.unwrap();
        reads.push(async move { there.io.read_u8().await });
    }
    // Those for which there was no room end by themselves.
    for _ in 0..BEYOND {
        assert!(soon(reads.next()).await.unwrap().is_err());
    }
    // The others wait, and are whole.
    for number in 0..WAITING {
        let mut here = listening.next().await;
        soon(here.io.write_u8(7)).await.unwrap();
        soon(here.io.flush()).await.unwrap();
        assert_eq!(soon(reads.next()).await.unwrap().unwrap(), 7, "{number}");
    }
    let (mut here, mut there) = listening.admits_next(&two).await;
    flows(&mut there, &mut here).await;
}

#[tokio::test]
async fn streams_live_on_when_their_listener_ends() {
    let ca = Ca::new();
    let one = Node::new("node-1", &ca.peer("node-1"), &[&ca]);
    let two = Node::new("node-2", &ca.peer("node-2"), &[&ca]);
    let mut listening = Listening::start(&one, PATIENT);
    let (mut here, mut there) = listening.admits_next(&two).await;
    let address = listening.address();
    drop(listening);
    // The port is free once the task has gone.
    soon(async {
        while TcpStream::connect(address).await.is_ok() {
            tokio::task::yield_now().await;
        }
    })
    .await;
    flows(&mut here, &mut there).await;
    flows(&mut there, &mut here).await;
}

#[tokio::test]
async fn a_listener_ends_when_nobody_takes_its_streams_any_more() {
    let ca = Ca::new();
    let one = Node::new("node-1", &ca.peer("node-1"), &[&ca]);
    let Listening {
        listener, streams, ..
    } = Listening::start(&one, PATIENT);
    let mut silent = connect(listener.address()).await;
    drop(streams);
    assert!(end(&mut silent).await.is_empty());
}

#[tokio::test]
async fn connections_send_at_once_and_ask_whether_the_other_side_lives() {
    let listener = tokio::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0))
        .await
        .unwrap();
    let stream = connect(listener.local_addr().unwrap()).await;
    socket::prepare(&stream).unwrap();
    let socket = socket2::SockRef::from(&stream);
    assert!(socket.tcp_nodelay().unwrap() && socket.keepalive().unwrap());
}

#[tokio::test]
async fn refusals_are_counted_by_their_reason() {
    let recorder = PrometheusBuilder::new().build_recorder();
    let shown = recorder.handle();
    // Every task of this test runs on this thread.
    let _recording = metrics::set_default_local_recorder(&recorder);
    let ca = Ca::new();
    let one = Node::new("node-1", &ca.peer("node-1"), &[&ca]);
    let limits = ListenerLimits {
        handshakes: 1,
        handshake: Duration::from_secs(1),
    };
    let listening = Listening::start(&one, limits);
    let address = listening.address();
    let counted = async |reason: &str, times: u32| {
        let line = format!("s3o_peer_handshake_failures_total{{reason=\"{reason}\"}} {times}\n");
        soon(async {
            while !shown.render().contains(&line) {
                tokio::task::yield_now().await;
            }
        })
        .await;
    };
    refusal(address, client(None, &[&ca])).await;
    counted("certificate", 1).await;
    refusal(address, client(Some(&Ca::new().peer("node-2")), &[&ca])).await;
    counted("certificate", 2).await;
    let mut plain = connect(address).await;
    soon(plain.write_all(b"GET / HTTP/1.1\r\n\r\n")).await.unwrap();
    counted("tls", 1).await;
    let mut silent = connect(address).await;
    counted("timeout", 1).await;
    assert!(end(&mut silent).await.is_empty());
    let mut older = connect(address).await;
    let _newer = connect(address).await;
    counted("crowded", 1).await;
    assert!(end(&mut older).await.is_empty());
}
