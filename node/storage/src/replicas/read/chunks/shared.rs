//! Joins the nodes' chunk stores into one cache (ADR 81).
//!
//! Each run of [`CHUNKS_PER_HOME`] chunks of a blob has a home, chosen by rendezvous hashing. Nodes need not agree on
//! the members: asking the wrong home is a miss. `peer` calls another home, `queue` sends it chunks in the background,
//! `server` responds, and `wire` has the messages.

mod peer;
mod queue;
mod server;
#[cfg(test)]
mod tests;
mod wire;

use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use node_crypto::frame::ChunkSize;
use parking_lot::Mutex;
use raft::PeerStream;
use raft_types::{BlobId, NodeName};
use sha2::{Digest, Sha256};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

pub use self::peer::DialHome;
use self::peer::Peer;
use self::queue::UpdateQueue;
use self::wire::Update;
use super::ChunkStore;

/// Consecutive chunks with one home: 4 MiB at the default chunk size. Changing it moves most cached chunks.
const CHUNKS_PER_HOME: u64 = 64;

/// How long a stopping node waits for its queues.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);
const FLUSH_POLL: Duration = Duration::from_millis(5);

/// The cluster's chunk store: this node's store and those of its peers.
///
/// A chunk whose home has no cache is kept in the local store, as on a single node.
pub struct SharedChunks {
    own: NodeName,
    local: Arc<dyn ChunkStore>,
    dial: DialHome,
    runtime: Handle,
    membership: Mutex<Membership>,
    /// Empty while sharing is off.
    homes: ArcSwap<Vec<Home>>,
    /// One permit for each free byte of the queues to all peers.
    queue_space: Arc<Semaphore>,
    queue_bytes: usize,
    /// One permit for each further chunk that may be on its way to a peer's reader.
    serving: Arc<Semaphore>,
}

#[derive(Default)]
struct Membership {
    is_enabled: bool,
    members: Vec<NodeName>,
}

#[derive(Clone)]
struct Home {
    name: NodeName,
    /// `None` for this node.
    remote: Option<Arc<RemoteHome>>,
}

struct RemoteHome {
    peer: Arc<Peer>,
    queue: UpdateQueue,
}

impl SharedChunks {
    /// Uses only `local` until it is enabled and has members. At most `queue_bytes` wait to be sent to their homes.
    /// Responses to peers take as much again, at the default chunk size.
    ///
    /// # Panics
    /// Outside a Tokio runtime.
    pub fn new(own: NodeName, local: Arc<dyn ChunkStore>, dial: DialHome, queue_bytes: usize) -> Self {
        Self {
            own,
            local,
            dial,
            runtime: Handle::current(),
            membership: Mutex::default(),
            homes: ArcSwap::default(),
            queue_space: Arc::new(Semaphore::new(queue_bytes)),
            queue_bytes,
            serving: Arc::new(Semaphore::new(queue_bytes / ChunkSize::DEFAULT.bytes())),
        }
    }

    /// Starts or stops using the peers' stores. Peers may use this node's store either way.
    pub fn set_enabled(&self, is_enabled: bool) {
        let mut membership = self.membership.lock();
        if membership.is_enabled != is_enabled {
            membership.is_enabled = is_enabled;
            self.update_homes(&membership);
        }
    }

    /// Sets the nodes that are homes, which need not include this one.
    pub fn set_members(&self, members: Vec<NodeName>) {
        let mut membership = self.membership.lock();
        if membership.members != members {
            membership.members = members;
            self.update_homes(&membership);
        }
    }

