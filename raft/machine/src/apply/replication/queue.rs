//! Gives local versions their origins, and queues them until the sender reports that they have arrived.

use raft_types::records::EventKind;
use raft_types::replication::{
    MAX_MARKS, Mark, Origin, PendingKey, PendingRecord, Progress, Rank, ReceivedKey, Role, SiteKey,
    SiteRecord, TrackedKey, TrackedRecord,
};
use raft_types::{BucketId, Feature, MillisUtc, ObjectKey, Rejection, VersionId, limits};

use super::{check_text, covered};
use crate::apply::changes::{Change, ChangeKind};
use crate::apply::context::Context;
use crate::apply::stop::Stop;
use crate::port::ReadTables;
use crate::{queries, replication};

/// Records a command's changes to one bucket, or rejects the command if it writes to a standby.
pub(crate) fn record<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    changes: &[Change],
    cause: Option<EventKind>,
) -> Result<(), Stop> {
    let Some(mut site) = replication::site(&*context.tx, bucket)? else {
        return Ok(());
    };
    let mut replaced = None;
    for change in changes {
        let version = change.version;
        let tracked = match change.kind {
            ChangeKind::Promoted => None,
            ChangeKind::Removed | ChangeKind::Replaced => {
                if site.is_covered() {
                    let old = replication::tracked(&*context.tx, bucket, version, change.modified)?;
                    if change.kind == ChangeKind::Replaced && change.is_null {
                        replaced = Some(old);
                    } else {
                        covered::enqueue_removal(context, change, &old)?;
                    }
                } else if sends_removal(context, &site, change, cause)? {
                    enqueue_removal(context, &mut site, change)?;
                }
                forget(context, bucket, &mut site, version)?;
                None
            }
            _ if context.is_replicated => None,
            // A recovered version is not new, and the other side may have it. A comparison finds out.
            _ if context.adopts() => {
                site.round += 1;
                None
            }
            _ if site.is_standby() => return Err(Rejection::Standby.into()),
            ChangeKind::Created if site.has_rule || site.role.is_some() => {
                let time = context.now.max(site.earliest_origin);
                let mut tracked = replication::written_here(&*context.tx, version, time)?;
                if cause == Some(EventKind::Expire)
                    && queries::has_feature(&*context.tx, Feature::ReplicatedDeletes)?
                {
                    // The marker must not hide what a client has written to the other site meanwhile.
                    tracked.expired = expired_by(&*context.tx, change, replaced.as_ref())?;
                    // A receiver below level 8 orders by origin alone.
                    tracked.origin.time = MillisUtc(0);
                    outrank_previous(&*context.tx, bucket, &change.key, &mut tracked)?;
                } else if queries::clock_rewind(&*context.tx)?.is_some() {
                    // Raising `earliest_origin` instead would make a receiver below level 8 refuse every key.
                    outrank_previous(&*context.tx, bucket, &change.key, &mut tracked)?;
                }
                // The standby keeps the later of two null versions. The new origin has yet to get its flag.
                if let Some(old) = replaced.take()
                    && old.origin > tracked.origin.hashed()
                {
                    tracked.origin.time = old.origin.time.plus_millis(1);
                }
                Some(tracked)
            }
            ChangeKind::Tags | ChangeKind::Retention | ChangeKind::LegalHold => revise(context, change)?,
            ChangeKind::Acl if site.is_covered() => revise(context, change)?,
            _ => None,
        };
        if let Some(tracked) = tracked {
            context.put(&TrackedKey { bucket, version }, &tracked);
            if site.has_rule {
                enqueue(
                    context,
                    &mut site,
                    &PendingKey { bucket, version },
                    &change.key,
                    None,
                )?;
            }
        }
    }
    context.put(&SiteKey { bucket }, &site);
    Ok(())
}

/// A bucket pair sends only clients' removals of delete markers. Such a command has an id to spare for each.
fn sends_removal<T: ReadTables>(
    context: &Context<'_, '_, T>,
    site: &SiteRecord,
    change: &Change,
    cause: Option<EventKind>,
) -> Result<bool, Stop> {
    let is_sending = site.has_rule && site.role == Some(Role::Primary);
    let is_by_client = matches!(cause, Some(EventKind::Delete | EventKind::DeleteBatch)) && !context.adopts();
    Ok(is_sending
        && is_by_client
        && change.etag.is_none()
        && queries::has_feature(&*context.tx, Feature::ReplicatedDeletes)?)
}

