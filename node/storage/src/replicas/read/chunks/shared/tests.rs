//! Three nodes that share their stores over in-memory streams, in paused time.

use std::future::pending;
use std::io;

use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex, split};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::peer::{FAILURES_TO_SKIP, SKIP_TIME};
use super::wire::{MAX_CHUNK_BYTES, Request, Response};
use super::*;
use crate::replicas::MemoryChunks;

const NAMES: [&str; 3] = ["a", "b", "c"];
const CHUNK: usize = 64 << 10;
const CAPACITY: u64 = 64 << 20;
const QUEUE_BYTES: usize = 8 << 20;
const SERVED_CHUNKS: u32 = 128;
const MILLI: Duration = Duration::from_millis(1);

/// What happens to the streams that reach a node.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Link {
    Open,
    /// Dials fail, as at a stopped node or an older release.
    Refused,
    /// Delays each handshake, and each piece of a request.
    Slow(Duration),
    /// No request arrives.
    Silent,
    /// A response stops in its first chunk.
    StallsInChunk,
    /// A response ends in its first chunk.
    ClosesInChunk,
}

struct Node {
    store: Arc<MemoryChunks>,
    link: Mutex<Link>,
    connections: Mutex<JoinSet<()>>,
    dials: Mutex<usize>,
    serving: Arc<Semaphore>,
}

struct Cluster {
    nodes: Vec<Arc<Node>>,
    shared: Vec<SharedChunks>,
}

fn name(text: &str) -> NodeName {
    text.parse().unwrap()
}

fn chunk(number: u64) -> Bytes {
    Bytes::from(vec![number as u8; CHUNK])
}

fn chunks(numbers: Range<u64>) -> Vec<Bytes> {
    numbers.map(chunk).collect()
}

fn blobs() -> impl Iterator<Item = BlobId> {
    (0..u128::MAX).map(|number| BlobId(number.to_be_bytes()))
}

fn home_among(names: &[&str], blob: BlobId, number: u64) -> usize {
    let ranked = (0..names.len()).max_by_key(|index| rank(&name(names[*index]), blob, number));
    ranked.unwrap()
}

/// A blob whose first chunks have this home.
fn blob_at(home: usize) -> BlobId {
    blobs().find(|blob| home_among(&NAMES, *blob, 0) == home).unwrap()
}

impl Node {
    async fn accept(self: Arc<Self>) -> io::Result<PeerStream> {
        *self.dials.lock() += 1;
        let link = *self.link.lock();
        match link {
            Link::Refused => return Err(io::ErrorKind::ConnectionRefused.into()),
            Link::Slow(delay) => sleep(delay).await,
            _ => {}
        }
        let (client, near) = duplex(CHUNK / 2);
        let (far, served) = duplex(CHUNK / 2);
        let local = Arc::<MemoryChunks>::clone(&self.store);
        let stream = PeerStream::new(name("caller"), served);
        let mut connections = self.connections.lock();
        connections.spawn(server::serve(local, Arc::clone(&self.serving), stream));
        connections.spawn(Arc::clone(&self).relay(near, far));
        Ok(PeerStream::new(name("home"), client))
    }

    async fn relay(self: Arc<Self>, near: DuplexStream, far: DuplexStream) {
        let (mut from_client, mut to_client) = split(near);
        let (mut from_home, mut to_home) = split(far);
        let requests = async {
            let mut buffer = vec![0; CHUNK];
            while let Ok(length @ 1..) = from_client.read(&mut buffer).await {
                let link = *self.link.lock();
                match link {
                    Link::Slow(delay) => sleep(delay).await,
                    Link::Silent => pending::<()>().await,
                    _ => {}
                }
                let _ = to_home.write_all(&buffer[..length]).await;
            }
        };
        let responses = async {
            let mut buffer = vec![0; CHUNK];
            while let Ok(length @ 1..) = from_home.read(&mut buffer).await {
                let _ = to_client.write_all(&buffer[..length]).await;
                let link = *self.link.lock();
                match link {
                    Link::StallsInChunk if length > 100 => pending::<()>().await,
                    Link::ClosesInChunk if length > 100 => return,
                    _ => {}
                }
            }
        };
        tokio::select! {
            () = requests => {}
            () = responses => {}
        }
    }
}

