//! Client certificate policy of a port: peers or admins.

use std::sync::Arc;

use api_admin::{AdminCaller, CallerStream, CredentialKind};
use node_common::names;
use node_config::tls::credentials::Credentials;
use node_config::tls::identity::{Identity, IdentityError};
use raft::PeerStream;
use rustls::ServerConfig;
use tokio_rustls::server::TlsStream;

use super::accepted::Accepted;
use super::socket::WRITE_BUFFER;

/// Accepts client certificates of one role and rejects all others, even from the same CA.
pub trait CertPolicy: Send + 'static {
    /// An authenticated stream.
    type Stream: Send + 'static;

    /// The port's name in logs.
    const PORT: &'static str;
    /// The metric that counts refusals.
    const REFUSALS: &'static str;

    /// The TLS configuration for the next connection.
    fn server(credentials: &Credentials) -> Arc<ServerConfig>;

    /// Identifies the client after a successful handshake.
    ///
    /// # Errors
    /// The certificate has the wrong role, which the handshake should already have rejected.
    fn enter(stream: TlsStream<Accepted>) -> Result<Self::Stream, IdentityError>;
}

/// Accepts node certificates.
#[derive(Debug)]
pub struct PeerCertPolicy;

impl CertPolicy for PeerCertPolicy {
    type Stream = PeerStream;

    const PORT: &'static str = "peers";
    const REFUSALS: &'static str = names::PEER_HANDSHAKE_FAILURES;

    fn server(credentials: &Credentials) -> Arc<ServerConfig> {
        credentials.server()
    }

    fn enter(mut stream: TlsStream<Accepted>) -> Result<PeerStream, IdentityError> {
        let name = Identity::of_peer(stream.get_ref().1.peer_certificates())?;
        stream.get_mut().0.hand_over();
        Ok(PeerStream::new(name, stream))
    }
}

/// Accepts node certificates, for any protocol of the peer port.
#[derive(Debug)]
pub struct PeerPortPolicy;

/// A stream of another node.
#[derive(Debug)]
pub struct PeerCall {
    /// The ALPN name; `None` for Raft.
    pub protocol: Option<Vec<u8>>,
    /// The node's certificate, which the handshake has verified.
    pub certificate: Vec<u8>,
    /// The stream.
    pub stream: PeerStream,
}

impl CertPolicy for PeerPortPolicy {
    type Stream = PeerCall;

    const PORT: &'static str = PeerCertPolicy::PORT;
    const REFUSALS: &'static str = PeerCertPolicy::REFUSALS;

    fn server(credentials: &Credentials) -> Arc<ServerConfig> {
        credentials.server()
    }

    fn enter(mut stream: TlsStream<Accepted>) -> Result<PeerCall, IdentityError> {
        if stream.get_ref().1.alpn_protocol().is_some() {
            stream.get_mut().1.set_buffer_limit(Some(WRITE_BUFFER));
        }
        let session = stream.get_ref().1;
        Ok(PeerCall {
            protocol: session.alpn_protocol().map(<[u8]>::to_vec),
            certificate: session
                .peer_certificates()
                .and_then(<[_]>::first)
                .map(|der| der.to_vec())
                .unwrap_or_default(),
            stream: PeerCertPolicy::enter(stream)?,
        })
    }
}

/// Accepts admin certificates, and yields their roles.
#[derive(Debug)]
pub struct AdminPortPolicy;

impl CertPolicy for AdminPortPolicy {
    type Stream = CallerStream<TlsStream<Accepted>>;

    const PORT: &'static str = "admins";
    const REFUSALS: &'static str = names::ADMIN_HANDSHAKE_FAILURES;

    fn server(credentials: &Credentials) -> Arc<ServerConfig> {
        credentials.server_of_admins()
    }

    fn enter(io: TlsStream<Accepted>) -> Result<Self::Stream, IdentityError> {
        let name = Identity::of_admin(io.get_ref().1.peer_certificates())?;
        let caller = AdminCaller::new(&name, name.role(), CredentialKind::Certificate, None);
        Ok(CallerStream { caller, io })
    }
}