/// Its new id puts the removal after all earlier writes.
fn enqueue_removal<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    site: &mut SiteRecord,
    change: &Change,
) -> Result<(), Stop> {
    let Change { bucket, version, .. } = *change;
    let Some(mut tracked) = context.get(&TrackedKey { bucket, version })? else {
        return Ok(());
    };
    tracked.received = None;
    tracked.remote = None;
    let version = context.next_version()?;
    // A key without entries has nothing to uncover.
    if replication::entry_before(&*context.tx, bucket, &change.key, version)?.is_none() {
        return Ok(());
    }
    context.put(&TrackedKey { bucket, version }, &tracked);
    enqueue(context, site, &PendingKey { bucket, version }, &change.key, None)
}

/// Drops the queue of an empty bucket, if one command can.
pub(super) fn drop_removals<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    mut site: SiteRecord,
) -> Result<(), Stop> {
    let limit = limits::ROWS_WRITTEN / 4;
    if site.pending > limit as u64 {
        return Err(Rejection::BucketNotEmpty.into());
    }
    for (version, _) in replication::pending(&*context.tx, bucket, None, limit)? {
        forget(context, bucket, &mut site, version)?;
    }
    Ok(())
}

/// The record of a version, with a new revision for the changed attribute.
fn revise<T: ReadTables>(
    context: &Context<'_, '_, T>,
    change: &Change,
) -> Result<Option<TrackedRecord>, Stop> {
    let Some(mut tracked) = track(context, change.bucket, &change.key, change.version)? else {
        return Ok(None);
    };
    let revision = match change.kind {
        ChangeKind::Tags | ChangeKind::Acl => &mut tracked.revisions.tags,
        ChangeKind::Retention => &mut tracked.revisions.retention,
        _ => &mut tracked.revisions.legal_hold,
    };
    *revision = context.now.0.max(revision.saturating_add(1));
    Ok(Some(tracked))
}

/// The stored record of a version, or the first one for a version that predates replication. `None` if it is gone.
fn track<T: ReadTables>(
    context: &Context<'_, '_, T>,
    bucket: BucketId,
    key: &ObjectKey,
    version: VersionId,
) -> Result<Option<TrackedRecord>, Stop> {
    let tables = &*context.tx;
    let Some(entry) = replication::entry(tables, bucket, key, version)? else {
        return Ok(None);
    };
    if let Some(tracked) = context.get(&TrackedKey { bucket, version })? {
        return Ok(Some(tracked));
    }
    let mut tracked = replication::written_here(tables, version, entry.modified())?;
    // The dates of imported and rebuilt versions can be out of order.
    outrank_previous(tables, bucket, key, &mut tracked)?;
    Ok(Some(tracked))
}

/// Moves the origin of a local version after that of the key's previous version.
fn outrank_previous(
    tables: &impl ReadTables,
    bucket: BucketId,
    key: &ObjectKey,
    tracked: &mut TrackedRecord,
) -> Result<(), Stop> {
    if let Some(older) = replication::entry_before(tables, bucket, key, tracked.origin.version)? {
        let older = replication::tracked(tables, bucket, older.version(), older.modified())?.origin;
        tracked.origin.time = tracked.origin.time.max(older.time);
        if tracked.origin < older {
            tracked.origin.time = older.time.plus_millis(1);
        }
    }
    Ok(())
}

/// The origin of the version that a new lifecycle marker hides or replaces.
fn expired_by(
    tables: &impl ReadTables,
    marker: &Change,
    replaced: Option<&TrackedRecord>,
) -> Result<Option<Origin>, Stop> {
    let mut newest = replaced.map(TrackedRecord::rank);
    if let Some(older) = replication::entry_before(tables, marker.bucket, &marker.key, marker.version)? {
        let older = replication::tracked(tables, marker.bucket, older.version(), older.modified())?;
        newest = newest.max(Some(older.rank()));
    }
    Ok(newest.map(Rank::write))
}

