//! Records the outcome of each request, for logs and metrics.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use http::header::AUTHORIZATION;
use http::request::Parts;
use http::{Method, StatusCode};
use raft_time::Age as _;
use raft_trace::Span;
use raft_trace::requester::Requester;
use raft_trace::timings::{Cause, Timer, Timings};

use super::code::ErrorCode;
use super::error::S3Error;
use super::incoming::Progress;
use super::shares;
use crate::port::{BucketName, ObjectKey, Operation, RequestId};

/// Notified when a request ends. The node turns the record into log lines and metrics.
///
/// Called on the connection's task: must not block.
pub trait RequestObserver: Send + Sync + 'static {
    /// Called inside the request's span, when the response is complete or the client has disconnected.
    fn finished(&self, record: &RequestRecord);

    /// Called when a request begins and when its user is known. If the result records its waits, also in between.
    fn progressed(&self, _record: &RequestRecord) -> Timings {
        Timings::default()
    }
}

/// What the access log needs to explain a request. The texts come from the client.
#[derive(Debug, Clone, Default)]
pub struct RequestDetails {
    /// The client's address, if the listener put an `IpAddr` into the request's extensions.
    pub client: Option<IpAddr>,
    /// The access key of a request that failed authentication.
    pub claimed_access_key: Option<String>,
    /// What the server signed, if the client's signature differs. Without the values of headers that hold secrets.
    pub canonical_request: Option<String>,
    /// The string to sign of such a request, also without secrets. `None` for a POST form.
    pub string_to_sign: Option<String>,
    /// The message of a 501 response, or of an STS error.
    pub unsupported: Option<String>,
    /// The action of an STS request, which has no [`Operation`]; `unknown` if it names none that is served.
    pub sts_action: Option<&'static str>,
}

impl RequestDetails {
    /// A longer unknown access key may be a secret that the client has swapped with its key, so only its start is kept.
    const UNKNOWN_KEY_CHARS: usize = 32;
    const TEXT_CHARS: usize = 256;

    fn note(&mut self, error: &S3Error, parts: &Parts, is_unauthenticated: bool) {
        let limited = |text: &str, limit| text.chars().take(limit).collect();
        if error.code() == ErrorCode::NotImplemented || self.sts_action.is_some() {
            self.unsupported = Some(limited(error.message(), Self::TEXT_CHARS));
        }
        if is_unauthenticated {
            let is_known = error.code() == ErrorCode::SignatureDoesNotMatch;
            let limit = |key: &str| {
                if is_known || key.len() <= Self::UNKNOWN_KEY_CHARS {
                    Self::TEXT_CHARS
                } else {
                    4
                }
            };
            self.claimed_access_key = claimed_access_key(parts).map(|key| limited(key, limit(key)));
        }
        let canonical = error
            .details()
            .iter()
            .find(|(name, _)| *name == "CanonicalRequest");
        self.canonical_request = canonical.map(|(_, request)| without_secrets(request));
        // A POST form signs its policy, which can contain a session token or a customer key.
        let may_be_form =
            parts.method == http::Method::POST && canonical.is_none_or(|(_, request)| request.is_empty());
        let signed = error.details().iter().find(|(name, _)| *name == "StringToSign");
        self.string_to_sign = signed
            .filter(|_| !may_be_form)
            .map(|(_, text)| without_secrets(text));
    }
}

/// Finds the access key even in credentials that cannot be parsed.
fn claimed_access_key(parts: &Parts) -> Option<&str> {
    let header = parts
        .headers
        .get(AUTHORIZATION)
        .and_then(|header| header.to_str().ok());
    let text = header.or(parts.uri.query())?;
    let (_, rest) = text
        .split_once("Credential=")
        .or_else(|| text.split_once("AWSAccessKeyId="))?;
    let credential = rest.split(['&', ',', ' ']).next()?;
    // The scope has four fields. A secret can contain slashes too.
    let separator = if credential.contains('/') { "/" } else { "%2F" };
    credential.rsplitn(5, separator).nth(4).or(Some(credential))
}

