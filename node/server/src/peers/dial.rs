//! Opens streams to peers.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};
use node_config::tls::credentials::PeerTls;
use node_config::tls::identity::Identity;
use node_config::tls::shut_out::Fence;
use raft::{Dial, PeerStream};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use super::accepted::Accepted;
use super::admin::AdminCredentials;
use super::resolve::{Resolve, SystemResolver};
use super::socket;

/// Longest time for all of it, the resolution of the name included.
const DIAL_LIMIT: Duration = Duration::from_secs(10);

/// Longest time in which one address may take the connection: the first packet may be lost once, and the
/// system sends it again after a second.
const CONNECT_LIMIT: Duration = Duration::from_secs(3);

/// Longest time of a handshake: two round trips and some arithmetic on a machine that has other work.
const HANDSHAKE_LIMIT: Duration = Duration::from_secs(3);

/// Opens streams to peers, each with the certificates that are in use when it is opened.
#[derive(Clone, Debug)]
pub struct Dialer {
    tls: Arc<PeerTls>,
    resolver: Arc<dyn Resolve>,
    limits: DialLimits,
}

/// How long each step may take.
#[derive(Clone, Copy, Debug)]
pub(super) struct DialLimits {
    pub(super) whole: Duration,
    pub(super) connect: Duration,
    pub(super) handshake: Duration,
}

impl Default for DialLimits {
    fn default() -> Self {
        Self {
            whole: DIAL_LIMIT,
            connect: CONNECT_LIMIT,
            handshake: HANDSHAKE_LIMIT,
        }
    }
}

impl Dialer {
    /// A dialer that shows the certificate of `tls`.
    #[must_use]
    pub fn new(tls: Arc<PeerTls>) -> Self {
        Self {
            tls,
            resolver: Arc::new(SystemResolver),
            limits: DialLimits::default(),
        }
    }

    /// Opens a stream to `node` at `address` for another protocol than Raft.
    ///
    /// # Errors
    /// The node cannot be reached, another one answers, or its release lacks the protocol.
    pub async fn dial_for(
        &self,
        protocol: &[u8],
        node: &raft_types::NodeName,
        address: &str,
    ) -> io::Result<PeerStream> {
        let credentials = self.tls.current();
        let mut client = ClientConfig::clone(&credentials.client());
        client.alpn_protocols = vec![protocol.to_vec()];
        let dialling = Dialling {
            client: Arc::new(client),
            fence: credentials.fence(),
            host: credentials.host(),
            resolver: Arc::clone(&self.resolver),
            limits: self.limits,
        };
        let stream = dialling.in_time(address).await?;
        if stream.name != *node {
            return Err(io::Error::other(format!(
                "{} answers at {address}, not {node}",
                stream.name
            )));
        }
        Ok(stream)
    }

    #[cfg(test)]
    pub(super) fn with_limits(tls: Arc<PeerTls>, limits: DialLimits) -> Self {
        Self {
            limits,
            ..Self::new(tls)
        }
    }

    #[cfg(test)]
    pub(super) fn with_resolver(tls: Arc<PeerTls>, resolver: Arc<dyn Resolve>) -> Self {
        Self {
            resolver,
            ..Self::new(tls)
        }
    }
}

impl Dial for Dialer {
    /// In TLS 1.3 the client finishes the handshake before the server has verified its certificate, so a
    /// rejection of *this* node's certificate appears only on the first read.
    fn dial(&self, address: &str) -> BoxFuture<'static, io::Result<PeerStream>> {
        let credentials = self.tls.current();
        let dialling = Dialling {
            client: credentials.client(),
            fence: credentials.fence(),
            host: credentials.host(),
            resolver: Arc::clone(&self.resolver),
            limits: self.limits,
        };
        let address = address.to_owned();
        async move { dialling.in_time(&address).await }.boxed()
    }
}

/// Opens a stream to the admins' port of a node at `address` (`host:port`), and says which node answers.
///
/// # Errors
/// Nobody answers there, or no node of the cluster. That the node takes the *admin's* certificate shows with
/// the first bytes that are read.
pub async fn dial_as_admin(credentials: &AdminCredentials, address: &str) -> io::Result<PeerStream> {
    let dialling = Dialling {
        client: credentials.client(),
        fence: Arc::default(),
        host: credentials.host(),
        resolver: Arc::new(SystemResolver),
        limits: DialLimits::default(),
    };
    dialling.in_time(address).await
}

