//! The messages. Their field and variant names are the protocol.

use std::error::Error as _;
use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Request, Response, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper_util::client::legacy::ResponseFuture;
use raft_types::BackendName;
use raft_types::checksum::Crc64;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::error::{Error, ErrorKind, Operation};
use crate::port::{Evidence, PutMode, PutOptions};

pub(super) type BoxError = Box<dyn std::error::Error + Send + Sync>;
pub(super) type WireBody = UnsyncBoxBody<Bytes, BoxError>;
pub(super) type SendRequest = Arc<dyn Fn(Request<WireBody>) -> ResponseFuture + Send + Sync>;

pub(super) const HEADER: &str = "x-message";
/// A page or batch of the longest keys, escaped, needs less.
const LONGEST_MESSAGE: usize = 16 << 20;

/// A key that is being written is named with the id of that write.
#[derive(Serialize, Deserialize)]
pub(super) enum Call {
    Put {
        key: String,
        length: u64,
        replace: bool,
        crc64: Option<u64>,
    },
    Get {
        key: String,
        range: Option<(u64, u64)>,
    },
    Head {
        key: String,
    },
    Delete {
        targets: Vec<(String, Option<String>)>,
    },
    List {
        incomplete: bool,
        prefix: String,
        after: Option<(String, Option<String>)>,
        limit: u32,
    },
    Tidy {
        prefix: String,
    },
}

pub(super) fn put_options(replace: bool, crc64: Option<u64>) -> PutOptions {
    PutOptions {
        mode: if replace {
            PutMode::Replace
        } else {
            PutMode::Create
        },
        checksum: crc64.map(Crc64),
    }
}

/// The result of a put, get or head.
#[derive(Serialize, Deserialize)]
pub(super) struct Stat {
    pub(super) size: u64,
    crc64: Option<u64>,
}

impl Stat {
    pub(super) fn new(size: u64, evidence: Evidence) -> Self {
        let crc64 = if let Evidence::Crc64(crc) = evidence {
            Some(crc.0)
        } else {
            None
        };
        Self { size, crc64 }
    }

    pub(super) fn evidence(&self) -> Evidence {
        self.crc64
            .map_or(Evidence::None, |crc| Evidence::Crc64(Crc64(crc)))
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct Listed {
    /// Key, write and size.
    pub(super) entries: Vec<(String, Option<String>, u64)>,
    pub(super) next: Option<(String, Option<String>)>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Failure {
    kind: String,
    message: String,
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let (kind, what) = match error.kind() {
            ErrorKind::NotFound => ("not_found", None),
            ErrorKind::AlreadyExists => ("already_exists", None),
            ErrorKind::Throttled { .. } => ("throttled", None),
            ErrorKind::Denied => ("denied", None),
            ErrorKind::Full => ("full", None),
            ErrorKind::Corrupt { what } => ("corrupt", Some(what)),
            ErrorKind::NotOurs { what } => ("not_ours", Some(what)),
            ErrorKind::Invalid { what } => ("invalid", Some(what)),
            // For the sender, a body that broke off on its way is a failed connection.
            ErrorKind::Unavailable | ErrorKind::Body(_) => ("unavailable", None),
        };
        let message = what
            .map(ToString::to_string)
            .or(error.source().map(ToString::to_string));
        Self {
            kind: kind.to_owned(),
            message: message.unwrap_or_else(|| error.kind().to_string()),
        }
    }
}

impl Failure {
    pub(super) fn of(kind: &str, cause: impl ToString) -> Self {
        Self {
            kind: kind.to_owned(),
            message: cause.to_string(),
        }
    }

    pub(super) fn into_response(self) -> Response<WireBody> {
        let mut response = Response::new(to_body(&self));
        *response.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
        response
    }

    pub(super) fn into_error(self, operation: Operation, backend: &Arc<BackendName>) -> Error {
        let (Self { kind, message }, error) = (self, |kind| Error::new(kind, operation, backend));
        let kind = match kind.as_str() {
            "corrupt" => return error(ErrorKind::corrupt(message)),
            "not_ours" => return error(ErrorKind::not_ours(message)),
            "invalid" => return error(ErrorKind::invalid(message)),
            "not_found" => ErrorKind::NotFound,
            "already_exists" => ErrorKind::AlreadyExists,
            "throttled" => ErrorKind::Throttled { retry_after: None },
            "denied" => ErrorKind::Denied,
            "full" => ErrorKind::Full,
            _ => ErrorKind::Unavailable,
        };
        error(kind).with_source(message)
    }
}

pub(super) fn invalid(cause: impl ToString) -> Failure {
    Failure::of("invalid", cause)
}

pub(super) fn to_body(message: &impl Serialize) -> WireBody {
    let json = serde_json::to_vec(message).unwrap_or_default();
    whole(Bytes::from(json))
}

/// A body that is sent with a `Content-Length`.
pub(super) fn whole(bytes: Bytes) -> WireBody {
    Full::new(bytes).map_err(|never| match never {}).boxed_unsync()
}

pub(super) async fn from_body<T: DeserializeOwned>(body: Incoming) -> Result<T, BoxError> {
    Ok(serde_json::from_slice(
        &Limited::new(body, LONGEST_MESSAGE).collect().await?.to_bytes(),
    )?)
}

pub(super) fn to_header(message: &impl Serialize, headers: &mut HeaderMap) {
    let hex = hex::encode(serde_json::to_vec(message).unwrap_or_default());
    headers.extend(
        HeaderValue::try_from(hex)
            .ok()
            .map(|value| (http::HeaderName::from_static(HEADER), value)),
    );
}

pub(super) fn from_header<T: DeserializeOwned>(headers: &HeaderMap) -> Result<T, BoxError> {
    Ok(serde_json::from_slice(&hex::decode(
        headers.get(HEADER).ok_or("the message is missing")?,
    )?)?)
}
