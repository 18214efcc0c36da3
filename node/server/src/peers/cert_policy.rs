//! Client certificate policy of a port: peers or admins.

use std::sync::Arc;

use api::admin::AdminStream;
use api::port::admin::Admin;
use node_config::tls::credentials::Credentials;
use node_config::tls::identity::{Identity, IdentityError};
use raft::PeerStream;
use rustls::ServerConfig;
use tokio_rustls::server::TlsStream;

use super::accepted::Accepted;
use crate::telemetry::names;

/// Lets one kind of certificate in, and nobody else who has one of the same CA.
pub trait Door: Send + 'static {
    /// A stream whose other end has proven who it is.
    type Stream: Send + 'static;

    /// What the port is called in the log.
    const PORT: &'static str;
    /// The metric that counts refusals.
    const REFUSALS: &'static str;

    /// What the next connection is judged by.
    fn server(credentials: &Credentials) -> Arc<ServerConfig>;

    /// What becomes of a connection whose handshake succeeded.
    ///
    /// # Errors
    /// It is for somebody else, which the handshake should have found.
    fn enter(stream: TlsStream<Accepted>) -> Result<Self::Stream, IdentityError>;
}

/// For the nodes of the cluster.
#[derive(Debug)]
pub struct PeerDoor;

impl Door for PeerDoor {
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

/// For those who administer it.
#[derive(Debug)]
pub struct AdminDoor;

impl Door for AdminDoor {
    type Stream = AdminStream<TlsStream<Accepted>>;

    const PORT: &'static str = "admins";
    const REFUSALS: &'static str = names::ADMIN_HANDSHAKE_FAILURES;

    fn server(credentials: &Credentials) -> Arc<ServerConfig> {
        credentials.server_of_admins()
    }

    fn enter(io: TlsStream<Accepted>) -> Result<Self::Stream, IdentityError> {
        let name = Identity::of_admin(io.get_ref().1.peer_certificates())?;
        let admin = Admin::Certified(name.to_string());
        Ok(AdminStream { admin, io })
    }
}
