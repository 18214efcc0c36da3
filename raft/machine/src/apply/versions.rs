//! The versions of one key: which version a write replaces and which one a delete promotes.
//!
//! `current` holds the newest entry of a key if it has content. `versions` holds all other entries, newest first. So
//! if a key has no current row, its newest entry in `versions`, if any, is a delete marker. `null_versions` points to
//! the null version when it is stored in `versions`.

use raft_types::history::RemovedVersionKey;
use raft_types::keys::{CurrentKey, NullVersionKey, VersionKey};
use raft_types::records::{
    BucketRecord, DefaultRetention, DeleteMarker, IncidentKind, NullVersionRecord, ObjectRecord,
    VersionEntry, VersionName, Versioning,
};
use raft_types::{BucketId, Gone, MillisUtc, ObjectKey, PrincipalName, Record, Rejection, VersionId, limits};

use super::changes::ChangeKind;
use super::class;
use super::context::Context;
use super::counters::signed;
use super::history::removed;
use super::stop::Stop;
use crate::port::ReadTables;
use crate::rows;

/// An object key of a bucket, with the bucket's settings for new versions.
#[derive(Clone, Copy)]
pub(super) struct Place<'a> {
    pub(super) bucket: BucketId,
    pub(super) key: &'a ObjectKey,
    pub(super) versioning: Versioning,
    pub(super) default_retention: Option<DefaultRetention>,
    /// Whether removed entries enter the bucket's history, if it has one.
    pub(super) keeps_history: bool,
}

impl<'a> Place<'a> {
    pub(super) fn new(bucket: BucketId, record: &BucketRecord, key: &'a ObjectKey) -> Self {
        Self {
            bucket,
            key,
            versioning: record.versioning,
            default_retention: record.lock.and_then(|lock| lock.default),
            keeps_history: true,
        }
    }

    pub(super) fn without_history(self) -> Self {
        Self {
            keeps_history: false,
            ..self
        }
    }

    fn current(&self) -> CurrentKey {
        CurrentKey {
            bucket: self.bucket,
            key: self.key.clone(),
        }
    }

    fn version(&self, version: VersionId) -> VersionKey {
        VersionKey {
            bucket: self.bucket,
            key: self.key.clone(),
            version,
        }
    }

    fn null_version(&self) -> NullVersionKey {
        NullVersionKey {
            bucket: self.bucket,
            key: self.key.clone(),
        }
    }

    /// Whether a version written now is the null version.
    pub(super) fn writes_null(&self) -> bool {
        self.versioning != Versioning::Enabled
    }
}

/// The current version of a key.
pub(super) fn current<T: ReadTables>(
    context: &Context<'_, '_, T>,
    place: &Place<'_>,
) -> Result<Option<ObjectRecord>, Stop> {
    Ok(context.get(&place.current())?)
}

/// Makes a record the current version, in the place of `existing`. The record's content is already counted,
/// as `STANDARD`.
pub(super) fn put_current<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    place: &Place<'_>,
    existing: Option<ObjectRecord>,
    record: &ObjectRecord,
) -> Result<(), Stop> {
    if record.encoded_len() > limits::OBJECT_RECORD {
        return Err(Rejection::RecordTooLarge.into());
    }
    displace(context, place, existing)?;
    context.put(&place.current(), record);
    context.changes.object(ChangeKind::Created, place, record);
    class::enter(context, place.bucket, record.placement)?;
    context.references.label(record);
    let delta = context.deltas.bucket(place.bucket);
    delta.changes_entries = true;
    delta.objects += 1;
    delta.bytes = delta.bytes.saturating_add(signed(record.size));
    Ok(())
}

/// Adds an entry whose id is below that of the key's newest one. Its content is counted as for [`put_current`].
pub(super) fn put_beneath<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    place: &Place<'_>,
    entry: VersionEntry,
) -> Result<(), Stop> {
    if let VersionEntry::Object(record) = &entry {
        if record.encoded_len() > limits::OBJECT_RECORD {
            return Err(Rejection::RecordTooLarge.into());
        }
        class::enter(context, place.bucket, record.placement)?;
        context.references.label(record);
        let delta = context.deltas.bucket(place.bucket);
        delta.bytes = delta.bytes.saturating_add(signed(record.size));
    }
    context.changes.entry(ChangeKind::Returned, place, &entry);
    insert(context, place, entry);
    Ok(())
}