impl Cluster {
    /// Nothing has run yet, so no node has a connection.
    fn new() -> Self {
        let new_node = |_| {
            Arc::new(Node {
                store: Arc::new(MemoryChunks::new(CAPACITY)),
                link: Mutex::new(Link::Open),
                connections: Mutex::default(),
                dials: Mutex::default(),
                serving: Arc::new(Semaphore::new(SERVED_CHUNKS as usize)),
            })
        };
        let mut cluster = Self {
            nodes: (0..NAMES.len()).map(new_node).collect(),
            shared: Vec::new(),
        };
        for (index, own) in NAMES.into_iter().enumerate() {
            let shared = cluster.share(own, &cluster.nodes[index].store);
            cluster.shared.push(shared);
        }
        cluster
    }

    async fn connected() -> Self {
        let cluster = Self::new();
        sleep(MILLI).await;
        cluster
    }

    fn share(&self, own: &str, store: &Arc<MemoryChunks>) -> SharedChunks {
        let nodes = self.nodes.clone();
        let dial: DialHome = Arc::new(move |node: NodeName| {
            let index = NAMES.iter().position(|known| *known == node.as_str()).unwrap();
            Box::pin(Arc::clone(&nodes[index]).accept())
        });
        let shared = SharedChunks::new(name(own), Arc::<MemoryChunks>::clone(store), dial, QUEUE_BYTES);
        shared.set_members(NAMES.map(name).to_vec());
        shared.set_enabled(true);
        shared
    }

    fn set_link(&self, node: usize, link: Link) {
        *self.nodes[node].link.lock() = link;
    }

    fn stored(&self, node: usize) -> usize {
        self.nodes[node].store.entries().len()
    }

    /// Stores 16 chunks at the second node.
    fn warm_blob(&self) -> BlobId {
        let blob = blob_at(1);
        for number in 0..16 {
            self.nodes[1].store.put(blob, number, chunk(number));
        }
        blob
    }

    /// Offers chunks at the first node, and waits for its queues.
    async fn put(&self, blob: BlobId, numbers: Range<u64>) {
        for number in numbers {
            self.shared[0].put(blob, number, chunk(number));
        }
        self.shared[0].flush().await;
    }

    /// The number of chunks that the first node gets, and how long that takes.
    async fn timed_get(&self, blob: BlobId, numbers: Range<u64>) -> (usize, Duration) {
        let began = Instant::now();
        let found = self.shared[0].get(blob, numbers).await;
        (found.len(), began.elapsed())
    }
}

