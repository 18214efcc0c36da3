//! Puts whole rows of an earlier state back. The caller adds what a row refers to before the row itself.

use raft_types::commands::NewReplica;
use raft_types::keys::{
    BlobKey, BucketDocumentsKey, BucketKey, BucketNameKey, KeyVersionKey, ManifestKey, OriginKey, PartKey,
    Table, TransferKey,
};
use raft_types::records::{
    BlobContent, BlobRecord, BucketDocument, BucketDocumentsRecord, BucketNameRecord, BucketRecord, ClassSet,
    Content, KeyRecord, ManifestRecord, OriginRecord, PartRecord, Tally, TransferRecord, VersionEntry,
    VersionName,
};
use raft_types::{
    BlobId, BucketId, Feature, ObjectKey, Outcome, Rejection, Released, UploadId, VersionId, limits,
};

use super::context::Context;
use super::counters::signed;
use super::numbered::required;
use super::stop::Stop;
use super::versions::{self, Found, Place};
use super::{adopt, attempts, bucket, class, lock, naming, transfer, written};
use crate::history;
use crate::port::ReadTables;

/// A row to put back.
#[derive(Debug)]
pub enum Undelete {
    /// A bucket whose id and name are free. Repeat it while the outcome is an unfinished `Released`.
    Bucket(BucketId, BucketRecord, Vec<BucketDocument>),
    /// A version of a bucket key.
    Key(KeyVersionKey, KeyRecord),
    /// A transfer. Its external versions are counted as they are put back.
    Transfer(TransferKey, TransferRecord),
    /// The originals under a key.
    Origin(OriginKey, OriginRecord),
    /// Adds one reference and these replicas, and the row if it is gone.
    Blob(BlobId, BlobContent, Vec<NewReplica>),
    /// A listed part of a manifest.
    Part(PartKey, PartRecord),
    /// Adds one reference, and the row if it is gone.
    Manifest(UploadId, ManifestRecord),
    /// A version or delete marker whose name is free.
    Version(BucketId, ObjectKey, VersionEntry),
    /// Removes a delete marker.
    Unmark(BucketId, ObjectKey, VersionName),
    /// A version in the history whose name is free.
    Removed(BucketId, ObjectKey, VersionId),
    /// The position and public id of a version that is put back next.
    PublicId(BucketId, VersionId, VersionId),
}

pub(super) fn apply<T: ReadTables>(context: &mut Context<'_, '_, T>, row: Undelete) -> Result<Outcome, Stop> {
    match row {
        Undelete::Bucket(id, record, documents) => return put_bucket(context, id, record, documents),
        Undelete::Key(key, record) => {
            context.put(&key, &record);
            context.changed(Table::Keys);
        }
        Undelete::Transfer(key, mut record) => {
            let originals = std::mem::take(&mut record.originals);
            record.external = Tally::default();
            context.put(&key, &record);
            transfer::count(context, key.bucket, key.transfer, |row| row.originals = originals)?;
        }
        Undelete::PublicId(bucket, version, id) => naming::store(context, bucket, version, id),
        Undelete::Origin(key, record) => context.put(&key, &record),
        Undelete::Blob(id, content, replicas) => put_blob(context, id, content, &replicas)?,
        Undelete::Part(key, record) => {
            context.references.label_part(&record, ClassSet::STANDARD);
            context.put(&key, &record);
        }
        Undelete::Manifest(manifest, record) => put_manifest(context, manifest, record)?,
        Undelete::Version(id, key, entry) => {
            if let VersionEntry::Object(object) = &entry {
                context.deltas.bucket(id).bytes += signed(object.size);
                class::enter(context, id, object.placement)?;
                context.references.label(object);
                if let Content::External(transfer) = object.content {
                    transfer::count(context, id, transfer, |row| row.external.add(object.size))?;
                }
            }
            let place = Place::new(id, &bucket::open(context, id)?, &key);
            versions::put_back(context, &place, entry)?;
        }
        Undelete::Removed(id, key, version) => {
            let row = required(
                history::removed_version(&*context.tx, id, &key, version)?,
                Rejection::NoSuchRow,
            )?;
            if let VersionEntry::Object(object) = &row.entry {
                context.references.take(&object.content);
            }
            return apply(context, Undelete::Version(id, key, row.entry));
        }
        Undelete::Unmark(id, key, name) => {
            let place = Place::new(id, &bucket::open(context, id)?, &key);
            let Some(marker @ Found::Noncurrent(VersionEntry::DeleteMarker(_))) =
                versions::find(context, &place, &name)?
            else {
                return Err(Rejection::NoSuchRow.into());
            };
            versions::remove(context, &place, marker, false)?;
        }
    }
    Ok(Outcome::Done)
}

