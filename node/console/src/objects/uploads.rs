//! Incomplete multipart uploads. Their parts count against quotas, but no listing of objects shows them.

use api_s3::documents::Permission;
use api_s3::port::{
    BucketName, Error, ListParts, ListUploads, UploadCursor, UploadId, UploadInfo, UploadRef,
};
use maud::{Html, html};
use node_common::human::{bytes, moment};
use raft_machine::queries;
use raft_types::records::BucketCounters;

use crate::context::ConsoleContext;
use crate::done::Done;
use crate::html::{Page, destructive, empty, heading, name, next_page, notice, table, url};
use crate::problem::Problem;
use crate::store::BATCH;

/// Each row lists the parts of its upload.
const ROWS: u32 = 50;

/// The counters of a whole bucket. The caller checks that the login may see them.
pub(crate) fn counters(context: &ConsoleContext<'_>, bucket: &str) -> Result<BucketCounters, Problem> {
    let tables = context.tables();
    let bucket = raft_types::BucketName::new(bucket).map_err(Problem::invalid)?;
    Ok(match queries::bucket_by_name(&tables, &bucket)? {
        Some((id, _)) => queries::bucket_counters(&tables, id)?,
        None => BucketCounters::default(),
    })
}

fn request(bucket: &BucketName, prefix: &str, limit: u32) -> ListUploads {
    ListUploads {
        bucket: bucket.clone(),
        prefix: prefix.to_owned(),
        delimiter: None,
        after: None,
        limit,
    }
}

/// A link to the uploads in a folder. Empty if the login can list none.
pub(crate) async fn reminder(
    context: &ConsoleContext<'_>,
    bucket: &BucketName,
    folder: &str,
) -> Result<Html, Problem> {
    if counters(context, bucket.as_str())?.uploads == 0 {
        return Ok(html! {});
    }
    let listed = context.store.list_uploads(request(bucket, folder, 1)).await;
    let link = url("uploads", &[("bucket", bucket.as_str()), ("prefix", folder)]);
    Ok(html! {
        @if listed.is_ok_and(|page| !page.uploads.is_empty()) {
            (notice("info", "Incomplete uploads", html! {
                "Their parts use space and count against quotas. " a href=(link) { "Show the uploads" }
            }))
        }
    })
}

pub(crate) async fn page(context: &ConsoleContext<'_>) -> Result<Page, Problem> {
    context.store.admit()?;
    let params = &context.params;
    let bucket = params.bucket()?;
    let prefix = params.get("prefix");
    let here = [("bucket", bucket.as_str()), ("prefix", prefix)];
    let mut request = request(&bucket, prefix, ROWS);
    request.after = params.optional("after").map(|key| UploadCursor {
        key,
        upload: params.optional("upload").as_deref().map(UploadId::new),
    });
    let listed = context.store.list_uploads(request).await?;
    let rights = context.store.rights(&bucket).await?;

    let mut rows = Vec::new();
    for upload in &listed.uploads {
        let size = match size(context, &bucket, upload).await {
            Ok(size) => size,
            Err(Error::NoSuchUpload) => continue,
            Err(Error::AccessDenied) => "You may not see it".to_owned(),
            Err(error) => return Err(error.into()),
        };
        let key = upload.key.as_str();
        let fields = [here[0], ("key", key), ("upload", upload.upload.as_str())];
        let consequence =
            format!("The uploaded parts of “{key}” are deleted. If its upload is still running, it fails.");
        rows.push(html! {
            tr {
                th.file scope="row" { (name(key)) }
                td.number { (size) }
                td { (moment(upload.initiated.0)) }
                td { (name(&context.label_of(&upload.initiator.id))) }
                td { div.controls { @if rights.can(Permission::AbortMultipartUpload, key) {
                    (destructive("Abort", &url("abort-upload", &fields), &consequence))
                } } }
            }
        });
    }
    let next = listed.next.as_ref().map(|next| {
        let upload = next.upload.as_ref().map_or("", UploadId::as_str);
        let fields = [here[0], here[1], ("after", next.key.as_str()), ("upload", upload)];
        url("uploads", &fields)
    });
    let back = html! { a.button href=(url("browse", &here)) { "Browse objects" } };
    let titles = ["Name", ">Uploaded", "Started", "By", ""];
    let content = html! {
        (heading("Incomplete uploads", name(&format!("{bucket}/{prefix}")), back))
        section.card {
            @if rows.is_empty() { (empty("No incomplete uploads", "An upload appears here until it completes or is aborted.")) }
            @else {
                p.hint { "They count against quotas, also for five minutes by default after they are aborted. A lifecycle rule can abort old ones." }
                (table("Incomplete uploads", &titles, html! { @for row in &rows { (row) } }))
            }
            (next_page(next))
        }
    };
    Ok(Page::new(format!("Incomplete uploads in {bucket}"), content))
}

/// The size of an upload, from the first page of its parts.
async fn size(
    context: &ConsoleContext<'_>,
    bucket: &BucketName,
    listed: &UploadInfo,
) -> Result<String, Error> {
    let request = ListParts {
        upload: UploadRef {
            bucket: bucket.clone(),
            key: listed.key.clone(),
            upload: listed.upload.clone(),
        },
        after: 0,
        limit: BATCH as u32,
    };
    let page = context.store.list_parts(request).await?;
    let size = bytes(page.parts.iter().map(|part| part.size).sum());
    Ok(if page.truncated {
        format!("at least {size}")
    } else {
        size
    })
}

pub(crate) async fn abort(context: &ConsoleContext<'_>) -> Result<Done, Problem> {
    let upload = UploadRef {
        bucket: context.params.bucket()?,
        key: context.params.key()?,
        upload: UploadId::new(context.params.required("upload")?),
    };
    context.store.abort_upload(upload).await?;
    Ok(Done::message("Upload aborted. Its space is freed after a delay."))
}
