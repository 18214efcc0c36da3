//! Deletes objects, folders and delete markers.

use api_s3::port::{DeleteObject, DeleteVersion, Error, WriteConditions};
use http::StatusCode;

use super::selection::Selection;
use crate::context::ConsoleContext;
use crate::done::Done;
use crate::html::count;
use crate::problem::Problem;
use crate::progress::Progress;
use crate::store::{BATCH, ObjectRef};

fn target(ObjectRef { bucket, key, version }: ObjectRef, conditions: WriteConditions) -> DeleteVersion {
    DeleteVersion {
        object: DeleteObject {
            bucket,
            key,
            conditions,
        },
        version,
    }
}

pub(crate) async fn object(
    context: &ConsoleContext<'_>,
    object: ObjectRef,
    conditions: WriteConditions,
) -> Result<(), Error> {
    let bucket = object.bucket.clone();
    let results = context
        .store
        .delete(&bucket, vec![target(object, conditions)])
        .await;
    results.into_iter().collect()
}

/// Removes a delete marker and those beneath it, and reports what the key then holds.
pub(crate) async fn undelete(context: &ConsoleContext<'_>, mut marker: ObjectRef) -> Result<Done, Problem> {
    let current = ObjectRef {
        version: None,
        ..marker.clone()
    };
    for _ in 0..BATCH {
        // While versioning is suspended, a write gives the marker's id to an object.
        if context.store.head(&marker).await.is_ok() {
            return Err(Problem::new(
                StatusCode::CONFLICT,
                "The key was written since it was deleted, so nothing was undeleted. Reload the page.",
            ));
        }
        object(context, marker.clone(), WriteConditions::default()).await?;
        match context.store.head(&current).await {
            Ok(_) => return Ok(Done::message("Object restored.")),
            Err(Error::NoSuchKey { marker: Some(next) }) => marker.version = Some(next),
            Err(Error::NoSuchKey { marker: None }) => {
                return Err(Problem::new(
                    StatusCode::CONFLICT,
                    "The key has no version to restore. While versioning is suspended, a delete keeps none. If the \
                     bucket has history, restore the object from there.",
                ));
            }
            Err(error) => {
                let why = Problem::from(error).message;
                return Ok(Done::message(format!(
                    "The delete marker is removed, but checking the object failed. {why}"
                )));
            }
        }
    }
    Err(Problem::new(
        StatusCode::CONFLICT,
        "The key has more delete markers than one request removes. Undelete it again.",
    ))
}

/// One step of deleting what it can of a selection. After the last, the browser goes to `then`.
pub(crate) async fn several(
    context: &ConsoleContext<'_>,
    selection: Selection,
    then: Option<String>,
) -> Result<Done, Problem> {
    let bucket = context.params.bucket()?;
    let mut progress = Progress::of(&context.params)?;
    let (keys, has_more) = selection.next_keys(context, &mut progress).await?;
    let mut targets = Vec::new();
    for key in &keys {
        let object = ObjectRef {
            bucket: bucket.clone(),
            key: key.clone(),
            version: None,
        };
        targets.push(target(object, WriteConditions::default()));
    }
    let mut is_interrupted = false;
    if !targets.is_empty() {
        let results = context.store.delete(&bucket, targets).await;
        for (key, result) in keys.iter().zip(results) {
            match result.map_err(Problem::from) {
                Ok(()) => progress.done += 1,
                Err(problem) => {
                    is_interrupted |= problem.status.is_server_error();
                    progress.note_failure(key.as_str(), &problem);
                }
            }
        }
    }

    let deleted = count(progress.done);
    let so_far = format!("Objects deleted: {deleted} of {}.", count(progress.total()));
    let counts = format!("{so_far} Failed: {}.", count(progress.failed));
    if is_interrupted {
        let left = count(progress.total() - progress.done - progress.failed);
        return Err(progress.failure(&format!(
            "{counts} Not tried: {left}. Some failed deletions may still take effect."
        )));
    }
    if has_more {
        progress.after = keys.last().map(|key| key.as_str().to_owned());
        return Ok(progress.unfinished(so_far));
    }
    if progress.failed > 0 {
        return Err(progress.failure(&counts));
    }
    let done = Done::message(format!("Objects deleted: {}.", progress.done_text()));
    Ok(match then {
        Some(location) => done.then(location),
        None => done,
    })
}
