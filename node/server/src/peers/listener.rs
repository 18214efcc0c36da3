//! Accepts and authenticates peer or admin connections.

use std::collections::VecDeque;
use std::io;
use std::marker::PhantomData;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use node_common::names;
use node_config::tls::credentials::PeerTls;
use node_config::tls::shut_out::Fence;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinError, JoinHandle, JoinSet};
use tokio::time::{Instant, sleep_until, timeout};
use tokio_rustls::TlsAcceptor;

use super::accepted::Accepted;
use super::cert_policy::CertPolicy;
use super::socket;
use crate::http::{BackOff, Listener, is_connection_error};

/// Handshakes at a time. Nodes and admins of a cluster are few; the rest is room for those who mean no good.
const MAX_HANDSHAKES: usize = 64;

/// Longest time from a connection to its stream: the handshake, and that somebody takes the stream.
const HANDSHAKE_LIMIT: Duration = Duration::from_secs(5);

/// Streams that may wait to be taken.
const WAITING_STREAMS: usize = 16;

/// Shortest time between two log lines about connections that were refused: whoever can connect can cause
/// them.
const NOTICE_EVERY: Duration = Duration::from_secs(10);

/// The first byte from a machine that has an invitation instead of a certificate. No TLS record starts with it.
pub const INVITED: u8 = 0xF1;

/// Bounds of what has not proven who it is.
#[derive(Clone, Copy, Debug)]
pub struct ListenerLimits {
    /// Handshakes at a time. One more ends the oldest: that of a peer takes milliseconds, so those that
    /// fill the place are others, and peers get through although it is full.
    pub handshakes: usize,
    /// Longest time from a connection to its stream.
    pub handshake: Duration,
}

impl Default for ListenerLimits {
    fn default() -> Self {
        Self {
            handshakes: MAX_HANDSHAKES,
            handshake: HANDSHAKE_LIMIT,
        }
    }
}

/// A port that takes streams of those whom `D` lets in, until it is dropped. Streams that were taken live on.
#[derive(Debug)]
pub struct ProvenListener<D> {
    address: SocketAddr,
    accepting: JoinHandle<()>,
    policy: PhantomData<fn() -> D>,
}

impl<D: CertPolicy> ProvenListener<D> {
    /// Accepts on `listener`, and yields those who prove that they may come in. Ends when nobody takes
    /// streams any more. Must be called within a tokio runtime.
    #[must_use]
    pub fn start(
        listener: Listener,
        tls: Arc<PeerTls>,
        limits: ListenerLimits,
    ) -> (Self, mpsc::Receiver<D::Stream>) {
        Self::start_with_invited(listener, tls, limits, None)
    }

    /// Like [`start`](Self::start), but passes connections that start with [`INVITED`] to `invited`, unauthenticated.
    #[must_use]
    pub fn start_with_invited(
        listener: Listener,
        tls: Arc<PeerTls>,
        limits: ListenerLimits,
        invited: Option<mpsc::Sender<TcpStream>>,
    ) -> (Self, mpsc::Receiver<D::Stream>) {
        let address = listener.address();
        let (streams, taken) = mpsc::channel(WAITING_STREAMS);
        let accepting = Accepting::<D> {
            tls,
            limits,
            streams,
            invited,
            handshakes: JoinSet::new(),
            in_order: VecDeque::new(),
            notices: Notices::default(),
        };
        let accepting = tokio::spawn(accepting.run(listener.socket));
        let listener = Self {
            address,
            accepting,
            policy: PhantomData,
        };
        (listener, taken)
    }

    /// The address that was taken; tells the port where 0 was asked for.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

impl<D> Drop for ProvenListener<D> {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

/// Owns the handshakes.
struct Accepting<D: CertPolicy> {
    tls: Arc<PeerTls>,
    limits: ListenerLimits,
    streams: mpsc::Sender<D::Stream>,
    invited: Option<mpsc::Sender<TcpStream>>,
    handshakes: JoinSet<Result<(), Refused>>,
    /// The same, oldest first.
    in_order: VecDeque<AbortHandle>,
    notices: Notices,
}

/// A connection that did not become a stream.
struct Refused {
    from: SocketAddr,
    reason: Reason,
    why: String,
}

/// Why, for the metric.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reason {
    /// Its certificate is not of this cluster, or not of the kind that the port is for.
    Certificate,
    /// It did not speak TLS as it should.
    Tls,
    /// It took too long.
    Timeout,
    /// It had to make room.
    Crowded,
}

impl Reason {
    fn label(self) -> &'static str {
        match self {
            Self::Certificate => "certificate",
            Self::Tls => "tls",
            Self::Timeout => "timeout",
            Self::Crowded => "crowded",
        }
    }

    fn of(error: &io::Error) -> Self {
        use rustls::Error::{InvalidCertificate, NoCertificatesPresented};
        match error.get_ref().and_then(|inner| inner.downcast_ref()) {
            Some(InvalidCertificate(_) | NoCertificatesPresented) => Self::Certificate,
            _ => Self::Tls,
        }
    }
}

