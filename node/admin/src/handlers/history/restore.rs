//! Carries out a restore plan.

use std::time::Duration;

use api_admin::AdminCaller;
use api_admin::proto::{HistoryTime, RestoreObjectsRequest, RestorePlan, RestoreProgress};
use node_common::audit;
use node_storage::objects::Gateway;
use node_storage::objects::history::{RestorePage, RestoreScope, RestoreStage, Step};
use raft::View;
use raft_machine::{history, queries};
use raft_types::history::{HistoryChange, HistoryRecord};
use raft_types::{BucketId, BucketName, Feature, MillisUtc, ObjectKey, Outcome};

use super::plan::{check_name_is_free, scope, until_position};
use super::shared::{check_name, execute, gateway_failed, key_note, loggable, parse};
use super::{consequences, lookup, partial, preview, restore_log};
use crate::base::error::Error;
use crate::base::service::{AdminService, invalid, require};

const FIRST_KEYS: usize = 10;
/// Waits of up to a second, after which the cluster's time counts as stopped.
const CLOCK_ATTEMPTS: usize = 10;

pub(super) async fn bucket(
    service: &AdminService,
    admin: &AdminCaller,
    mut plan: RestorePlan,
) -> Result<RestorePlan, Error> {
    let name: BucketName = parse(&plan.bucket)?;
    let pinned = plan.clone();
    let found = service.query_with_access(move |tables| {
        let bucket = scope(tables, &pinned)?.bucket;
        let is_deleted = history::record(tables, bucket.id)?.deleted.is_some();
        let current = bucket.record.name.as_str();
        if is_deleted {
            check_name_is_free(tables, &pinned.bucket)?;
        } else if current != pinned.bucket {
            return Err(Error::Refused(format!(
                "the bucket is already back as {current}; start again without --as"
            )));
        }
        Ok((bucket, is_deleted))
    });
    let (bucket, is_deleted) = found.await?;
    plan.is_deleted = false;
    if !is_deleted {
        return Ok(plan);
    }
    check_name(service, &bucket.record, &name).await?;
    let change = HistoryChange::RestoreBucket(name);
    while matches!(
        execute(service, bucket.id, change.clone()).await?,
        Outcome::Released(_)
    ) {}
    audit!(WARN, "admin.history.restore_bucket", %admin, bucket = %plan.bucket, previous_name = %bucket.record.name, "admin undeleted a bucket");
    Ok(plan)
}

pub(super) async fn objects(
    service: &AdminService,
    admin: &AdminCaller,
    request: RestoreObjectsRequest,
) -> Result<RestoreProgress, Error> {
    let after = request.after.as_deref().map(parse::<ObjectKey>).transpose()?;
    let plan = request.plan.unwrap_or_default();
    let at_ms = plan.at_ms;
    let dry_run = request.dry_run;
    let growth = request.growth;
    let gateway = service.gateway.clone();
    let scanned = service.query_with_access(move |tables| {
        let scope = scope(tables, &plan)?;
        if after
            .as_ref()
            .is_some_and(|key| !key.as_str().starts_with(&scope.prefix))
        {
            return Err(invalid("`after` must be the `next` of the previous page"));
        }
        let mut page = gateway
            .scan_restore(tables, &scope, after.as_ref())
            .map_err(gateway_failed)?;
        page.warnings.extend(partial::check_cut(tables, &plan, &scope)?);
        let mut planned = progress(&plan, &page);
        check_undoable(tables, &scope, &planned)?;
        check_still_private(&gateway, tables, &plan, &scope)?;
        if dry_run {
            planned.growth = Some(preview::add_growth(growth, page.growth()));
            preview::check_writes(&gateway, tables, &scope.target, &planned)?;
        }
        // Boxed, to keep the future small.
        Ok((Box::new(plan), Box::new(scope), page, planned))
    });
    let (plan, scope, mut page, planned) = scanned.await?;
    if dry_run || planned.first_keys.is_empty() {
        return Ok(planned);
    }
    // Logged first, because a page that fails or is cancelled may have changed some keys.
    let prefix = loggable(service, &scope.prefix);
    audit!(WARN, "admin.history.restore", %admin, bucket = %scope.bucket.record.name, prefix, at_ms, restores = planned.restored, replaces = planned.replaced, removes = planned.removed, "admin is restoring objects");
    Box::pin(restore_log::record(
        service,
        &scope,
        &planned,
        RestoreStage::BeforeCommit,
    ))
    .await;
    let committed = service.gateway.commit_restore(&scope.bucket, &mut page).await;
    let done = committed.map(|()| progress(&plan, &page)).map_err(gateway_failed);
    let objects = done
        .as_ref()
        .map_or(0, |done| done.restored + done.replaced + done.removed);
    Box::pin(restore_log::record(
        service,
        &scope,
        &planned,
        RestoreStage::AfterCommit(objects),
    ))
    .await;
    done
}

fn check_still_private(
    gateway: &Gateway,
    tables: &View,
    plan: &RestorePlan,
    scope: &RestoreScope,
) -> Result<(), Error> {
    let name = scope.target.record.name.as_str();
    match consequences::public_through(gateway, tables, &scope.bucket, name)? {
        Some(cause) if plan.is_public == Some(false) => Err(Error::Refused(format!(
            "bucket {name} has become public through its {cause} since the preview; check that, and start again"
        ))),
        _ => Ok(()),
    }
}

