//! A TCP relay that makes a local S3 server distant, and counts what that server would bill.
//!
//! The relay reads bytes at the rate of their connection and of the shared [`Link`], and delivers them half a round
//! trip after they have left. Departure times are absolute, so a late wake-up does not slow the bytes that follow.
//! It reads nothing while its receiver is blocked, so a client that pauses or leaves is billed only for the bytes in
//! flight. It has no TLS, loss or slow start, and a handshake delays the first request instead of `connect`.

use std::collections::VecDeque;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::runtime::Handle;
use tokio::time::Instant;

use super::traffic::{Request, Traffic, length_after_head};

const READ_SIZE: usize = 64 << 10;
/// Loopback would otherwise buffer megabytes for a client that does not read.
const SOCKET_BUFFER: u32 = 128 << 10;
const BACKLOG: u32 = 1024;
/// Bytes are read this long before they can leave, so that a busy machine does not leave the link idle.
const LOOKAHEAD: Duration = Duration::from_millis(20);
/// One for TCP, and one for TLS 1.3.
const HANDSHAKE_ROUND_TRIPS: u32 = 2;
/// With [`Conditions::has_slow_responses`], one response in this many is late.
const SLOW_EVERY: u64 = 50;
const SLOW_ROUND_TRIPS: u32 = 10;

/// The network between a client and its providers. Rates are in bytes per second, for each direction.
#[derive(Clone, Copy, Debug, serde::Serialize)]
pub(super) struct Conditions {
    pub(super) round_trip: Duration,
    pub(super) connection_rate: f64,
    pub(super) link_rate: f64,
    pub(super) has_slow_responses: bool,
}

/// The uplink that all connections of one client or gateway share.
pub(super) struct Link {
    conditions: Mutex<Conditions>,
    upstream: Mutex<Pacer>,
    downstream: Mutex<Pacer>,
}

impl Link {
    pub(super) fn new(conditions: Conditions) -> Arc<Self> {
        Arc::new(Self {
            conditions: Mutex::new(conditions),
            upstream: Mutex::new(Pacer::new()),
            downstream: Mutex::new(Pacer::new()),
        })
    }

    pub(super) fn conditions(&self) -> Conditions {
        *lock(&self.conditions)
    }

    /// Also applies to open connections.
    pub(super) fn set(&self, conditions: Conditions) {
        *lock(&self.conditions) = conditions;
    }
}

/// Sends bytes one after another at a fixed rate.
struct Pacer {
    free_at: Instant,
}

impl Pacer {
    fn new() -> Self {
        Self {
            free_at: Instant::now(),
        }
    }

    /// Returns when the last of these bytes leaves.
    fn send(&mut self, length: usize, rate: f64, earliest: Instant) -> Instant {
        self.free_at = self.free_at.max(earliest) + Duration::from_secs_f64(length as f64 / rate);
        self.free_at
    }
}

/// One provider's address. It serves until its runtime ends.
pub(super) struct Relay {
    pub(super) address: SocketAddr,
    server: SocketAddr,
    link: Arc<Link>,
    is_down: AtomicBool,
    traffic: Mutex<Traffic>,
    requests_since_slow: Mutex<u64>,
}

/// What the two directions of a connection know about its current request.
#[derive(Default)]
struct Exchange {
    is_bookkeeping: AtomicBool,
    is_slow: AtomicBool,
}

impl Relay {
    /// `number` tells the providers of a link apart, so that their slow responses do not coincide.
    pub(super) fn start(
        runtime: &Handle,
        server: SocketAddr,
        link: &Arc<Link>,
        number: usize,
    ) -> io::Result<Arc<Self>> {
        let _context = runtime.enter();
        let socket = TcpSocket::new_v4()?;
        socket.set_send_buffer_size(SOCKET_BUFFER)?;
        socket.set_recv_buffer_size(SOCKET_BUFFER)?;
        socket.bind((Ipv4Addr::LOCALHOST, 0).into())?;
        let listener = socket.listen(BACKLOG)?;
        let relay = Arc::new(Self {
            address: listener.local_addr()?,
            server,
            link: Arc::clone(link),
            is_down: AtomicBool::new(false),
            traffic: Mutex::default(),
            requests_since_slow: Mutex::new(number as u64 * SLOW_EVERY / 2),
        });
        runtime.spawn(Arc::clone(&relay).accept(listener));
        Ok(relay)
    }

    /// Everything so far, except Holdfast's bookkeeping.
    pub(super) fn traffic(&self) -> Traffic {
        lock(&self.traffic).clone()
    }

    /// While the provider is down, a request closes its connection.
    pub(super) fn set_down(&self, is_down: bool) {
        self.is_down.store(is_down, Ordering::Relaxed);
    }

    async fn accept(self: Arc<Self>, listener: TcpListener) {
        while let Ok((client, _)) = listener.accept().await {
            let relay = Arc::clone(&self);
            // After an error both sockets close, which the client reports.
            tokio::spawn(async move { relay.serve(client).await });
        }
    }

    async fn serve(&self, mut client: TcpStream) -> io::Result<()> {
        lock(&self.traffic).new_connections += 1;
        let established = Instant::now() + self.link.conditions().round_trip * HANDSHAKE_ROUND_TRIPS;
        let mut server = TcpStream::connect(self.server).await?;
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        let (from_client, to_client) = client.split();
        let (from_server, to_server) = server.split();
        let exchange = Exchange::default();
        let requests = self.carry(from_client, to_server, &self.link.upstream, |bytes| {
            self.record_sent(&exchange, bytes)?;
            Ok(established)
        });
        let responses = self.carry(from_server, to_client, &self.link.downstream, |bytes| {
            self.record_fetched(&exchange, bytes);
            let is_slow = exchange.is_slow.swap(false, Ordering::Relaxed);
            let round_trips = if is_slow { SLOW_ROUND_TRIPS } else { 0 };
            Ok(Instant::now() + self.link.conditions().round_trip * round_trips)
        });
        tokio::select! {
            result = requests => result,
            result = responses => result,
        }
    }

