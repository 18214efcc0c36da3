//! Actions on buckets and objects, with the rights of the user's access key.

use std::sync::Arc;
use std::time::Duration;

use api::documents::Permission;
use api::port::{
    BucketName, Caller, CopyObject, CopySource, CreateBucket, Credential, DeleteObject, DeleteVersion,
    ETagMatch, Error, FindObject, Found, ListEntry, ListObjects, ObjectGateway, ObjectKey, ReadConditions,
    Resource, SecretKey, VersionId, Versioning, WriteConditions,
};
use http::header::{
    CONTENT_DISPOSITION, CONTENT_LENGTH, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HOST, IF_RANGE, RANGE,
};
use http::{HeaderValue, Method, Request, StatusCode};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use maud::html;
use node_common::audit;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::Reply;
use super::actions::Done;
use super::html::{copyable, count, url};
use super::visit::{Problem, Visit};
use crate::config::parse_duration;
use crate::human::span;
use crate::identity_access::CONSOLE_ADMIN;
use crate::objects::Gateway;

/// Objects in a folder that is downloaded, copied, moved or deleted. Their keys are held in memory.
const MAX_FOLDER: usize = 50_000;
const BATCH: usize = 1_000;
const MAX_SHARE: Duration = Duration::from_secs(7 * 24 * 3600);

