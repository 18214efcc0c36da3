//! Applies the other cluster's writes to a standby. Only a null version replaces another.

use raft_types::commands::{AbortUpload, Acl, ObjectChange, TagSet};
use raft_types::records::{
    DeathCause, DeleteMarker, EventKind, ObjectRecord, RetentionMode, VersionEntry, VersionName, Versioning,
};
use raft_types::replication::{
    MAX_AHEAD, MAX_CLOCK_ERROR, Origin, ReceivedKey, ReceivedRecord, Replica, ReplicaAttributes,
    ReplicaWrite, ReplicatedContent, Revisions, SiteRecord, TrackedKey, TrackedRecord,
};
use raft_types::{BucketId, Committed, ETag, Feature, MillisUtc, Outcome, Rejection, VersionId};

use super::covered::{self, change_attribute};
use crate::apply::context::Context;
use crate::apply::numbered::required;
use crate::apply::stop::Stop;
use crate::apply::versions::{self, Place};
use crate::apply::{attempts, bucket, commit, complete, events, named_key, upload};
use crate::port::ReadTables;
use crate::{queries, replication};

/// A replicated version that the bucket does not have yet.
#[derive(Clone, Copy)]
pub(crate) struct Arrival {
    replica: Replica,
    /// Its id, if it goes beneath a newer entry.
    late: Option<VersionId>,
}

/// Returns [`Outcome::Committed`], also for a delete marker and for a version that was already there.
pub(super) fn write<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    site: &mut SiteRecord,
    write: ReplicaWrite,
) -> Result<Outcome, Stop> {
    let ReplicaWrite { replica, content } = write;
    let origin = replica.origin;
    let (target, key) = match &content {
        ReplicatedContent::Object(commit) => (commit.bucket, commit.key.clone()),
        ReplicatedContent::Upload(complete) => (complete.target.bucket, complete.target.key.clone()),
        ReplicatedContent::Marker(key) => (bucket, key.clone()),
    };
    if target != bucket {
        return Err(Stop::malformed("the write is for another bucket"));
    }
    check_clock(context, origin, replica.revisions)?;
    if let Some(known) = replication::entry_by_origin(&*context.tx, bucket, &key, origin)? {
        let arrival = Some(Arrival { replica, late: None });
        return match (content, replica.replaces_lost) {
            (ReplicatedContent::Object(command), true) => commit::commit_as(context, *command, arrival),
            (ReplicatedContent::Upload(command), true) => complete::complete(context, *command, arrival),
            (content, _) => discard(context, content).map(|()| committed(&known)),
        };
    }
    if context.get(&ReceivedKey { bucket, origin })?.is_some() {
        // The origin belongs to a version of another key.
        return Err(Rejection::Changed.into());
    }
    let settings = bucket::open(context, bucket)?;
    let place = Place::new(bucket, &settings, &key);
    let needs_versioning = !replica.is_null || matches!(content, ReplicatedContent::Marker(_));
    if needs_versioning && place.versioning == Versioning::Off {
        return Err(Rejection::ReplicationNeedsVersioning.into());
    }
    if replica.is_null
        && let Some(null) = replication::named_entry(&*context.tx, bucket, &key, Some(&VersionName::Null))?
    {
        if replication::tracked(&*context.tx, bucket, null.version(), null.modified())?.rank()
            > replica.rank()
        {
            // The sender's version enters its own history when this one arrives there.
            return discard(context, content).map(|()| committed(&null));
        }
        covered::remove_entry(context, &place, &null, false)?;
    }
    let mut late = None;
    if let Some(newer) = replication::successor(&*context.tx, bucket, &key, replica.rank())? {
        site.late_versions += 1;
        late = Some(required(newer.beneath(site.late_versions), Rejection::TooLarge)?);
    }
    site.earliest_origin = site.earliest_origin.max(origin.time.plus_millis(1));
    let arrival = Arrival { replica, late };
    match content {
        ReplicatedContent::Object(command) => commit::commit_as(context, *command, Some(arrival)),
        ReplicatedContent::Upload(command) => complete::complete(context, *command, Some(arrival)),
        ReplicatedContent::Marker(_) => put_marker(context, &as_written(place, replica), arrival),
    }
}