fn check_undoable(tables: &View, scope: &RestoreScope, planned: &RestoreProgress) -> Result<(), Error> {
    if history::record(tables, scope.bucket.id)?.window_millis > 0 {
        return Ok(());
    }
    if planned.replaced + planned.removed == 0 {
        return Ok(());
    }
    let why = lookup::history_is_off(&scope.bucket.record.name);
    Err(Error::Refused(format!(
        "replacing or removing objects could not be undone, because {why}"
    )))
}

fn progress(plan: &RestorePlan, page: &RestorePage) -> RestoreProgress {
    let mut progress = RestoreProgress {
        next: page.next.as_ref().map(|key| key.as_str().to_owned()),
        noncurrent_left_out: page.noncurrent_left_out,
        ..RestoreProgress::default()
    };
    let mut expires_at_once = false;
    for (key, step) in &page.steps {
        let (count, action) = match step {
            Step::Restore(change) if change.replaces.is_some() => (&mut progress.replaced, Some("replace")),
            Step::Restore(_) => (&mut progress.restored, Some("restore")),
            Step::Remove(_) => (&mut progress.removed, Some("remove")),
            Step::Unchanged => (&mut progress.unchanged, None),
            Step::Overwritten => (&mut progress.overwritten, None),
            Step::ChangedLater => (&mut progress.changed_later, None),
            Step::Skipped(reason) => {
                progress.skipped.push(key_note(key, reason));
                continue;
            }
        };
        *count += 1;
        if progress.first_keys.len() < FIRST_KEYS {
            progress
                .first_keys
                .extend(action.map(|action| key_note(key, action)));
        }
        if let Step::Restore(change) = step {
            progress.bytes += change.size;
            progress.made_private += u64::from(change.drops_acl);
            progress.expiring += u64::from(change.expires);
            progress.public_by_acl += u64::from(change.is_public);
            progress.key_unusable += u64::from(change.is_key_unusable);
            expires_at_once |= change.expires_at_once;
        }
    }
    if progress.public_by_acl > 0 {
        progress.warnings.push(consequences::public_acl_warning(plan));
    }
    if expires_at_once {
        progress.warnings.push(consequences::expiry_warning(plan));
    }
    progress.warnings.extend(page.warnings.iter().cloned());
    progress
}

/// A whole second that is after every earlier change of the bucket and not after any later one. It goes by the time in
/// the log, from which this node's clock may differ.
pub(super) async fn next_second(service: &AdminService, plan: RestorePlan) -> Result<HistoryTime, Error> {
    service.query(|tables| require(tables, Feature::History)).await?;
    let bucket = BucketId(plan.bucket_id);
    let is_starting = plan.is_starting;
    if !plan.until_position.is_empty() {
        service.query(move |tables| until_position(tables, &plan)).await?;
    }
    let mut second = None;
    for _ in 0..CLOCK_ATTEMPTS {
        // Only a command advances that time. This one does at most what the `history` job is about to do.
        execute(service, bucket, HistoryChange::FollowDefault).await?;
        let read = move |tables: &View| Ok((queries::clock(tables)?, history::record(tables, bucket)?));
        let (now, record) = service.query(read).await?;
        // Not at the end of a restore, which must be later than its start even if it has changed nothing.
        if is_starting && let Some(time_ms) = unchanged_second(&record, now) {
            return Ok(HistoryTime { time_ms });
        }
        let time = HistoryTime {
            time_ms: *second.get_or_insert((now.seconds() + 1) * 1000),
        };
        if now.0 >= time.time_ms {
            return Ok(time);
        }
        tokio::time::sleep(Duration::from_millis(time.time_ms - now.0)).await;
    }
    Err(Error::Unavailable(
        "cluster time is not advancing; `holdfast admin status` shows which clocks are wrong".to_owned(),
    ))
}

/// The start of the second of `now`, if the history covers it and has no change in it. Such a second has no time mark
/// yet, so it resolves to the bucket's next change.
fn unchanged_second(record: &HistoryRecord, now: MillisUtc) -> Option<u64> {
    let start = now.seconds() * 1000;
    let is_covered = lookup::earliest(record, now).is_some_and(|earliest| earliest <= start);
    let is_unchanged = record.newest_mark < Some(MillisUtc(start));
    (is_covered && is_unchanged).then_some(start)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_covered_second_without_changes_needs_no_wait() {
        for (window_millis, complete_from, newest_mark, expected) in [
            (60_000, 1_000, None, Some(5_000)),
            (60_000, 5_000, Some(4_000), Some(5_000)),
            (60_000, 1_000, Some(5_000), None),
            // After a rewind of cluster time.
            (60_000, 1_000, Some(9_000), None),
            (60_000, 5_001, None, None),
            (0, 1_000, None, None),
        ] {
            let record = HistoryRecord {
                window_millis,
                complete_from: MillisUtc(complete_from),
                newest_mark: newest_mark.map(MillisUtc),
                ..HistoryRecord::default()
            };
            assert_eq!(
                unchanged_second(&record, MillisUtc(5_400)),
                expected,
                "{record:?}"
            );
        }
    }
}