/// Passes an upload or download to the S3 service.
pub(super) async fn forward(visit: &Visit<'_>, request: Request<Incoming>) -> Result<Reply, Problem> {
    let (params, (head, body)) = (&visit.params, request.into_parts());
    let (bucket, key, is_read) = (
        params.bucket()?,
        params.key()?,
        head.method == Method::GET || head.method == Method::HEAD,
    );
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
        .extension(visit.client.address)
        .extension(visit.caller.context().connection);
    for name in [CONTENT_LENGTH, CONTENT_TYPE, RANGE, IF_RANGE] {
        if let Some(value) = head.headers.get(&name) {
            request = request.header(name, value);
        }
    }
    let request = request.body(body).map_err(Problem::invalid)?;
    let mut response = Box::pin(visit.console.s3.handle_as(visit.caller.clone(), request))
        .await
        .map(BodyExt::boxed_unsync);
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
pub(super) fn media_kind(content_type: &str) -> Option<&str> {
    let (kind, _) = content_type
        .split_once('/')
        .filter(|_| !content_type.contains(','))?;
    ["image", "audio", "video"].contains(&kind).then_some(kind)
}

pub(super) fn attachment(name: &str) -> Result<HeaderValue, Problem> {
    let value = format!(
        "attachment; filename*=UTF-8''{}",
        utf8_percent_encode(name, NON_ALPHANUMERIC)
    );
    value.parse().map_err(Problem::invalid)
}

/// The last segment of a key or folder.
pub(super) fn file_name(key: &str) -> &str {
    key.trim_end_matches('/').rsplit('/').next().unwrap_or_default()
}

/// A key up to its last slash.
pub(super) fn folder_of(key: &str) -> &str {
    key.rfind('/').map_or("", |slash| &key[..=slash])
}

pub(super) async fn find(visit: &Visit<'_>) -> Result<Found<<Gateway as ObjectGateway>::Handle>, Problem> {
    let request = FindObject {
        bucket: visit.params.bucket()?,
        key: visit.params.key()?,
        part: None,
    };
    let (gateway, view, caller) = (visit.gateway(), visit.view().await?, visit.caller.clone());
    Ok(match visit.params.version() {
        Some(version) => gateway.find_version(view, caller, request, version).await?,
        None => gateway.find_object(view, caller, request).await?,
    })
}

/// Every object under the parameter `prefix`.
pub(super) async fn folder(visit: &Visit<'_>) -> Result<Vec<ListEntry>, Problem> {
    let (bucket, prefix, mut entries) = (visit.params.bucket()?, visit.params.text("prefix"), Vec::new());
    let mut request = ListObjects {
        bucket,
        prefix,
        delimiter: None,
        after: None,
        limit: BATCH as u32,
    };
    while entries.len() < MAX_FOLDER {
        let page = visit
            .gateway()
            .list_objects(visit.view().await?, visit.caller.clone(), request.clone())
            .await?;
        entries.extend(page.entries);
        request.after = page.next;
        if request.after.is_none() {
            return Ok(entries);
        }
    }
    Err(Problem::invalid(format!(
        "This folder has more than {} objects. Use its subfolders, or an S3 client.",
        count(MAX_FOLDER as u64)
    )))
}

pub(super) async fn run(visit: &Visit<'_>, action: &str) -> Result<Done, Problem> {
    let (form, gateway, caller) = (&visit.params, visit.gateway(), visit.caller.clone());
    let bucket = form.bucket()?;
    let browse =
        |bucket: &BucketName, prefix: &str| url("browse", &[("bucket", bucket.as_str()), ("prefix", prefix)]);
    // Uploads ask this before each file, and are charged themselves.
    if action == "exists" {
        return Ok(Done::message(if find(visit).await.is_ok() {
            "exists"
        } else {
            ""
        }));
    }
    gateway.admit(&caller)?;
    let done = match action {
        "create-bucket" => {
            raft_types::BucketName::new(bucket.as_str()).map_err(Problem::invalid)?;
            gateway
                .create_bucket(visit.view().await?, caller, CreateBucket { name: bucket.clone() })
                .await?;
            Done::message("Bucket created.").then(browse(&bucket, ""))
        }
        "delete-bucket" => delete_bucket(visit, bucket.clone()).await?,
        "versioning" => {
            let (state, message) = if form.has("on") {
                (Versioning::Enabled, "Versioning enabled.")
            } else {
                (Versioning::Suspended, "Versioning suspended.")
            };
            gateway
                .set_versioning(visit.view().await?, caller, bucket.clone(), state)
                .await?;
            Done::message(message)
        }
        "delete" | "undelete" => {
            delete(
                visit,
                vec![(form.key()?, form.version(), WriteConditions::default())],
            )
            .await?;
            let done = Done::message(if action == "delete" {
                "Deleted."
            } else {
                "Object restored."
            });
            if form.has("leave") {
                done.then(browse(&bucket, folder_of(form.get("key"))))
            } else {
                done
            }
        }
        "restore" => {
            copy(
                visit,
                (form.key()?, form.version()),
                (bucket.clone(), form.key()?),
                WriteConditions::default(),
            )
            .await?;
            Done::message("This version is current again.").then(url(
                "object",
                &[("bucket", bucket.as_str()), ("key", form.get("key"))],
            ))
        }
        "delete-folder" => {
            let entries = folder(visit).await?;
            for batch in entries.chunks(BATCH) {
                delete(
                    visit,
                    batch
                        .iter()
                        .map(|entry| (entry.key.clone(), None, WriteConditions::default()))
                        .collect(),
                )
                .await?;
            }
            let parent = folder_of(form.get("prefix").strip_suffix('/').unwrap_or_default());
            Done::message(format!("Objects deleted: {}.", count(entries.len() as u64)))
                .then(browse(&bucket, parent))
        }
        "copy" | "move" => {
            let (to_bucket, to) = (
                BucketName::new(form.get("to_bucket").trim()).map_err(Problem::invalid)?,
                destination(visit),
            );
            let copied = transfer(visit, &to_bucket, &to, action == "move").await?;
            let verb = if action == "move" { "moved" } else { "copied" };
            Done::message(format!("Objects {verb}: {}.", count(copied)))
                .then(browse(&to_bucket, folder_of(&to)))
        }
        "share-link" => share(visit).await?,
        _ => return Err(Problem::new(StatusCode::NOT_FOUND, "There is no such action.")),
    };
    audit!(INFO, "console.object", action, user = %visit.caller.user(), client = %visit.client.address, %bucket, "console action");
    Ok(done)
}

async fn delete_bucket(visit: &Visit<'_>, bucket: BucketName) -> Result<Done, Problem> {
    let (gateway, mut caller) = (visit.gateway(), visit.caller.clone());
    // The admin login acts as the bucket's owner.
    if &**caller.access_key() == CONSOLE_ADMIN {
        let user = gateway
            .bucket_settings(
                visit.view().await?,
                caller,
                Resource::bucket(bucket.clone(), Permission::DeleteBucket),
            )
            .await?
            .owner
            .id;
        caller = Caller::verified(Arc::new(Credential {
            access_key: CONSOLE_ADMIN.into(),
            user,
            secret: SecretKey::new(String::new()),
        }));
    }
    match gateway.delete_bucket(visit.view().await?, caller, bucket).await {
        Ok(()) => Ok(Done::message("Bucket deleted.").then("buckets".to_owned())),
        Err(Error::AccessDenied) => {
            let why = "Only its owner can delete a bucket, and not while the configuration file lists it.";
            Err(Problem::new(StatusCode::FORBIDDEN, why))
        }
        Err(error) => Err(error.into()),
    }
}

/// The new key of an object, or the new prefix of a folder. An object keeps its name if only a folder is given.
fn destination(visit: &Visit<'_>) -> String {
    match (visit.params.optional("key"), visit.params.get("to")) {
        (Some(key), to) if to.is_empty() || to.ends_with('/') => format!("{to}{}", file_name(&key)),
        (None, to) if !to.is_empty() && !to.ends_with('/') => format!("{to}/"),
        (_, to) => to.to_owned(),
    }
}

/// Copies or moves an object or a folder, and never overwrites. Returns the number of objects.
async fn transfer(visit: &Visit<'_>, bucket: &BucketName, to: &str, moves: bool) -> Result<u64, Problem> {
    let (sources, from) = if visit.params.has("key") {
        (
            vec![(visit.params.key()?, find(visit).await?.info.etag)],
            visit.params.get("key"),
        )
    } else {
        (
            folder(visit)
                .await?
                .into_iter()
                .map(|entry| (entry.key, entry.etag))
                .collect(),
            visit.params.get("prefix"),
        )
    };
    if moves && !visit.can(raft_types::records::Action::Delete, &visit.params.bucket()?, from) {
        return Err(Error::AccessDenied.into());
    }
    let mut done = 0;
    for (key, etag) in sources {
        let step = async {
            let target = ObjectKey::new(&key.as_str().replacen(from, to, 1)).map_err(Problem::invalid)?;
            let is_new = WriteConditions {
                if_none_match: Some(ETagMatch::Any),
                ..WriteConditions::default()
            };
            copy(
                visit,
                (key.clone(), visit.params.version()),
                (bucket.clone(), target),
                is_new,
            )
            .await?;
            let is_unchanged = WriteConditions {
                if_match: Some(ETagMatch::OneOf(vec![etag])),
                ..WriteConditions::default()
            };
            if moves {
                delete(visit, vec![(key, None, is_unchanged)]).await
            } else {
                Ok(())
            }
        };
        step.await.map_err(|problem| match done {
            0 => problem,
            _ => Problem::new(
                problem.status,
                format!("Stopped after {} objects. {}", count(done), problem.message),
            ),
        })?;
        done += 1;
    }
    Ok(done)
}

async fn copy(
    visit: &Visit<'_>,
    from: (ObjectKey, Option<VersionId>),
    (bucket, key): (BucketName, ObjectKey),
    conditions: WriteConditions,
) -> Result<(), Problem> {
    let source = CopySource {
        bucket: visit.params.bucket()?,
        key: from.0,
        version: from.1,
        conditions: ReadConditions::default(),
    };
    let request = CopyObject {
        source,
        bucket,
        key: key.clone(),
        metadata: None,
        checksum: None,
        conditions,
    };
    match Box::pin(
        visit
            .gateway()
            .copy_object(visit.view().await?, visit.caller.clone(), request),
    )
    .await
    {
        Err(Error::PreconditionFailed(_)) => Err(Problem::new(
            StatusCode::CONFLICT,
            format!(
                "The object {:?} exists already. Choose another name, or delete it first.",
                key.as_str()
            ),
        )),
        copied => Ok(copied.map(drop)?),
    }
}

async fn delete(
    visit: &Visit<'_>,
    targets: Vec<(ObjectKey, Option<VersionId>, WriteConditions)>,
) -> Result<(), Problem> {
    let bucket = visit.params.bucket()?;
    let target = |(key, version, conditions)| DeleteVersion {
        object: DeleteObject {
            bucket: bucket.clone(),
            key,
            conditions,
        },
        version,
    };
    let targets = targets.into_iter().map(target).collect();
    let results = visit
        .gateway()
        .delete_versions(visit.view().await?, visit.caller.clone(), bucket, targets)
        .await?;
    Ok(results.into_iter().try_for_each(|result| result.map(drop))?)
}

async fn share(visit: &Visit<'_>) -> Result<Done, Problem> {
    let lifetime = visit
        .params
        .parsed("lifetime", parse_duration)?
        .filter(|lifetime| *lifetime <= MAX_SHARE);
    let lifetime = lifetime.ok_or_else(|| Problem::invalid("A link needs a lifetime of at most 7 days."))?;
    find(visit).await?;
    let query = url(
        "",
        &["bucket", "key", "version"].map(|name| (name, visit.params.get(name))),
    );
    let link = url(
        "share",
        &[("token", &visit.share_token(query[1..].to_owned(), lifetime)?)],
    );
    Ok(Done::details(html! {
        h2 { "Share link" }
        p { "Anyone with this link can download the object for " (span(lifetime.as_millis() as u64)) ", unless your login is revoked before." }
        div data-link { (copyable("Link", &link)) }
    }))
}