/// The bucket's versioning may have changed since a client wrote the version.
fn as_written(mut place: Place<'_>, replica: Replica) -> Place<'_> {
    place.versioning = if replica.is_null {
        Versioning::Suspended
    } else {
        Versioning::Enabled
    };
    place
}

fn check_clock<T: ReadTables>(
    context: &Context<'_, '_, T>,
    origin: Origin,
    revisions: Revisions,
) -> Result<(), Stop> {
    let limit = if queries::has_feature(&*context.tx, Feature::ClockRewind)? {
        MAX_CLOCK_ERROR
    } else {
        MAX_AHEAD
    };
    let times = [
        origin.time.0,
        revisions.tags,
        revisions.retention,
        revisions.legal_hold,
    ];
    if times.iter().any(|time| *time > context.now.plus_millis(limit).0) {
        return Err(Rejection::AheadOfClock.into());
    }
    Ok(())
}

/// Frees the bytes of a duplicate.
fn discard<T: ReadTables>(context: &mut Context<'_, '_, T>, content: ReplicatedContent) -> Result<(), Stop> {
    match content {
        ReplicatedContent::Object(command) => {
            let session = context.session;
            attempts::discard_all(
                context,
                session,
                &command.written.attempts(),
                DeathCause::Rejected,
            )?;
        }
        ReplicatedContent::Upload(command) => {
            let target = command.target;
            if context.get(&upload::key_of(&target))?.is_some() {
                upload::abort(context, &AbortUpload { target })?;
            }
        }
        ReplicatedContent::Marker(_) => {}
    }
    Ok(())
}

/// Stores a new version: a client's as the current one, and a replicated one at its place, with its date and ETag.
pub(crate) fn put_object<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    place: &Place<'_>,
    existing: Option<ObjectRecord>,
    record: &mut ObjectRecord,
    arrival: Option<Arrival>,
) -> Result<(), Stop> {
    let Some(Arrival { replica, late }) = arrival else {
        return versions::put_current(context, place, existing, record);
    };
    if replica.replaces_lost
        && let Some(lost) =
            replication::entry_by_origin(&*context.tx, place.bucket, place.key, replica.origin)?
    {
        return covered::replace_content(context, place, lost, record);
    }
    let place = &as_written(*place, replica);
    record.is_null = replica.is_null;
    record.version = late.unwrap_or(record.version);
    record.modified = replica.modified.min(context.now);
    record.etag = replica.etag.unwrap_or(record.etag);
    note_received(context, place.bucket, record.version, replica);
    match late {
        Some(_) => versions::put_beneath(context, place, VersionEntry::Object(Box::new(record.clone()))),
        None => versions::put_current(context, place, existing, record),
    }
}

fn put_marker<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    place: &Place<'_>,
    arrival: Arrival,
) -> Result<Outcome, Stop> {
    let modified = arrival.replica.modified.min(context.now);
    let marker = |version| {
        VersionEntry::DeleteMarker(DeleteMarker {
            version,
            is_null: arrival.replica.is_null,
            modified,
            owner: None,
        })
    };
    let version = if let Some(version) = arrival.late {
        versions::put_beneath(context, place, marker(version))?;
        version
    } else {
        let existing = versions::current(context, place)?;
        let gone = versions::delete_current_at(context, place, existing, None, modified)?;
        let newest = replication::named_entry(&*context.tx, place.bucket, place.key, None)?;
        let version = required(newest, Rejection::Changed)?.version();
        let settings = bucket::open(context, place.bucket)?;
        events::append(
            context,
            EventKind::Delete,
            &settings,
            vec![events::of_delete(place.key, &gone)],
        )?;
        version
    };
    note_received(context, place.bucket, version, arrival.replica);
    Ok(committed(&marker(version)))
}

fn note_received<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    version: VersionId,
    replica: Replica,
) {
    let Replica {
        origin, revisions, ..
    } = replica;
    let tracked = TrackedRecord {
        origin,
        revisions,
        received: Some(context.now),
        remote: None,
        expired: replica.expired,
    };
    context.put(&TrackedKey { bucket, version }, &tracked);
    context.put(&ReceivedKey { bucket, origin }, &ReceivedRecord { version });
}