/// Whether anybody takes a connection at `address` (`host:port`), whoever that is.
pub async fn is_listening(address: &str) -> bool {
    let Ok(Ok(candidates)) = timeout(DIAL_LIMIT, lookup_host(address)).await else {
        return false;
    };
    let connecting = candidates.map(|candidate| timeout(CONNECT_LIMIT, TcpStream::connect(candidate)));
    let connected = join_all(connecting).await;
    connected.iter().any(|connected| match connected {
        Ok(Ok(_)) => true,
        // It was taken, and ended before this process heard that it was.
        Ok(Err(error)) => error.kind() == io::ErrorKind::ConnectionReset,
        Err(_) => false,
    })
}

/// One attempt to reach a node.
struct Dialling {
    client: Arc<ClientConfig>,
    fence: Arc<Fence>,
    host: ServerName<'static>,
    resolver: Arc<dyn Resolve>,
    limits: DialLimits,
}

impl Dialling {
    async fn in_time(&self, address: &str) -> io::Result<PeerStream> {
        let limit = self.limits.whole;
        match timeout(limit, self.anywhere(address)).await {
            Ok(done) => done,
            Err(_) => Err(cannot_reach(
                address,
                &timed_out("the whole connection attempt", limit),
            )),
        }
    }

    /// Tries every address that the name stands for now, one after the other.
    async fn anywhere(&self, address: &str) -> io::Result<PeerStream> {
        let candidates = self
            .resolver
            .resolve(address)
            .await
            .map_err(|error| cannot_reach(address, &error))?;
        let mut failures = Vec::new();
        let mut kind = io::ErrorKind::NotFound;
        for candidate in candidates {
            match self.at(candidate).await {
                Ok(stream) => return Ok(stream),
                Err(error) => {
                    kind = error.kind();
                    failures.push(describe_error(address, candidate, &error));
                }
            }
        }
        if failures.is_empty() {
            failures.push("the host name resolves to no address".to_owned());
        }
        let why = failures.join("; ");
        Err(io::Error::new(kind, format!("cannot reach {address}: {why}")))
    }

    async fn at(&self, candidate: SocketAddr) -> io::Result<PeerStream> {
        let DialLimits {
            connect, handshake, ..
        } = self.limits;
        let stream = timeout(connect, TcpStream::connect(candidate))
            .await
            .map_err(|_| timed_out("the TCP connect", connect))??;
        socket::prepare(&stream)?;
        if let Some(protocol) = self.client.alpn_protocols.first() {
            socket::detect_silence(&stream, protocol)?;
        }
        let stream = Accepted::dialed(stream);
        let connector = TlsConnector::from(Arc::clone(&self.client));
        let mut stream = timeout(handshake, connector.connect(self.host.clone(), stream))
            .await
            .map_err(|_| timed_out("the TLS handshake", handshake))??;
        let (connection, session) = stream.get_mut();
        connection.guard(session, Arc::clone(&self.fence))?;
        if stream.get_ref().1.alpn_protocol().is_some() {
            stream.get_mut().1.set_buffer_limit(Some(socket::WRITE_BUFFER));
        } else if !self.client.alpn_protocols.is_empty() {
            return Err(io::Error::other("the node runs an earlier release"));
        }
        let shown = stream.get_ref().1.peer_certificates();
        let name = Identity::of_peer(shown)
            .map_err(|error| io::Error::new(io::ErrorKind::PermissionDenied, error))?;
        Ok(PeerStream::new(name, stream))
    }
}

fn cannot_reach(address: &str, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("cannot reach {address}: {error}"))
}

/// Names the address where the name alone does not.
fn describe_error(address: &str, candidate: SocketAddr, error: &io::Error) -> String {
    if candidate.to_string() == address {
        error.to_string()
    } else {
        format!("{candidate}: {error}")
    }
}

fn timed_out(what: &str, limit: Duration) -> io::Error {
    io::Error::new(
        io::ErrorKind::TimedOut,
        format!("{what} timed out after {limit:?}"),
    )
}
