//! Provider faults that a test switches on and off.

use std::time::Duration;

use hyper::header::HeaderValue;

use crate::front::{RequestHead, ResponseHead, Treatment, operation};

/// A fault of a [`Double`](crate::Double). Requests are counted from the moment it is set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// The first requests fail.
    FailFirst {
        /// How many.
        requests: usize,
        /// 500 or 503.
        status: u16,
    },
    /// Every nth PutObject fails with 500 and stores nothing.
    FailEveryNthPut(usize),
    /// Every GET and HEAD fails with 403, as when a download cap is exceeded.
    DenyReads,
    /// Every request fails with 503 `SlowDown`.
    SlowDown {
        /// The value of `Retry-After`.
        seconds: u64,
    },
    /// Every request is redirected as by Amazon S3, where only a 307 has a `Location`.
    Redirect {
        /// 301 or 307.
        status: u16,
        /// The bucket's region.
        region: &'static str,
        /// The host that serves the bucket.
        endpoint: &'static str,
    },
    /// The connection is closed without a response when a request body makes no progress for this long.
    IdleTimeout(Duration),
}

impl Fault {
    /// The response that replaces the server's, if any. `seen` counts the requests that the fault applies to.
    pub(crate) fn response(self, request: &RequestHead, seen: &mut usize) -> Option<Treatment> {
        match self {
            Self::FailFirst { requests, status } => {
                *seen += 1;
                (*seen <= requests).then(|| server_error(status))
            }
            Self::FailEveryNthPut(nth) if operation(request) == "PutObject" => {
                *seen += 1;
                seen.is_multiple_of(nth).then(|| server_error(500))
            }
            Self::DenyReads if matches!(request.method.as_str(), "GET" | "HEAD") => Some(
                Treatment::error_with_message(403, "AccessDenied", "Download cap exceeded."),
            ),
            Self::SlowDown { .. } => Some(Treatment::error(503, "SlowDown")),
            Self::Redirect { status, endpoint, .. } => {
                let code = if status == 301 {
                    "PermanentRedirect"
                } else {
                    "TemporaryRedirect"
                };
                let body = format!(
                    "<Error><Code>{code}</Code><Message>Send requests to the specified endpoint.</Message>\
                     <Endpoint>{endpoint}</Endpoint></Error>"
                );
                Some(Treatment::Answer(status, body))
            }
            Self::FailEveryNthPut(_) | Self::DenyReads | Self::IdleTimeout(_) => None,
        }
    }

    /// Adds the headers that belong to the fault's response.
    pub(crate) fn add_headers(self, response: &mut ResponseHead) {
        let headers = &mut response.headers;
        match self {
            Self::SlowDown { seconds } if response.status == 503 => {
                headers.insert("retry-after", HeaderValue::from(seconds));
            }
            Self::Redirect { region, endpoint, .. } if response.status.is_redirection() => {
                headers.insert("x-amz-bucket-region", HeaderValue::from_static(region));
                if response.status == 307 {
                    headers.insert("location", format!("https://{endpoint}/").parse().expect("a URL"));
                }
            }
            _ => {}
        }
    }
}

fn server_error(status: u16) -> Treatment {
    let code = if status == 503 {
        "ServiceUnavailable"
    } else {
        "InternalError"
    };
    Treatment::error(status, code)
}