fn committed(entry: &VersionEntry) -> Outcome {
    Outcome::Committed(match entry {
        VersionEntry::Object(object) => commit::committed(object, Versioning::Enabled),
        VersionEntry::DeleteMarker(marker) => Committed {
            version: marker.version,
            is_null: marker.is_null,
            versioning: Versioning::Enabled,
            etag: ETag::of_whole([0; 16]),
            size: 0,
            checksums: Vec::new(),
            modified: marker.modified,
        },
    })
}

/// Whether a retention applies even without a newer revision. The sender cannot give up a compliance retention, so
/// the sites agree only if it wins. Of two retentions with the same revision, the longer one wins.
///
/// `now` may be ahead, so with `accepts_ended` a retention that seems to have ended counts if it shortens nothing.
fn retention_prevails(
    new: &ReplicaAttributes,
    entry: &VersionEntry,
    held: Revisions,
    now: MillisUtc,
    accepts_ended: bool,
) -> bool {
    let VersionEntry::Object(object) = entry else {
        return false;
    };
    let stored = object.attributes().and_then(|attributes| attributes.retention);
    let counts =
        |until: MillisUtc| until > now || (accepts_ended && stored.is_none_or(|old| old.until <= until));
    let Some(retention) = new.retention.filter(|retention| counts(retention.until)) else {
        return false;
    };
    match retention.mode {
        RetentionMode::Compliance => Some(retention) != stored,
        RetentionMode::Governance => {
            new.revisions.retention == held.retention && stored.is_none_or(|old| old.until < retention.until)
        }
    }
}

/// Applies each attribute whose revision is newer than the stored one, and a retention that prevails.
pub(super) fn attributes<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    new: ReplicaAttributes,
) -> Result<Outcome, Stop> {
    check_clock(context, new.origin, new.revisions)?;
    let entry = replication::addressed_entry(&*context.tx, bucket, &new)?;
    let entry = required(entry, Rejection::NoSuchRow)?;
    let version = entry.version();
    let mut tracked = replication::tracked(&*context.tx, bucket, version, entry.modified())?;
    let index = ReceivedKey {
        bucket,
        origin: new.origin,
    };
    // A copy from before replication, or a rebuilt replica, is dated when it arrived here.
    if tracked.received.is_none() && new.origin < tracked.origin && context.get(&index)?.is_none() {
        tracked.origin = new.origin;
        tracked.received = Some(context.now);
        context.put(&index, &ReceivedRecord { version });
    }
    let accepts_ended = queries::has_feature(&*context.tx, Feature::ClockRewind)?
        && queries::bucket(&*context.tx, bucket)?.is_some_and(|record| record.lock.is_some());
    let prevails = retention_prevails(&new, &entry, tracked.revisions, context.now, accepts_ended);
    let held = &mut tracked.revisions;
    if let Some(site) = new.site.filter(|_| new.revisions.tags >= held.tags)
        && let VersionEntry::Object(object) = &entry
        && object.attributes().cloned().unwrap_or_default().grants != site.grants
    {
        let acl = ObjectChange::Acl(Acl { grants: site.grants });
        change_attribute(context, bucket, &new.key, version, acl)?;
    }
    let retention = new
        .retention
        .map_or(ObjectChange::NoRetention, ObjectChange::Retention);
    for (held, revision, change) in [
        (
            &mut held.tags,
            new.revisions.tags,
            ObjectChange::Tags(TagSet { tags: new.tags }),
        ),
        (&mut held.retention, new.revisions.retention, retention),
        (
            &mut held.legal_hold,
            new.revisions.legal_hold,
            ObjectChange::LegalHold(new.legal_hold),
        ),
    ] {
        if revision <= *held && !(prevails && matches!(change, ObjectChange::Retention(_))) {
            continue;
        }
        *held = revision.max(*held);
        // A lock under a destroyed key would be rejected, and hold up the object's later versions forever.
        if matches!(change, ObjectChange::Retention(_) | ObjectChange::LegalHold(true))
            && let VersionEntry::Object(object) = &entry
            && named_key::is_destroyed(context, &object.content)?
        {
            continue;
        }
        match change_attribute(context, bucket, &new.key, version, change) {
            // A stronger compliance retention stays, and must not hold up the other attributes.
            Ok(_) | Err(Stop::Reject(Rejection::Locked)) => {}
            Err(stop) => return Err(stop),
        }
    }
    context.put(&TrackedKey { bucket, version }, &tracked);
    Ok(committed(&entry))
}
