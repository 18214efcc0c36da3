//! HTTP/1.1 connection pool of one backend. Uses TLS unless the endpoint is `http://`.
//!
//! HTTP/2 is disabled because all bodies would share one connection and its flow control window.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use aws_sdk_s3::config::http::{HttpRequest, HttpResponse};
use aws_sdk_s3::error::{BoxError, ConnectorError};
use aws_smithy_runtime_api::client::http::{HttpConnector, HttpConnectorFuture};
use aws_smithy_types::body::SdkBody;
use http::uri::Scheme;
use http::{Method, Request, Response, StatusCode, Uri};
use http_body_util::Limited;
use hyper::body::Incoming;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder, MaybeHttpsStream};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::{HttpConnector as TcpConnector, capture_connection};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use parking_lot::Mutex;
use raft_time::Age as _;
use socket2::SockRef;
use tokio::net::TcpStream;
use tokio::sync::{Notify, OnceCell};
use tower::util::MapResponse;

use super::clock;
use super::early_response::{EARLY_SUCCESS, ReadAfterReset, WatchedBody, was_cut_off};
use super::pool::Pool;
use super::resolver::Resolver;
use crate::capabilities::ClockReading;
use crate::https::{self, Trust};

/// Allows for two lost SYNs. After that, another backend is more likely to succeed.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// TCP probes a silent connection after this time. That is not billed, and keeps the connection known to a NAT.
const KEEPALIVE: Duration = Duration::from_secs(15);
/// The time between unanswered probes. A connection that a NAT has dropped then leaves the pool at the user timeout,
/// and not after the system's 75 s.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);
/// Maximum number of idle connections. Each holds a file descriptor and its buffers.
const MAX_IDLE: usize = 128;
/// Buffer size per connection and direction: four chunks of the default size per system call.
const MAX_BUFFER: usize = 256 << 10;
/// Bytes that the kernel may queue without having sent them. It would otherwise take up to 4 MiB per connection, and
/// puts that share a slow link would seem stalled while those drain.
const MAX_UNSENT: u32 = 256 << 10;
/// Maximum size of a response passed to the SDK, which buffers it whole. A page of maximum-length keys needs a third of
/// this.
pub(super) const MAX_DOCUMENT: usize = 16 << 20;
/// The 2 KiB of user metadata that S3 allows fit in this many response headers. hyper's default is 100.
const MAX_HEADERS: usize = 1100;

type Stream = MaybeHttpsStream<TokioIo<TcpStream>>;
pub(super) type Dialer =
    MapResponse<HttpsConnector<TcpConnector<Resolver>>, fn(Stream) -> ReadAfterReset<Stream>>;

/// Sends signed requests. Clones share the connection pool.
#[derive(Debug, Clone)]
pub(super) struct Connector {
    pub(super) pool: Arc<Pool>,
    /// Overrides the scheme of each request.
    scheme: Option<Scheme>,
    /// The latest reading of the provider's clock.
    pub(super) clock: Arc<Mutex<Option<ClockReading>>>,
}

/// Events of a request that the SDK does not expose. Attach it as a request extension to receive them.
#[derive(Debug, Default)]
pub(super) struct Tap {
    /// Notified when the provider sends `100 Continue`.
    pub(super) continued: Notify,
}

impl Connector {
    pub(super) fn new(
        scheme: Option<Scheme>,
        roots: Arc<Trust>,
        timeout: Duration,
    ) -> Result<Self, rustls::Error> {
        let mut tcp = TcpConnector::new_with_resolver(Resolver);
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        tcp.set_keepalive(Some(KEEPALIVE));
        tcp.set_keepalive_interval(Some(KEEPALIVE_INTERVAL));
        // The connection of a put that was given up would else wait for ever to be rid of its buffer.
        tcp.set_tcp_user_timeout(Some(timeout.max(CONNECT_TIMEOUT)));
        let schemes = HttpsConnectorBuilder::new().with_tls_config(https::tls_config(roots)?);
        let schemes = if scheme == Some(Scheme::HTTPS) {
            schemes.https_only()
        } else {
            schemes.https_or_http()
        };
        let dialer = Dialer::new(schemes.enable_http1().wrap_connector(tcp), prepare);
        let mut builder = Client::builder(TokioExecutor::new());
        builder
            .pool_timer(TokioTimer::new())
            .pool_max_idle_per_host(MAX_IDLE)
            .http1_max_buf_size(MAX_BUFFER)
            .http1_max_headers(MAX_HEADERS);
        Ok(Self {
            pool: Arc::new(Pool::new(builder, dialer)),
            scheme,
            clock: Arc::default(),
        })
    }

