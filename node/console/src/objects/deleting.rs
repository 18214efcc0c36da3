//! Deletes objects and folders.

use api_s3::port::{DeleteObject, DeleteVersion, Error, WriteConditions};

use super::selection::Selection;
use crate::context::ConsoleContext;
use crate::html::count;
use crate::problem::Problem;
use crate::store::{BATCH, ObjectRef};

/// Failures that a message names. The access log has all.
const NAMED_FAILURES: usize = 5;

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

/// Deletes what it can of a selection. Returns the number of objects if that was all of them.
pub(crate) async fn several(context: &ConsoleContext<'_>, selection: Selection) -> Result<u64, Problem> {
    let bucket = context.params.bucket()?;
    let keys = selection.keys(context).await?;
    let mut deleted = 0;
    let mut failures = Vec::new();
    let mut is_interrupted = false;
    for batch in keys.chunks(BATCH) {
        let mut targets = Vec::new();
        for key in batch {
            let object = ObjectRef {
                bucket: bucket.clone(),
                key: key.clone(),
                version: None,
            };
            targets.push(target(object, WriteConditions::default()));
        }
        let results = context.store.delete(&bucket, targets).await;
        for (key, result) in batch.iter().zip(results) {
            match result.map_err(Problem::from) {
                Ok(()) => deleted += 1,
                Err(problem) => {
                    is_interrupted |= problem.status.is_server_error();
                    failures.push((key.as_str(), problem));
                }
            }
        }
        if is_interrupted {
            break;
        }
    }
    let Some((_, first)) = failures.first() else {
        return Ok(deleted);
    };
    let total = keys.len() as u64;
    let failed = failures.len() as u64;
    let mut report = vec![format!(
        "Objects deleted: {} of {}. Failed: {}.",
        count(deleted),
        count(total),
        count(failed)
    )];
    if is_interrupted {
        let left = count(total - deleted - failed);
        report.push(format!(
            "Not tried: {left}. Some failed deletions may still take effect."
        ));
    }
    for (key, problem) in failures.iter().take(NAMED_FAILURES) {
        report.push(format!("{key:?}: {}.", problem.message.trim_end_matches('.')));
    }
    Err(Problem::new(first.status, report.join(" ")))
}