    /// Forwards one direction until its end. `on_read` returns the earliest time at which the bytes may leave.
    async fn carry(
        &self,
        mut source: ReadHalf<'_>,
        mut sink: WriteHalf<'_>,
        shared_pacer: &Mutex<Pacer>,
        on_read: impl Fn(&[u8]) -> io::Result<Instant>,
    ) -> io::Result<()> {
        let mut own_pacer = Pacer::new();
        let mut buffer = vec![0; READ_SIZE];
        let mut in_flight = VecDeque::<(Instant, Vec<u8>)>::new();
        // `None` once the source has ended.
        let mut next_read = Some(Instant::now());
        while next_read.is_some() || !in_flight.is_empty() {
            let next_arrival = in_flight.front().map(|(arrival, _)| *arrival);
            let read = async {
                wait_until(next_read).await;
                source.read(&mut buffer).await
            };
            let length = tokio::select! {
                biased;
                () = wait_until(next_arrival) => {
                    if let Some((_, bytes)) = in_flight.pop_front() {
                        sink.write_all(&bytes).await?;
                    }
                    continue;
                }
                length = read => length?,
            };
            if length == 0 {
                next_read = None;
                continue;
            }
            let bytes = &buffer[..length];
            let now = Instant::now();
            let conditions = self.link.conditions();
            let left_connection =
                own_pacer.send(length, conditions.connection_rate, on_read(bytes)?.max(now));
            // The link is not reserved for a later time, because other connections would wait for it too.
            let left_link = lock(shared_pacer).send(length, conditions.link_rate, now);
            let departure = left_connection.max(left_link);
            in_flight.push_back((departure + conditions.round_trip / 2, bytes.to_vec()));
            next_read = Some(departure - LOOKAHEAD);
        }
        Ok(())
    }

    fn record_sent(&self, exchange: &Exchange, bytes: &[u8]) -> io::Result<()> {
        if self.is_down.load(Ordering::Relaxed) {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        let mut traffic = lock(&self.traffic);
        let mut body = bytes.len();
        if let Some(request) = Request::starting(bytes) {
            body = length_after_head(bytes);
            exchange
                .is_bookkeeping
                .store(request.is_bookkeeping, Ordering::Relaxed);
            if !request.is_bookkeeping {
                *traffic.requests.entry(request.kind).or_default() += 1;
                exchange.is_slow.store(self.is_next_slow(), Ordering::Relaxed);
            }
        }
        if !exchange.is_bookkeeping.load(Ordering::Relaxed) {
            traffic.bytes_sent += body as u64;
        }
        Ok(())
    }

    fn record_fetched(&self, exchange: &Exchange, bytes: &[u8]) {
        if exchange.is_bookkeeping.load(Ordering::Relaxed) {
            return;
        }
        let body = if bytes.starts_with(b"HTTP/1.1 ") {
            length_after_head(bytes)
        } else {
            bytes.len()
        };
        lock(&self.traffic).bytes_fetched += body as u64;
    }

    fn is_next_slow(&self) -> bool {
        if !self.link.conditions().has_slow_responses {
            return false;
        }
        let mut requests = lock(&self.requests_since_slow);
        *requests = (*requests + 1) % SLOW_EVERY;
        *requests == 0
    }
}

/// Never completes for `None`. Skips the timer for a past deadline, because the timer rounds up to a millisecond.
async fn wait_until(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) if deadline <= Instant::now() => {}
        Some(deadline) => tokio::time::sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::suite::noise;

    const CONDITIONS: Conditions = Conditions {
        round_trip: Duration::from_millis(10),
        connection_rate: 10e6,
        link_rate: 40e6,
        has_slow_responses: false,
    };

    #[test]
    fn a_pacer_queues_bytes_and_saves_no_idle_time() {
        let mut pacer = Pacer::new();
        let start = pacer.free_at;
        let seconds = |count| start + Duration::from_secs(count);
        assert_eq!(pacer.send(200, 100.0, start), seconds(2));
        assert_eq!(pacer.send(100, 100.0, seconds(1)), seconds(3));
        assert_eq!(pacer.send(100, 100.0, seconds(10)), seconds(11));
    }

    #[tokio::test]
    async fn a_response_arrives_whole_and_late_and_is_billed() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let link = Link::new(CONDITIONS);
        let relay = Relay::start(&Handle::current(), listener.local_addr().unwrap(), &link, 0).unwrap();
        let request = b"PUT /b/k HTTP/1.1\r\n\r\nbody";
        let response = [b"HTTP/1.1 200 OK\r\n\r\n".as_slice(), &noise(500_000)].concat();

        let begun = Instant::now();
        let mut client = TcpStream::connect(relay.address).await.unwrap();
        client.write_all(request).await.unwrap();
        let server = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            stream.read_exact(&mut vec![0; request.len()]).await.unwrap();
            stream.write_all(&response).await.unwrap();
        };
        let mut received = Vec::new();
        let ((), read) = tokio::join!(server, client.read_to_end(&mut received));
        read.unwrap();

        assert!(received == response);
        // Two round trips for the handshake, one for the request, and 50 ms for the body.
        assert!(begun.elapsed() >= Duration::from_millis(80));
        let expected = Traffic {
            requests: [("PUT", 1)].into(),
            bytes_sent: 4,
            bytes_fetched: 500_000,
            new_connections: 1,
        };
        assert_eq!(relay.traffic(), expected);
    }
}
