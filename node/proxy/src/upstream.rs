//! Sends requests to the provider account, with timeouts and metrics.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use api::s3::ErrorCode;
use api::s3::proxy::{Body, Failure, Forward, Provider, Response};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, stream};
use http::header::{CONTENT_LENGTH, HeaderValue};
use http::{Method, StatusCode};
use http_body::{Body as _, Frame, SizeHint};
use http_body_util::BodyExt;
use node_backend::s3::Account;
use node_common::chain;
use node_common::names::BACKEND_METRICS;
use parking_lot::Mutex;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use raft_trace::Instrument;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

/// The `backend` label of the account.
const NAME: &str = "pass-through";
/// Providers may stay silent while they copy or complete an object.
const COPY_TIMEOUT: Duration = Duration::from_secs(15 * 60);
/// After this many failed requests in a row the provider counts as down, until one succeeds or for `DOWN_FOR`.
const FAILURES: u32 = 5;
const DOWN_FOR: Duration = Duration::from_secs(15);

const IN_QUERY: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');
const IN_PATH: &AsciiSet = &IN_QUERY.remove(b'/');

/// Response headers that are about the provider's connection or host.
const NOT_FORWARDED: [&str; 9] = [
    "alt-svc",
    "connection",
    "date",
    "keep-alive",
    "location",
    "server",
    "set-cookie",
    "strict-transport-security",
    "transfer-encoding",
];

const UNAVAILABLE: Failure = Failure::new(ErrorCode::ServiceUnavailable, "The provider does not respond.");
const BAD_CREDENTIALS: Failure = Failure::new(
    ErrorCode::InternalError,
    "The provider rejects the gateway's signature. Check master_credentials and the gateway's clock.",
);

/// A provider account.
#[derive(Debug)]
pub struct Upstream {
    account: Account,
    timeout: Duration,
    /// Consecutive failures, and the time of the last.
    failures: Mutex<(u32, Instant)>,
}

impl Upstream {
    /// `timeout` bounds the provider's silence, never a whole transfer.
    pub fn new(account: Account, timeout: Duration) -> Self {
        Self {
            account,
            timeout,
            failures: Mutex::new((0, Instant::now())),
        }
    }

    /// Whether the last requests have failed. Sends none.
    pub fn is_down(&self) -> bool {
        let (count, last) = *self.failures.lock();
        count >= FAILURES && last.elapsed() < DOWN_FOR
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
        let (target, (failed, mut sent)) = (target(&request), oneshot::channel());
        let body = Outgoing {
            body: Mutex::new(request.body),
            left: length,
            failed: Some(failed).filter(|_| length > 0),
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
            head.headers.remove(name);
        }
        let (length, limit) = (body.size_hint().exact(), self.timeout);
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

    fn count(&self, operation: &'static str, began: Instant, failure: Option<&'static str>) {
        let mut failures = self.failures.lock();
        *failures = failure.map_or((0, failures.1), |_| {
            (failures.0.saturating_add(1), Instant::now())
        });
        drop(failures);
        let status = if failure.is_some() { "error" } else { "success" };
        metrics::counter!(BACKEND_METRICS.requests, "backend" => NAME, "operation" => operation, "status" => status).increment(1);
        metrics::histogram!(BACKEND_METRICS.seconds, "backend" => NAME, "operation" => operation)
            .record(began.elapsed());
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
            Method::HEAD => "head",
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
            let began = Instant::now();
            let response = self.exchange(request).instrument(span).await.map_err(|error| {
                tracing::warn!(error, "a request to the pass-through provider failed");
                self.count(operation, began, Some("unavailable"));
                UNAVAILABLE
            })?;
            let mut response = response.ok_or(ErrorCode::IncompleteBody)?;
            // The client would take these errors for its own, and they name the gateway's access key.
            if response.status() == StatusCode::FORBIDDEN {
                let text = std::mem::take(response.body_mut()).text().await?;
                let codes = [
                    "SignatureDoesNotMatch",
                    "InvalidAccessKeyId",
                    "RequestTimeTooSkewed",
                ];
                if let Some(code) = codes.iter().find(|code| text.contains(&format!("<Code>{code}<"))) {
                    tracing::error!(
                        code,
                        "the provider rejects the signature; check master_credentials and the clock"
                    );
                    self.count(operation, began, Some("denied"));
                    return Err(BAD_CREDENTIALS);
                }
                *response.body_mut() = text.into();
            }
            // 501 says that the provider lacks a feature.
            let is_failure =
                response.status().is_server_error() && response.status() != StatusCode::NOT_IMPLEMENTED;
            self.count(operation, began, is_failure.then_some("unavailable"));
            Ok(response)
        })
    }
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
