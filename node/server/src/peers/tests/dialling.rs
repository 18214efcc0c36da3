//! Server verification and timeouts when dialling a peer.

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, ready};
use parking_lot::Mutex;
use rustls::ServerConfig;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_rustls::TlsAcceptor;

use super::*;
use crate::peers::dial::{DialLimits, is_listening};
use crate::peers::resolve::Resolve;

/// A server that shows what it is told to, to anybody.
async fn server(issued: &Issued) -> (SocketAddr, JoinHandle<()>) {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![der(issued)], key(issued))
        .unwrap();
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let address = listener.local_addr().unwrap();
    let serving = tokio::spawn(async move {
        let (stream, _) = listener.accept().await.unwrap();
        if let Ok(mut stream) = TlsAcceptor::from(Arc::new(config)).accept(stream).await {
            let _ = stream.read(&mut [0; 1]).await;
        }
    });
    (address, serving)
}

#[tokio::test]
async fn whoever_answers_without_a_certificate_of_a_peer_is_not_believed() {
    let (ca, other) = (Ca::new(), Ca::new());
    let two = Node::new("node-2", &ca.peer("node-2"), &[&ca]);
    let dialer = Dialer::new(two.load());
    let admin = Subject::Admin("ann".parse().unwrap());
    let cases: [(Issued, &str); 7] = [
        (other.peer("node-1"), "UnknownIssuer"),
        (ca.issue(&peer("node-1"), days(-9, -1)), "expired"),
        (ca.issue(&peer("node-1"), days(1, 9)), "not valid yet"),
        (ca.issue(&admin, days(-1, 9)), "server authentication"),
        (
            ca.odd(|params| {
                params.subject_alt_names.truncate(1);
                params.subject_alt_names.push(uri("holdfast://admin/ann"));
            }),
            "expected a peer certificate, but got the certificate of admin ann",
        ),
        (
            ca.odd(|params| params.subject_alt_names.truncate(1)),
            "no holdfast:// URI",
        ),
        (
            ca.odd(|params| drop(params.extended_key_usages.remove(0))),
            "extended key usage",
        ),
    ];
    for (issued, expected) in cases {
        let (address, serving) = server(&issued).await;
        let error = dial(&dialer, address).await.unwrap_err().to_string();
        assert!(
            error.contains(expected) && error.contains(&address.to_string()),
            "{expected}: {error}"
        );
        soon(serving).await.unwrap();
    }
    let (address, serving) = server(&ca.peer("node-1")).await;
    assert_eq!(dial(&dialer, address).await.unwrap().name, name("node-1"));
    serving.abort();
}

#[tokio::test]
async fn dial_error_names_the_address_and_cause() {
    let ca = Ca::new();
    let two = Node::new("node-2", &ca.peer("node-2"), &[&ca]);
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let silent = listener.local_addr().unwrap();
    let limits = DialLimits {
        handshake: Duration::from_millis(200),
        ..DialLimits::default()
    };
    let dialer = Dialer::with_limits(two.load(), limits);
    let error = dial(&dialer, silent).await.unwrap_err();
    assert_eq!(error.kind(), std::io::ErrorKind::TimedOut);
    assert_eq!(
        error.to_string(),
        format!("cannot reach {silent}: the TLS handshake timed out after 200ms")
    );

    assert!(is_listening(&silent.to_string()).await);

    let whole = DialLimits {
        whole: Duration::from_millis(200),
        ..DialLimits::default()
    };
    let error = dial(&Dialer::with_limits(two.load(), whole), silent)
        .await
        .unwrap_err();
    assert_eq!(error.kind(), std::io::ErrorKind::TimedOut);

    drop(listener);
    let error = dial(&dialer, silent).await.unwrap_err();
    assert_eq!(error.kind(), std::io::ErrorKind::ConnectionRefused);
    assert!(
        error.to_string().starts_with(&format!("cannot reach {silent}: ")),
        "{error}"
    );
    assert!(!is_listening(&silent.to_string()).await);
}

