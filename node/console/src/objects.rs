//! Uploads, downloads and the other operations on objects.

pub(crate) mod archive;
pub(crate) mod attributes;
pub(crate) mod copying;
pub(crate) mod deleting;
pub(crate) mod selection;
pub(crate) mod share;

use api_s3::port::Error;
use http::header::{
    CONTENT_DISPOSITION, CONTENT_LENGTH, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HOST, IF_RANGE, RANGE,
};
use http::{HeaderValue, Method, Request, StatusCode};
use hyper::body::Incoming;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use crate::context::ConsoleContext;
use crate::problem::Problem;
use crate::reply::Reply;

/// Passes an upload or download to the S3 service.
pub(crate) async fn forward(
    context: &ConsoleContext<'_>,
    request: Request<Incoming>,
) -> Result<Reply, Problem> {
    let params = &context.params;
    let (head, body) = request.into_parts();
    let bucket = params.bucket_or_alias()?;
    let key = params.key()?;
    let is_read = head.method == Method::GET || head.method == Method::HEAD;
    let encode = |text| utf8_percent_encode(text, NON_ALPHANUMERIC);
    let query = [
        ("uploads", "uploads"),
        ("upload", "uploadId"),
        ("part", "partNumber"),
        ("version", "versionId"),
    ];
    let query = query
        .iter()
        .filter(|(own, _)| params.has(own))
        .map(|(own, s3)| format!("{s3}={}", encode(params.get(own))));
    let uri = format!(
        "/{}/{}?{}",
        encode(bucket.as_str()),
        encode(key.as_str()),
        query.collect::<Vec<_>>().join("&")
    );
    let mut request = Request::builder()
        .method(head.method)
        .uri(uri)
        .header(HOST, "console")
        .extension(context.client.address)
        .extension(context.caller.context().connection);
    for name in [CONTENT_LENGTH, CONTENT_TYPE, RANGE, IF_RANGE] {
        if let Some(value) = head.headers.get(&name) {
            request = request.header(name, value);
        }
    }
    let request = request.body(body).map_err(Problem::invalid)?;
    let mut response = context.store.send(request).await;
    match response.status() {
        _ if !is_read => return Ok(response),
        StatusCode::NOT_FOUND if bucket.alias().is_some() => {
            let why = "This object did not exist then, or that time or snapshot is no longer in the bucket's history.";
            return Err(Problem::new(StatusCode::NOT_FOUND, why));
        }
        StatusCode::NOT_FOUND => return Err(Error::NoSuchKey { marker: None }.into()),
        StatusCode::FORBIDDEN => return Err(Error::AccessDenied.into()),
        status if !status.is_success() => return Ok(response),
        _ => {}
    }
    // Media elements ignore the disposition and run no scripts. Nothing else can load the object as what it claims.
    let headers = response.headers_mut();
    if media_kind(
        headers
            .get(CONTENT_TYPE)
            .and_then(|kind| kind.to_str().ok())
            .unwrap_or_default(),
    )
    .is_none()
    {
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
    }
    headers.insert(CONTENT_DISPOSITION, attachment(file_name(key.as_str()))?);
    headers.insert(
        CONTENT_SECURITY_POLICY,
        HeaderValue::from_static("sandbox; default-src 'none'"),
    );
    headers.remove("cache-control");
    Ok(response)
}

/// `image`, `audio` or `video`. A browser would take the last of several types.
pub(crate) fn media_kind(content_type: &str) -> Option<&str> {
    let (kind, _) = content_type
        .split_once('/')
        .filter(|_| !content_type.contains(','))?;
    ["image", "audio", "video"].contains(&kind).then_some(kind)
}

pub(crate) fn attachment(name: &str) -> Result<HeaderValue, Problem> {
    let value = format!(
        "attachment; filename*=UTF-8''{}",
        utf8_percent_encode(name, NON_ALPHANUMERIC)
    );
    value.parse().map_err(Problem::invalid)
}

/// The last segment of a key or folder.
pub(crate) fn file_name(key: &str) -> &str {
    key.trim_end_matches('/').rsplit('/').next().unwrap_or_default()
}

/// A key up to its last slash.
pub(crate) fn folder_of(key: &str) -> &str {
    key.rfind('/').map_or("", |slash| &key[..=slash])
}
