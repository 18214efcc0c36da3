//! Undelete to a time that the history may no longer reach.

use api_admin::proto::RestorePlan;
use node_common::human::moment;
use node_storage::objects::UsableBucket;
use node_storage::objects::history::RestoreScope;
use raft::View;
use raft_machine::history;
use raft_types::{MillisUtc, VersionId};

use super::lookup;
use crate::base::error::Error;

/// Fixes the position in the plan, so that later cuts neither stop the restore nor move it to a later state.
pub(super) fn pin(
    tables: &View,
    bucket: &UsableBucket,
    until: VersionId,
    plan: &mut RestorePlan,
) -> Result<(), Error> {
    let exact = history::position_at(tables, bucket.id, MillisUtc(plan.at_ms))?;
    let position = match exact {
        Some(position) => position,
        None => {
            let start = history::record(tables, bucket.id)?.complete_from;
            plan.warnings.push(format!(
                "the history only reaches back to {}, so objects return as they were then; earlier deletions and \
                 overwrites are not undone",
                moment(start.0)
            ));
            oldest(tables, bucket)?
        }
    };
    plan.partial_position = position.min(until).to_string();
    Ok(())
}

/// Warns if the history has been cut at or past the position of a partial restore. Fails if it has been turned off.
pub(super) fn check_cut(
    tables: &View,
    plan: &RestorePlan,
    scope: &RestoreScope,
) -> Result<Option<String>, Error> {
    if plan.partial_position.is_empty() {
        return Ok(None);
    }
    let start = oldest(tables, &scope.bucket)?;
    if start.min(scope.until) > scope.at {
        return Ok(Some(
            "more history has expired since the preview began, so fewer objects may return".to_owned(),
        ));
    }
    let record = history::record(tables, scope.bucket.id)?;
    Ok((record.is_partly_evicted() && start == scope.at).then(|| {
        format!(
            "the result is incomplete: some of the versions that were removed at {} were evicted for lack of space",
            moment(record.complete_from.0)
        )
    }))
}

/// Adds the way forward to the refusal of a time.
pub(super) fn offer(tables: &View, bucket: &UsableBucket, error: Error) -> Error {
    match error {
        Error::Refused(why) if oldest(tables, bucket).is_ok() => {
            Error::Refused(format!("{why}; to restore what is left, add --partial"))
        }
        error => error,
    }
}

fn oldest(tables: &View, bucket: &UsableBucket) -> Result<VersionId, Error> {
    let position = history::oldest_position(tables, bucket.id)?;
    position.ok_or_else(|| Error::Refused(lookup::history_is_off(&bucket.record.name)))
}