/// Overwrites the record of an existing version. Its size must stay the same.
pub(super) fn update<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    place: &Place<'_>,
    record: ObjectRecord,
) -> Result<(), Stop> {
    if record.encoded_len() > limits::OBJECT_RECORD {
        return Err(Rejection::RecordTooLarge.into());
    }
    if current(context, place)?.is_some_and(|current| current.version == record.version) {
        context.put(&place.current(), &record);
    } else {
        context.put(
            &place.version(record.version),
            &VersionEntry::Object(Box::new(record)),
        );
    }
    Ok(())
}

/// Puts a deleted entry back at the position that its version id gives it.
pub(super) fn put_back<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    place: &Place<'_>,
    entry: VersionEntry,
) -> Result<(), Stop> {
    if find(context, place, &VersionName::of(entry.version(), entry.is_null()))?.is_some() {
        return Err(Rejection::Changed.into());
    }
    removed::forget(
        context,
        &RemovedVersionKey::new(place.bucket, place.key, entry.version()),
    )?;
    // The entries pass through `versions`, also in a bucket that keeps none.
    let place = &Place {
        versioning: Versioning::Enabled,
        ..*place
    };
    let existing = current(context, place)?;
    context.delete(&place.current());
    displace(context, place, existing)?;
    context.changes.entry(ChangeKind::Returned, place, &entry);
    insert(context, place, entry);
    promote(context, place)
}

/// Deletes a key as its bucket's versioning demands.
pub(super) fn delete_current<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    place: &Place<'_>,
    existing: Option<ObjectRecord>,
    owner: Option<&PrincipalName>,
) -> Result<Gone, Stop> {
    let now = context.now;
    delete_current_at(context, place, existing, owner, now)
}

/// Like [`delete_current`], with this time in the delete marker.
pub(super) fn delete_current_at<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    place: &Place<'_>,
    existing: Option<ObjectRecord>,
    owner: Option<&PrincipalName>,
    modified: MillisUtc,
) -> Result<Gone, Stop> {
    if existing.is_some() {
        context.delete(&place.current());
    }
    displace(context, place, existing)?;
    if place.versioning == Versioning::Off {
        return Ok(Gone {
            removed: None,
            removed_marker: false,
            marker: None,
        });
    }
    let version = context.next_version()?;
    let is_null = place.writes_null();
    let marker = DeleteMarker {
        version,
        is_null,
        modified,
        owner: owner.cloned(),
    };
    let entry = VersionEntry::DeleteMarker(marker);
    context.changes.entry(ChangeKind::Created, place, &entry);
    insert(context, place, entry);
    Ok(Gone {
        removed: None,
        removed_marker: false,
        marker: Some(VersionName::of(version, is_null)),
    })
}

/// Takes the current version, and the null version where the next entry replaces it, out of the way.
fn displace<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    place: &Place<'_>,
    existing: Option<ObjectRecord>,
) -> Result<(), Stop> {
    if existing.is_some() {
        context.deltas.bucket(place.bucket).objects -= 1;
    }
    let replaces_null = place.writes_null();
    match existing {
        Some(existing) if existing.is_null && replaces_null => {
            drop_entry(context, place, VersionEntry::Object(Box::new(existing)))?;
            // A key has one null version, and this was it.
            return Ok(());
        }
        Some(existing) => insert(context, place, VersionEntry::Object(Box::new(existing))),
        None => {}
    }
    // In a bucket that never kept versions there is no noncurrent one to look for.
    if place.versioning == Versioning::Suspended
        && let Some(pointer) = context.get(&place.null_version())?
    {
        let entry = noncurrent(context, place, pointer.version)?;
        remove_noncurrent(context, place, entry)?;
    }
    Ok(())
}

fn noncurrent<T: ReadTables>(
    context: &Context<'_, '_, T>,
    place: &Place<'_>,
    version: VersionId,
) -> Result<VersionEntry, Stop> {
    context.get(&place.version(version))?.ok_or_else(|| {
        let detail = format!("bucket {}, key {}: no version {version}", place.bucket, place.key);
        Stop::broken(IncidentKind::DanglingReference, detail)
    })
}

/// Writes a noncurrent version or delete marker.
fn insert<T: ReadTables>(context: &mut Context<'_, '_, T>, place: &Place<'_>, entry: VersionEntry) {
    let version = entry.version();
    if entry.is_null() {
        context.put(&place.null_version(), &NullVersionRecord { version });
    }
    context.put(&place.version(version), &entry);
    let delta = context.deltas.bucket(place.bucket);
    delta.changes_entries = true;
    delta.versions += 1;
}