impl<D: CertPolicy> Accepting<D> {
    async fn run(mut self, socket: TcpListener) {
        let mut back_off = BackOff::default();
        loop {
            let wake = back_off.until;
            tokio::select! {
                biased;
                () = self.streams.closed() => return,
                Some(ended) = self.handshakes.join_next() => self.ended(ended),
                () = sleep_until(wake.unwrap_or_else(Instant::now)), if wake.is_some() => back_off.until = None,
                accepted = socket.accept(), if wake.is_none() => match accepted {
                    Ok((stream, from)) => {
                        back_off = BackOff::default();
                        self.begin(stream, from);
                    }
                    Err(error) if is_connection_error(&error) => {}
                    Err(error) => {
                        metrics::counter!(names::ACCEPT_FAILURES).increment(1);
                        tracing::warn!(%error, port = D::PORT, "cannot accept connections");
                        back_off.begin();
                    }
                },
            }
        }
    }

    fn begin(&mut self, stream: TcpStream, from: SocketAddr) {
        self.in_order.retain(|handshake| !handshake.is_finished());
        while self.in_order.len() >= self.limits.handshakes.max(1) {
            let Some(oldest) = self.in_order.pop_front() else {
                break;
            };
            oldest.abort();
            self.refused(&Refused {
                from,
                reason: Reason::Crowded,
                why: "too many concurrent handshakes; dropped the oldest to admit one from this address"
                    .to_owned(),
            });
        }
        let work = timely(
            self.limits.handshake,
            from,
            shake::<D>(
                stream,
                from,
                Arc::clone(&self.tls),
                self.streams.clone(),
                self.invited.clone(),
            ),
        );
        self.in_order.push_back(self.handshakes.spawn(work));
    }

    fn ended(&mut self, result: Result<Result<(), Refused>, JoinError>) {
        match result {
            Ok(Ok(())) => {}
            Ok(Err(refused)) => self.refused(&refused),
            // The panic itself was logged and counted where it happened.
            Err(error) if error.is_panic() => tracing::error!(port = D::PORT, "handshake task panicked"),
            // It made room, which was counted then.
            Err(_) => {}
        }
    }

    fn refused(&mut self, refused: &Refused) {
        let Refused { from, reason, why } = refused;
        metrics::counter!(D::REFUSALS, "reason" => reason.label()).increment(1);
        tracing::debug!(%from, why, port = D::PORT, "connection rejected");
        self.notices.of(refused, D::PORT);
    }
}

/// Log lines about refusals, at most one per [`NOTICE_EVERY`].
#[derive(Default)]
struct Notices {
    last: Option<Instant>,
    untold: u64,
}

impl Notices {
    fn of(&mut self, refused: &Refused, port: &'static str) {
        if self.last.is_some_and(|last| last.elapsed() < NOTICE_EVERY) {
            self.untold += 1;
            return;
        }
        tracing::warn!(
            from = %refused.from,
            why = refused.why,
            untold = self.untold,
            port,
            "connection rejected"
        );
        self.last = Some(Instant::now());
        self.untold = 0;
    }
}

async fn timely(
    limit: Duration,
    from: SocketAddr,
    work: impl Future<Output = Result<(), Refused>>,
) -> Result<(), Refused> {
    timeout(limit, work).await.unwrap_or_else(|_| {
        Err(Refused {
            from,
            reason: Reason::Timeout,
            why: format!("the client did not authenticate within {limit:?}"),
        })
    })
}

/// Finds out who is there, and hands the stream over.
async fn shake<D: CertPolicy>(
    stream: TcpStream,
    from: SocketAddr,
    tls: Arc<PeerTls>,
    streams: mpsc::Sender<D::Stream>,
    invited: Option<mpsc::Sender<TcpStream>>,
) -> Result<(), Refused> {
    let failed = |error: io::Error| Refused {
        from,
        reason: Reason::of(&error),
        why: error.to_string(),
    };
    socket::prepare(&stream).map_err(failed)?;
    if let Some(invited) = invited {
        let mut first = [0];
        stream.peek(&mut first).await.map_err(failed)?;
        if first == [INVITED] {
            Fence::check(&mut tls.current().fence(), None).map_err(failed)?;
            // The receiver is gone only at shutdown.
            let _ = invited.send(stream).await;
            return Ok(());
        }
    }
    let credentials = tls.current();
    let acceptor = TlsAcceptor::from(D::server(&credentials));
    let mut stream = acceptor.accept(Accepted::new(stream)).await.map_err(failed)?;
    let (connection, session) = stream.get_mut();
    connection.guard(session, credentials.fence()).map_err(failed)?;
    // The handshake itself has refused everybody else.
    let stream = D::enter(stream).map_err(|error| Refused {
        from,
        reason: Reason::Certificate,
        why: error.to_string(),
    })?;
    // Where nobody takes streams any more, nobody wants to know.
    let _ = streams.send(stream).await;
    Ok(())
}