#[test]
fn homes_are_even_and_a_new_member_takes_only_its_share() {
    let mut counts = [0; 4];
    for blob in blobs().take(2000) {
        let before = home_among(&NAMES, blob, 0);
        let after = home_among(&["a", "b", "c", "d"], blob, 0);
        assert!(after == before || after == 3);
        assert_eq!(home_among(&NAMES, blob, CHUNKS_PER_HOME - 1), before);
        counts[after] += 1;
    }
    assert!(
        counts.iter().all(|count| (400..600).contains(count)),
        "{counts:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_chunk_is_stored_once_and_served_through_every_node() {
    let cluster = Cluster::connected().await;
    let has_two_homes =
        |blob: &BlobId| home_among(&NAMES, *blob, 0) == 1 && home_among(&NAMES, *blob, 64) == 2;
    let blob = blobs().find(has_two_homes).unwrap();
    cluster.put(blob, 60..70).await;
    assert_eq!([0, 1, 2].map(|node| cluster.stored(node)), [0, 4, 6]);
    for shared in &cluster.shared {
        assert!(shared.get(blob, 60..76).await == chunks(60..70));
        assert!(shared.get(blob, 59..70).await.is_empty());
        assert_eq!(shared.capacity(), 3 * CAPACITY);
    }

    cluster.shared[0].remove(blob, 62);
    cluster.shared[0].flush().await;
    assert!(cluster.shared[2].get(blob, 60..70).await == chunks(60..62));
}

#[tokio::test(start_paused = true)]
async fn a_gateway_uses_the_homes_and_is_none() {
    let cluster = Cluster::new();
    let store = Arc::new(MemoryChunks::new(CAPACITY));
    let gateway = cluster.share("gateway", &store);
    for blob in blobs().take(20) {
        gateway.put(blob, 0, chunk(0));
        gateway.flush().await;
        assert!(gateway.get(blob, 0..1).await == chunks(0..1));
    }
    assert!(store.entries().is_empty());
}

#[tokio::test(start_paused = true)]
async fn no_peer_is_dialed_while_sharing_is_off() {
    let cluster = Cluster::new();
    for shared in &cluster.shared {
        shared.set_enabled(false);
    }
    let blob = blob_at(1);
    cluster.put(blob, 0..2).await;
    assert_eq!(cluster.timed_get(blob, 0..2).await.0, 2);
    sleep(Duration::from_secs(60)).await;
    assert!(cluster.nodes.iter().all(|node| *node.dials.lock() == 0));
    assert_eq!(cluster.shared[0].capacity(), CAPACITY);
}

#[tokio::test(start_paused = true)]
async fn chunks_stay_local_if_their_home_has_no_cache() {
    let cluster = Cluster::new();
    cluster.nodes[1].store.reset(0);
    cluster.set_link(2, Link::Refused);
    for home in [1, 2] {
        cluster.put(blob_at(home), 0..3).await;
        assert_eq!(cluster.timed_get(blob_at(home), 0..3).await.0, 3);
    }
    assert_eq!(cluster.stored(0), 6);

    cluster.nodes[1].store.reset(CAPACITY);
    cluster.put(blob_at(1), 3..4).await;
    assert_eq!(cluster.stored(1), 1);
}

#[tokio::test(start_paused = true)]
async fn the_first_read_hits_after_a_restart_of_either_node() {
    let cluster = Cluster::new();
    let blob = cluster.warm_blob();
    // The home starts later than the reading node, and its first handshake is slow.
    cluster.set_link(1, Link::Refused);
    sleep(Duration::from_secs(3)).await;
    cluster.set_link(1, Link::Slow(MILLI * 80));
    assert_eq!(cluster.timed_get(blob, 0..1).await.0, 1);

    cluster.set_link(1, Link::Open);
    cluster.nodes[1].connections.lock().abort_all();
    sleep(MILLI).await;
    assert_eq!(cluster.timed_get(blob, 0..1).await.0, 1);
}

#[tokio::test(start_paused = true)]
async fn a_failing_home_is_a_quick_miss_and_then_skipped() {
    for link in [Link::Silent, Link::StallsInChunk, Link::ClosesInChunk] {
        let cluster = Cluster::connected().await;
        let blob = cluster.warm_blob();
        cluster.set_link(1, link);
        for _ in 0..FAILURES_TO_SKIP {
            let (found, time) = cluster.timed_get(blob, 0..2).await;
            assert_eq!(found, 0, "{link:?}");
            assert!(time < MILLI * 100, "{link:?}: {time:?}");
        }
        cluster.set_link(1, Link::Open);
        assert_eq!(
            cluster.timed_get(blob, 0..2).await,
            (0, Duration::ZERO),
            "{link:?}"
        );
        sleep(SKIP_TIME).await;
        assert_eq!(cluster.timed_get(blob, 0..2).await.0, 2, "{link:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn one_pause_of_a_home_does_not_get_it_skipped() {
    let cluster = Cluster::connected().await;
    let blob = cluster.warm_blob();
    cluster.set_link(1, Link::Silent);
    let gets = (0..8).map(|number| cluster.timed_get(blob, number..number + 1));
    let results = futures_util::future::join_all(gets).await;
    assert!(results.iter().all(|(found, _)| *found == 0));
    cluster.set_link(1, Link::Open);
    assert_eq!(cluster.timed_get(blob, 0..16).await.0, 16);
}

#[tokio::test(start_paused = true)]
async fn the_deadline_follows_a_home_that_gets_busier() {
    let cluster = Cluster::connected().await;
    let blob = cluster.warm_blob();
    for delay in [50, 80, 110, 140, 170, 200] {
        cluster.set_link(1, Link::Slow(MILLI * delay));
        for _ in 0..3 {
            assert_eq!(cluster.timed_get(blob, 0..1).await.0, 1, "{delay} ms");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_home_near_its_limit_sends_less_and_never_waits() {
    let cluster = Cluster::connected().await;
    let blob = cluster.warm_blob();
    let serving = &cluster.nodes[1].serving;
    let _most = serving.try_acquire_many(SERVED_CHUNKS - 8).unwrap();
    let rest = serving.try_acquire_many(8).unwrap();
    for _ in 0..=FAILURES_TO_SKIP {
        assert_eq!(cluster.timed_get(blob, 0..1).await, (0, Duration::ZERO));
    }
    drop(rest);
    assert_eq!(cluster.timed_get(blob, 0..16).await.0, 2);
}

#[tokio::test(start_paused = true)]
async fn waiting_for_a_connection_is_not_part_of_the_deadline() {
    let cluster = Cluster::connected().await;
    let blob = cluster.warm_blob();
    cluster.set_link(1, Link::Slow(MILLI * 40));
    // Sixteen rounds of eight gets take longer than any deadline.
    let gets = (0..128).map(|_| cluster.timed_get(blob, 0..1));
    let results = futures_util::future::join_all(gets).await;
    assert!(results.iter().all(|(found, _)| *found == 1), "{results:?}");
}

#[tokio::test(start_paused = true)]
async fn the_smallest_queue_keeps_a_cold_read_of_48_mib() {
    let cluster = Cluster::connected().await;
    let blob = blob_at(1);
    let body = chunk(0);
    for number in 0..768 {
        cluster.shared[0].put(blob, number, body.clone());
        // 50 MB/s, in bursts of 4 MiB.
        if number % 64 == 63 {
            sleep(MILLI * 84).await;
        }
    }
    cluster.shared[0].flush().await;
    assert_eq!((0..3).map(|node| cluster.stored(node)).sum::<usize>(), 768);
}

#[tokio::test(start_paused = true)]
async fn the_queue_is_bounded_and_a_silent_home_gives_it_back() {
    let cluster = Cluster::connected().await;
    let shared = &cluster.shared[0];
    let blob = blob_at(1);
    let body = chunk(0);
    cluster.set_link(1, Link::Silent);
    for _ in 0..2 * QUEUE_BYTES / CHUNK {
        shared.put(blob, 0, body.clone());
    }
    assert!(shared.queue_space.available_permits() < CHUNK + 1024);

    let began = Instant::now();
    shared.flush().await;
    assert!(began.elapsed() <= FLUSH_TIMEOUT + MILLI);
    sleep(Duration::from_secs(2)).await;
    assert_eq!(shared.queue_space.available_permits(), QUEUE_BYTES);
    cluster.put(blob_at(2), 0..1).await;
    assert_eq!(cluster.stored(2), 1);
}

#[tokio::test(start_paused = true)]
async fn the_largest_chunks_cross_and_larger_ones_are_dropped() {
    let cluster = Cluster::connected().await;
    let shared = &cluster.shared[0];
    let blob = blob_at(1);
    for number in 0..4 {
        let length = MAX_CHUNK_BYTES + usize::from(number == 3);
        shared.put(blob, number, Bytes::from(vec![1; length]));
    }
    shared.flush().await;
    assert_eq!(cluster.stored(1), 3);
    // Two of them exceed a message.
    assert_eq!(cluster.timed_get(blob, 0..3).await.0, 1);
}

#[tokio::test]
async fn messages_beyond_a_limit_are_refused() {
    let key = [0_u8; 24];
    let too_long = (MAX_CHUNK_BYTES as u32 + 1).to_be_bytes();
    let longest = [
        &(MAX_CHUNK_BYTES as u32).to_be_bytes()[..],
        &vec![0_u8; MAX_CHUNK_BYTES][..],
    ]
    .concat();
    let requests: [(u8, Vec<u8>); 5] = [
        (0, Vec::new()),
        (1, [&key[..], &[65][..]].concat()),
        (2, vec![65]),
        (2, [&[1][..], &key[..], &too_long[..]].concat()),
        (
            2,
            [&[2][..], &key[..], &longest[..], &key[..], &longest[..]].concat(),
        ),
    ];
    for (kind, rest) in requests {
        let error = Request::read(kind, &mut &rest[..]).await.err().unwrap();
        assert_eq!(error.kind(), io::ErrorKind::InvalidData, "{error}");
    }

    let capacity = [0_u8; 8];
    let responses = [
        [&capacity[..], &[3][..]].concat(),
        [&capacity[..], &[1][..], &too_long[..]].concat(),
        [&capacity[..], &[2][..], &longest[..], &longest[..]].concat(),
    ];
    for response in responses {
        let error = Response::read(&mut &response[..], 2).await.err().unwrap();
        assert_eq!(error.kind(), io::ErrorKind::InvalidData, "{error}");
    }
}
