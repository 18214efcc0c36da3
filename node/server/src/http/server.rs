//! The accept loop and server shutdown.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use api_s3::s3::RequestIds;
use http::Method;
use metrics::{Counter, Gauge};
use node_common::names;
use node_config::ServerConfig;
use node_config::tls::listener::ReloadableTls;
use raft_trace::shares::Shares;
use tokio::net::TcpStream;
use tokio::sync::{SetOnce, watch};
use tokio::task::{JoinError, JoinHandle, JoinSet};
use tokio::time::{Instant, sleep_until, timeout};

use super::accept_queue::drain_and_close;
use super::activity::IdleTimeouts;
use super::back_off::{BackOff, is_connection_error};
use super::bind::Listener;
use super::phase::{EVICTION_INTERVAL, Phase, Phases};
use super::request::Shared;
use super::routes::Routes;
use super::{S3Surface, connection};

/// Caps `server.max_header_bytes`, because each connection can buffer that much before it is authenticated.
const MAX_HEADER_BYTES: usize = 2 << 20;

/// How long a request waits for the node to start: several times the startup time after a clean shutdown. A load
/// balancer without health checks sends requests as soon as the port is open.
const START_WAIT: Duration = Duration::from_secs(10);

/// Limits and timeouts of one server.
#[derive(Clone, Copy, Debug)]
pub struct ServerOptions {
    pub(super) timeouts: IdleTimeouts,
    pub(super) write_timeout: Duration,
    pub(super) max_header_bytes: usize,
    pub(super) max_connections: usize,
    /// How long a request waits for the node to start.
    pub(super) start_wait: Duration,
}

impl From<&ServerConfig> for ServerOptions {
    fn from(config: &ServerConfig) -> Self {
        Self {
            timeouts: IdleTimeouts {
                head: config.read_header_timeout,
                idle: config.idle_timeout,
            },
            write_timeout: config.write_timeout,
            max_header_bytes: config.max_header_bytes.min(MAX_HEADER_BYTES),
            max_connections: config.max_connections,
            start_wait: START_WAIT,
        }
    }
}

/// Metrics of one server, looked up once.
pub(super) struct Counters {
    in_flight: [Gauge; names::METHODS.len()],
    connections: Gauge,
    pub(super) tls_failures: Counter,
    accept_failures: Counter,
}

impl Counters {
    fn new() -> Self {
        Self {
            in_flight: names::METHODS
                .map(|method| metrics::gauge!(names::INFLIGHT_REQUESTS, "method" => method)),
            connections: metrics::gauge!(names::CONNECTIONS),
            tls_failures: metrics::counter!(names::TLS_HANDSHAKE_FAILURES),
            accept_failures: metrics::counter!(names::ACCEPT_FAILURES),
        }
    }

    pub(super) fn in_flight(&self, method: &Method) -> &Gauge {
        &self.in_flight[names::method_index(method)]
    }
}

/// A running server. Dropping it closes every connection immediately.
pub struct Server<S> {
    shared: Arc<Shared<S>>,
    accepting: JoinHandle<()>,
    pub(super) remaining: watch::Receiver<usize>,
}

/// The result of draining a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Drained {
    /// Every request was answered.
    Whole,
    /// This many connections were closed at the drain timeout.
    Cut(usize),
}

impl<S: S3Surface> Server<S> {
    /// Serves `listener`: `routes` at once, `surface` as soon as it is set.
    pub fn start(
        listener: Listener,
        tls: Option<Arc<ReloadableTls>>,
        options: ServerOptions,
        routes: Routes,
        surface: Arc<SetOnce<S>>,
    ) -> Self {
        let shared = Arc::new(Shared {
            surface,
            routes,
            phases: Phases::new(),
            counters: Counters::new(),
            ids: RequestIds::new(),
            start_wait: options.start_wait,
            has_tls: tls.is_some(),
            transfers: Arc::new(Shares::of_connections(options.max_connections)),
        });
        let (count, remaining) = watch::channel(0);
        let accepting = tokio::spawn(
            AcceptLoop {
                shared: Arc::clone(&shared),
                tls,
                options,
                count,
            }
            .run(listener),
        );
        Self {
            shared,
            accepting,
            remaining,
        }
    }

    /// Prepares for shutdown: keeps serving, but closes each connection after its next response.
    pub(crate) fn leave(&self) {
        self.shared.phases.advance(Phase::Stopping);
    }

