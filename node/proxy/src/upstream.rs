//! Sends requests to the provider account, with timeouts and metrics.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use api_s3::s3::ErrorCode;
use api_s3::s3::proxy::{Body, Failure, Forward, MAX_DOCUMENT, Provider, Response};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, stream};
use http::header::{ACCEPT_ENCODING, CONTENT_ENCODING, CONTENT_LENGTH, HeaderValue};
use http::{Method, StatusCode};
use http_body::{Body as _, Frame, SizeHint};
use http_body_util::BodyExt;
use node_backend::s3::Account;
use node_common::chain;
use node_common::names::BACKEND_METRICS;
use parking_lot::Mutex;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use raft_time::Age as _;
use raft_trace::Instrument;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use crate::health::{Health, Outcome};
use crate::redact::{self, BAD_CREDENTIALS};

/// The `backend` label of the account.
const NAME: &str = "pass-through";
/// Providers may stay silent while they copy or complete an object.
const COPY_TIMEOUT: Duration = Duration::from_secs(15 * 60);

const IN_QUERY: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');
const IN_PATH: &AsciiSet = &IN_QUERY.remove(b'/');

/// Response headers that are about the provider's connection or host.
const NOT_FORWARDED: &[&str] = &[
    "alt-svc",
    "connection",
    "content-location",
    "date",
    "keep-alive",
    "location",
    "nel",
    "proxy-authenticate",
    "report-to",
    "server",
    "set-cookie",
    "strict-transport-security",
    "transfer-encoding",
    "upgrade",
    "via",
    "www-authenticate",
    "x-amz-error-message",
    "x-minio-error-desc",
];

const UNAVAILABLE: Failure = Failure::new(ErrorCode::ServiceUnavailable, "The provider does not respond.");

/// A provider account.
#[derive(Debug)]
pub struct Upstream {
    account: Account,
    timeout: Duration,
    health: Mutex<Health>,
}

impl Upstream {
    /// `timeout` bounds the provider's silence, never a whole transfer.
    pub fn new(account: Account, timeout: Duration) -> Self {
        Self {
            account,
            timeout,
            health: Mutex::default(),
        }
    }

    /// Whether the last requests have failed. Sends none.
    pub fn is_down(&self) -> bool {
        self.health.lock().is_down()
    }

    /// Repeats a GET without `Accept-Encoding` if its error is compressed, because errors must be inspected.
    async fn exchange_readable(&self, request: Forward) -> Result<Option<Response>, String> {
        if request.method != Method::GET || !request.headers.contains_key(ACCEPT_ENCODING) {
            return self.exchange(request).await;
        }
        let mut plain = Forward::new(Method::GET, &request.bucket, &request.key);
        plain.query.clone_from(&request.query);
        plain.headers.clone_from(&request.headers);
        plain.headers.remove(ACCEPT_ENCODING);
        let response = self.exchange(request).await?;
        let is_compressed_error = response.as_ref().is_some_and(|response| {
            is_error(response.status()) && response.headers().contains_key(CONTENT_ENCODING)
        });
        if is_compressed_error {
            self.exchange(plain).await
        } else {
            Ok(response)
        }
    }