/// Deletes a noncurrent version or delete marker, without what it holds.
fn take_out<T: ReadTables>(context: &mut Context<'_, '_, T>, place: &Place<'_>, entry: &VersionEntry) {
    context.delete(&place.version(entry.version()));
    if entry.is_null() {
        context.delete(&place.null_version());
    }
    context.deltas.bucket(place.bucket).versions -= 1;
}

fn remove_noncurrent<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    place: &Place<'_>,
    entry: VersionEntry,
) -> Result<(), Stop> {
    take_out(context, place, &entry);
    drop_entry(context, place, entry)
}

/// Every entry that leaves a bucket passes through here.
fn drop_entry<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    place: &Place<'_>,
    entry: VersionEntry,
) -> Result<(), Stop> {
    let delta = context.deltas.bucket(place.bucket);
    delta.changes_entries = true;
    if let VersionEntry::Object(object) = &entry {
        delta.bytes = delta.bytes.saturating_sub(signed(object.size));
        super::transfer::let_go(context, place.bucket, object)?;
    }
    context.changes.entry(ChangeKind::Removed, place, &entry);
    removed::keep_or_drop(context, place, entry)
}

/// A version that is to be removed for good.
pub(super) enum Found {
    /// It is the current one.
    Current(Box<ObjectRecord>),
    /// It stands in `versions`.
    Noncurrent(VersionEntry),
}

/// Looks for a version by its name.
pub(super) fn find<T: ReadTables>(
    context: &Context<'_, '_, T>,
    place: &Place<'_>,
    name: &VersionName,
) -> Result<Option<Found>, Stop> {
    if let Some(current) = current(context, place)?
        && VersionName::of(current.version, current.is_null) == *name
    {
        return Ok(Some(Found::Current(Box::new(current))));
    }
    let version = match name {
        VersionName::Id(version) => *version,
        VersionName::Null => match context.get(&place.null_version())? {
            Some(pointer) => pointer.version,
            None => return Ok(None),
        },
    };
    let entry = context.get(&place.version(version))?;
    // A null version goes by its name, not by its id.
    let entry = entry.filter(|entry| VersionName::of(entry.version(), entry.is_null()) == *name);
    Ok(entry.map(Found::Noncurrent))
}

/// Looks for a version by its id, even if clients see it as `null`.
pub(super) fn find_by_id<T: ReadTables>(
    context: &Context<'_, '_, T>,
    place: &Place<'_>,
    version: VersionId,
) -> Result<Option<Found>, Stop> {
    match current(context, place)? {
        Some(current) if current.version == version => Ok(Some(Found::Current(Box::new(current)))),
        _ => Ok(context.get(&place.version(version))?.map(Found::Noncurrent)),
    }
}

/// Removes a version for good, and promotes the newest remaining entry unless that is a delete marker.
pub(super) fn remove<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    place: &Place<'_>,
    found: Found,
    bypasses_governance: bool,
) -> Result<Gone, Stop> {
    if let Found::Current(object) | Found::Noncurrent(VersionEntry::Object(object)) = &found {
        super::lock::check_removal(context, object, bypasses_governance)?;
    }
    let (name, removed_marker) = match found {
        Found::Current(object) => {
            context.delete(&place.current());
            context.deltas.bucket(place.bucket).objects -= 1;
            let name = VersionName::of(object.version, object.is_null);
            drop_entry(context, place, VersionEntry::Object(object))?;
            (name, false)
        }
        Found::Noncurrent(entry) => {
            let name = VersionName::of(entry.version(), entry.is_null());
            let is_marker = matches!(entry, VersionEntry::DeleteMarker(_));
            remove_noncurrent(context, place, entry)?;
            (name, is_marker)
        }
    };
    promote(context, place)?;
    Ok(Gone {
        removed: Some(name),
        removed_marker,
        marker: None,
    })
}

/// Where a key has no current version, its newest entry becomes that, unless it is a delete marker.
fn promote<T: ReadTables>(context: &mut Context<'_, '_, T>, place: &Place<'_>) -> Result<(), Stop> {
    if place.versioning == Versioning::Off || context.get(&place.current())?.is_some() {
        return Ok(());
    }
    let range = VersionKey::of_object(place.bucket, place.key);
    let newest = rows::scan::<_, VersionKey>(&*context.tx, &range)?.peek()?;
    context.scanned(1)?;
    let Some((_, entry)) = newest else {
        return Ok(());
    };
    if let VersionEntry::Object(object) = &entry {
        take_out(context, place, &entry);
        context.put(&place.current(), object);
        context.changes.object(ChangeKind::Promoted, place, object);
        context.deltas.bucket(place.bucket).objects += 1;
    }
    Ok(())
}