    /// Responds to a member's requests until it closes the stream.
    pub fn serve(&self, stream: PeerStream) -> BoxFuture<'static, ()> {
        let local = Arc::clone(&self.local);
        Box::pin(server::serve(local, Arc::clone(&self.serving), stream))
    }

    /// Waits briefly until the queued chunks have reached their homes.
    pub async fn flush(&self) {
        let emptied = async {
            while self.queue_space.available_permits() < self.queue_bytes {
                sleep(FLUSH_POLL).await;
            }
        };
        if timeout(FLUSH_TIMEOUT, emptied).await.is_err() {
            tracing::info!("timed out sending cached chunks to other nodes");
        }
    }

    /// Keeps the connections and queues of the homes that remain.
    fn update_homes(&self, membership: &Membership) {
        let before = self.homes.load_full();
        let members = membership.members.iter().filter(|_| membership.is_enabled);
        let homes = members.map(|name| {
            let known = before.iter().find(|home| home.name == *name);
            known.cloned().unwrap_or_else(|| self.new_home(name))
        });
        self.homes.store(Arc::new(homes.collect()));
    }

    fn new_home(&self, name: &NodeName) -> Home {
        let remote = (*name != self.own).then(|| {
            let peer = Arc::new(Peer::new(name.clone(), Arc::clone(&self.dial)));
            let queue = UpdateQueue::start(
                &self.runtime,
                Arc::clone(&peer),
                Arc::clone(&self.local),
                Arc::clone(&self.queue_space),
            );
            Arc::new(RemoteHome { peer, queue })
        });
        Home {
            name: name.clone(),
            remote,
        }
    }

    /// The home of a chunk, or `None` if that is this node.
    fn remote_home(&self, blob: BlobId, number: u64) -> Option<Arc<RemoteHome>> {
        let homes = self.homes.load();
        let home = homes.iter().max_by_key(|home| rank(&home.name, blob, number))?;
        home.remote.clone()
    }

    /// Reads chunks that have one home.
    async fn get_at_home(&self, blob: BlobId, numbers: Range<u64>) -> Vec<Bytes> {
        if let Some(home) = self.remote_home(blob, numbers.start) {
            // In a task of its own, so that a reader that pauses or leaves neither misses the deadline nor breaks
            // the connection.
            let get = Arc::clone(&home.peer).get(blob, numbers.clone());
            let chunks = self.runtime.spawn(get).await.unwrap_or_default();
            if !chunks.is_empty() || home.peer.capacity() > 0 {
                return chunks;
            }
        }
        self.local.get(blob, numbers).await
    }
}

/// A node's rank for a chunk; the highest is the home. A change of members thus moves only the chunks of the node
/// that joins or leaves.
fn rank(node: &NodeName, blob: BlobId, number: u64) -> [u8; 32] {
    let mut hasher = Sha256::new();
    hasher.update(blob.as_bytes());
    hasher.update((number / CHUNKS_PER_HOME).to_be_bytes());
    hasher.update(node.as_str().as_bytes());
    hasher.finalize().into()
}

impl ChunkStore for SharedChunks {
    fn get(&self, blob: BlobId, numbers: Range<u64>) -> BoxFuture<'_, Vec<Bytes>> {
        Box::pin(async move {
            let mut chunks = Vec::new();
            let mut next = numbers.start;
            while next < numbers.end {
                let at_home = CHUNKS_PER_HOME - next % CHUNKS_PER_HOME;
                let end = numbers.end.min(next.saturating_add(at_home));
                let found = self.get_at_home(blob, next..end).await;
                next += found.len() as u64;
                chunks.extend(found);
                if next < end {
                    break;
                }
            }
            chunks
        })
    }

    fn put(&self, blob: BlobId, number: u64, chunk: Bytes) {
        match self.remote_home(blob, number) {
            Some(home) => home.queue.push(Update {
                blob,
                number,
                chunk: Some(chunk),
            }),
            None => self.local.put(blob, number, chunk),
        }
    }

    fn remove(&self, blob: BlobId, number: u64) {
        self.local.remove(blob, number);
        if let Some(home) = self.remote_home(blob, number) {
            home.queue.push(Update {
                blob,
                number,
                chunk: None,
            });
        }
    }

    /// Counts each peer with the capacity in its last response.
    fn capacity(&self) -> u64 {
        let homes = self.homes.load();
        let remotes = homes.iter().filter_map(|home| home.remote.as_ref());
        remotes
            .map(|home| home.peer.capacity())
            .fold(self.local.capacity(), u64::saturating_add)
    }
}

impl fmt::Debug for SharedChunks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SharedChunks")
            .field("local", &self.local)
            .finish_non_exhaustive()
    }
}
