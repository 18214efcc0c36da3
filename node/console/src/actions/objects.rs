//! Dispatches actions on buckets and objects, with the permissions of the user's access key.

use api_s3::port::{BucketName, Error, ListObjects, Versioning, WriteConditions};
use api_s3::s3::ErrorCode;
use http::StatusCode;
use node_common::audit;

use crate::context::ConsoleContext;
use crate::done::Done;
use crate::html::url;
use crate::objects::copying::Mode;
use crate::objects::selection::Selection;
use crate::objects::{attributes, copying, deleting, folder_of, share, uploads};
use crate::problem::{Problem, wording};
use crate::store::ObjectRef;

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

pub(super) async fn run(context: &ConsoleContext<'_>, action: &str) -> Result<Done, Problem> {
    let bucket = if action == "create-bucket" {
        context.params.typed_bucket("bucket")?
    } else {
        context.params.bucket()?
    };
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
        "undelete" => deleting::undelete(context, form.object()?).await?,
        "delete" => {
            deleting::object(context, form.object()?, WriteConditions::default()).await?;
            let done = Done::message("Deleted.");
            let current = ObjectRef {
                version: None,
                ..form.object()?
            };
            if !form.has("leave") {
                done
            } else if form.has("version") && context.store.head(&current).await.is_ok() {
                done.then(url(
                    "object",
                    &[("bucket", bucket.as_str()), ("key", form.get("key"))],
                ))
            } else {
                done.then(browse(folder_of(form.get("key"))))
            }
        }
        "abort-upload" => uploads::abort(context).await?,
        "restore" => {
            copying::restore(context).await?;
            Done::message("This version is current again.").then(url(
                "object",
                &[("bucket", bucket.as_str()), ("key", form.get("key"))],
            ))
        }
        "delete-folder" => {
            let parent = folder_of(form.get("prefix").strip_suffix('/').unwrap_or_default());
            deleting::several(context, Selection::Folder, Some(browse(parent))).await?
        }
        "delete-selected" => deleting::several(context, Selection::Ticked, None).await?,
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