    /// Classifies an error response for `path`, and returns what the client may see of it.
    async fn inspect_error(&self, response: Response, path: String) -> (Outcome, Result<Response, Failure>) {
        let (mut head, body) = response.into_parts();
        let bytes = body.collect(MAX_DOCUMENT).await.unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes);
        let code = redact::error_code(&text).unwrap_or_default();
        if let Some(failure) = redact::own_failure(head.status, &code) {
            tracing::error!(code, %failure, "the pass-through provider refused the gateway");
            let outcome = if failure == BAD_CREDENTIALS {
                Outcome::BadCredentials
            } else {
                Outcome::Declined
            };
            return (outcome, Err(failure));
        }
        let outcome = match head.status {
            _ if code.starts_with("SlowDown") => Outcome::Declined,
            // The provider lacks a feature.
            StatusCode::NOT_IMPLEMENTED => Outcome::Success,
            status if status.is_server_error() => Outcome::ServerError(path),
            _ => Outcome::Success,
        };
        let private = self.account.private_strings().await;
        let shown = redact::error(&text, &private).unwrap_or_default();
        head.headers.remove(CONTENT_LENGTH);
        head.headers.remove(CONTENT_ENCODING);
        (outcome, Ok(Response::from_parts(head, shown.into())))
    }

    /// `Ok(None)` if the request's own body failed.
    async fn exchange(&self, mut request: Forward) -> Result<Option<Response>, String> {
        let is_slow = request.source.is_some() || request.method == Method::POST;
        let limit = if is_slow { COPY_TIMEOUT } else { self.timeout };
        if let Some(source) = &request.source {
            let source =
                HeaderValue::try_from(format!("/{}", target(source))).map_err(|error| error.to_string())?;
            request.headers.insert("x-amz-copy-source", source);
        }
        let length = request.body.length.unwrap_or(0);
        if request.method == Method::PUT || request.method == Method::POST {
            request.headers.insert(CONTENT_LENGTH, length.into());
        }
        let target = target(&request);
        let (failed, mut sent) = oneshot::channel();
        let body = Outgoing {
            body: Mutex::new(request.body),
            left: length,
            failed: (length > 0).then_some(failed),
        };
        let silence = async {
            if (&mut sent).await.is_ok() {
                return Ok(None);
            }
            sleep(limit).await;
            Err(format!("no response within {limit:?}"))
        };
        let response = tokio::select! {
            biased;
            ended = silence => return ended,
            response = self.account.send(request.method, &target, request.headers, body) => response,
        };
        let (mut head, body) = response.map_err(|error| chain(&*error))?.into_parts();
        for name in NOT_FORWARDED {
            head.headers.remove(*name);
        }
        let length = body.size_hint().exact();
        let limit = self.timeout;
        let pieces = stream::try_unfold(body.into_data_stream(), move |mut pieces| async move {
            let next = timeout(limit, pieces.next()).await.map_err(|_| UNAVAILABLE)?;
            Ok(next
                .transpose()
                .map_err(|_| UNAVAILABLE)?
                .map(|bytes| (bytes, pieces)))
        });
        Ok(Some(Response::from_parts(
            head,
            Body {
                length,
                stream: pieces.boxed(),
            },
        )))
    }

    fn count(&self, operation: &'static str, began: Instant, outcome: Outcome) {
        let failure = outcome.reason();
        self.health.lock().record(outcome);
        let status = if failure.is_some() { "error" } else { "success" };
        metrics::counter!(BACKEND_METRICS.requests, "backend" => NAME, "operation" => operation, "status" => status).increment(1);
        metrics::histogram!(BACKEND_METRICS.seconds, "backend" => NAME, "operation" => operation)
            .record(began.age());
        if let Some(reason) = failure {
            let labels = [
                ("backend", NAME),
                ("operation", operation),
                ("reason", reason),
                ("class", "caller"),
            ];
            metrics::counter!(BACKEND_METRICS.failures, &labels).increment(1);
        }
    }
}

impl Provider for Upstream {
    fn send(&self, request: Forward) -> BoxFuture<'_, Result<Response, Failure>> {
        let operation = match request.method {
            Method::GET if request.key.is_empty() => "list",
            Method::GET => "get",
            Method::HEAD | Method::OPTIONS => "head",
            Method::DELETE => "delete",
            _ => "put",
        };
        let span = raft_trace::span!(
            "backend",
            otel.name = format!("backend.{operation}"),
            otel.kind = "client",
            s3o.backend.name = NAME
        );
        Box::pin(async move {
            let began = raft_time::monotonic();
            let path = format!("{}/{}", request.bucket, request.key);
            let lists_buckets = request.bucket.is_empty();
            let response = self
                .exchange_readable(request)
                .instrument(span)
                .await
                .map_err(|error| {
                    tracing::warn!(error, "a request to the pass-through provider failed");
                    self.count(operation, began, Outcome::NoResponse);
                    UNAVAILABLE
                })?;
            let mut response = response.ok_or(ErrorCode::IncompleteBody)?;
            if is_error(response.status()) {
                let (outcome, shown) = self.inspect_error(response, path).await;
                self.count(operation, began, outcome);
                return shown;
            }
            self.count(operation, began, Outcome::Success);
            if lists_buckets {
                let text = std::mem::take(response.body_mut()).text().await?;
                let private = self.account.private_strings().await;
                *response.body_mut() = redact::bucket_list(&text, &private)?.into();
            }
            Ok(response)
        })
    }
}

fn is_error(status: StatusCode) -> bool {
    !status.is_success() && status != StatusCode::NOT_MODIFIED
}

/// The encoded path and query, without the leading slash.
fn target(request: &Forward) -> String {
    let mut target = request.bucket.clone();
    if !request.key.is_empty() {
        target.push('/');
        target.extend(utf8_percent_encode(&request.key, IN_PATH));
    }
    for (index, (name, value)) in request.query.iter().enumerate() {
        target.push(if index == 0 { '?' } else { '&' });
        target.extend(utf8_percent_encode(name, IN_QUERY));
        target.push('=');
        target.extend(utf8_percent_encode(value, IN_QUERY));
    }
    target
}

/// A request body as hyper takes it.
struct Outgoing {
    /// Only makes the type `Sync`.
    body: Mutex<Body>,
    left: u64,
    /// Notified if the body fails, and dropped when it is sent.
    failed: Option<oneshot::Sender<()>>,
}

impl http_body::Body for Outgoing {
    type Data = Bytes;
    type Error = Failure;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Failure>>> {
        let next = std::task::ready!(self.body.get_mut().stream.poll_next_unpin(context));
        match &next {
            Some(Ok(bytes)) => self.left = self.left.saturating_sub(bytes.len() as u64),
            _ => drop(self.failed.take().map(|failed| failed.send(()))),
        }
        if self.left == 0 {
            self.failed = None;
        }
        Poll::Ready(next.map(|next| next.map(Frame::data)))
    }

    fn is_end_stream(&self) -> bool {
        self.left == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.left)
    }
}
