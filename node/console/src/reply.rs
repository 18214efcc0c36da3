//! Builds HTTP responses.

use bytes::Bytes;
use http::header::{CONTENT_LENGTH, CONTENT_TYPE, LOCATION};
use http::{HeaderValue, Response, StatusCode};
use http_body_util::{BodyExt, Full};
use node_server::lifecycle::ConsoleBody;

use crate::problem::{Problem, terms};

pub(crate) type Reply = Response<ConsoleBody>;

fn full_body(bytes: Bytes) -> ConsoleBody {
    Full::new(bytes).map_err(|never| match never {}).boxed_unsync()
}

pub(crate) fn reply(status: StatusCode, kind: &'static str, body: impl Into<Bytes>) -> Reply {
    let mut response = Response::new(full_body(body.into()));
    *response.status_mut() = status;
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    response
}

pub(crate) fn redirect(location: &str) -> Result<Reply, Problem> {
    let mut response = reply(StatusCode::SEE_OTHER, "text/plain", "");
    response.headers_mut().insert(
        LOCATION,
        http::HeaderValue::from_bytes(location.as_bytes()).map_err(Problem::invalid)?,
    );
    Ok(response)
}

/// Puts an error document of the S3 service into the console's terms.
pub(crate) async fn with_translated_error(response: Reply) -> Result<Reply, Problem> {
    if response.status().is_success() {
        return Ok(response);
    }
    let (mut head, body) = response.into_parts();
    let document = body.collect().await?.to_bytes();
    // The phrases have apostrophes, which XML text need not escape.
    let document = String::from_utf8_lossy(&document).replace("&#39;", "'");
    head.headers.remove(CONTENT_LENGTH);
    let body = full_body(terms::translate(&document).into());
    Ok(Response::from_parts(head, body))
}
