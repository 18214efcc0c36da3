//! CORS: preflight requests, and the headers of responses to browsers.

use http::header::{
    ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_REQUEST_HEADERS, ACCESS_CONTROL_REQUEST_METHOD, ORIGIN, VARY,
};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, StatusCode};

use super::code::ErrorCode;
use super::error::S3Error;
use super::reply::Reply;
use crate::documents::BucketDocuments;
use crate::port::Operation;

/// Adds the headers that the bucket's rules give a request. `Vary` is added without an `Origin` too, so that a cache
/// does not serve that response to a script.
pub(super) fn add_headers(
    documents: &BucketDocuments,
    parts: &Parts,
    operation: Operation,
    response: &mut HeaderMap,
) {
    let Some(cors) = &documents.cors else { return };
    let header = |name| {
        parts
            .headers
            .get(name)
            .and_then(|value: &HeaderValue| value.to_str().ok())
    };
    let (method, requested) = match operation {
        Operation::Preflight => (
            header(ACCESS_CONTROL_REQUEST_METHOD),
            header(ACCESS_CONTROL_REQUEST_HEADERS),
        ),
        _ => (
            header(ACCESS_CONTROL_REQUEST_METHOD).or(Some(parts.method.as_str())),
            None,
        ),
    };
    let allowed = header(ORIGIN)
        .zip(method)
        .and_then(|(origin, method)| cors.allow(origin, method, requested.unwrap_or_default()));
    response.extend(allowed.unwrap_or_default());
    response.insert(
        VARY,
        HeaderValue::from_static("Origin, Access-Control-Request-Headers, Access-Control-Request-Method"),
    );
}

/// STS reads no cookie, so a page of any origin may call it.
pub(super) fn allow_sts(parts: &Parts, response: &mut HeaderMap) {
    let method = parts.headers.get(ACCESS_CONTROL_REQUEST_METHOD);
    if parts.headers.contains_key(ORIGIN) && method.is_none_or(|method| method == "POST") {
        response.insert(ACCESS_CONTROL_ALLOW_ORIGIN, HeaderValue::from_static("*"));
        let requested = parts.headers.get(ACCESS_CONTROL_REQUEST_HEADERS).cloned();
        response.extend(requested.map(|names| (http::header::ACCESS_CONTROL_ALLOW_HEADERS, names)));
    }
}

/// The response to a preflight request, after [`add_headers`].
pub(super) fn preflight<R>(parts: &Parts, response: &HeaderMap) -> Result<Reply<R>, S3Error> {
    if response.contains_key(ACCESS_CONTROL_ALLOW_ORIGIN) {
        Ok(Reply::empty(StatusCode::OK))
    } else if parts.headers.contains_key(ORIGIN) && parts.headers.contains_key(ACCESS_CONTROL_REQUEST_METHOD)
    {
        Err(ErrorCode::AccessForbidden.into())
    } else {
        Err(S3Error::with_message(
            ErrorCode::InvalidRequest,
            "OPTIONS needs the headers Origin and Access-Control-Request-Method.",
        ))
    }
}
