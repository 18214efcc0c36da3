//! Writes the change feed, in the commit of each change.

use raft_types::feed::{
    AdvanceTarget, ChangeFeed, FeedChange, FeedEvent, FeedEventKey, FeedEventKind, FeedKey, FeedRecord,
    FormerRules, FormerRulesKey, MAX_BYTES, RETENTION, TargetCursor,
};
use raft_types::keys::{CurrentKey, RowKey};
use raft_types::records::{DocumentKind, EventKind, VersionName, Versioning};
use raft_types::{BucketId, Feature, MillisUtc, Outcome, Rejection};

use super::changes::{Change, ChangeKind};
use super::context::Context;
use super::numbered::required;
use super::stop::Stop;
use crate::fault::Fault;
use crate::feed::weight;
use crate::port::ReadTables;
use crate::queries::{self, Lookup};
use crate::{public_ids, replication, rows};

/// Rows that one command deletes. They weigh more than the largest notification document.
const DELETED_AT_ONCE: usize = 900;
/// Twice the targets that a cluster can have.
const MAX_CURSORS: usize = 128;

/// Appends the changes of one command, if the bucket has a feed.
pub(super) fn append<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    changes: &[Change],
    cause: Option<EventKind>,
) -> Result<(), Stop> {
    let Some(mut feed) = context.get(&FeedKey { bucket })? else {
        return Ok(());
    };
    let settings = queries::bucket(&*context.tx, bucket)?;
    let is_versioned = settings.is_some_and(|settings| settings.versioning != Versioning::Off);
    feed.clock = feed.clock.max(clock(context, bucket)?);
    for change in changes {
        let Some(kind) = event_kind(context, change, cause)? else {
            continue;
        };
        let etag = change.etag.filter(|_| change.kind != ChangeKind::Removed);
        let id = public_ids::of(&*context.tx, bucket, change.version)?;
        let event = FeedEvent {
            kind,
            time: context.now,
            position: context.point()?.position,
            key: change.key.clone(),
            version: is_versioned.then(|| VersionName::of(id, change.is_null)),
            size: if etag.is_some() { change.size } else { 0 },
            etag,
            is_current: is_current(context, change)?,
            clock: feed.clock,
            is_from_site: context.is_from_site,
        };
        context.put(
            &FeedEventKey {
                bucket,
                number: feed.next,
            },
            &event,
        );
        feed.next += 1;
        feed.bytes += weight(&event);
        evict(context, bucket, &mut feed)?;
    }
    context.put(&FeedKey { bucket }, &feed);
    Ok(())
}

/// The least clock of a new event. `None` below level 8.
fn clock<T: ReadTables>(context: &Context<'_, '_, T>, bucket: BucketId) -> Result<Option<MillisUtc>, Fault> {
    let tables = &*context.tx;
    if !queries::has_feature(tables, Feature::EventDelivery)? {
        return Ok(None);
    }
    let floor = match replication::site(tables, bucket)? {
        Some(site) => Some(site.earliest_origin),
        // An earlier feed of the bucket may have had events before the rewind.
        None => queries::clock_rewind(tables)?.map(|rewind| rewind.highest),
    };
    Ok(floor.max(Some(context.now)))
}

fn event_kind<T: ReadTables>(
    context: &Context<'_, '_, T>,
    change: &Change,
    cause: Option<EventKind>,
) -> Result<Option<FeedEventKind>, Fault> {
    Ok(Some(match change.kind {
        ChangeKind::Replaced => return Ok(None),
        // Consumers take a key's last event for its state, which a late replica does not change.
        ChangeKind::Returned if context.is_replicated => return Ok(None),
        ChangeKind::Created | ChangeKind::Returned => match (change.etag, cause) {
            (None, Some(EventKind::Expire)) => FeedEventKind::LifecycleMarker,
            (None, _) => FeedEventKind::Marker,
            (_, Some(EventKind::Copy)) => FeedEventKind::Copy,
            (_, Some(EventKind::Complete)) => FeedEventKind::Complete,
            _ if context.copies_bytes => FeedEventKind::CopyOfBytes,
            _ => FeedEventKind::Put,
        },
        ChangeKind::Removed if cause == Some(EventKind::Expire) => FeedEventKind::LifecycleDelete,
        ChangeKind::Removed => FeedEventKind::Delete,
        ChangeKind::Promoted => FeedEventKind::Promoted,
        ChangeKind::Tags => {
            let version = VersionName::of(change.version, change.is_null);
            match queries::lookup(&*context.tx, change.bucket, &change.key, Some(&version))? {
                Lookup::Object(object) if object.tags().is_empty() => FeedEventKind::NoTags,
                _ => FeedEventKind::Tags,
            }
        }
        ChangeKind::Acl => FeedEventKind::Acl,
        ChangeKind::Retention => FeedEventKind::Retention,
        ChangeKind::LegalHold => FeedEventKind::LegalHold,
    }))
}

/// Whether a change is part of the command's net effect on the key's current object.
fn is_current<T: ReadTables>(context: &Context<'_, '_, T>, change: &Change) -> Result<bool, Fault> {
    let key = CurrentKey {
        bucket: change.bucket,
        key: change.key.clone(),
    };
    let version = Some(change.version);
    let after = context.get(&key)?.map(|object| object.version);
    let before = || -> Result<_, Fault> {
        let value = context.tx.get_before_command(&key.to_bytes())?;
        let object = value.map(rows::decode::<CurrentKey>).transpose()?;
        Ok(object.map(|object| object.version))
    };
    Ok(match change.kind {
        ChangeKind::Removed => after.is_none() && before()? == version,
        _ if change.etag.is_none() => after.is_none() && before()?.is_some(),
        ChangeKind::Promoted => after == version && before()? != version,
        _ => after == version,
    })
}

