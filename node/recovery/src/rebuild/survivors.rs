//! Reports objects and parts known only from the backup, readable or not. Any of these objects may have been deleted
//! since, and any upload completed or aborted.

use node_storage::rows;
use raft::View;
use raft_machine::public_ids;
use raft_machine::queries::{self, VersionStart};
use raft_types::keys::TransferKey;
use raft_types::records::{Content, FindingKind, FindingRecord, ObjectRecord, VersionEntry, VersionName};
use raft_types::{BucketId, BucketName, ObjectKey, UploadId};

use super::backup::{Backup, have_replicas, is_readable};
use super::catalog::Catalog;
use super::draft::Draft;
use super::originals::ListedTransfers;
use super::scan::Scan;
use super::{RebuildError, Remains};

/// The surviving objects and parts of one bucket.
struct Survivors<'a> {
    backup: &'a Backup,
    remains: &'a Remains,
    catalog: &'a Catalog,
    transfers: &'a ListedTransfers,
    /// The state after all writes were adopted.
    view: &'a View,
    bucket: BucketId,
    name: BucketName,
}

/// Adds a report entry for each object and part of the backup that no adopted write has replaced.
pub(super) fn note_all(
    scan: &Scan<'_>,
    transfers: &ListedTransfers,
    draft: &mut Draft,
) -> Result<(), RebuildError> {
    let view = draft.view();
    for (bucket, record) in queries::buckets_after(&view, None, usize::MAX)? {
        if !scan.backup.has_bucket(bucket)? {
            continue;
        }
        let survivors = Survivors {
            backup: scan.backup,
            remains: scan.rebuild.remains,
            catalog: scan.catalog,
            transfers,
            view: &view,
            bucket,
            name: record.name,
        };
        survivors.note_objects(draft)?;
        survivors.note_uploads(draft)?;
    }
    Ok(())
}

impl Survivors<'_> {
    fn note_objects(&self, draft: &mut Draft) -> Result<(), RebuildError> {
        let mut previous = None;
        for row in rows::versions(self.view, self.bucket, VersionStart::Beginning) {
            let (key, entry) = row?;
            let is_latest = previous
                .replace(key.clone())
                .is_none_or(|previous| previous != key);
            // An adopted write has a version of the new incarnation, and is reported already.
            if let VersionEntry::Object(object) = entry
                && object.version.incarnation <= self.backup.incarnation
            {
                let kind = if self.has_data(&key, &object)? {
                    FindingKind::Restored
                } else {
                    FindingKind::Missing
                };
                let id = public_ids::of(self.view, self.bucket, object.version)?;
                let version = VersionName::of(id, object.is_null);
                let finding = FindingRecord {
                    size: Some(object.size),
                    written: Some(object.modified),
                    detail: if is_latest {
                        String::new()
                    } else {
                        format!("noncurrent version {version}")
                    },
                    ..self.finding(&key)
                };
                draft.note(kind, finding)?;
            }
        }
        Ok(())
    }

    fn has_data(&self, key: &ObjectKey, object: &ObjectRecord) -> Result<bool, RebuildError> {
        let is_read = |backend| self.remains.reads(backend);
        let Content::External(transfer) = object.content else {
            return Ok(is_readable(self.view, object, is_read)?);
        };
        let backend = queries::transfer(self.view, self.bucket, transfer)?.and_then(|row| row.spec.backend);
        let transfer = TransferKey {
            bucket: self.bucket,
            transfer,
        };
        Ok(backend.is_none_or(is_read) && !self.transfers.lacks(self.catalog, &transfer, key)?)
    }

    fn note_uploads(&self, draft: &mut Draft) -> Result<(), RebuildError> {
        for row in rows::uploads(self.view, self.bucket) {
            let (key, upload) = row?;
            self.note_parts(draft, &key, upload)?;
        }
        Ok(())
    }

    fn note_parts(&self, draft: &mut Draft, key: &ObjectKey, upload: UploadId) -> Result<(), RebuildError> {
        // Bounded by S3's limit of 10,000 parts.
        for (number, part) in queries::list_parts(self.view, upload, None, usize::MAX)? {
            let blobs = || part.pieces.iter().map(|piece| piece.blob);
            let first = blobs().next().ok_or(RebuildError::Lost("a part"))?;
            if !self.backup.has_blob(first)? {
                continue;
            }
            let kind = if have_replicas(self.view, blobs(), |backend| self.remains.reads(backend))? {
                FindingKind::Part
            } else {
                FindingKind::Missing
            };
            let finding = FindingRecord {
                upload: Some(upload),
                part: Some(number),
                size: Some(part.size),
                written: Some(part.modified),
                detail: "of the backup".to_owned(),
                ..self.finding(key)
            };
            draft.note(kind, finding)?;
        }
        Ok(())
    }

    fn finding(&self, key: &ObjectKey) -> FindingRecord {
        FindingRecord {
            bucket: Some(self.name.to_string()),
            key: Some(key.as_str().to_owned()),
            ..FindingRecord::default()
        }
    }
}
