//! Serves one connection.

use std::future::{Future, poll_fn};

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use api_s3::port::TlsVersion;
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use node_config::tls::listener::ReloadableTls;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{Instant, Sleep, sleep_until, timeout, timeout_at};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ProtocolVersion;

use super::activity::{Activity, Multiplexing, TimeoutKind};
use super::client_address::read_proxy_header;
use super::phase::{EVICTION_WAIT, FIRST_REQUEST_GRACE, Phase, after};
use super::request::{Peer, Shared, answer};
use super::server::ServerOptions;
use super::stalls::MonitoredSocket;
use super::stream_stalls::StreamExecutor;
use super::{BoxError, S3Surface};

/// Read buffer size for request bodies: large enough to amortize system calls, and small enough that a thousand
/// concurrent uploads use a small part of a node's memory.
const READ_BUFFER_BYTES: usize = 128 << 10;

/// Streams that one HTTP/2 connection may have open. S3 clients open connections instead.
const HTTP2_STREAMS: u32 = 128;

/// Bytes that an HTTP/2 client may have in flight on one stream.
const HTTP2_WINDOW: u32 = 256 << 10;

/// Unsent bytes that the kernel takes. With its default of megabytes, a socket whose client reads slowly does not become
/// writable within the write timeout. Every long download reserves as much of `server.body_memory`.
const UNSENT_BYTES: u32 = 128 << 10;

/// Interval and timeout of HTTP/2 keep-alive pings.
const HTTP2_PING: Duration = Duration::from_secs(30);

/// Timeout for the graceful shutdown of a connection.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// Serves one connection until it closes, times out, or is closed by the server.
pub(super) async fn serve<S: S3Surface>(
    shared: Arc<Shared<S>>,
    mut stream: TcpStream,
    tls: Option<Arc<ReloadableTls>>,
    options: ServerOptions,
) {
    let mut phases = shared.phases.subscribe();
    // Nagle's algorithm would hold the last segment of a response back.
    if let Err(error) = stream.set_nodelay(true) {
        tracing::debug!(%error, "connection setup failed");
        return;
    }
    if let Err(error) = socket2::SockRef::from(&stream).set_tcp_notsent_lowat(UNSENT_BYTES) {
        tracing::debug!(%error, "cannot limit the unsent bytes");
    }
    let Ok(mut peer) = stream.peer_addr().map(|peer| peer.ip().to_canonical()) else {
        return;
    };
    if shared.routes.limits().expects_proxy_header(peer) {
        let header = tokio::select! {
            header = timeout(options.timeouts.head, read_proxy_header(&mut stream)) => header,
            () = handshake_cancelled(&mut phases, Instant::now()) => return,
        };
        match header {
            Ok(Ok(client)) => peer = client.unwrap_or(peer),
            Ok(Err(error)) if error.kind() == std::io::ErrorKind::InvalidData => {
                return tracing::warn!(%peer, "server.proxy_protocol is on, but this trusted proxy sent no valid header");
            }
            Ok(Err(_)) | Err(_) => return,
        }
    }
    let mut peer = Peer {
        address: peer,
        tls_version: None,
    };
    let Some(tls) = tls else {
        return http1(shared, stream, peer, phases, &options).await;
    };
    let begun = Instant::now();
    let accepted = TlsAcceptor::from(tls.current()).accept(stream);
    let handshake = tokio::select! {
        handshake = timeout(options.timeouts.head, accepted) => handshake,
        // No request has been sent yet, so none is lost.
        () = handshake_cancelled(&mut phases, begun) => return,
    };
    match handshake {
        Ok(Ok(stream)) => {
            let session = stream.get_ref().1;
            peer.tls_version = Some(match session.protocol_version() {
                Some(ProtocolVersion::TLSv1_3) => TlsVersion::V1_3,
                _ => TlsVersion::V1_2,
            });
            match session.alpn_protocol() {
                Some(b"h2") => http2(shared, stream, peer, phases, &options).await,
                _ => http1(shared, stream, peer, phases, &options).await,
            }
        }
        Ok(Err(error)) => {
            shared.counters.tls_failures.increment(1);
            tracing::debug!(%error, "TLS handshake failed");
        }
        Err(_) => {
            shared.counters.tls_failures.increment(1);
            tracing::debug!("TLS handshake timed out");
        }
    }
}

/// Resolves when a handshake that started at `begun` must be dropped, to free its slot or for shutdown.
async fn handshake_cancelled(phases: &mut watch::Receiver<Phase>, begun: Instant) {
    let must_cancel = |phase: &Phase| match phase {
        Phase::Serving | Phase::Stopping => false,
        Phase::AtCapacity => begun.elapsed() >= EVICTION_WAIT,
        Phase::Draining | Phase::Closed => true,
    };
    let phase = phases.wait_for(must_cancel).await.map(|phase| *phase);
    if matches!(phase, Ok(Phase::Draining)) {
        let over = phases.wait_for(|phase| *phase == Phase::Closed);
        // Drop the handshake on either shutdown or timeout.
        let _ = timeout_at(begun + FIRST_REQUEST_GRACE, over).await;
    }
}

