//! Lists the recent deletions, overwrites and restores of a bucket.

use api_admin::proto::{ChangesPage, ListChangesRequest, RemovalGroup};
use raft::View;
use raft_machine::history::{self, GroupLimits};
use raft_machine::queries;
use raft_types::MillisUtc;
use raft_types::records::Versioning;

use super::{lookup, restore_log};
use crate::base::error::Error;
use crate::base::service::AdminService;

const LIMITS: GroupLimits = GroupLimits {
    groups: 50,
    removals: 5_000,
    seconds: 3_600,
};

pub(super) async fn list(service: &AdminService, request: ListChangesRequest) -> Result<ChangesPage, Error> {
    let now = service.metadata.expiry_now().timestamp();
    service.query(move |tables| page(tables, &request, now)).await
}

fn page(tables: &View, request: &ListChangesRequest, now: MillisUtc) -> Result<ChangesPage, Error> {
    let name = &request.bucket;
    let bucket = lookup::all_named(tables, name)?
        .into_iter()
        .find(|bucket| request.bucket_id.is_none_or(|id| id == bucket.id.0))
        .ok_or_else(|| {
            Error::NotFound(format!(
                "no bucket {name} has this id; `holdfast admin buckets history show {name} --json` lists the ids"
            ))
        })?;
    let record = history::record(tables, bucket.id)?;
    let mut page = ChangesPage {
        bucket_id: bucket.id.0,
        earliest_ms: lookup::earliest(&record, now),
        deleted_ms: record.deleted.as_ref().map(|deleted| deleted.time.0),
        is_versioned: bucket.record.versioning != Versioning::Off,
        ..ChangesPage::default()
    };
    let Some(earliest) = page.earliest_ms else {
        return Ok(page);
    };
    // A removal can be dated later only before a rewind of cluster time, and no restore accepts such a time.
    let next_second = queries::clock(tables)?.seconds() + 1;
    let before = request
        .before_ms
        .map_or(next_second, |millis| next_second.min(millis / 1000));
    let found = history::removal_groups(tables, bucket.id, earliest / 1000..before, LIMITS)?;
    page.next = found.next.map(|second| second * 1000);
    page.removals = found.groups.into_iter().map(describe).collect();
    if request.before_ms.is_none() {
        page.restores = restore_log::list(tables, bucket.id, earliest)?;
    }
    Ok(page)
}

fn describe(group: history::RemovalGroup) -> RemovalGroup {
    RemovalGroup {
        at_ms: group.seconds.start * 1000,
        until_ms: group.seconds.end * 1000,
        deleted: group.deleted,
        overwritten: group.overwritten,
        has_more: group.has_more,
        first_key: group.first_key,
    }
}
