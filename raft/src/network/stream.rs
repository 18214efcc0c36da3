//! The transport interface: authenticated byte streams between peers.
//!
//! The process that runs the node handles certificates, host names and sockets, and supplies streams with a verified
//! peer name. This crate decides which names belong to the cluster and under which node ids.
//!
//! Elections and snapshots can thus be tested in one process, over in-memory streams that a test can break, and
//! certificate tests need no cluster.

use std::io;

use futures_util::future::BoxFuture;
use raft_types::NodeName;
use tokio::io::{AsyncRead, AsyncWrite};

/// A connection's two directions.
pub trait PeerIo: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin + 'static> PeerIo for T {}

/// An encrypted stream, and who is at its other end.
pub struct PeerStream {
    /// The peer's name, as its verified certificate says.
    pub name: NodeName,
    /// The stream.
    pub io: Box<dyn PeerIo>,
}

impl PeerStream {
    /// A stream to a peer that has proven to be `name`.
    pub fn new(name: NodeName, io: impl PeerIo) -> Self {
        Self {
            name,
            io: Box::new(io),
        }
    }
}

impl std::fmt::Debug for PeerStream {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PeerStream")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

/// Opens streams to peers.
pub trait Dial: Send + Sync + 'static {
    /// Connects to `address` (`host:port`; the host is resolved anew each time), shows this node's
    /// certificate, and says who answered. Bounded in time by the implementation.
    ///
    /// The responder has a peer certificate from the cluster's CA. The caller checks that it is the intended peer.
    fn dial(&self, address: &str) -> BoxFuture<'static, io::Result<PeerStream>>;
}
