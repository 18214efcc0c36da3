//! Calls to another home: a connection pool, deadlines and a circuit breaker.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use node_common::names;
use parking_lot::Mutex;
use raft::PeerStream;
use raft_types::{BlobId, NodeName};
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};

use super::wire::{self, Request, Response, Update};

/// Concurrent gets from one home, each on its own connection.
const CONCURRENT_GETS: usize = 8;

/// How long a further get waits for its turn. That is this node's own load, so it is no failure of the home.
const TURN_TIMEOUT: Duration = Duration::from_secs(1);

/// How long an idle connection stays reusable; shorter than the home's timeout.
const IDLE_TIMEOUT: Duration = Duration::from_secs(45);

/// The deadline of a get is the sum of the next four. This part covers a few time slices on a busy machine.
const BASE_DEADLINE: Duration = Duration::from_millis(60);
/// For each of the first 16 chunks, which are 1 MiB at the default chunk size.
const CHUNK_DEADLINE: Duration = Duration::from_millis(10);
/// Twice the smoothed response time is added, up to this, for a home that is distant or under load.
const MAX_LATENCY_ALLOWANCE: Duration = Duration::from_millis(200);
/// For a handshake, unless the last call has failed.
const DIAL_ALLOWANCE: Duration = Duration::from_millis(150);

/// The deadline of a call that no client waits for.
const BACKGROUND_DEADLINE: Duration = Duration::from_secs(2);

/// A home is skipped for [`SKIP_TIME`] after this many failures in a row, and again after each further one.
pub(super) const FAILURES_TO_SKIP: u32 = 3;
pub(super) const SKIP_TIME: Duration = Duration::from_secs(5);

/// Opens a stream to a node's [`SharedChunks::serve`](super::SharedChunks::serve).
pub type DialHome = Arc<dyn Fn(NodeName) -> BoxFuture<'static, io::Result<PeerStream>> + Send + Sync>;

pub(super) struct Peer {
    name: NodeName,
    dial: DialHome,
    gets: Semaphore,
    capacity: AtomicU64,
    state: Mutex<PeerState>,
}

#[derive(Default)]
struct PeerState {
    /// Each connection with the time of its last use.
    idle: Vec<(PeerStream, Instant)>,
    /// Exponentially weighted moving average of the response time.
    latency: Duration,
    /// Failures since the last successful get. Other calls do not reset it, because they wait for no disk.
    failures: u32,
    failed_at: Option<Instant>,
}

impl Peer {
    pub(super) fn new(name: NodeName, dial: DialHome) -> Self {
        Self {
            name,
            dial,
            gets: Semaphore::new(CONCURRENT_GETS),
            capacity: AtomicU64::new(0),
            state: Mutex::default(),
        }
    }

    /// The capacity in the home's last response, or 0 before the first.
    pub(super) fn capacity(&self) -> u64 {
        self.capacity.load(Ordering::Relaxed)
    }

    fn is_skipped(&self) -> bool {
        let state = self.state.lock();
        state.failures >= FAILURES_TO_SKIP && state.failed_at.is_some_and(|at| at.elapsed() < SKIP_TIME)
    }

    /// A response that breaks off yields no chunks, so that the reader does not ask the failing home for the rest.
    pub(super) async fn get(self: Arc<Self>, blob: BlobId, numbers: Range<u64>) -> Vec<Bytes> {
        if self.is_skipped() {
            count_read("skipped");
            return Vec::new();
        }
        let turn = timeout(TURN_TIMEOUT, self.gets.acquire()).await;
        if turn.is_err() || self.is_skipped() {
            count_read("skipped");
            return Vec::new();
        }
        let began = Instant::now();
        let request = Request::Get { blob, numbers };
        match within(self.deadline(request.wanted()), self.call(&request)).await {
            Ok(chunks) => {
                self.record_latency(began);
                self.state.lock().failures = 0;
                count_read(if chunks.is_empty() { "miss" } else { "hit" });
                chunks
            }
            Err(error) => {
                self.record_failure(began, &error);
                count_read("failed");
                Vec::new()
            }
        }
    }

    /// Returns whether the home has received the updates.
    pub(super) async fn update(&self, updates: Vec<Update>) -> bool {
        if self.is_skipped() {
            return false;
        }
        let began = Instant::now();
        let request = Request::Update(updates);
        let result = within(BACKGROUND_DEADLINE, self.call(&request)).await;
        result
            .inspect_err(|error| self.record_failure(began, error))
            .is_ok()
    }

    /// Learns the home's capacity and latency, and leaves a connection in the pool. A failure does not count, so that
    /// a home that starts later than this node is used at once.
    pub(super) async fn probe(&self) {
        let began = Instant::now();
        let request = Request::Update(Vec::new());
        if within(BACKGROUND_DEADLINE, self.call(&request)).await.is_ok() {
            self.record_latency(began);
        }
    }

    fn deadline(&self, chunks: usize) -> Duration {
        let state = self.state.lock();
        let mut deadline = BASE_DEADLINE + CHUNK_DEADLINE * chunks.min(16) as u32;
        deadline += MAX_LATENCY_ALLOWANCE.min(state.latency * 2);
        if state.idle.is_empty() && state.failures == 0 {
            deadline += DIAL_ALLOWANCE;
        }
        deadline
    }

    fn record_latency(&self, began: Instant) {
        let mut state = self.state.lock();
        state.latency = (state.latency * 3 + began.elapsed()) / 4;
    }

    /// Calls that overlap count as one failure, because one pause of a healthy home fails them all.
    fn record_failure(&self, began: Instant, error: &io::Error) {
        let mut state = self.state.lock();
        if state.failures > 0 && state.failed_at.is_some_and(|at| began < at) {
            return;
        }
        state.failures = state.failures.saturating_add(1);
        state.failed_at = Some(Instant::now());
        if state.failures == FAILURES_TO_SKIP {
            tracing::info!(node = %self.name, %error, "cannot use the node's cache; trying it every {SKIP_TIME:?}");
        }
    }

    /// Retries once if a pooled connection fails, as they all do after the home has restarted. Requests are idempotent.
    async fn call(&self, request: &Request) -> io::Result<Vec<Bytes>> {
        if let Some(stream) = self.take_idle() {
            match self.exchange(stream, request).await {
                Ok(chunks) => return Ok(chunks),
                Err(_) => self.state.lock().idle.clear(),
            }
        }
        let stream = (self.dial)(self.name.clone()).await?;
        self.exchange(stream, request).await
    }

    fn take_idle(&self) -> Option<PeerStream> {
        let mut state = self.state.lock();
        state.idle.retain(|(_, used)| used.elapsed() < IDLE_TIMEOUT);
        state.idle.pop().map(|(stream, _)| stream)
    }

    /// Returns the connection to the pool only after a whole response.
    async fn exchange(&self, mut stream: PeerStream, request: &Request) -> io::Result<Vec<Bytes>> {
        wire::send(&mut stream.io, &request.encode()).await?;
        let response = Response::read(&mut stream.io, request.wanted()).await?;
        self.capacity.store(response.capacity, Ordering::Relaxed);
        self.state.lock().idle.push((stream, Instant::now()));
        Ok(response.chunks)
    }
}

async fn within<T>(deadline: Duration, call: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    timeout(deadline, call).await?
}

fn count_read(outcome: &'static str) {
    metrics::counter!(names::CACHE_PEER_READS, "outcome" => outcome).increment(1);
}
