//! Actions on buckets and objects, with the rights of the user's access key.

use api_s3::port::{BucketName, Error, ListObjects, Versioning, WriteConditions};
use api_s3::s3::ErrorCode;
use http::header::{
    CONTENT_DISPOSITION, CONTENT_LENGTH, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HOST, IF_RANGE, RANGE,
};
use http::{HeaderValue, Method, Request, StatusCode};
use hyper::body::Incoming;
use node_common::audit;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use crate::actions::Done;
use crate::context::{ConsoleContext, Problem};
use crate::copying::Mode;
use crate::html::{count, url};
use crate::selection::Selection;
use crate::{Reply, attributes, copying, deleting, share, wording};

pub(crate) const BATCH: usize = 1_000;

/// Passes an upload or download to the S3 service.
pub(crate) async fn forward(
    context: &ConsoleContext<'_>,
    request: Request<Incoming>,
) -> Result<Reply, Problem> {
    let params = &context.params;
    let (head, body) = request.into_parts();
    let bucket = params.bucket()?;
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

/// Whether an upload would replace an object; `None` if the user may neither read nor list it.
async fn exists(context: &ConsoleContext<'_>) -> Result<Option<bool>, Problem> {
    let object = context.params.object()?;
    match context.store.head(&object).await {
        Ok(_) => return Ok(Some(true)),
        Err(Error::NoSuchKey { .. }) => return Ok(Some(false)),
        // A listing also shows objects that are denied or encrypted with SSE-C.
        Err(_) => {}
    }
    let request = ListObjects {
        bucket: object.bucket,
        prefix: object.key.as_str().to_owned(),
        delimiter: Some("/".to_owned()),
        after: None,
        limit: 1,
    };
    match context.store.list(request).await {
        Ok(page) => Ok(Some(page.entries.iter().any(|entry| entry.key == object.key))),
        Err(Error::AccessDenied) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

pub(crate) async fn run(context: &ConsoleContext<'_>, action: &str) -> Result<Done, Problem> {
    let bucket = context.params.bucket()?;
    // Uploads ask this before each file, and are charged themselves.
    if action == "exists" {
        return Ok(Done::message(match exists(context).await? {
            Some(true) => "exists",
            Some(false) => "",
            None => "unknown",
        }));
    }
    context.store.admit()?;
    let outcome = Box::pin(perform(context, action, &bucket)).await;
    // A failed action may have been done in part.
    let status = outcome
        .as_ref()
        .err()
        .map_or(200, |problem| problem.status.as_u16());
    audit!(INFO, "console.object", action, status, user = %context.caller.user(), client = %context.client.address, %bucket, "console action");
    outcome.map_err(|problem| wording::name_attempt(action, problem))
}

async fn perform(context: &ConsoleContext<'_>, action: &str, bucket: &BucketName) -> Result<Done, Problem> {
    let form = &context.params;
    let browse = |prefix: &str| url("browse", &[("bucket", bucket.as_str()), ("prefix", prefix)]);
    Ok(match action {
        "delete-bucket" => delete_bucket(context, bucket).await?,
        "versioning" => {
            let (state, message) = if form.has("on") {
                (Versioning::Enabled, "Versioning enabled.")
            } else {
                (Versioning::Suspended, "Versioning suspended.")
            };
            context.store.set_versioning(bucket, state).await?;
            Done::message(message)
        }
        "delete" | "undelete" => {
            deleting::object(context, form.object()?, WriteConditions::default()).await?;
            let done = Done::message(if action == "delete" {
                "Deleted."
            } else {
                "Object restored."
            });
            if form.has("leave") {
                done.then(browse(folder_of(form.get("key"))))
            } else {
                done
            }
        }
        "restore" => {
            copying::restore(context).await?;
            Done::message("This version is current again.").then(url(
                "object",
                &[("bucket", bucket.as_str()), ("key", form.get("key"))],
            ))
        }
        "delete-folder" => {
            let deleted = deleting::several(context, Selection::Folder).await?;
            let parent = folder_of(form.get("prefix").strip_suffix('/').unwrap_or_default());
            Done::message(format!("Objects deleted: {}.", count(deleted))).then(browse(parent))
        }
        "delete-selected" => {
            let deleted = deleting::several(context, Selection::Ticked).await?;
            Done::message(format!("Objects deleted: {}.", count(deleted)))
        }
        "copy" => copying::transfer(context, Mode::Copy, Selection::Folder).await?,
        "move" => copying::transfer(context, Mode::Move, Selection::Folder).await?,
        "copy-selected" => copying::transfer(context, Mode::Copy, Selection::Ticked).await?,
        "move-selected" => copying::transfer(context, Mode::Move, Selection::Ticked).await?,
        "object-tags" => attributes::save_tags(context).await?,
        "retention" => attributes::save_retention(context).await?,
        "legal-hold" => attributes::save_legal_hold(context).await?,
        "share-link" => share::create(context).await?,
        _ => Box::pin(crate::bucket_settings::run(context, action, bucket)).await?,
    })
}

async fn delete_bucket(context: &ConsoleContext<'_>, bucket: &BucketName) -> Result<Done, Problem> {
    match context.store.delete_bucket(bucket).await {
        Ok(()) => Ok(Done::message("Bucket deleted.").then("buckets".to_owned())),
        Err(Error::AccessDenied) => {
            let why = "Only its owner can delete a bucket.";
            Err(Problem::new(StatusCode::FORBIDDEN, why))
        }
        Err(Error::Refused(refusal)) if refusal.code == ErrorCode::AccessDenied => {
            Err(Problem::new(StatusCode::FORBIDDEN, refusal.message))
        }
        Err(error) => Err(error.into()),
    }
}
