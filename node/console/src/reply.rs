//! Builds HTTP responses.

use bytes::Bytes;
use http::header::{CONTENT_TYPE, LOCATION};
use http::{HeaderValue, Response, StatusCode};
use http_body_util::{BodyExt, Full};
use node_server::lifecycle::ConsoleBody;

use crate::problem::Problem;

pub(crate) type Reply = Response<ConsoleBody>;

pub(crate) fn reply(status: StatusCode, kind: &'static str, body: impl Into<Bytes>) -> Reply {
    let mut response = Response::new(
        Full::new(body.into())
            .map_err(|never| match never {})
            .boxed_unsync(),
    );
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