/// Must precede each change of the notification document.
pub(super) fn replace_rules<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    has_rules: bool,
) -> Result<(), Stop> {
    let mut feed = get_or_start(context, bucket)?;
    let start = feed.rules_start;
    if has_rules
        && start.max(feed.first) < feed.next
        && let Some(old) = queries::document(&*context.tx, bucket, DocumentKind::Notification)?
    {
        let former = FormerRules {
            start,
            text: old.text,
        };
        context.put(
            &FormerRulesKey {
                bucket,
                end: feed.next,
            },
            &former,
        );
        feed.bytes += weight(&former);
        evict(context, bucket, &mut feed)?;
    }
    feed.has_rules = has_rules;
    feed.rules_start = feed.next;
    context.put(&FeedKey { bucket }, &feed);
    Ok(())
}

/// Ends the lease and the readers' cursors of a deleted bucket. Trimming then deletes its rows.
pub(super) fn close<T: ReadTables>(context: &mut Context<'_, '_, T>, bucket: BucketId) -> Result<(), Stop> {
    if let Some(mut feed) = context.get(&FeedKey { bucket })? {
        feed.id = context.point()?.position;
        feed.leased_until = MillisUtc(0);
        context.put(&FeedKey { bucket }, &feed);
    }
    Ok(())
}

pub(super) fn change<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: ChangeFeed,
) -> Result<Outcome, Stop> {
    context.require(Feature::Targets)?;
    let bucket = command.bucket;
    let now = context.now;
    let expiry = queries::pruning_time(&*context.tx, context.now)?;
    let mut feed = get_or_start(context, bucket)?;
    match command.change {
        FeedChange::Lease => {
            required(queries::bucket(&*context.tx, bucket)?, Rejection::NoSuchBucket)?;
            feed.leased_until = now.plus_millis(2 * RETENTION);
        }
        FeedChange::Advance(moved) => advance(&mut feed, moved, now)?,
        FeedChange::Trim(delivered) => delete_while(context, bucket, &mut feed, |feed, event| {
            (!feed.has_rules || feed.first < delivered) && !feed.retains(event, expiry)
        })?,
        FeedChange::Evict(max_bytes) => {
            context.require(Feature::EventBacklog)?;
            delete_while(context, bucket, &mut feed, |feed, _| feed.bytes > max_bytes)?;
        }
    }
    if feed.is_unused(expiry) && feed.first == feed.next {
        context.delete(&FeedKey { bucket });
    } else {
        context.put(&FeedKey { bucket }, &feed);
    }
    Ok(Outcome::Done)
}

fn advance(feed: &mut FeedRecord, moved: AdvanceTarget, now: MillisUtc) -> Result<(), Stop> {
    let mut cursor: TargetCursor = feed.cursor(&moved.target).cloned().unwrap_or_default();
    if moved.feed != feed.id || moved.next <= cursor.next || moved.next > feed.next {
        return Err(Rejection::Changed.into());
    }
    cursor.target = moved.target;
    cursor.next = moved.next;
    if moved.dropped > 0 {
        cursor.dropped = cursor.dropped.saturating_add(moved.dropped);
        cursor.dropped_at = Some(now);
    }
    // The most recently moved cursor comes first, so those of removed targets are evicted.
    feed.cursors.retain(|other| other.target != cursor.target);
    feed.cursors.insert(0, cursor);
    feed.cursors.truncate(MAX_CURSORS);
    Ok(())
}

fn get_or_start<T: ReadTables>(context: &Context<'_, '_, T>, bucket: BucketId) -> Result<FeedRecord, Fault> {
    let empty = FeedRecord {
        id: context.point()?.position,
        first: 0,
        next: 0,
        bytes: 0,
        leased_until: MillisUtc(0),
        has_rules: false,
        rules_start: 0,
        cursors: Vec::new(),
        clock: None,
        last_deleted: None,
    };
    Ok(context.get(&FeedKey { bucket })?.unwrap_or(empty))
}

/// Makes a full feed fit, below level 11. Readers and targets notice that their cursors are before its first event.
fn evict<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    feed: &mut FeedRecord,
) -> Result<(), Fault> {
    if feed.bytes <= MAX_BYTES || queries::has_feature(&*context.tx, Feature::EventBacklog)? {
        return Ok(());
    }
    delete_while(context, bucket, feed, |feed, _| feed.bytes > MAX_BYTES)
}

/// Deletes the oldest events, and the former rules that end with them.
fn delete_while<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    feed: &mut FeedRecord,
    is_due: impl Fn(&FeedRecord, &FeedEvent) -> bool,
) -> Result<(), Fault> {
    let mut deleted = 0;
    while deleted < DELETED_AT_ONCE {
        let key = FeedEventKey {
            bucket,
            number: feed.first,
        };
        let Some(event) = context.get(&key)?.filter(|event| is_due(feed, event)) else {
            break;
        };
        context.delete(&key);
        deleted += 1;
        feed.first += 1;
        feed.last_deleted = event.clock.map(|_| event.point());
        feed.bytes = feed.bytes.saturating_sub(weight(&event));
        let key = FormerRulesKey {
            bucket,
            end: feed.first,
        };
        if feed.first <= feed.rules_start
            && let Some(former) = context.get(&key)?
        {
            context.delete(&key);
            deleted += 1;
            feed.bytes = feed.bytes.saturating_sub(weight(&former));
        }
    }
    Ok(())
}
