//! Log line, span and metrics for each S3 request.

use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use api_s3::port::{Operation, RequestId};
use api_s3::s3::{Ending, ErrorCode, RequestObserver, RequestRecord};
use http::{HeaderMap, Method, StatusCode};
use metrics::{Counter, Histogram};
use node_common::{audit, names};
use node_config::RequestLabels;
use opentelemetry::KeyValue;
use opentelemetry::trace::{Status, TraceContextExt};
use raft_trace::Span;
use tracing::Level;
use tracing_opentelemetry::OpenTelemetrySpanExt;

use super::clients::ClientMetrics;

/// Where the lines of requests come from.
pub(super) const ACCESS: &str = "holdfast::access";

/// Status codes that HTTP knows; each has a counter of its own once it was answered.
const FIRST_STATUS: u16 = 100;
const STATUSES: usize = 500;

/// What a client that left before its answer counts as, as nginx writes it.
const CLIENT_LEFT: u16 = 499;

/// Logs and counts requests. Counters are looked up once, since every request passes here.
pub struct RequestLog {
    logs_keys: bool,
    clients: ClientMetrics,
    by_method: [OfMethod; names::METHODS.len()],
    /// Ends of each operation; those that could not be told apart come last.
    by_operation: Vec<[OnceLock<Counter>; OUTCOMES.len()]>,
}

struct OfMethod {
    method: &'static str,
    statuses: Vec<OnceLock<Counter>>,
    duration: Histogram,
    first_byte: Histogram,
    request_size: Histogram,
    response_size: Histogram,
}

/// How operations end, for the label.
const OUTCOMES: [&str; 4] = ["ok", "client_error", "server_error", "aborted"];

impl RequestLog {
    /// An observer of all requests. The recorder must be installed by now.
    #[must_use]
    pub fn new() -> Arc<Self> {
        Self::with_labels(RequestLabels::default())
    }

    /// Like [`new`](Self::new), which logs no object keys and uses no optional labels.
    #[must_use]
    pub fn with_labels(labels: RequestLabels) -> Arc<Self> {
        Arc::new(Self {
            logs_keys: labels.object_keys,
            clients: ClientMetrics::new(labels),
            by_method: names::METHODS.map(OfMethod::new),
            by_operation: (0..=Operation::ALL.len()).map(|_| Default::default()).collect(),
        })
    }

    fn count(&self, record: &RequestRecord, status: u16) {
        let of_method = &self.by_method[names::method_index(&record.method)];
        if let Some(counter) = of_method
            .statuses
            .get(usize::from(status.saturating_sub(FIRST_STATUS)))
        {
            counter
                .get_or_init(|| {
                    metrics::counter!(
                        names::REQUESTS,
                        "method" => of_method.method,
                        "status_code" => status.to_string()
                    )
                })
                .increment(1);
        }
        let operation = record.operation;
        // These wait on purpose, and would set off the latency alerts.
        if !matches!(
            operation,
            Some(Operation::GetBucketChanges | Operation::ListenBucketNotification)
        ) {
            of_method.duration.record(record.duration.as_secs_f64());
            of_method.first_byte.record(record.first_byte.as_secs_f64());
        }
        of_method.request_size.record(record.bytes_in as f64);
        of_method.response_size.record(record.bytes_out as f64);

        let position = |operation| Operation::ALL.iter().position(|known| *known == operation);
        let index = operation.and_then(position).unwrap_or(Operation::ALL.len());
        let outcome = outcome(record.ending, status);
        if let Some(action) = record.details.sts_action {
            metrics::counter!(names::OPERATIONS, "operation" => action, "outcome" => OUTCOMES[outcome])
                .increment(1);
        } else if let Some(counter) = self.by_operation.get(index).and_then(|of| of.get(outcome)) {
            let name = operation.map_or("unknown", Operation::name);
            counter
                .get_or_init(|| metrics::counter!(names::OPERATIONS, "operation" => name, "outcome" => OUTCOMES[outcome]))
                .increment(1);
        }
        if let Some(reason) = record.unauthenticated {
            metrics::counter!(names::AUTH_ERRORS, "reason" => reason).increment(1);
        }
        if let Some(error) = record.error {
            metrics::counter!(names::ERRORS, "code" => error.name()).increment(1);
        }
        self.clients.count(record, status);
    }
}