#[tokio::test]
async fn an_address_that_is_none_is_refused_at_once() {
    let ca = Ca::new();
    let dialer = Dialer::new(Node::new("node-2", &ca.peer("node-2"), &[&ca]).load());
    for wrong in ["", "127.0.0.1", "127.0.0.1:", ":9100:", "127.0.0.1:99999"] {
        let error = soon(dialer.dial(wrong)).await.unwrap_err().to_string();
        assert!(error.starts_with(&format!("cannot reach {wrong}: ")), "{error}");
    }
}

#[tokio::test]
async fn every_address_of_a_name_is_tried() {
    let ca = Ca::new();
    let one = Node::new("node-1", &ca.peer("node-1"), &[&ca]);
    let two = Node::new("node-2", &ca.peer("node-2"), &[&ca]);
    // Where the name has an IPv6 address too, nobody listens there.
    let mut listening = Listening::start(&one, PATIENT);
    let dialer = Dialer::new(two.load());
    let port = listening.address().port();
    let stream = soon(dialer.dial(&format!("localhost:{port}"))).await.unwrap();
    assert_eq!(stream.name, name("node-1"));
    assert_eq!(listening.next().await.name, name("node-2"));
    drop(listening);
    let mut error = String::new();
    soon(async {
        while error.is_empty() {
            match dialer.dial(&format!("localhost:{port}")).await {
                Ok(_) => tokio::task::yield_now().await,
                Err(failed) => error = failed.to_string(),
            }
        }
    })
    .await;
    let expected = format!("cannot reach localhost:{port}: ");
    assert!(
        error.starts_with(&expected) && error.contains(&format!("127.0.0.1:{port}: ")),
        "{error}"
    );
}

#[tokio::test]
async fn whoever_takes_a_connection_is_there_however_soon_it_ends() {
    // Whether the end is heard of together with the beginning is up to the scheduler.
    const ROUNDS: usize = 500;
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let resetting = std::thread::spawn(move || {
        for _ in 0..ROUNDS {
            let (taken, _) = listener.accept().unwrap();
            let taken = socket2::Socket::from(taken);
            taken.set_linger(Some(Duration::ZERO)).unwrap();
        }
    });
    for round in 0..ROUNDS {
        assert!(is_listening(&address).await, "round {round}");
    }
    resetting.join().unwrap();
    assert!(!is_listening(&address).await, "it is gone");
}

/// Where the one name of a test leads to now.
#[derive(Debug, Default)]
struct Moving(Mutex<Vec<SocketAddr>>);

impl Moving {
    const NAME: &str = "peer.example:9100";
}

impl Resolve for Moving {
    fn resolve<'a>(&'a self, address: &'a str) -> BoxFuture<'a, std::io::Result<Vec<SocketAddr>>> {
        assert_eq!(address, Self::NAME);
        ready(Ok(self.0.lock().clone())).boxed()
    }
}

#[tokio::test]
async fn a_name_is_resolved_again_at_each_dial() {
    let ca = Ca::new();
    let [one, two, three] =
        ["node-1", "node-2", "node-3"].map(|name| Node::new(name, &ca.peer(name), &[&ca]));
    // Both listen all the time: who went by an old answer would get through.
    let mut before = Listening::start(&one, PATIENT);
    let mut after = Listening::start(&three, PATIENT);
    let resolver = Arc::new(Moving::default());
    let dialer = Dialer::with_resolver(two.load(), resolver.clone());
    for (node, listening) in [(&one, &mut before), (&three, &mut after)] {
        *resolver.0.lock() = vec![listening.address()];
        let stream = soon(dialer.dial(Moving::NAME)).await.unwrap();
        assert_eq!(stream.name, node.files.name);
        assert_eq!(listening.next().await.name, two.files.name);
    }
}