async fn http1<S, IO>(
    shared: Arc<Shared<S>>,
    socket: IO,
    peer: Peer,
    phases: watch::Receiver<Phase>,
    options: &ServerOptions,
) where
    S: S3Surface,
    IO: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let activity = Activity::new(options.timeouts, Multiplexing::None);
    let socket = MonitoredSocket::new(socket, Arc::clone(&activity), options.write_timeout);
    let service = {
        let activity = Arc::clone(&activity);
        service_fn(move |request| answer(Arc::clone(&shared), Arc::clone(&activity), peer, request))
    };
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        // `Activity` enforces this timeout without a timer per request.
        .header_read_timeout(None)
        .max_header_size(options.max_header_bytes)
        .max_buf_size(READ_BUFFER_BYTES.max(options.max_header_bytes))
        .serve_connection(TokioIo::new(socket), service);
    drive(connection, &activity, phases, |connection| {
        connection.graceful_shutdown();
    })
    .await;
}

async fn http2<S, IO>(
    shared: Arc<Shared<S>>,
    socket: IO,
    peer: Peer,
    phases: watch::Receiver<Phase>,
    options: &ServerOptions,
) where
    S: S3Surface,
    IO: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let activity = Activity::new(options.timeouts, Multiplexing::Streams);
    let socket = MonitoredSocket::new(socket, Arc::clone(&activity), options.write_timeout);
    let service = {
        let activity = Arc::clone(&activity);
        service_fn(move |request| answer(Arc::clone(&shared), Arc::clone(&activity), peer, request))
    };
    let headers = u32::try_from(options.max_header_bytes).unwrap_or(u32::MAX);
    let connection = http2::Builder::new(StreamExecutor {
        write_timeout: options.write_timeout,
    })
    .timer(TokioTimer::new())
    .max_concurrent_streams(HTTP2_STREAMS)
    .initial_stream_window_size(HTTP2_WINDOW)
    // Uploads that wait for a backend must not use up the window of the others.
    .initial_connection_window_size(HTTP2_STREAMS * HTTP2_WINDOW)
    .keep_alive_interval(HTTP2_PING)
    .keep_alive_timeout(HTTP2_PING)
    .max_header_list_size(headers)
    .serve_connection(TokioIo::new(socket), service);
    drive(connection, &activity, phases, |connection| {
        connection.graceful_shutdown();
    })
    .await;
}

/// An event that wakes the connection loop.
enum Event<E> {
    Ended(Result<(), E>),
    Phase,
    TimedOut(TimeoutKind),
    ShutdownTimeout,
}

/// Waits until `due`. The timer is reset only if it would fire too late. If it fires early, the deadline is checked
/// again, which is far cheaper than a reset per request.
fn poll_until(mut timer: Pin<&mut Sleep>, due: Instant, context: &mut Context<'_>) -> Poll<()> {
    if due < timer.deadline() {
        timer.as_mut().reset(due);
    }
    loop {
        ready!(timer.as_mut().poll(context));
        if timer.deadline() >= due {
            return Poll::Ready(());
        }
        timer.as_mut().reset(due);
    }
}

/// Drives a connection and watches its deadlines and the server's phase.
async fn drive<C, E>(
    connection: C,
    activity: &Activity,
    mut phases: watch::Receiver<Phase>,

    shut_down: impl Fn(Pin<&mut C>),
) where
    C: Future<Output = Result<(), E>>,
    E: Into<BoxError>,
{
    let mut connection = pin!(connection);
    let mut timer = pin!(sleep_until(Instant::now()));
    let mut close_by: Option<std::time::Instant> = None;
    // The phase may have changed before this receiver subscribed.
    phases.mark_changed();
    loop {
        let event = {
            let mut phase = pin!(phases.changed());
            poll_fn(|context| {
                if let Poll::Ready(result) = connection.as_mut().poll(context) {
                    return Poll::Ready(Event::Ended(result));
                }
                // The sender lives as long as the server, so a closed channel also means shutdown.
                if phase.as_mut().poll(context).is_ready() {
                    return Poll::Ready(Event::Phase);
                }
                // A request that arrived during graceful shutdown is served first.
                let (due, event) = match (activity.client_wait(), close_by) {
                    (Some(_), Some(close_by)) if activity.is_new() => (close_by, Event::ShutdownTimeout),
                    (Some(client_wait), Some(close_by)) => (
                        close_by.max(after(client_wait.since, SHUTDOWN_TIMEOUT)),
                        Event::ShutdownTimeout,
                    ),
                    (Some(client_wait), None) => {
                        (client_wait.until, Event::TimedOut(client_wait.timeout_kind))
                    }
                    (None, _) => return Poll::Pending,
                };
                ready!(poll_until(timer.as_mut(), Instant::from_std(due), context));
                Poll::Ready(event)
            })
            .await
        };
        let timeout_kind = match event {
            Event::Ended(Ok(())) => return,
            Event::Ended(Err(error)) => {
                let error: BoxError = error.into();
                tracing::debug!(error = %error, "connection ended");
                return;
            }
            Event::ShutdownTimeout => return,

            Event::TimedOut(timeout_kind) => Some(timeout_kind),
            Event::Phase => match *phases.borrow_and_update() {
                Phase::Closed => return,
                // The connection closes after its first response.
                Phase::Draining if activity.is_new() => {
                    close_by = Some(after(raft_time::monotonic(), FIRST_REQUEST_GRACE));
                    None
                }
                Phase::Draining => {
                    shut_down(connection.as_mut());
                    None
                }
                Phase::AtCapacity => activity.expired_after(EVICTION_WAIT),
                Phase::Serving | Phase::Stopping => None,
            },
        };
        match timeout_kind {
            // A request with an incomplete head is lost either way.
            Some(TimeoutKind::Head) => return,
            Some(TimeoutKind::Idle) => {
                shut_down(connection.as_mut());
                close_by.get_or_insert_with(|| after(raft_time::monotonic(), SHUTDOWN_TIMEOUT));
            }
            None => {}
        }
    }
}