impl OfMethod {
    fn new(method: &'static str) -> Self {
        let histogram = |name: &'static str| metrics::histogram!(name, "method" => method);
        Self {
            method,
            statuses: (0..STATUSES).map(|_| OnceLock::new()).collect(),
            duration: histogram(names::REQUEST_DURATION),
            first_byte: histogram(names::REQUEST_FIRST_BYTE),
            request_size: histogram(names::REQUEST_SIZE),
            response_size: histogram(names::RESPONSE_SIZE),
        }
    }
}

/// Logs and counts a request that the listener has answered since there was no surface yet.
pub(crate) fn answered_for_the_surface(id: RequestId, client: IpAddr, method: &Method, status: StatusCode) {
    let known = names::METHODS[names::method_index(method)];
    let status = status.as_u16();
    metrics::counter!(names::REQUESTS, "method" => known, "status_code" => status.to_string()).increment(1);
    tracing::info!(target: ACCESS, request_id = %id, %client, %method, status, "request");
}

/// Whole microseconds, so that a line shows no digits that mean nothing.
fn milliseconds(duration: Duration) -> f64 {
    duration.as_micros() as f64 / 1e3
}

/// The access key, if it is temporary. The prefix alone does not tell, because a permanent key can have any id.
fn session_id(record: &RequestRecord) -> Option<&str> {
    let id = record.access_key.as_deref()?;
    let digits = id.strip_prefix(api_s3::port::SESSION_KEY_PREFIX)?;
    (digits.len() == 16 && digits.bytes().all(|digit| digit.is_ascii_hexdigit())).then_some(id)
}

/// Index into [`OUTCOMES`].
fn outcome(ending: Ending, status: u16) -> usize {
    match (ending, status) {
        (Ending::Aborted, _) => 3,
        (Ending::Complete, 500..) => 2,
        (Ending::Complete, 400..) => 1,
        (Ending::Complete, _) => 0,
    }
}

/// The root span of a request, if it is sampled. It gets its name and attributes when the request ends.
pub(crate) fn request_span(headers: &HeaderMap) -> Span {
    let parent = headers
        .get(raft_trace::TRACEPARENT)
        .and_then(|parent| parent.to_str().ok());
    raft_trace::start(parent, || raft_trace::root!("s3.request", otel.kind = "server"))
}

fn describe(span: &Span, record: &RequestRecord, key: Option<&str>, status: u16) {
    let context = span.context();
    let span = context.span();
    if let Some(operation) = record.operation {
        span.update_name(format!("s3.{}", operation.name()));
    }
    let texts = [
        (
            "http.request.method",
            Some(names::METHODS[names::method_index(&record.method)].to_owned()),
        ),
        (
            "client.address",
            record.details.client.map(|client| client.to_string()),
        ),
        ("user.name", record.user.as_deref().map(str::to_owned)),
        ("error.type", record.error.map(|error| error.name().to_owned())),
        ("s3o.request_id", Some(record.id.to_string())),
        (
            "s3o.bucket.virtual",
            record.bucket.as_ref().map(|bucket| bucket.as_str().to_owned()),
        ),
        ("s3o.key", key.map(str::to_owned)),
    ];
    let numbers = [
        ("http.response.status_code", u64::from(status)),
        ("http.request.body.size", record.bytes_in),
        ("http.response.body.size", record.bytes_out),
    ];
    span.set_attributes(
        texts
            .into_iter()
            .filter_map(|(name, text)| Some(KeyValue::new(name, text?))),
    );
    span.set_attributes(numbers.map(|(name, number)| KeyValue::new(name, number as i64)));
    if status >= 500 {
        span.set_status(Status::error(record.error.map_or("", |error| error.name())));
    }
}

