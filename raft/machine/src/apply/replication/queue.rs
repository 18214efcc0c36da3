//! Gives local versions their origins, and queues them until the sender reports that they have arrived.

use raft_types::current::{Feature, Rejection};
use raft_types::keys::VersionKey;
use raft_types::replication::{
    MAX_MARKS, Mark, PendingKey, PendingRecord, Progress, ReceivedKey, SiteKey, SiteRecord, TrackedKey,
    TrackedRecord,
};
use raft_types::{BucketId, ObjectKey, VersionId};

use super::check_text;
use crate::apply::changes::{Change, ChangeKind};
use crate::apply::context::Context;
use crate::apply::stop::Stop;
use crate::port::ReadTables;
use crate::{queries, replication, rows};

/// Records a command's changes to one bucket, or rejects the command if it writes to a standby.
pub(in crate::apply) fn record<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    changes: &[Change],
) -> Result<(), Stop> {
    if context.is_replicated {
        return Ok(());
    }
    let Some(mut site) = context.get(&SiteKey { bucket })? else {
        return Ok(());
    };
    for change in changes {
        let version = change.version;
        let tracked = match change.kind {
            ChangeKind::Promoted => None,
            ChangeKind::Removed | ChangeKind::Replaced => {
                forget(context, bucket, &mut site, version)?;
                None
            }
            // A recovered version is not new, and the other side may have it. A comparison finds out.
            _ if context.adopts() => {
                site.round += 1;
                None
            }
            _ if site.is_standby() => return Err(Rejection::Standby.into()),
            ChangeKind::Created if site.has_rule || site.role.is_some() => {
                let time = context.now.max(site.earliest_origin);
                let mut tracked = replication::written_here(&*context.tx, version, time)?;
                if queries::clock_rewind(&*context.tx)?.is_some() {
                    // Raising `earliest_origin` instead would make a receiver below level 8 refuse every key.
                    outrank_previous(&*context.tx, bucket, &change.key, &mut tracked)?;
                }
                Some(tracked)
            }
            ChangeKind::Tags | ChangeKind::Retention | ChangeKind::LegalHold => revise(context, change)?,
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

/// The record of a version, with a new revision for the changed attribute.
fn revise<T: ReadTables>(
    context: &Context<'_, '_, T>,
    change: &Change,
) -> Result<Option<TrackedRecord>, Stop> {
    let Some(mut tracked) = track(context, change.bucket, &change.key, change.version)? else {
        return Ok(None);
    };
    let revision = match change.kind {
        ChangeKind::Tags => &mut tracked.revisions.tags,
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
    let own = VersionKey {
        bucket,
        key: key.clone(),
        version: tracked.origin.version,
    };
    if let Some((_, older)) = rows::page(tables, &VersionKey::of_object(bucket, key), Some(&own), 1)?.pop() {
        let older = replication::tracked(tables, bucket, older.version(), older.modified())?.origin;
        tracked.origin.time = tracked.origin.time.max(older.time);
        if tracked.origin < older {
            tracked.origin.time = older.time.plus_millis(1);
        }
    }
    Ok(())
}

fn forget<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    site: &mut SiteRecord,
    version: VersionId,
) -> Result<(), Stop> {
    if let Some(tracked) = context.get(&TrackedKey { bucket, version })? {
        context.delete(&TrackedKey { bucket, version });
        if tracked.remote.is_some() && queries::has_feature(&*context.tx, Feature::ClockRewind)? {
            // The other site keeps this version, and must not put later writes beneath it if its origin is ahead.
            site.earliest_origin = site.earliest_origin.max(tracked.origin.time);
        }
        if tracked.received.is_some() {
            context.delete(&ReceivedKey {
                bucket,
                origin: tracked.origin,
            });
        }
        dequeue(context, site, &PendingKey { bucket, version })?;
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
        let Some(mut tracked) = track(context, bucket, &mark.key, version)? else {
            continue;
        };
        let is_done =
            matches!(mark.progress, Progress::Sent(_) | Progress::Skipped) && mark.seen == tracked.revisions;
        let mut failure = None;
        match mark.progress {
            Progress::Missing => tracked.remote = None,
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
        let row = PendingKey { bucket, version };
        if is_done {
            dequeue(context, site, &row)?;
        } else {
            enqueue(context, site, &row, &mark.key, failure)?;
        }
    }
    Ok(())
}
