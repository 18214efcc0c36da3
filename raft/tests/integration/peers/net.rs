//! An in-memory network whose streams carry peer names and can be broken by a test.

use std::collections::{HashMap, HashSet};
use std::io;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use raft::{Dial, PeerStream};
use raft_types::NodeName;
use tokio::sync::{mpsc, watch};

/// Bytes under way in one direction.
const PIPE_BYTES: usize = 256 << 10;
/// Streams that a node has not taken yet.
const STREAMS: usize = 64;

/// Connects nodes by address. Clones are the same network.
#[derive(Clone, Default)]
pub(crate) struct Net(Arc<Mutex<Links>>);

#[derive(Default)]
struct Links {
    listening: HashMap<String, (NodeName, mpsc::Sender<PeerStream>)>,
    /// Pairs, ordered, that cannot reach each other.
    cut: HashSet<(NodeName, NodeName)>,
    /// Breaks the streams of a pair.
    breakers: HashMap<(NodeName, NodeName), watch::Sender<()>>,
    /// Bytes after which the next stream of a pair breaks.
    budgets: HashMap<(NodeName, NodeName), u64>,
    broken_by_budget: u64,
    /// Who cannot dial whom.
    mute: HashSet<(NodeName, NodeName)>,
}

fn pair(a: &NodeName, b: &NodeName) -> (NodeName, NodeName) {
    if a < b {
        (a.clone(), b.clone())
    } else {
        (b.clone(), a.clone())
    }
}

impl Net {
    /// Lets `name` be reached at `address`.
    pub(crate) fn listen(&self, name: &NodeName, address: &str) -> mpsc::Receiver<PeerStream> {
        let (streams, incoming) = mpsc::channel(STREAMS);
        let listening = (name.clone(), streams);
        self.0.lock().listening.insert(address.to_owned(), listening);
        incoming
    }

    /// Nobody is reached at `address` any more.
    pub(crate) fn leave(&self, address: &str) {
        self.0.lock().listening.remove(address);
    }

    /// How `name` dials.
    pub(crate) fn dialer(&self, name: &NodeName) -> Arc<dyn Dial> {
        Arc::new(Dialer {
            net: self.clone(),
            name: name.clone(),
        })
    }

    /// Cuts two nodes off each other: present streams break, and none can be opened.
    pub(crate) fn cut(&self, a: &NodeName, b: &NodeName) {
        let mut links = self.0.lock();
        links.cut.insert(pair(a, b));
        links.breakers.remove(&pair(a, b));
    }

    /// Keeps `from` from dialling `to`; `to` can still dial `from`.
    pub(crate) fn mute(&self, from: &NodeName, to: &NodeName) {
        let mut links = self.0.lock();
        links.mute.insert((from.clone(), to.clone()));
        links.breakers.remove(&pair(from, to));
    }

    /// Lets them reach each other again.
    pub(crate) fn mend(&self, a: &NodeName, b: &NodeName) {
        let mut links = self.0.lock();
        links.cut.remove(&pair(a, b));
        links.mute.remove(&(a.clone(), b.clone()));
        links.mute.remove(&(b.clone(), a.clone()));
    }

    /// Breaks all present streams of two nodes; others can be opened.
    pub(crate) fn break_streams(&self, a: &NodeName, b: &NodeName) {
        self.0.lock().breakers.remove(&pair(a, b));
    }

    /// From now on each stream of two nodes breaks once it has carried so many bytes.
    pub(crate) fn limit_streams(&self, a: &NodeName, b: &NodeName, bytes: Option<u64>) {
        let mut links = self.0.lock();
        match bytes {
            Some(bytes) => links.budgets.insert(pair(a, b), bytes),
            None => links.budgets.remove(&pair(a, b)),
        };
    }

    /// Streams that broke for that reason.
    pub(crate) fn broken_by_limit(&self) -> u64 {
        self.0.lock().broken_by_budget
    }
}

struct Dialer {
    net: Net,
    name: NodeName,
}

impl Dial for Dialer {
    fn dial(&self, address: &str) -> BoxFuture<'static, io::Result<PeerStream>> {
        let (net, own, address) = (self.net.clone(), self.name.clone(), address.to_owned());
        async move {
            let refused = || io::Error::from(io::ErrorKind::ConnectionRefused);
            let (name, streams, broken, budget) = {
                let mut links = net.0.lock();
                let (name, streams) = links.listening.get(&address).cloned().ok_or_else(refused)?;
                let pair = pair(&own, &name);
                if links.cut.contains(&pair) || links.mute.contains(&(own.clone(), name.clone())) {
                    return Err(io::Error::from(io::ErrorKind::HostUnreachable));
                }
                let budget = links.budgets.get(&pair).copied();
                let breaker = links
                    .breakers
                    .entry(pair)
                    .or_insert_with(|| watch::Sender::new(()));
                (name, streams, breaker.subscribe(), budget)
            };
            let (near, near_relay) = tokio::io::duplex(PIPE_BYTES);
            let (far, far_relay) = tokio::io::duplex(PIPE_BYTES);
            tokio::spawn(relay(net, near_relay, far_relay, broken, budget));
            streams
                .try_send(PeerStream::new(own, far))
                .map_err(|_| refused())?;
            Ok(PeerStream::new(name, near))
        }
        .boxed()
    }
}

/// Carries bytes until one end is gone, the pair is cut off, or the budget is used up.
async fn relay(
    net: Net,
    near: tokio::io::DuplexStream,
    far: tokio::io::DuplexStream,
    mut broken: watch::Receiver<()>,
    budget: Option<u64>,
) {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    let (mut near_read, mut near_write) = tokio::io::split(near);
    let (mut far_read, mut far_write) = tokio::io::split(far);
    let out = async {
        let mut buffer = vec![0; 64 << 10];
        let mut carried = 0_u64;
        loop {
            let read = near_read.read(&mut buffer).await?;
            if read == 0 {
                return io::Result::Ok(());
            }
            carried += read as u64;
            if budget.is_some_and(|budget| carried > budget) {
                net.0.lock().broken_by_budget += 1;
                return Ok(());
            }
            far_write.write_all(&buffer[..read]).await?;
        }
    };
    let back = tokio::io::copy(&mut far_read, &mut near_write);
    tokio::select! {
        // The other end of the channel is dropped.
        _ = broken.changed() => {}
        _ = out => {}
        _ = back => {}
    }
}
