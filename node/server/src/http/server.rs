//! The accept loop and server shutdown.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use api::s3::RequestIds;
use http::Method;
use metrics::{Counter, Gauge};
use node_config::ServerConfig;
use tokio::net::TcpStream;
use tokio::sync::{SetOnce, watch};
use tokio::task::{JoinError, JoinHandle, JoinSet};
use tokio::time::{Instant, sleep_until, timeout};

use super::accept_queue::drain_and_close;
use super::activity::IdleTimeouts;
use super::back_off::{BackOff, is_of_one_connection};
use super::bind::Listener;
use super::phase::{CROWDED_EVERY, Phase, Phases};
use super::request::Shared;
use super::routes::Routes;
use super::tls::ReloadableTls;
use super::{S3Surface, connection};
use crate::telemetry::names;

/// Caps `server.max_header_bytes`, because each connection can buffer that much before it is authenticated.
const MAX_HEADER_BYTES: usize = 2 << 20;

/// How long a request waits for a node that starts: several times what that takes after a stop in order. A
/// balancer that looks at nobody's health sends some here as soon as the port is open.
const START_WAIT: Duration = Duration::from_secs(10);

/// Bounds of one server.
#[derive(Clone, Copy, Debug)]
pub struct ServerOptions {
    pub(super) patience: IdleTimeouts,
    pub(super) write_timeout: Duration,
    pub(super) max_header_bytes: usize,
    pub(super) max_connections: usize,
    /// How long a request waits for a node that starts.
    pub(super) start_wait: Duration,
}

impl From<&ServerConfig> for ServerOptions {
    fn from(config: &ServerConfig) -> Self {
        Self {
            patience: IdleTimeouts {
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

/// A listener that serves. Dropping it ends every connection at once.
pub struct Server<S> {
    shared: Arc<Shared<S>>,
    accepting: JoinHandle<()>,
    pub(super) remaining: watch::Receiver<usize>,
}

/// How a server ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Drained {
    /// Every request was answered.
    Whole,
    /// So many connections were cut, because they took longer than they were given.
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
        });
        let (count, remaining) = watch::channel(0);
        let accepting = tokio::spawn(
            Accepting {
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

    /// The process will stop: goes on serving, and has every answer end its connection.
    pub fn leave(&self) {
        self.shared.phases.advance(Phase::Leaving);
    }

    /// Accepts nothing more, lets running requests finish, and cuts what takes longer than `limit`.
    pub async fn drain(mut self, limit: Duration) -> Drained {
        self.shared.phases.advance(Phase::Draining);
        if timeout(limit, &mut self.accepting).await.is_ok() {
            return Drained::Whole;
        }
        let cut = *self.remaining.borrow();
        self.shared.phases.advance(Phase::Over);
        // Every connection ends at its next poll, which the phase has just caused.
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
struct Accepting<S> {
    shared: Arc<Shared<S>>,
    tls: Option<Arc<ReloadableTls>>,
    options: ServerOptions,
    count: watch::Sender<usize>,
}

/// What the accept loop waits for.
enum Event {
    Phase,
    Ended(Result<(), JoinError>),
    Accepted(io::Result<TcpStream>),
    Time,
}

impl<S: S3Surface> Accepting<S> {
    async fn run(self, listener: Listener) {
        let mut connections = JoinSet::new();
        let mut phases = self.shared.phases.subscribe();
        let mut back_off = BackOff::default();
        let most = self.options.max_connections;
        let mut crowd_at = Instant::now();
        while is_open(*phases.borrow_and_update()) {
            let full = connections.len() >= most;
            if full || back_off.until.is_some() {
                // Room is asked for again and again, since connections grow idle at any time; but asking
                // wakes every one of them, which is not for every place that is given up and taken again.
                if crowd_at <= Instant::now() {
                    self.shared.phases.crowd();
                    crowd_at = Instant::now() + CROWDED_EVERY;
                }
            } else if connections.len() < most - most / 8 {
                self.shared.phases.relax();
            }
            let wake = back_off.until.or(full.then_some(crowd_at));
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
                Event::Accepted(Err(error)) if is_of_one_connection(&error) => {}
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
        self.count.send_replace(connections);
        // A number of connections is far below what a double holds exactly.
        self.shared.counters.connections.set(connections as f64);
    }
}

/// Resolves once the server accepts nothing more.
async fn ends(phases: &mut watch::Receiver<Phase>) {
    // The sender lives in what this loop shares with its connections.
    let _ = phases.wait_for(|phase| !is_open(*phase)).await;
}

fn is_open(phase: Phase) -> bool {
    matches!(phase, Phase::Serving | Phase::Crowded | Phase::Leaving)
}
