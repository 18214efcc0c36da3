//! Faults between hosts. A connection to an address with an owner passes through a relay.

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch::{Receiver, Sender};
use tokio::time::{sleep, timeout};

use super::{Host, active, chance, jitter, link_delay, reach};

const RELAY_HOST: &str = "network";
/// Stands in for the TCP keepalive of peer connections.
const SILENCE_LIMIT: Duration = Duration::from_secs(5);
const MAX_RETRANSMISSION_MILLIS: u64 = 600;
/// More than a socket holds, so that a slow wire delays all waiting bytes together.
const BUFFER_SIZE: usize = 256 << 10;

/// One direction between two hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wire {
    Open,
    Slow(Duration),
    /// Delays this percentage of the messages as a retransmission does, and closes the connection at as many.
    Lossy(u8),
    /// Holds bytes back, and closes a connection after [`SILENCE_LIMIT`].
    Silent,
    Refused,
}

#[derive(Default)]
pub(super) struct Network {
    host: OnceCell<Host>,
    owners: RefCell<BTreeMap<SocketAddr, String>>,
    wires: RefCell<BTreeMap<(String, String), Sender<Wire>>>,
    /// By the connecting host and its destination.
    relays: RefCell<BTreeMap<(String, SocketAddr), SocketAddr>>,
}

#[derive(Clone)]
struct Relay {
    to: SocketAddr,
    out: Receiver<Wire>,
    back: Receiver<Wire>,
}

/// Subjects later connections to `address` to the wires of `host`.
pub(crate) fn own_address(host: &str, address: SocketAddr) {
    let network = &active().network;
    network.host.get_or_init(|| Host::new(RELAY_HOST));
    network.owners.borrow_mut().insert(address, host.to_owned());
}

/// Also affects open connections.
pub(crate) fn set_wire(from: &str, to: &str, wire: Wire) {
    active().network.wire(from, to).send_replace(wire);
}

impl Network {
    fn wire(&self, from: &str, to: &str) -> Sender<Wire> {
        let mut wires = self.wires.borrow_mut();
        let wire = wires.entry((from.to_owned(), to.to_owned()));
        wire.or_insert_with(|| Sender::new(Wire::Open)).clone()
    }

    pub(super) fn route(&self, from: &str, to: SocketAddr) -> Option<SocketAddr> {
        let owner = self.owners.borrow().get(&to).cloned();
        let Some(owner) = owner.filter(|owner| owner != from && from != RELAY_HOST) else {
            return Some(to);
        };
        let out = self.wire(from, &owner).subscribe();
        let back = self.wire(&owner, from).subscribe();
        if *out.borrow() == Wire::Refused {
            return None;
        }
        // The relay would accept, and so make a stopped server look alive.
        let is_open = *out.borrow() == Wire::Open && *back.borrow() == Wire::Open;
        if is_open && !has_listener(to) {
            return None;
        }
        let start = || {
            let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
            let address = listener.local_addr().unwrap();
            self.host
                .get()
                .unwrap()
                .spawn(Relay { to, out, back }.serve(listener));
            address
        };
        Some(
            *self
                .relays
                .borrow_mut()
                .entry((from.to_owned(), to))
                .or_insert_with(start),
        )
    }
}

/// Probes with `bind`, which the server does not notice.
fn has_listener(address: SocketAddr) -> bool {
    std::net::TcpListener::bind(address).is_err()
}

impl Relay {
    async fn serve(self, listener: std::net::TcpListener) {
        listener.set_nonblocking(true).unwrap();
        let listener = TcpListener::from_std(listener).unwrap();
        loop {
            let (client, _) = listener.accept().await.unwrap();
            let relay = self.clone();
            tokio::spawn(async move {
                tokio::select! {
                    biased;
                    () = broken(relay.out.clone()) => {}
                    () = broken(relay.back.clone()) => {}
                    _ = relay.connect(client) => {}
                }
            });
        }
    }

    async fn connect(mut self, mut client: TcpStream) -> io::Result<()> {
        cross(&mut self.out).await;
        let mut server = TcpStream::connect(self.to).await?;
        let (from_client, to_client) = client.split();
        let (from_server, to_server) = server.split();
        // A server may respond and close before it has read the request, so one direction outlives the other.
        tokio::join!(
            forward(from_client, to_server, self.out),
            forward(from_server, to_client, self.back)
        );
        Ok(())
    }
}

async fn forward(mut from: ReadHalf<'_>, mut to: WriteHalf<'_>, mut wire: Receiver<Wire>) {
    let mut buffer = Vec::with_capacity(BUFFER_SIZE);
    loop {
        buffer.clear();
        let length = from.read_buf(&mut buffer).await.unwrap_or(0);
        let crossed = cross(&mut wire).await;
        let is_lost = matches!(crossed, Wire::Lossy(percent) if chance(percent));
        if is_lost {
            reach("message lost");
        }
        if length == 0 || is_lost || to.write_all(&buffer).await.is_err() {
            let _ = to.shutdown().await;
            return;
        }
    }
}

/// Waits for as long as a packet takes. Returns the state of the wire that carried it.
async fn cross(wire: &mut Receiver<Wire>) -> Wire {
    let state = until(wire, |wire| !matches!(wire, Wire::Silent | Wire::Refused)).await;
    let delay = match state {
        Wire::Slow(delay) => delay,
        Wire::Lossy(percent) if chance(percent) => jitter(MAX_RETRANSMISSION_MILLIS),
        _ => link_delay(),
    };
    if !delay.is_zero() {
        sleep(delay).await;
    }
    state
}

/// Waits until the wire ends its connections.
async fn broken(mut wire: Receiver<Wire>) {
    while until(&mut wire, |wire| matches!(wire, Wire::Silent | Wire::Refused)).await == Wire::Silent {
        let changed = until(&mut wire, |wire| *wire != Wire::Silent);
        if timeout(SILENCE_LIMIT, changed).await.is_err() {
            return;
        }
    }
}

async fn until(wire: &mut Receiver<Wire>, condition: fn(&Wire) -> bool) -> Wire {
    *wire.wait_for(condition).await.unwrap()
}
