//! The admin port accepts admin certificates only.

use api_admin::{AdminCaller, AdminRole, CallerStream, CredentialKind};
use tokio_rustls::server;

use super::*;
use crate::peers::accepted::Accepted;

/// A node that listens to admins.
struct AdminPort {
    listener: ProvenListener<AdminPortPolicy>,
    streams: mpsc::Receiver<CallerStream<server::TlsStream<Accepted>>>,
}

impl AdminPort {
    fn open(node: &Node) -> Self {
        let socket = bind(&(Ipv4Addr::LOCALHOST, 0).into()).unwrap();
        let (listener, streams) = ProvenListener::start(socket, node.load(), PATIENT);
        Self { listener, streams }
    }

    fn address(&self) -> SocketAddr {
        self.listener.address()
    }

    /// That this admin gets through, and that nobody else did before.
    async fn admits_next(&mut self, files: &AdminFiles, name: &str) {
        let credentials = AdminCredentials::read(files).unwrap();
        let there = soon(dial_as_admin(&credentials, &self.address().to_string()))
            .await
            .unwrap();
        let here = soon(self.streams.recv()).await.unwrap();
        let expected = AdminCaller::new(name, AdminRole::Admin, CredentialKind::Certificate, None);
        assert_eq!(here.caller, expected);
        assert_eq!(there.name.as_str(), "node-1");
    }
}

fn admin(name: &str) -> Subject {
    Subject::Admin(name.parse().unwrap())
}

/// The files of somebody who shows `issued` and trusts `ca`.
fn files(issued: &Issued, ca: &Ca) -> (Node, AdminFiles) {
    // The same three files, with another meaning.
    let kept = Node::new("unused", issued, &[ca]);
    let files = AdminFiles {
        ca_file: kept.files.ca_file.clone(),
        cert_file: kept.files.cert_file.clone(),
        key_file: kept.files.key_file.clone(),
    };
    (kept, files)
}

#[tokio::test]
async fn only_certificates_of_admins_of_this_ca_get_into_the_port_of_admins() {
    let (ca, other) = (Ca::new(), Ca::new());
    let node = Node::new("node-1", &ca.peer("node-1"), &[&ca]);
    let mut admin_port = AdminPort::open(&node);
    let shown: [(Option<Issued>, &str); 5] = [
        (None, "CertificateRequired"),
        (Some(ca.peer("node-2")), "CertificateUnknown"),
        (Some(other.issue(&admin("ann"), days(-1, 9))), "UnknownCA"),
        (Some(ca.issue(&admin("ann"), days(-9, -1))), "CertificateExpired"),
        (Some(ca.issue(&admin("ann"), days(1, 9))), "CertificateExpired"),
    ];
    for (issued, expected) in &shown {
        let told = refusal(admin_port.address(), client(issued.as_ref(), &[&ca])).await;
        assert!(told.contains(expected), "{expected}: {told}");
    }
    let (_kept, files) = files(&ca.issue(&admin("ann"), days(-1, 9)), &ca);
    admin_port.admits_next(&files, "ann").await;
}

#[tokio::test]
async fn the_admin_port_negotiates_http2() {
    let ca = Ca::new();
    let node = Node::new("node-1", &ca.peer("node-1"), &[&ca]);
    let admin_port = AdminPort::open(&node);
    let issued = ca.issue(&admin("ann"), days(-1, 9));
    let mut config = client(Some(&issued), &[&ca]);
    config.alpn_protocols = vec![b"grpc-exp".to_vec(), b"h2".to_vec()];
    let stream = shake(admin_port.address(), &Arc::new(config)).await.unwrap();
    assert_eq!(stream.get_ref().1.alpn_protocol(), Some(&b"h2"[..]));
}

#[tokio::test]
async fn an_admin_does_not_get_into_the_port_of_peers() {
    let ca = Ca::new();
    let node = Node::new("node-1", &ca.peer("node-1"), &[&ca]);
    let mut listening = Listening::start(&node, PATIENT);
    let issued = ca.issue(&admin("ann"), days(-1, 9));
    let told = refusal(listening.address(), client(Some(&issued), &[&ca])).await;
    assert!(told.contains("CertificateUnknown"), "{told}");
    let two = Node::new("node-2", &ca.peer("node-2"), &[&ca]);
    listening.admits_next(&two).await;
}

#[tokio::test]
async fn the_port_of_admins_goes_by_the_certificates_that_were_read_last() {
    let (ca, next) = (Ca::new(), Ca::new());
    let node = Node::new("node-1", &ca.peer("node-1"), &[&ca]);
    let tls = node.load();
    let socket = bind(&(Ipv4Addr::LOCALHOST, 0).into()).unwrap();
    let (listener, streams) = ProvenListener::start(socket, Arc::clone(&tls), PATIENT);
    let mut admin_port = AdminPort { listener, streams };
    let (_old, before) = files(&ca.issue(&admin("ann"), days(-1, 9)), &ca);
    admin_port.admits_next(&before, "ann").await;

    node.show(&next.peer("node-1"));
    node.trust(&[&next]);
    tls.reload().unwrap();
    let (_new, after) = files(&next.issue(&admin("bob"), days(-1, 9)), &next);
    admin_port.admits_next(&after, "bob").await;
    let issued = ca.issue(&admin("ann"), days(-1, 9));
    let told = refusal(admin_port.address(), client(Some(&issued), &[&next])).await;
    assert!(told.contains("UnknownCA"), "{told}");
}

#[test]
fn files_that_are_no_admins_are_refused_before_anybody_is_asked() {
    let (ca, other) = (Ca::new(), Ca::new());
    for (issued, expected) in [
        (
            ca.peer("node-2"),
            "expected an admin certificate, but got the certificate of node node-2",
        ),
        (
            ca.issue(&admin("ann"), days(-9, -1)),
            "it has expired; replace it",
        ),
        (other.issue(&admin("ann"), days(-1, 9)), "not issued by any CA in"),
    ] {
        let (_kept, files) = files(&issued, &ca);
        let told = AdminCredentials::read(&files).unwrap_err().to_string();
        assert!(told.contains(expected), "{expected}: {told}");
    }
}
