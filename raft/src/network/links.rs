//! Connections to peers: one per peer and lane, opened on demand and reopened after a failure.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, TryFutureExt};
use http::Uri;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use raft_types::NodeName;
use tonic::transport::{Channel, Endpoint};

use super::address_book::AddressBook;
use super::stream::{Dial, PeerIo, PeerStream};
use super::wire::MESSAGE_BYTES;
use super::wire::peer_client::PeerClient;

/// Keepalive interval for idle connections.
pub(crate) const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// A connection whose peer has not answered that for so long is given up: nothing else notices a peer
/// whose machine has vanished.
pub(crate) const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(2);
/// Bytes on their way in one call before the receiver has taken any: what a gigabit line with 20 ms
/// holds.
pub(crate) const STREAM_WINDOW: u32 = 2 << 20;
/// Bytes on their way over one connection.
pub(crate) const CONNECTION_WINDOW: u32 = 8 << 20;
/// HTTP/2 requires an authority; the value is ignored.
const ORIGIN: &str = "http://peer.holdfast.internal";

/// What travels apart, so that it holds up nothing else.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Lane {
    /// Votes, heartbeats, log entries, commands, read indexes.
    Control,
    /// Snapshots.
    Bulk,
}

/// A client of a peer. Its clones share a connection.
pub(crate) type Link = PeerClient<Channel>;

/// All connections of this node to its peers.
pub(crate) struct Links {
    dial: Arc<dyn Dial>,
    book: Arc<AddressBook>,
    links: Mutex<HashMap<(NodeName, Lane), Link>>,
}

impl Links {
    pub(crate) fn new(dial: Arc<dyn Dial>, book: Arc<AddressBook>) -> Self {
        Self {
            dial,
            book,
            links: Mutex::new(HashMap::new()),
        }
    }

    /// Where peers are reached.
    pub(crate) fn book(&self) -> &AddressBook {
        &self.book
    }

    /// Connects to `address` to learn the peer's name.
    pub(crate) async fn dial(&self, address: &str) -> io::Result<PeerStream> {
        self.dial.dial(address).await
    }

    /// The way to a peer. Must be called on the Raft runtime, which drives the connection.
    pub(crate) fn to(&self, name: &NodeName, lane: Lane) -> Link {
        let mut links = self.links.lock();
        let link = links.entry((name.clone(), lane)).or_insert_with(|| {
            let connector = Connector {
                dial: Arc::clone(&self.dial),
                book: Arc::clone(&self.book),
                name: name.clone(),
                lane,
                lost: Arc::default(),
            };
            PeerClient::new(endpoint().connect_with_connector_lazy(connector))
                .max_decoding_message_size(MESSAGE_BYTES)
                .max_encoding_message_size(MESSAGE_BYTES)
        });
        link.clone()
    }
}

fn endpoint() -> Endpoint {
    Endpoint::from_static(ORIGIN)
        .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
        .keep_alive_timeout(KEEPALIVE_TIMEOUT)
        .keep_alive_while_idle(true)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
}

/// Connects to one peer, wherever it is now.
#[derive(Clone)]
struct Connector {
    dial: Arc<dyn Dial>,
    book: Arc<AddressBook>,
    name: NodeName,
    lane: Lane,
    /// The last try has failed.
    lost: Arc<AtomicBool>,
}

impl Connector {
    /// Connects wherever the peer is said to be. Tells of a change once, not of every try.
    async fn connect(self) -> io::Result<Box<dyn PeerIo>> {
        let Self { name, lane, lost, .. } = &self;
        let connected = self.try_all().await;
        match &connected {
            Ok(_) if lost.swap(false, Ordering::Relaxed) => {
                // At the level of the loss, so that a log that shows one shows the other.
                tracing::warn!(peer = %name, ?lane, "reconnected to a peer");
            }
            Ok(_) => tracing::debug!(peer = %name, ?lane, "connected to a peer"),
            Err(error) if !lost.swap(true, Ordering::Relaxed) => {
                tracing::warn!(peer = %name, ?lane, %error, "peer is unreachable");
            }
            Err(_) => {}
        }
        connected
    }

    async fn try_all(&self) -> io::Result<Box<dyn PeerIo>> {
        let name = &self.name;
        let mut failed = format!("no address is known for {name}");
        for address in self.book.addresses(name) {
            match self.dial.dial(&address).await {
                Ok(stream) if stream.name == *name => return Ok(stream.io),
                Ok(stream) => {
                    failed = format!("found {} at {address}, expected {name}", stream.name);
                }
                Err(error) => failed = error.to_string(),
            }
        }
        Err(io::Error::new(io::ErrorKind::NotConnected, failed))
    }
}

impl tower::Service<Uri> for Connector {
    type Response = TokioIo<Box<dyn PeerIo>>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        self.clone().connect().map_ok(TokioIo::new).boxed()
    }
}
