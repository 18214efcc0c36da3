//! Bucket history: windows, snapshots, expiry and undelete.

mod expire;
pub(super) mod marks;
pub(super) mod removed;
mod restore;
pub(super) mod site_window;
mod snapshot;

use raft_types::history::{
    ChangeHistory, DeletedBucket, HistoryChange, HistoryKey, HistoryRecord, MAX_WINDOW, Schedule, Window,
};
use raft_types::keys::Table;
use raft_types::records::{BucketRecord, DocumentKind};
use raft_types::{BucketId, Feature, Outcome, Rejection};

use super::bucket;
use super::context::Context;
use super::numbered::required;
use super::stop::Stop;
use crate::history;
use crate::port::ReadTables;

pub(super) fn change<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: ChangeHistory,
) -> Result<Outcome, Stop> {
    context.require(Feature::History)?;
    let ChangeHistory { bucket, change } = command;
    let sets_default = bucket == HistoryKey::DEFAULT.bucket && matches!(change, HistoryChange::SetWindow(_));
    if !sets_default {
        required(
            history::live_or_deleted_bucket(&*context.tx, bucket)?,
            Rejection::NoSuchBucket,
        )?;
    }
    match change {
        HistoryChange::SetWindow(window) => site_window::choose(context, bucket, Some(window))?,
        HistoryChange::ResetWindow => site_window::choose(context, bucket, None)?,
        HistoryChange::EndSiteWindow => site_window::end(context, bucket)?,
        HistoryChange::FollowDefault => follow_default(context, bucket)?,
        HistoryChange::SetSchedule(schedule) => {
            bucket::open(context, bucket)?;
            let schedule = (schedule != Schedule::default()).then_some(schedule);
            configure(context, bucket, |record| record.schedule = schedule)?;
        }
        HistoryChange::CreateSnapshot(create) => snapshot::create(context, bucket, create)?,
        HistoryChange::DeleteSnapshot(delete) => snapshot::delete(context, bucket, delete)?,
        HistoryChange::Purge(list) => expire::purge(context, bucket, &list.targets)?,
        HistoryChange::Expire(command) => return expire::step(context, bucket, command, None),
        HistoryChange::Evict(command) => return expire::evict(context, bucket, command),
        HistoryChange::Restore(list) => return restore::objects(context, bucket, &list.targets),
        HistoryChange::DeleteCurrent(list) => return restore::delete_current(context, bucket, &list.targets),
        HistoryChange::RestoreBucket(name) => return restore::deleted_bucket(context, bucket, name),
    }
    Ok(Outcome::Done)
}

/// Changes a bucket's window, schedule, snapshots or deleted state, and with that the revision of `history`.
pub(super) fn configure<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    edit: impl FnOnce(&mut HistoryRecord),
) -> Result<(), Stop> {
    let mut record = history::record(&*context.tx, bucket)?;
    edit(&mut record);
    context.put(&HistoryKey { bucket }, &record);
    context.changed(Table::History);
    Ok(())
}

/// Keeps a deleted bucket restorable, and records the kinds of documents that its deletion dropped.
pub(super) fn mark_deleted<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    record: BucketRecord,
    dropped: &[DocumentKind],
) -> Result<(), Stop> {
    super::dropped::record(context, bucket, dropped)?;
    let deleted = Box::new(DeletedBucket {
        record,
        time: context.now,
    });
    configure(context, bucket, |history| history.deleted = Some(deleted))
}

/// Reverses [`mark_deleted`], but keeps the record of dropped documents.
pub(super) fn mark_live<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
) -> Result<(), Stop> {
    // A deletion below level 8 left no record, and only the deleted state shows that documents may be lost.
    super::dropped::record(context, bucket, &[])?;
    configure(context, bucket, |history| history.deleted = None)
}

/// Applies the default window to a bucket without its own. Writes nothing in a cluster that never had a default.
pub(super) fn follow_default<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
) -> Result<(), Stop> {
    let record = history::record(&*context.tx, bucket)?;
    if record.has_own_window || record.window() == history::default_window(&*context.tx)? {
        return Ok(());
    }
    set_window(context, bucket, None)
}

pub(super) fn set_window<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    own: Option<Window>,
) -> Result<(), Stop> {
    let window = own.unwrap_or(history::default_window(&*context.tx)?);
    if window.millis > MAX_WINDOW {
        return Err(Stop::malformed("a history window is at most 366 days"));
    }
    let begins = window.millis > 0 && history::record(&*context.tx, bucket)?.window_millis == 0;
    if begins {
        removed::limit_backdating(context, bucket)?;
    }
    // Earlier commands of this millisecond were not recorded.
    let start = context.now.plus_millis(1);
    configure(context, bucket, |record| {
        if begins {
            record.complete_from = start;
            record.shortened = None;
        }
        record.window_millis = window.millis;
        record.is_protected = window.is_protected;
        record.has_own_window = own.is_some();
    })
}

fn check_count(targets: usize) -> Result<(), Stop> {
    if (1..=raft_types::history::MAX_TARGETS).contains(&targets) {
        Ok(())
    } else {
        Err(Stop::malformed("a history command has 1 to 64 targets"))
    }
}