impl RequestObserver for RequestLog {
    fn finished(&self, record: &RequestRecord) {
        let details = &record.details;
        let status = record.status.map_or(CLIENT_LEFT, |status| status.as_u16());
        self.count(record, status);
        let key = record
            .key
            .as_ref()
            .filter(|_| self.logs_keys)
            .map(|key| key.as_str());
        let span = raft_trace::current();
        if !span.is_none() {
            describe(&span, record, key, status);
        }
        // The signature of a request is valid, but that of its body or of a chunk is not.
        let is_tampered = record.user.is_some()
            && matches!(
                record.error,
                Some(ErrorCode::XAmzContentSha256Mismatch | ErrorCode::SignatureDoesNotMatch)
            );
        let event = is_tampered
            .then_some("s3.PayloadHashMismatch")
            .or(record.unauthenticated.map(|_| "s3.AuthFailure"));
        event.into_iter().for_each(audit::count);
        let session = session_id(record);
        macro_rules! line {
            ($level:expr) => {
                tracing::event!(
                    target: ACCESS,
                    $level,
                    request_id = %record.id,
                    client = details.client.map(tracing::field::display),
                    operation = record.operation.map(Operation::name).or(details.sts_action),
                    method = %record.method,
                    bucket = record.bucket.as_ref().map(|bucket| bucket.as_str()),
                    key,
                    user = record.user.as_deref(),
                    session,
                    status,
                    error = record.error.map(|error| error.name()),
                    cause = details.unsupported.as_deref(),
                    auth_error = record.unauthenticated,
                    access_key = details.claimed_access_key.as_deref(),
                    audit = event,
                    security = is_tampered.then_some(true),
                    bytes_in = record.bytes_in,
                    bytes_out = record.bytes_out,
                    duration_ms = milliseconds(record.duration),
                    first_byte_ms = milliseconds(record.first_byte),
                    aborted = record.ending == Ending::Aborted,
                    "request"
                )
            };
        }
        if is_tampered || details.claimed_access_key.is_some() {
            line!(Level::WARN);
        } else {
            line!(Level::INFO);
        }
        // It contains the object key.
        if let Some(canonical_request) = details.canonical_request.as_deref().filter(|_| self.logs_keys) {
            let string_to_sign = details.string_to_sign.as_deref();
            tracing::debug!(target: ACCESS, request_id = %record.id, canonical_request, string_to_sign, "signature mismatch");
        }
    }
}

#[cfg(test)]
mod tests {
    use api_s3::s3::RequestDetails;
    use metrics_exporter_prometheus::PrometheusBuilder;

    use super::*;

    fn record(method: Method, status: Option<u16>) -> RequestRecord {
        RequestRecord {
            id: RequestId::new(0xA11CE),
            operation: Some(Operation::GetObject),
            method,
            bucket: None,
            key: None,
            access_key: None,
            user: None,
            status: status.map(|status| StatusCode::from_u16(status).unwrap()),
            error: None,
            unauthenticated: None,
            bytes_in: 3,
            bytes_out: 5_000,
            first_byte: Duration::from_micros(700),
            duration: Duration::from_millis(2),
            ending: if status.is_some() {
                Ending::Complete
            } else {
                Ending::Aborted
            },
            details: RequestDetails::default(),
        }
    }

    #[test]
    fn only_temporary_keys_are_logged_as_sessions() {
        let temporary = "ASIA0123456789ABCDEF";
        for (id, session) in [
            (temporary, Some(temporary)),
            ("ASIA-BACKUP", None),
            ("parent", None),
        ] {
            let signed = RequestRecord {
                access_key: Some(id.into()),
                ..record(Method::GET, Some(200))
            };
            assert_eq!(session_id(&signed), session);
        }
    }

    #[test]
    fn every_request_counts_once_where_it_belongs() {
        let recorder = PrometheusBuilder::new().build_recorder();
        let handle = recorder.handle();
        metrics::with_local_recorder(&recorder, || {
            let log = RequestLog::new();
            log.finished(&record(Method::GET, Some(200)));
            log.finished(&record(Method::GET, Some(200)));
            log.finished(&record(Method::PUT, Some(404)));
            log.finished(&record(Method::PATCH, Some(503)));
            log.finished(&record(Method::HEAD, None));
            let unsigned = RequestRecord {
                operation: None,
                unauthenticated: Some("signature_mismatch"),
                ..record(Method::GET, Some(403))
            };
            log.finished(&unsigned);
        });
        let text = handle.render();
        for line in [
            "s3o_requests_total{method=\"GET\",status_code=\"200\"} 2",
            "s3o_requests_total{method=\"PUT\",status_code=\"404\"} 1",
            "s3o_requests_total{method=\"other\",status_code=\"503\"} 1",
            "s3o_requests_total{method=\"HEAD\",status_code=\"499\"} 1",
            "s3o_operations_total{operation=\"GetObject\",outcome=\"ok\"} 2",
            "s3o_operations_total{operation=\"GetObject\",outcome=\"client_error\"} 1",
            "s3o_operations_total{operation=\"GetObject\",outcome=\"server_error\"} 1",
            "s3o_operations_total{operation=\"GetObject\",outcome=\"aborted\"} 1",
            "s3o_operations_total{operation=\"unknown\",outcome=\"client_error\"} 1",
            "s3o_auth_errors_total{reason=\"signature_mismatch\"} 1",
            "s3o_response_size_bytes_sum{method=\"GET\"} 15000",
            "s3o_request_duration_seconds_count{method=\"GET\"} 3",
        ] {
            assert!(text.contains(line), "{line} is missing:\n{text}");
        }
    }
}