    /// Stops accepting, waits up to `limit` for running requests, then closes the remaining connections.
    pub async fn drain(mut self, limit: Duration) -> Drained {
        self.shared.phases.advance(Phase::Draining);
        if timeout(limit, &mut self.accepting).await.is_ok() {
            return Drained::Whole;
        }
        let cut = *self.remaining.borrow();
        self.shared.phases.advance(Phase::Closed);
        // The phase change wakes every connection, which then closes.
        let _ = (&mut self.accepting).await;
        Drained::Cut(cut)
    }
}

impl<S> Drop for Server<S> {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

/// Owns the connections of a server.
struct AcceptLoop<S> {
    shared: Arc<Shared<S>>,
    tls: Option<Arc<ReloadableTls>>,
    options: ServerOptions,
    count: watch::Sender<usize>,
}

/// An event that wakes the accept loop.
enum Event {
    Phase,
    Ended(Result<(), JoinError>),
    Accepted(io::Result<TcpStream>),
    Time,
}

impl<S: S3Surface> AcceptLoop<S> {
    async fn run(self, listener: Listener) {
        let mut connections = JoinSet::new();
        let mut phases = self.shared.phases.subscribe();
        let mut back_off = BackOff::default();
        let most = self.options.max_connections;
        let mut evict_at = Instant::now();
        while is_open(*phases.borrow_and_update()) {
            let full = connections.len() >= most;
            if full || back_off.until.is_some() {
                // Eviction repeats, because connections can become idle at any time. Each round wakes every
                // connection, so it runs at an interval instead of whenever a slot is reused.
                if evict_at <= Instant::now() {
                    self.shared.phases.evict();
                    evict_at = Instant::now() + EVICTION_INTERVAL;
                }
            } else if connections.len() < most - most / 8 {
                self.shared.phases.stop_evicting();
            }
            let wake = back_off.until.or(full.then_some(evict_at));
            let event = tokio::select! {
                biased;
                _ = ends(&mut phases) => Event::Phase,
                Some(ended) = connections.join_next() => Event::Ended(ended),
                () = sleep_until(wake.unwrap_or_else(Instant::now)), if wake.is_some() => Event::Time,
                accepted = listener.socket.accept(), if wake.is_none() => {
                    Event::Accepted(accepted.map(|(stream, _)| stream))
                }
            };
            match event {
                Event::Phase => {}
                Event::Time => back_off.until = None,
                Event::Ended(ended) => self.ended(ended, connections.len()),
                Event::Accepted(Ok(stream)) => {
                    back_off = BackOff::default();
                    self.begin(stream, &mut connections);
                }
                Event::Accepted(Err(error)) if is_connection_error(&error) => {}
                Event::Accepted(Err(error)) => {
                    self.shared.counters.accept_failures.increment(1);
                    tracing::warn!(%error, connections = connections.len(), "cannot accept connections");
                    back_off.begin();
                }
            }
        }
        let room = most.saturating_sub(connections.len());
        for stream in drain_and_close(listener.socket, room).await {
            self.begin(stream, &mut connections);
        }
        while let Some(ended) = connections.join_next().await {
            self.ended(ended, connections.len());
        }
    }

    fn begin(&self, stream: TcpStream, connections: &mut JoinSet<()>) {
        connections.spawn(connection::serve(
            Arc::clone(&self.shared),
            stream,
            self.tls.clone(),
            self.options,
        ));
        self.counted(connections.len());
    }

    fn ended(&self, result: Result<(), JoinError>, remaining: usize) {
        if let Err(error) = result
            && error.is_panic()
        {
            // The panic itself was logged and counted where it happened.
            tracing::error!("connection task panicked");
        }
        self.counted(remaining);
    }

    fn counted(&self, connections: usize) {
        let before = self.count.send_replace(connections);
        // An `f64` represents any realistic connection count exactly. All listeners share the gauge.
        let change = connections as f64 - before as f64;
        self.shared.counters.connections.increment(change);
    }
}

/// Resolves when the server stops accepting.
async fn ends(phases: &mut watch::Receiver<Phase>) {
    // The sender is in the shared state, so it outlives this loop.
    let _ = phases.wait_for(|phase| !is_open(*phase)).await;
}

fn is_open(phase: Phase) -> bool {
    matches!(phase, Phase::Serving | Phase::AtCapacity | Phase::Stopping)
}