/// The new reference is `STANDARD` until its version is put back.
fn put_manifest<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    manifest: UploadId,
    earlier: ManifestRecord,
) -> Result<(), Stop> {
    let key = ManifestKey { manifest };
    let had_classes = !earlier.class_counts.is_empty() || earlier.relabel_after.is_some();
    let mut record = context.get(&key)?.unwrap_or(ManifestRecord {
        references: 0,
        class_counts: Vec::new(),
        ..earlier
    });
    record.references += 1;
    if had_classes || !record.class_counts.is_empty() {
        class::begin_relabel(context, manifest, &mut record);
    }
    context.put(&key, &record);
    Ok(())
}

fn put_bucket<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    mut record: BucketRecord,
    documents: Vec<BucketDocument>,
) -> Result<Outcome, Stop> {
    let name = BucketNameKey {
        name: record.name.clone(),
    };
    if context.get(&name)?.is_some() || context.get(&BucketKey { bucket })?.is_some() {
        return Err(Rejection::Changed.into());
    }
    if let Some(deleted) = history::record(&*context.tx, bucket)?.deleted {
        if transfer::reclaim(context, bucket, limits::ROWS_WRITTEN / 2)? {
            return Ok(Outcome::Released(Released {
                finished: false,
                after: 0,
            }));
        }
        // Its keys and removed versions are those of the newest state.
        record.key_version = deleted.record.key_version;
        record.deleted_key_version = deleted.record.deleted_key_version;
        record.versioning = deleted.record.versioning;
        record.lock = record.lock.or(deleted.record.lock);
        context.delete(&BucketDocumentsKey { bucket });
        super::history::mark_live(context, bucket)?;
    }
    super::history::follow_default(context, bucket)?;
    adopt::raise(context, |given| given.bucket = given.bucket.max(bucket))?;
    if record.lock.is_some() {
        lock::add_bucket(context)?;
    }
    if record.documents_revision != 0 {
        context.put(
            &BucketDocumentsKey { bucket },
            &BucketDocumentsRecord { documents },
        );
    }
    context.put(&name, &BucketNameRecord { bucket });
    context.put(&BucketKey { bucket }, &record);
    context.changed(Table::Buckets);
    Ok(Outcome::Done)
}

fn put_blob<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    blob: BlobId,
    content: BlobContent,
    replicas: &[NewReplica],
) -> Result<(), Stop> {
    if content.frame.compression.is_some() {
        context.require(Feature::Compression)?;
    }
    let key = BlobKey { blob };
    let mut record = context.get(&key)?.unwrap_or(BlobRecord {
        content: None,
        references: 0,
        replicas: Vec::new(),
        short: false,
        class_counts: Vec::new(),
    });
    for new in replicas {
        adopt::check_replica(context, new)?;
        if record.replica(&new.address()).is_some() {
            return Err(Rejection::ReplicaExists.into());
        }
        adopt::raise(context, |given| given.epoch = given.epoch.max(new.epoch))?;
        let replica = written::present(new);
        attempts::count_added(context, &replica, content.stored);
        record.replicas.push(replica);
    }
    if record.content.is_none() {
        if let Some(sealing) = &content.frame.sealing {
            *context.deltas.wrap(content.bucket, sealing.key_version) += 1;
        }
        record.content = Some(content);
    }
    record.references += 1;
    context.put(&key, &record);
    Ok(())
}