/// Masks tokens, cookies and customer keys, as headers (`name:value`) and as query parameters (`name=value`).
fn without_secrets(canonical_request: &str) -> String {
    let masked = |field: &str| match field.split_once([':', '=']) {
        Some((name, _))
            if ["token", "cookie", "customer-key", "authorization"]
                .iter()
                .any(|secret| name.to_ascii_lowercase().ends_with(secret)) =>
        {
            format!("{name}:***")
        }
        _ => field.to_owned(),
    };
    let lines = canonical_request
        .split('\n')
        .enumerate()
        .map(|(number, line)| match number {
            2 => line.split('&').map(masked).collect::<Vec<_>>().join("&"),
            3.. => masked(line),
            _ => line.to_owned(),
        });
    lines.collect::<Vec<_>>().join("\n")
}

/// One request, from its head to the last byte of its response.
#[derive(Debug, Clone)]
pub struct RequestRecord {
    /// Its id, as the client sees it.
    pub id: RequestId,
    /// The operation; `None` if it could not be determined.
    pub operation: Option<Operation>,
    /// Its method.
    pub method: Method,
    /// The bucket it named.
    pub bucket: Option<BucketName>,
    /// The key it named. For logs; never a label.
    pub key: Option<ObjectKey>,
    /// The access key whose signature was verified.
    pub access_key: Option<Arc<str>>,
    /// Its user.
    pub user: Option<Arc<str>>,
    /// The response status; `None` if the client disconnected first. A completion that fails after its response has
    /// started has both 200 and an error.
    pub status: Option<StatusCode>,
    /// The error code of the response.
    pub error: Option<ErrorCode>,
    /// Why the signature was not accepted; a label.
    pub unauthenticated: Option<&'static str>,
    /// Bytes read of the body, framing included.
    pub bytes_in: u64,
    /// Bytes of the response's body.
    pub bytes_out: u64,
    /// Until the first byte of the response's body, or its end when it has none.
    pub first_byte: Duration,
    /// Until the last byte.
    pub duration: Duration,
    /// How it ended.
    pub ending: Ending,
    /// The client, and the cause of a refusal.
    pub details: RequestDetails,
}

/// How a request ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    /// The whole response was passed to the connection.
    Complete,
    /// The response was cut short: the client disconnected, or the data could not be read.
    Aborted,
}

/// Tracks an in-flight request, and notifies the observer when dropped.
pub(crate) struct Watch {
    observer: Arc<dyn RequestObserver>,
    record: RequestRecord,
    span: Span,
    timings: Timings,
    pub(crate) requester: Requester,
    /// Runs from each piece of the response until the connection takes the next.
    client: Timer,
    body: Option<Arc<Progress>>,
    started: Instant,
    first_byte: Option<Duration>,
}

impl Watch {
    /// A request that has just begun, with its body if it has one.
    pub(crate) fn new(
        observer: Arc<dyn RequestObserver>,
        id: RequestId,
        parts: &Parts,
        body: Option<Arc<Progress>>,
    ) -> Self {
        let record = RequestRecord {
            id,
            operation: None,
            method: parts.method.clone(),
            bucket: None,
            key: None,
            access_key: None,
            user: None,
            status: None,
            error: None,
            unauthenticated: None,
            bytes_in: 0,
            bytes_out: 0,
            first_byte: Duration::ZERO,
            duration: Duration::ZERO,
            ending: Ending::Aborted,
            details: RequestDetails {
                client: parts.extensions.get().copied(),
                ..RequestDetails::default()
            },
        };
        let requester = parts.extensions.get::<Requester>().cloned();
        let requester = requester.unwrap_or_else(|| Requester::new(None, Duration::ZERO));
        let now = raft_time::monotonic();
        Self {
            observer,
            record,
            span: raft_trace::current(),
            timings: Timings::default(),
            client: Timer::default(),
            body,
            started: now.checked_sub(requester.admission_wait()).unwrap_or(now),
            requester,
            first_byte: None,
        }
    }

    /// Starts to record waits, if the observer wants them.
    pub(crate) fn start_timings(&mut self) -> Timings {
        self.timings = self.observer.progressed(&self.record);
        self.timings
            .add(Cause::Admission, self.requester.admission_wait());
        self.client = self.timings.clone().timer(|| Cause::Client);
        self.timings.clone()
    }

    /// Ends the wait for the client.
    pub(crate) fn resume_timings(&self) -> Timings {
        self.client.set_running(false);
        self.timings.clone()
    }

