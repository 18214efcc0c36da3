//! Buckets.

use raft_types::commands::{CreateBucket, DeleteBucket, SetBucketOwner, SetVersioning};
use raft_types::history::HistoryKey;
use raft_types::keys::{
    BucketCountersKey, BucketDocumentsKey, BucketKey, BucketNameKey, CountersKey, CurrentKey, KeyRange,
    KeyVersionKey, Table, UploadKey, VersionKey,
};
use raft_types::pair::catalog::MirroredKey;
use raft_types::records::{BucketNameRecord, BucketRecord, ReleaseSubject, Versioning};
use raft_types::{BucketId, Feature, Outcome, Rejection, rules};

use super::context::Context;
use super::numbered::required;
use super::references::release;
use super::stop::Stop;
use crate::fault::Fault;
use crate::port::{Cursor, ReadTables};
use crate::{queries, rows};

/// Key versions that are destroyed in the command that deletes their bucket; more are left to a release.
const KEYS_AT_ONCE: usize = 256;

/// The bucket of a command. A bucket is named by its id, so that a command never lands in a later bucket of
/// the same name.
pub(super) fn open<T: ReadTables>(
    context: &Context<'_, '_, T>,
    bucket: BucketId,
) -> Result<BucketRecord, Stop> {
    required(context.get(&BucketKey { bucket })?, Rejection::NoSuchBucket)
}

/// Creates a bucket.
pub(super) fn create<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: CreateBucket,
) -> Result<Outcome, Stop> {
    if let Some((_, existing)) = queries::bucket_by_name(&*context.tx, &command.name)? {
        return Err(Rejection::BucketExists(existing.owner).into());
    }
    let mut counters = context.counters()?;
    let bucket = counters.bucket.next().ok_or(Fault::Exhausted("bucket"))?;
    counters.bucket = bucket;
    context.put(&CountersKey, &counters);
    context.put(
        &BucketNameKey {
            name: command.name.clone(),
        },
        &BucketNameRecord { bucket },
    );
    let record = BucketRecord {
        name: command.name,
        owner: command.owner,
        created: context.now,
        versioning: Versioning::Off,
        key_version: None,
        deleted_key_version: None,
        transfers: 0,
        documents_revision: 0,
        lock: None,
    };
    context.put(&BucketKey { bucket }, &record);
    context.changed(Table::Buckets);
    super::history::follow_default(context, bucket)?;
    Ok(Outcome::BucketCreated(bucket))
}

/// Deletes a bucket that has no version and no snapshot. One with a history stays restorable until that has expired.
pub(super) fn delete<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: &DeleteBucket,
) -> Result<Outcome, Stop> {
    let bucket = command.bucket;
    let record = open(context, bucket)?;
    let objects = CurrentKey::with_prefix(bucket, b"");
    let versions = VersionKey::with_prefix(bucket, b"");
    let history = crate::history::record(&*context.tx, bucket)?;
    if !is_empty(context, &objects)? || !is_empty(context, &versions)? || history.newest_snapshot.is_some() {
        return Err(Rejection::BucketNotEmpty.into());
    }
    super::transfer::delete_all(context, bucket, &record)?;
    let dropped = super::document::delete_where(context, bucket, rules::dropped_with_bucket)?;
    super::feed::close(context, bucket)?;
    super::replication::delete_bucket(context, bucket)?;
    if record.lock.is_some() {
        super::lock::remove_bucket(context)?;
    }
    context.delete(&BucketKey { bucket });
    context.delete(&BucketNameKey {
        name: record.name.clone(),
    });
    let keeps_documents = history.window_millis > 0 && record.documents_revision != 0;
    if history.versions > 0 || history.newest_mark.is_some() || keeps_documents {
        super::history::mark_deleted(context, bucket, record, &dropped)?;
        context.changed(Table::Buckets);
    } else {
        destroy(context, bucket, &record)?;
    }
    Ok(Outcome::Done)
}

/// Destroys the keys of a deleted bucket and releases its open uploads.
pub(super) fn destroy<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    record: &BucketRecord,
) -> Result<(), Stop> {
    let keys = rows::page::<KeyVersionKey>(
        &*context.tx,
        &KeyRange::under(Table::Keys, &bucket),
        None,
        KEYS_AT_ONCE + 1,
    )?;
    context.scanned(keys.len())?;
    if keys.len() > KEYS_AT_ONCE
        || record.transfers > 0
        || !is_empty(context, &UploadKey::with_prefix(bucket, b""))?
    {
        release(context, ReleaseSubject::Bucket(bucket));
    }
    if !keys.is_empty() {
        context.changed(Table::Keys);
    }
    for (key, _) in keys.iter().take(KEYS_AT_ONCE) {
        context.delete(key);
    }
    if record.documents_revision != 0 {
        context.delete(&BucketDocumentsKey { bucket });
    }
    super::document::delete_where(context, bucket, |_| true)?;
    super::dropped::delete(context, bucket)?;
    if context.get(&HistoryKey { bucket })?.is_some() {
        context.delete(&HistoryKey { bucket });
        context.changed(Table::History);
        // The keyring lists deleted buckets that can be restored. Its index notices writes of this row.
        context.delete(&BucketKey { bucket });
    }
    context.delete(&BucketCountersKey { bucket });
    context.changed(Table::Buckets);
    Ok(())
}

fn is_empty<T: ReadTables>(context: &Context<'_, '_, T>, range: &KeyRange) -> Result<bool, Stop> {
    Ok(context.tx.cursor(&range.lower, &range.upper)?.entry().is_none())
}

/// Switches versioning on or suspends it.
pub(super) fn set_versioning<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: &SetVersioning,
) -> Result<Outcome, Stop> {
    if command.versioning == Versioning::Off {
        return Err(Stop::malformed("versioning is never switched off"));
    }
    let mut record = open(context, command.bucket)?;
    if record.versioning != command.versioning {
        if record.lock.is_some() {
            return Err(Rejection::LockNeedsVersioning.into());
        }
        super::replication::check_suspension(context, command.bucket)?;
        record.versioning = command.versioning;
        context.put(
            &BucketKey {
                bucket: command.bucket,
            },
            &record,
        );
        context.changed(Table::Buckets);
    }
    Ok(Outcome::Done)
}

pub(super) fn set_owner<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: SetBucketOwner,
) -> Result<Outcome, Stop> {
    context.require(Feature::Tenants)?;
    let SetBucketOwner { bucket, owner, .. } = command;
    let old = open(context, bucket)?;
    if old.owner != owner {
        super::document::delete_rules(context, bucket)?;
        // The previous owner could read new versions at the other site, so they wait for the catalog.
        let key = MirroredKey::of_bucket(&old.name);
        if let Some(mut row) = context.get(&key)?.filter(|row| row.bucket == Some(bucket)) {
            row.documents_revision = u64::MAX;
            row.revision += 1;
            context.put(&key, &row);
        }
    }
    let record = BucketRecord { owner, ..old };
    context.put(&BucketKey { bucket }, &record);
    context.changed(Table::Buckets);
    Ok(Outcome::Done)
}
