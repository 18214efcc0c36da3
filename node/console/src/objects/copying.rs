//! Copies and moves objects and folders, and restores versions.

use api_s3::port::{
    BucketName, CopyObject, CopySource, ETag, ETagMatch, Error, ObjectKey, ReadConditions, WriteConditions,
};
use http::StatusCode;
use raft_types::records::{AclGrant, Action};

use super::selection::Selection;
use super::{deleting, file_name, folder_of};
use crate::context::ConsoleContext;
use crate::done::Done;
use crate::html::{count, url};
use crate::problem::Problem;
use crate::store::ObjectRef;

/// Every mode keeps the storage class.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    Copy,
    /// Keeps the ACL too.
    Move,
    /// The only mode that overwrites.
    Restore,
}

pub(crate) async fn restore(context: &ConsoleContext<'_>) -> Result<(), Problem> {
    let source = context.params.object()?;
    copy(
        context,
        &source,
        &source.bucket,
        source.key.as_str(),
        Mode::Restore,
    )
    .await?;
    Ok(())
}

/// Copies or moves the object named by the parameter `key`, or else `selection` in key order, up to the first failure.
pub(crate) async fn transfer(
    context: &ConsoleContext<'_>,
    mode: Mode,
    selection: Selection,
) -> Result<Done, Problem> {
    let form = &context.params;
    let bucket = form.bucket()?;
    let to_bucket = BucketName::new(form.get("to_bucket").trim()).map_err(Problem::invalid)?;
    let to = destination(context);
    let from = form.get(if form.has("key") { "key" } else { "prefix" });
    if mode == Mode::Move && !context.can(Action::Delete, &bucket, from) {
        return Err(Error::AccessDenied.into());
    }
    let keys: Vec<ObjectKey> = if form.has("key") {
        vec![form.key()?]
    } else {
        selection.keys(context).await?
    };
    let verb = if mode == Mode::Move { "moved" } else { "copied" };
    let total = keys.len() as u64;
    for (done, key) in (0_u64..).zip(keys) {
        let target = key.as_str().replacen(from, &to, 1);
        let source = ObjectRef {
            bucket: bucket.clone(),
            key,
            version: form.version(),
        };
        let outcome = match copy(context, &source, &to_bucket, &target, mode).await {
            Ok(etag) if mode == Mode::Move => delete_source(context, &source, etag).await,
            copied => copied.map(drop),
        };
        if let Err(mut problem) = outcome {
            if !form.has("key") {
                problem.message = format!(
                    "Objects {verb}: {} of {}. Not tried: {}. Stopped at {:?}. {}",
                    count(done),
                    count(total),
                    count(total - done - 1),
                    source.key.as_str(),
                    problem.message
                );
            }
            return Err(problem);
        }
    }
    let location = url(
        "browse",
        &[("bucket", to_bucket.as_str()), ("prefix", folder_of(&to))],
    );
    Ok(Done::message(format!("Objects {verb}: {}.", count(total))).then(location))
}

/// The new key of an object, or the new prefix of a folder. An object keeps its name if only a folder is given.
fn destination(context: &ConsoleContext<'_>) -> String {
    match (context.params.optional("key"), context.params.get("to")) {
        (Some(key), to) if to.is_empty() || to.ends_with('/') => format!("{to}{}", file_name(&key)),
        (None, to) if !to.is_empty() && !to.ends_with('/') => format!("{to}/"),
        (_, to) => to.to_owned(),
    }
}

/// Returns the ETag of the source.
async fn copy(
    context: &ConsoleContext<'_>,
    source: &ObjectRef,
    bucket: &BucketName,
    key: &str,
    mode: Mode,
) -> Result<ETag, Problem> {
    let target = ObjectKey::new(key).map_err(Problem::invalid)?;
    let (info, details) = context.store.head(source).await?;
    let grants = if mode == Mode::Move && !details.attributes.grants.is_empty() {
        effective_grants(context, source).await?
    } else {
        Vec::new()
    };
    let request = CopyObject {
        source: CopySource {
            bucket: source.bucket.clone(),
            key: source.key.clone(),
            version: source.version.clone(),
            // Content that was written in between must not get this ACL.
            conditions: ReadConditions {
                if_match: Some(ETagMatch::OneOf(vec![info.etag.clone()])),
                ..ReadConditions::default()
            },
        },
        bucket: bucket.clone(),
        key: target,
        metadata: None,
        checksum: None,
        conditions: WriteConditions {
            if_none_match: (mode != Mode::Restore).then_some(ETagMatch::Any),
            ..WriteConditions::default()
        },
    };
    match context.store.copy(request, details.storage_class, grants).await {
        Ok(()) => Ok(info.etag),
        Err(Error::PreconditionFailed(_)) => Err(Problem::new(
            StatusCode::CONFLICT,
            format!("The object {key:?} exists already. Choose another name, or delete it first."),
        )),
        Err(error) => Err(error.into()),
    }
}

/// Leaves out the grants that the object's bucket ignores, which would take effect in another bucket.
async fn effective_grants(context: &ConsoleContext<'_>, object: &ObjectRef) -> Result<Vec<AclGrant>, Error> {
    let description = context.store.acl(object).await?;
    let documents = description.bucket.documents;
    let allows_public = !documents.block.ignore_public_acls && !context.policy.blocks_public_access();
    let mut grants = description.details.attributes.grants;
    grants.retain(|grant| documents.uses_acls() && (allows_public || !grant.is_public()));
    Ok(grants)
}

async fn delete_source(context: &ConsoleContext<'_>, source: &ObjectRef, etag: ETag) -> Result<(), Problem> {
    let mut current = source.clone();
    current.version = None;
    let is_unchanged = WriteConditions {
        if_match: Some(ETagMatch::OneOf(vec![etag])),
        ..WriteConditions::default()
    };
    deleting::object(context, current, is_unchanged)
        .await
        .map_err(|error| {
            let Problem { status, message, .. } = Problem::from(error);
            Problem::new(
                status,
                format!("The object was copied, but deleting the original failed. {message}"),
            )
        })
}