    /// Charges the request to the record's user, who has been authenticated. Anonymous clients count as one user.
    pub(crate) fn admit(&self, parts: &Parts) -> Result<(), S3Error> {
        self.report_running();
        self.requester
            .set_user(self.record.user.clone().unwrap_or_default());
        if self.has_body() {
            shares::admit(&self.requester, shares::declared_length(parts))?;
        }
        Ok(())
    }

    /// Lists the request among the running ones until it is dropped.
    pub(crate) fn report_running(&self) {
        self.observer.progressed(&self.record);
    }

    fn report_progress(&self) {
        if self.client.is_recording() {
            self.report_running();
        }
    }

    /// The record that the observer will receive.
    pub(crate) fn record(&mut self) -> &mut RequestRecord {
        &mut self.record
    }

    pub(crate) fn set_operation(&mut self, operation: Operation) {
        self.record.operation = Some(operation);
        self.report_progress();
    }

    pub(crate) fn set_sts_action(&mut self, action: &'static str) {
        self.record.details.sts_action = Some(action);
    }

    pub(crate) fn is_sts(&self) -> bool {
        self.record.details.sts_action.is_some()
    }

    pub(crate) fn failed(&mut self, error: &S3Error, parts: &Parts) {
        self.record.error = Some(error.code());
        let is_unauthenticated = self.record.unauthenticated.is_some();
        self.record.details.note(error, parts, is_unauthenticated);
    }

    /// Whether the request's body was read to its end.
    pub(crate) fn body_ended(&self) -> bool {
        self.body.as_ref().is_none_or(|body| body.ended())
    }

    /// Whether the request has a body that is not empty.
    pub(crate) fn has_body(&self) -> bool {
        self.body.is_some()
    }

    /// Counts response bytes passed to the connection.
    pub(crate) fn sent(&mut self, bytes: usize) {
        self.first_byte.get_or_insert_with(|| self.started.age());
        self.record.bytes_out += bytes as u64;
        self.client.set_running(true);
    }

    /// The response is complete.
    pub(crate) fn complete(&mut self) {
        self.record.ending = Ending::Complete;
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.requester.finish();
        self.record.bytes_in = self.body.as_ref().map_or(0, |body| body.bytes());
        self.record.duration = self.started.age();
        self.record.first_byte = self.first_byte.unwrap_or(self.record.duration);
        self.span.in_scope(|| self.observer.finished(&self.record));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::s3::auth::{AuthError, SignatureMismatch};

    #[test]
    fn string_to_sign_is_logged_without_secrets() {
        let logged = |method: &str, signed: &str, canonical: &str| {
            let error = AuthError::SignatureDoesNotMatch(Box::new(SignatureMismatch {
                access_key: String::new(),
                signature_provided: String::new(),
                string_to_sign: signed.to_owned(),
                canonical_request: canonical.to_owned(),
            }));
            let (parts, ()) = http::Request::builder()
                .method(method)
                .body(())
                .unwrap()
                .into_parts();
            let mut details = RequestDetails::default();
            details.note(&S3Error::from(&error), &parts, true);
            details.string_to_sign
        };
        let version_four = "AWS4-HMAC-SHA256\ndate\nscope\nhash";
        assert_eq!(logged("POST", version_four, "POST\n/").unwrap(), version_four);
        let version_two = logged("GET", "GET\n\n\n1\nx-amz-meta-token:one\n/b", "");
        assert_eq!(version_two.unwrap(), "GET\n\n\n1\nx-amz-meta-token:***\n/b");
        assert_eq!(logged("POST", "cG9saWN5", ""), None);
    }

    #[test]
    fn canonical_request_is_logged_without_secrets() {
        let request = "GET\n/b/my-token=1\nX-Amz-Security-Token=one&a=b\ncookie:two&three\nhost:h\n\
                       x-amz-server-side-encryption-customer-key:four\n\nhost\nUNSIGNED-PAYLOAD";
        let expected = "GET\n/b/my-token=1\nX-Amz-Security-Token:***&a=b\ncookie:***\nhost:h\n\
                        x-amz-server-side-encryption-customer-key:***\n\nhost\nUNSIGNED-PAYLOAD";
        assert_eq!(without_secrets(request), expected);
    }
}