    /// Sends a request and waits for the response headers.
    pub(super) fn send(
        &self,
        mut request: Request<SdkBody>,
    ) -> impl Future<Output = Result<Response<Incoming>, BoxError>> + use<> {
        // Added after signing, so that a proxy in front of the provider may replace it.
        if let Some(Ok(context)) = raft_trace::traceparent().map(TryInto::try_into) {
            request.headers_mut().insert(raft_trace::TRACEPARENT, context);
        }
        let connection = capture_connection(&mut request);
        let is_upload = request.method() == Method::PUT;
        // A smaller body fits into the buffer, so it is taken whether or not the provider reads.
        let is_large = request
            .body()
            .bytes()
            .is_some_and(|bytes| bytes.len() > MAX_BUFFER);
        let taken = (is_upload && is_large).then(|| WatchedBody::wrap(request.body_mut()));
        let latest = Arc::clone(&self.clock);
        let asked = raft_time::monotonic();
        let pool = Arc::clone(&self.pool);
        async move {
            // Boxed to keep the futures of the callers small.
            let response = Box::pin(pool.send(request, &connection)).await?;
            if let Some(reading) = clock::reading(response.headers(), asked, asked.age()) {
                *latest.lock() = Some(reading);
            }
            let is_early = taken.is_some_and(|taken| !taken.load(Ordering::Relaxed));
            if response.status().is_success() && (is_early || was_cut_off(&response)) {
                return Err(EARLY_SUCCESS.into());
            }
            // A server that has refused a body unread closes the connection, and not each one says so.
            if !response.status().is_success()
                && is_upload
                && let Some(connection) = connection.connection_metadata().as_ref()
            {
                connection.poison();
            }
            Ok(response)
        }
    }

    fn addressed(&self, request: HttpRequest) -> Result<Request<SdkBody>, BoxError> {
        let mut request = request.try_into_http1x()?;
        let mut uri = std::mem::take(request.uri_mut()).into_parts();
        uri.scheme = self.scheme.clone().or(uri.scheme);
        *request.uri_mut() = Uri::from_parts(uri)?;
        Ok(request)
    }
}

impl HttpConnector for Connector {
    fn call(&self, request: HttpRequest) -> HttpConnectorFuture {
        let tap = request.extension::<Arc<Tap>>().cloned();
        let mut request = match self.addressed(request) {
            Ok(request) => request,
            Err(cause) => return HttpConnectorFuture::ready(Err(ConnectorError::user(cause))),
        };
        if let Some(tap) = tap {
            hyper::ext::on_informational(&mut request, move |response| {
                if response.status() == StatusCode::CONTINUE {
                    tap.continued.notify_one();
                }
            });
        }
        let response = self.send(request);
        HttpConnectorFuture::new(async move {
            let response = response.await.map_err(ConnectorError::io)?;
            let response = response.map(|body| SdkBody::from_body_1_x(Limited::new(body, MAX_DOCUMENT)));
            HttpResponse::try_from(response).map_err(|cause| ConnectorError::io(cause.into()))
        })
    }
}

/// Prepares a new connection for the pool.
fn prepare(stream: Stream) -> ReadAfterReset<Stream> {
    let tcp: &TcpStream = match &stream {
        MaybeHttpsStream::Http(tcp) => tcp.inner(),
        MaybeHttpsStream::Https(tls) => tls.inner().get_ref().0.inner().inner(),
    };
    if let Err(error) = SockRef::from(tcp).set_tcp_notsent_lowat(MAX_UNSENT) {
        tracing::debug!(%error, "failed to set TCP_NOTSENT_LOWAT");
    }
    ReadAfterReset::new(stream)
}

/// The system's trusted CA certificates, or those in `SSL_CERT_FILE` and `SSL_CERT_DIR`. Loaded once.
pub(super) async fn system_roots() -> Result<Arc<Trust>, BoxError> {
    static ROOTS: OnceCell<Arc<Trust>> = OnceCell::const_new();
    ROOTS.get_or_try_init(read_roots).await.cloned()
}

async fn read_roots() -> Result<Arc<Trust>, BoxError> {
    let roots = raft_time::spawn_blocking(Trust::system).await??;
    Ok(Arc::new(roots))
}
