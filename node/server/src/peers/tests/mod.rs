//! Peers over real sockets on loopback, with certificates of every kind.

mod admins;
mod credentials;
mod dialling;
mod identity;
mod listening;
mod rotation;

use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::PermissionsExt;
use std::sync::Arc;
use std::time::Duration;

use cluster_tests_kit::wait::soon;
use node_config::tls::credentials::{PeerFiles, PeerTls};
use node_config::tls::identity::{Identity, IdentityError};
use raft::{Dial, PeerStream};
use raft_types::NodeName;
use rcgen::string::Ia5String;
use rcgen::{CertificateParams, ExtendedKeyUsagePurpose, Issuer, KeyPair, SanType};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::version::TLS13;
use rustls::{ClientConfig, RootCertStore};
use tempfile::TempDir;
use time::OffsetDateTime;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use node_config::tls::PEER_HOST;

use super::*;
use crate::http::bind;
use crate::pki::{Authority, Issued, Subject, Validity};

/// Bounds that no test reaches by accident.
const PATIENT: ListenerLimits = ListenerLimits {
    handshakes: 64,
    handshake: Duration::from_secs(3600),
};

fn name(name: &str) -> NodeName {
    NodeName::new(name).unwrap()
}

fn peer(name: &str) -> Subject {
    Subject::Peer {
        name: self::name(name),
        hosts: Vec::new(),
        addresses: Vec::new(),
    }
}

fn days(from: i64, until: i64) -> Validity {
    let day = |n| OffsetDateTime::now_utc() + time::Duration::days(n);
    Validity {
        from: day(from),
        until: day(until),
    }
}

/// An authority.
struct Ca {
    authority: Authority,
    issued: Issued,
}

impl Ca {
    fn new() -> Self {
        let (authority, issued) = Authority::create("test", days(-100, 100)).unwrap();
        Self { authority, issued }
    }

    fn peer(&self, name: &str) -> Issued {
        self.issue(&peer(name), days(-1, 10))
    }

    fn issue(&self, subject: &Subject, validity: Validity) -> Issued {
        self.authority.issue(subject, validity).unwrap()
    }

    /// A certificate that is right but for what `change` changes.
    fn odd(&self, change: impl FnOnce(&mut CertificateParams)) -> Issued {
        let signing = KeyPair::from_pem(&self.issued.key).unwrap();
        let issuer = Issuer::from_ca_cert_pem(&self.issued.certificate, signing).unwrap();
        let mut params = CertificateParams::new([PEER_HOST.to_owned()]).unwrap();
        params.subject_alt_names.push(uri("holdfast://peer/node-2"));
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        change(&mut params);
        let key = KeyPair::generate().unwrap();
        Issued {
            certificate: params.signed_by(&key, &issuer).unwrap().pem(),
            key: key.serialize_pem().into(),
        }
    }
}

fn uri(text: &str) -> SanType {
    SanType::URI(Ia5String::try_from(text).unwrap())
}

fn der(issued: &Issued) -> CertificateDer<'static> {
    CertificateDer::from_pem_slice(issued.certificate.as_bytes()).unwrap()
}

fn key(issued: &Issued) -> PrivateKeyDer<'static> {
    PrivateKeyDer::from_pem_slice(issued.key.as_bytes()).unwrap()
}

/// The files of a node.
struct Node {
    _folder: TempDir,
    files: PeerFiles,
}

impl Node {
    /// A node of this name with this certificate, which trusts these authorities.
    fn new(name: &str, issued: &Issued, trusted: &[&Ca]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let path = |file: &str| folder.path().join(file);
        let node = Self {
            files: PeerFiles {
                name: self::name(name),
                ca_file: path("ca.crt"),
                cert_file: path("node.crt"),
                key_file: path("node.key"),
            },
            _folder: folder,
        };
        node.show(issued);
        node.trust(trusted);
        node
    }

    fn show(&self, issued: &Issued) {
        std::fs::write(&self.files.cert_file, &issued.certificate).unwrap();
        std::fs::write(&self.files.key_file, issued.key.as_bytes()).unwrap();
        let private = std::fs::Permissions::from_mode(0o600);
        std::fs::set_permissions(&self.files.key_file, private).unwrap();
    }

    fn trust(&self, trusted: &[&Ca]) {
        let all: String = trusted.iter().map(|ca| &*ca.issued.certificate).collect();
        std::fs::write(&self.files.ca_file, all).unwrap();
    }

    fn load(&self) -> Arc<PeerTls> {
        Arc::new(PeerTls::load(self.files.clone()).unwrap())
    }
}

/// A node that listens.
struct Listening {
    listener: ProvenListener<PeerCertPolicy>,
    streams: mpsc::Receiver<PeerStream>,
    tls: Arc<PeerTls>,
}

impl Listening {
    fn start(node: &Node, limits: ListenerLimits) -> Self {
        let socket = bind(&(Ipv4Addr::LOCALHOST, 0).into()).unwrap();
        let tls = node.load();
        let (listener, streams) = ProvenListener::<PeerCertPolicy>::start(socket, Arc::clone(&tls), limits);
        Self {
            listener,
            streams,
            tls,
        }
    }

    fn address(&self) -> SocketAddr {
        self.listener.address()
    }

    async fn next(&mut self) -> PeerStream {
        soon(self.streams.recv()).await.unwrap()
    }

    /// That `node` gets through, and that nobody else did before it.
    async fn admits_next(&mut self, node: &Node) -> (PeerStream, PeerStream) {
        let there = dial(&Dialer::new(node.load()), self.address()).await.unwrap();
        let here = self.next().await;
        assert_eq!(here.name, node.files.name);
        (here, there)
    }
}

async fn dial(dialer: &Dialer, address: SocketAddr) -> std::io::Result<PeerStream> {
    soon(dialer.dial(&address.to_string())).await
}

/// That bytes go from the one end to the other.
async fn flows(from: &mut PeerStream, to: &mut PeerStream) {
    soon(from.io.write_all(b"word")).await.unwrap();
    soon(from.io.flush()).await.unwrap();
    let mut word = [0; 4];
    soon(to.io.read_exact(&mut word)).await.unwrap();
    assert_eq!(&word, b"word");
}

/// A client that shows what it is told to, right or wrong.
fn client(shown: Option<&Issued>, trusted: &[&Ca]) -> ClientConfig {
    let mut roots = RootCertStore::empty();
    for ca in trusted {
        roots.add(der(&ca.issued)).unwrap();
    }
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])
        .unwrap()
        .with_root_certificates(roots);
    match shown {
        Some(issued) => builder
            .with_client_auth_cert(vec![der(issued)], key(issued))
            .unwrap(),
        None => builder.with_no_client_auth(),
    }
}

async fn shake(address: SocketAddr, client: &Arc<ClientConfig>) -> std::io::Result<TlsStream<TcpStream>> {
    let stream = soon(TcpStream::connect(address)).await?;
    let host = ServerName::try_from(PEER_HOST).unwrap();
    soon(TlsConnector::from(Arc::clone(client)).connect(host, stream)).await
}

/// What a client hears that is refused: in TLS 1.3 it learns of that when it reads.
async fn refusal(address: SocketAddr, client: ClientConfig) -> String {
    let mut stream = match shake(address, &Arc::new(client)).await {
        Ok(stream) => stream,
        Err(error) => return error.to_string(),
    };
    match soon(stream.read(&mut [0; 1])).await {
        Ok(read) => format!("{read} bytes"),
        Err(error) => error.to_string(),
    }
}