fn forget<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    site: &mut SiteRecord,
    version: VersionId,
) -> Result<(), Stop> {
    if let Some(tracked) = context.get(&TrackedKey { bucket, version })? {
        context.delete(&TrackedKey { bucket, version });
        // A site pair sends the origin with the removal.
        let is_known_there = tracked.remote.is_some() || site.is_covered();
        if is_known_there && queries::has_feature(&*context.tx, Feature::ClockRewind)? {
            // The other site keeps this version, and must not put later writes beneath it if its origin is ahead.
            site.earliest_origin = site.earliest_origin.max(tracked.origin.time);
        }
        if tracked.received.is_some() {
            context.delete(&ReceivedKey {
                bucket,
                origin: tracked.origin,
            });
        }
        if dequeue(context, site, &PendingKey { bucket, version })?.is_some() {
            note_gap(context, site)?;
        }
    }
    Ok(())
}

/// Moves [`SiteRecord::gap_end`] past this log entry, which may also write the successor of a dropped version.
pub(super) fn note_gap<T: ReadTables>(
    context: &Context<'_, '_, T>,
    site: &mut SiteRecord,
) -> Result<(), Stop> {
    if site.is_covered() && queries::has_feature(&*context.tx, Feature::OrderedRemovals)? {
        site.gap_end = Some(VersionId {
            index: context.index + 1,
            position: 0,
            ..context.point()?.position
        });
    }
    Ok(())
}

/// Keeps a version, but takes it off the queue.
pub(super) fn withhold<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    version: VersionId,
) -> Result<(), Stop> {
    if let Some(mut site) = context.get(&SiteKey { bucket })? {
        dequeue(context, &mut site, &PendingKey { bucket, version })?;
        context.put(&SiteKey { bucket }, &site);
    }
    Ok(())
}

/// A version that is already pending keeps its age.
fn enqueue<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    site: &mut SiteRecord,
    row: &PendingKey,
    key: &ObjectKey,
    failure: Option<String>,
) -> Result<(), Stop> {
    let since = dequeue(context, site, row)?.map_or(context.now, |old| old.since);
    site.pending += 1;
    site.failed += u64::from(failure.is_some());
    context.put(
        row,
        &PendingRecord {
            key: key.clone(),
            since,
            failure,
        },
    );
    Ok(())
}

fn dequeue<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    site: &mut SiteRecord,
    row: &PendingKey,
) -> Result<Option<PendingRecord>, Stop> {
    let old = context.get(row)?;
    if let Some(old) = &old {
        site.pending = site.pending.saturating_sub(1);
        site.failed = site.failed.saturating_sub(u64::from(old.failure.is_some()));
        context.delete(row);
    }
    Ok(old)
}

pub(super) fn mark_all<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    site: &mut SiteRecord,
    marks: Vec<Mark>,
) -> Result<(), Stop> {
    if marks.len() > MAX_MARKS {
        return Err(Stop::malformed("too many marks"));
    }
    for mark in marks {
        let version = mark.version;
        let row = PendingKey { bucket, version };
        let Some(mut tracked) = track(context, bucket, &mark.key, version)? else {
            // A row without an entry is a removal.
            if context.get(&row)?.is_some_and(|pending| pending.key == mark.key) {
                if let Progress::Failed(reason) = mark.progress {
                    check_text(&reason)?;
                    enqueue(context, site, &row, &mark.key, Some(reason))?;
                } else {
                    forget(context, bucket, site, version)?;
                }
            }
            continue;
        };
        let is_done =
            matches!(mark.progress, Progress::Sent(_) | Progress::Skipped) && mark.seen == tracked.revisions;
        let mut failure = None;
        match mark.progress {
            Progress::Missing => {
                tracked.remote = None;
                note_gap(context, site)?;
            }
            Progress::Outdated(remote) | Progress::Sent(remote) => {
                check_text(&remote)?;
                tracked.remote = Some(remote);
            }
            Progress::Skipped => {}
            Progress::Failed(reason) => {
                check_text(&reason)?;
                failure = Some(reason);
            }
        }
        context.put(&TrackedKey { bucket, version }, &tracked);
        if is_done {
            dequeue(context, site, &row)?;
        } else {
            enqueue(context, site, &row, &mark.key, failure)?;
        }
    }
    Ok(())
}
