//! Uploads, downloads and the other operations on objects.

pub(crate) mod archive;
pub(crate) mod attributes;
pub(crate) mod copying;
pub(crate) mod deleting;
pub(crate) mod destination;
mod read_ahead;
pub(crate) mod selection;
pub(crate) mod share;
pub(crate) mod uploads;

use api_s3::port::Error;
use http::header::{
    CONTENT_DISPOSITION, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HOST,
    IF_RANGE, RANGE,
};
use http::{HeaderValue, Method, Request, StatusCode};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use crate::context::ConsoleContext;
use crate::problem::Problem;
use crate::reply::Reply;

/// The extensions that say that a file is compressed.
const COMPRESSED: [&str; 5] = ["gz", "gzip", "tgz", "br", "zst"];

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
        // The client needs its Content-Range.
        StatusCode::RANGE_NOT_SATISFIABLE => return Ok(response),
        status if status.as_u16() >= 400 => return Err(download_failure(response).await),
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
    // A browser would decode the content, and still save it under this name.
    if is_named_compressed(key.as_str()) {
        headers.remove(CONTENT_ENCODING);
    }
    Ok(response)
}

/// Turns an error response of the S3 service into an error page.
async fn download_failure(response: Reply) -> Problem {
    let status = response.status();
    if status == StatusCode::TOO_MANY_REQUESTS {
        return Problem::new(status, Problem::from(Error::BudgetSpent).message);
    }
    let body = response.into_body().collect().await;
    let xml = body.map(|body| body.to_bytes()).unwrap_or_default();
    let cause = error_message(&String::from_utf8_lossy(&xml)).unwrap_or_default();
    Problem::new(status, format!("The object cannot be downloaded. {cause}"))
}

/// The `Message` of an error document that this node has written.
fn error_message(xml: &str) -> Option<String> {
    let (_, rest) = xml.split_once("<Message>")?;
    let (escaped, _) = rest.split_once("</Message>")?;
    let entities = [
        ("&lt;", "<"),
        ("&gt;", ">"),
        ("&quot;", "\""),
        ("&apos;", "'"),
        ("&amp;", "&"),
    ];
    let unescape = |text: String, (entity, plain): (&str, &str)| text.replace(entity, plain);
    Some(entities.into_iter().fold(escaped.to_owned(), unescape))
}

fn is_named_compressed(key: &str) -> bool {
    let extension = key.rsplit_once('.').map_or("", |(_, extension)| extension);
    COMPRESSED
        .iter()
        .any(|known| known.eq_ignore_ascii_case(extension))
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

/// Refuses `.` and `..` in a path from the form field `field`. In a key, they would be the names of folders.
pub(crate) fn refuse_dot_segments(field: &str, path: &str) -> Result<(), Problem> {
    if path.split('/').any(|segment| matches!(segment, "." | "..")) {
        return Err(Problem::field(
            field,
            "enter the path from the top of the bucket, such as reports/2030/, without . or .. in it.",
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::error_message;

    #[test]
    fn error_message_is_unescaped_once() {
        let xml = "<Error><Code>X</Code><Message>&quot;a&quot; &amp;lt; b</Message></Error>";
        assert_eq!(error_message(xml).unwrap(), r#""a" &lt; b"#);
        assert_eq!(error_message(""), None);
    }
}
