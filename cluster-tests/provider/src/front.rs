//! Hooks that intercept requests and responses between the listener and the server.

use std::time::Duration;

pub use hyper::http::request::Parts as RequestHead;
pub use hyper::http::response::Parts as ResponseHead;

use crate::meter::Meter;

/// Sees each request before the server does, and each answer before the client does.
pub trait Front: Send + Sync + 'static {
    /// Says what becomes of a request.
    fn before(&self, _request: &RequestHead) -> Treatment {
        Treatment::Pass
    }

    /// May change the head of an answer to an [`operation`].
    fn after(&self, _operation: &str, _response: &mut ResponseHead) {}

    /// How long a request body may make no progress before the connection is closed. Read once per request.
    fn idle_timeout(&self) -> Option<Duration> {
        None
    }

    /// The meter that counts this front's traffic.
    fn meter(&self) -> Option<&Meter> {
        None
    }
}

/// Lets everything pass.
impl Front for () {}

/// What becomes of a request.
#[derive(Debug, Clone)]
pub enum Treatment {
    /// The server gets it.
    Pass,
    /// The server gets it after this time.
    Delay(Duration),
    /// The server does not get it: its body is read, and this status and text are the answer.
    Answer(u16, String),
}

impl Treatment {
    /// An answer with an error of S3.
    pub fn error(status: u16, code: &str) -> Self {
        Self::Answer(status, format!("<Error><Code>{code}</Code></Error>"))
    }

    /// An S3 error response with a message.
    pub fn error_with_message(status: u16, code: &str, message: &str) -> Self {
        Self::Answer(
            status,
            format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>"),
        )
    }
}

/// What S3 calls a request, as far as a gateway sends it.
pub fn operation(request: &RequestHead) -> &'static str {
    let query = request.uri.query().unwrap_or_default();
    let has = |name| query.split('&').any(|pair| pair.split('=').next() == Some(name));
    match request.method.as_str() {
        "GET" if has("list-type") => "ListObjectsV2",
        "GET" if has("versions") => "ListObjectVersions",
        "GET" if has("versioning") => "GetBucketVersioning",
        "GET" if has("publicAccessBlock") => "GetPublicAccessBlock",
        "GET" if has("ownershipControls") => "GetBucketOwnershipControls",
        "GET" => "GetObject",
        "HEAD" => "HeadObject",
        "PUT" if request.headers.contains_key("x-amz-copy-source") => "CopyObject",
        "PUT" => "PutObject",
        "DELETE" => "DeleteObject",
        "POST" if has("delete") => "DeleteObjects",
        _ => "Other",
    }
}
