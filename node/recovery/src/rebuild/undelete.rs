//! `rebuild --until`: brings the buckets and versions of an earlier state back into the newest one.
//!
//! Rows are copied whole, so a version keeps its id and every attribute. Nothing of the newest state is dropped except
//! delete markers. So a version `null` that was overwritten stays overwritten.

use node_storage::rows;
use raft::View;
use raft_machine::apply::{RecoveryStep, Revocation, Undelete};
use raft_machine::queries::{self, Lookup, VersionStart};
use raft_machine::{Fault, listed, public_ids, replication};
use raft_types::commands::{NewReplica, NewShard};
use raft_types::document::KINDS;
use raft_types::keys::{PartKey, TransferKey};
use raft_types::records::{
    BlobContent, BucketRecord, Content, FindingKind, FindingRecord, ObjectRecord, VersionEntry, VersionName,
};
use raft_types::rules::dropped_with_bucket;
use raft_types::{AttemptAddress, BlobId, BucketId, ObjectKey, TransferId};

use super::backup::{Backup, have_replicas, is_readable, later_replicas, later_shards, listed_replica};
use super::buckets::name_aside;
use super::catalog::Catalog;
use super::draft::Draft;
use super::named_keys::has_destroyed_key;
use super::scan::Scan;
use super::{RebuildError, history, keys_of, shards};

fn put_back(draft: &mut Draft, row: Undelete) -> Result<(), RebuildError> {
    draft.apply(
        RecoveryStep::Undelete(Box::new(row)),
        "a row of the earlier state",
    )
}

/// Brings back buckets and keys, which the scan needs.
pub(super) fn prepare(draft: &mut Draft, catalog: &Catalog, earlier: &View) -> Result<(), RebuildError> {
    // Otherwise these would later reclaim what is brought back.
    draft.reclaim_all()?;
    let view = draft.view();
    for (backend, _) in queries::backends(&view)? {
        for row in rows::garbage(&view, backend) {
            let (key, record) = row?;
            let address = AttemptAddress {
                backend,
                incarnation: record.incarnation,
                epoch: key.epoch,
                attempt: key.attempt,
            };
            catalog.add_garbage(&key, &address)?;
        }
    }
    check_keys(earlier, &view)?;
    for (id, record) in queries::buckets_after(earlier, None, usize::MAX)? {
        match queries::bucket(&view, id)? {
            None => bring_back_bucket(draft, earlier, id, record)?,
            Some(now) if now.name == record.name || now.name == name_aside(id)? => {}
            // It was deleted, and restored under another name.
            Some(now) if now.created == record.created => {}
            Some(_) => return Err(RebuildError::LeftHistory(record.name.to_string())),
        }
        for (key, row) in raft_machine::named_keys::key_rows(earlier, Some(id))? {
            if queries::key_version(&view, id, key.version)?.is_none() {
                put_back(draft, Undelete::Key(key, row))?;
            }
        }
    }
    Ok(())
}

/// After a restore, bucket ids and key versions can have been given out again.
fn check_keys(earlier: &View, now: &View) -> Result<(), RebuildError> {
    let keys = keys_of(now)?.keys;
    let ids: std::collections::BTreeMap<_, _> = keys
        .iter()
        .map(|entry| ((entry.bucket, entry.key.version), entry.key.id))
        .collect();
    for old in keys_of(earlier)?.keys {
        if ids
            .get(&(old.bucket, old.key.version))
            .is_some_and(|id| *id != old.key.id)
            && let Some(bucket) = queries::bucket(earlier, BucketId(old.bucket.0))?
        {
            return Err(RebuildError::LeftHistory(bucket.name.to_string()));
        }
    }
    Ok(())
}

/// Records the documents that do not return. A destroyed bucket has no such record of its own.
fn record_dropped(draft: &mut Draft, earlier: &View, bucket: BucketId) -> Result<(), RebuildError> {
    let dropped = queries::dropped_documents(earlier, bucket)?;
    for &(kind, _) in KINDS {
        let was_stored = queries::document(earlier, bucket, kind)?.is_some();
        if dropped_with_bucket(kind) && (was_stored || dropped.may_include(kind)) {
            let step = RecoveryStep::Revoke(Box::new(Revocation::Rules(bucket, kind)));
            draft.apply(step, "a dropped document")?;
        }
    }
    Ok(())
}

fn bring_back_bucket(
    draft: &mut Draft,
    earlier: &View,
    bucket: BucketId,
    mut record: BucketRecord,
) -> Result<(), RebuildError> {
    let mut detail = "undeleted".to_owned();
    if queries::bucket_by_name(&draft.view(), &record.name)?.is_some() {
        detail = format!(
            "it is the deleted {}; a later bucket has taken that name",
            record.name
        );
        record.name = name_aside(bucket)?;
    }
    // Its declaration was removed before it could be deleted.
    let declared = queries::declaration(earlier, bucket)?.kinds;
    let mut documents = queries::bucket_documents(earlier, bucket)?;
    documents.retain(|document| !declared.contains(&document.kind));
    if documents.is_empty() {
        record.documents_revision = 0;
    }
    let row = || Undelete::Bucket(bucket, record.clone(), documents.clone());
    draft.repeat(|| RecoveryStep::Undelete(Box::new(row())), &record.name)?;
    record_dropped(draft, earlier, bucket)?;
    for (transfer, row) in queries::transfers_of(earlier, bucket, &record)? {
        put_back(draft, Undelete::Transfer(TransferKey { bucket, transfer }, row))?;
    }
    for row in rows::origins(earlier, bucket) {
        let (key, origin) = row?;
        put_back(draft, Undelete::Origin(key, origin))?;
    }
    draft.note(
        FindingKind::Bucket,
        FindingRecord {
            bucket: Some(record.name.to_string()),
            detail,
            ..FindingRecord::default()
        },
    )
}

/// Returns how many deletions it has undone.
pub(super) fn run(scan: &Scan<'_>, draft: &mut Draft, earlier: &Backup) -> Result<u64, RebuildError> {
    let mut count = 0;

    for (bucket, record) in queries::buckets_after(&draft.view(), None, usize::MAX)? {
        let before = count;
        let mut walk = Walk {
            scan,
            draft,
            earlier,
            bucket,
            name: record.name.as_str(),
            count: &mut count,
        };
        walk.remove_markers()?;
        *walk.count += history::undelete_later_writes(scan, walk.draft, earlier, bucket, &record.name)?;
        walk.bring_back_versions()?;
        if count > before {
            history::note_changed_snapshots(draft, earlier, bucket, &record.name)?;
        }
    }
    let taken = queries::clock(&earlier.view)?;
    history::report_purges(&scan.backup.view, &draft.view(), taken, |name, detail| {
        history::note_bucket(draft, name, detail)
    })?;
    Ok(count)
}

/// Removes attempts from the garbage queue, if they are in it.
pub(super) fn rescue(
    draft: &mut Draft,
    catalog: &Catalog,
    blob: BlobId,
    addresses: impl Iterator<Item = AttemptAddress>,
) -> Result<(), RebuildError> {
    for address in addresses {
        if let Some(key) = catalog.garbage(blob, &address)? {
            draft.apply(RecoveryStep::ForgetGarbage(key), blob)?;
        }
    }
    Ok(())
}

/// What a version refers to.
#[derive(Default)]
struct ContentRows {
    blobs: Vec<BlobRow>,
    rows: Vec<Undelete>,
}

/// A blob, with the replicas and shards that the newest state lacks.
struct BlobRow {
    blob: BlobId,
    content: BlobContent,
    replicas: Vec<NewReplica>,
    shards: Vec<NewShard>,
}

struct Walk<'a> {
    scan: &'a Scan<'a>,
    draft: &'a mut Draft,
    earlier: &'a Backup,
    bucket: BucketId,
    name: &'a str,
    count: &'a mut u64,
}

impl Walk<'_> {
    fn remove_markers(&mut self) -> Result<(), RebuildError> {
        for row in rows::versions(&self.draft.view(), self.bucket, VersionStart::Beginning) {
            let (key, entry) = row?;
            let position = (entry.version().incarnation.0.into(), entry.version().index);
            if matches!(entry, VersionEntry::DeleteMarker(_)) && position > self.earlier.position() {
                self.note(FindingKind::Object, &key, &entry, "removed the delete marker")?;
                let name = name_of(&entry);
                let replaced = queries::lookup(&self.earlier.view, self.bucket, &key, Some(&name))?;
                put_back(self.draft, Undelete::Unmark(self.bucket, key.clone(), name))?;
                // A marker `null` may have replaced an earlier one, which still hides the older versions.
                if let Lookup::DeleteMarker(marker) = replaced {
                    put_back(
                        self.draft,
                        Undelete::Version(self.bucket, key, VersionEntry::DeleteMarker(marker)),
                    )?;
                }
                *self.count += 1;
            }
        }
        Ok(())
    }

    fn bring_back_versions(&mut self) -> Result<(), RebuildError> {
        // A deleted marker returns only with a version that it hides.
        let mut marker = None;
        for row in rows::versions(&self.earlier.view, self.bucket, VersionStart::Beginning) {
            let (key, entry) = row?;
            let found = history::find_live(
                &self.draft.view(),
                &self.earlier.view,
                self.bucket,
                &key,
                name_of(&entry),
                replication::etag(&entry),
            )?;
            let object = match (&entry, found) {
                (VersionEntry::Object(object), Lookup::Nothing) => object,
                (VersionEntry::DeleteMarker(_), Lookup::Nothing) => {
                    marker = Some((key, entry));
                    continue;
                }
                (VersionEntry::Object(old), Lookup::Object(new)) if old.version != new.version => {
                    self.note(
                        FindingKind::Superseded,
                        &key,
                        &entry,
                        "a later write replaced version",
                    )?;
                    marker = None;
                    continue;
                }
                _ => {
                    marker = None;
                    continue;
                }
            };
            if has_destroyed_key(&self.draft.view(), &self.earlier.view, object)? {
                self.note(FindingKind::Missing, &key, &entry, history::DESTROYED_KEY)?;
                continue;
            }
            let row = if history::has_readable(&self.draft.view(), self.bucket, &key, object.version)? {
                Undelete::Removed(self.bucket, key.clone(), object.version)
            } else if let Some(content) = self.content_rows(&key, object)? {
                for blob in content.blobs {
                    self.put_back_blob(blob)?;
                }
                // A part passes its storage classes on to its blobs, so these come first.
                for row in content.rows {
                    put_back(self.draft, row)?;
                }
                Undelete::Version(self.bucket, key.clone(), entry.clone())
            } else {
                self.note(FindingKind::Missing, &key, &entry, "cannot undelete version")?;
                continue;
            };
            self.note(FindingKind::Object, &key, &entry, "undeleted version")?;
            if let Some((key, entry)) = marker.take().filter(|(hidden, _)| *hidden == key) {
                self.put_back_id(&entry)?;
                put_back(self.draft, Undelete::Version(self.bucket, key, entry))?;
            }
            self.put_back_id(&entry)?;
            put_back(self.draft, row)?;
            *self.count += 1;
        }
        Ok(())
    }

    fn put_back_id(&mut self, entry: &VersionEntry) -> Result<(), RebuildError> {
        let id = public_ids::of(&self.earlier.view, self.bucket, entry.version())?;
        if id != entry.version() {
            put_back(self.draft, Undelete::PublicId(self.bucket, entry.version(), id))?;
        }
        Ok(())
    }

    /// The rows that a version needs; `None` if some of its bytes are gone.
    fn content_rows(
        &self,
        key: &ObjectKey,
        object: &ObjectRecord,
    ) -> Result<Option<ContentRows>, RebuildError> {
        let mut rows = Vec::new();
        let mut blobs = Vec::new();
        match object.content {
            Content::Blob(blob) => blobs.push(blob),
            Content::Blobs(ref list) => blobs.extend(list.pieces.iter().map(|piece| piece.blob)),
            Content::External(transfer) => {
                return Ok(self
                    .has_original(key, transfer, object)?
                    .then(ContentRows::default));
            }
            Content::Manifest(upload) => {
                let manifest =
                    queries::manifest(&self.earlier.view, upload)?.ok_or(RebuildError::Lost("a manifest"))?;
                if queries::manifest(&self.draft.view(), upload)?.is_none() {
                    if !queries::list_parts(&self.draft.view(), upload, None, 1)?.is_empty() {
                        // A rebuild has reopened the upload.
                        return Ok(None);
                    }
                    let parts = queries::list_parts(&self.earlier.view, upload, None, usize::MAX)?;
                    for (number, part) in parts
                        .into_iter()
                        .filter(|(number, _)| listed::contains(&manifest.listed, *number))
                    {
                        blobs.extend(part.pieces.iter().map(|piece| piece.blob));
                        rows.push(Undelete::Part(PartKey { upload, number }, part));
                    }
                } else if !is_readable(&self.draft.view(), object, |_| true)? {
                    return Ok(None);
                }
                rows.push(Undelete::Manifest(upload, manifest));
            }
        }
        let blobs: Result<Option<Vec<_>>, _> = blobs.into_iter().map(|blob| self.blob_row(blob)).collect();
        Ok(blobs?.map(|blobs| ContentRows { blobs, rows }))
    }

    fn has_original(
        &self,
        key: &ObjectKey,
        transfer: TransferId,
        object: &ObjectRecord,
    ) -> Result<bool, Fault> {
        let view = self.draft.view();
        let backend = queries::transfer(&view, self.bucket, transfer)?.and_then(|row| row.spec.backend);
        let origin = queries::origin(&view, self.bucket, key.as_str())?.unwrap_or_default();
        let is_unchanged = origin
            .of(transfer)
            .is_some_and(|original| original.is_adopted && original.version == Some(object.version));
        Ok(is_unchanged && backend.is_none_or(|backend| self.scan.rebuild.remains.reads(backend)))
    }

    fn blob_row(&self, blob: BlobId) -> Result<Option<BlobRow>, RebuildError> {
        let record = queries::blob(&self.earlier.view, blob)?.ok_or(RebuildError::Lost("a blob"))?;
        let Some(content) = record.content.clone() else {
            return Ok(None);
        };
        let mut row = BlobRow {
            blob,
            content,
            replicas: Vec::new(),
            shards: Vec::new(),
        };
        if let Some(shared) = queries::blob(&self.draft.view(), blob)?
            && shared.is_live()
        {
            // The newest state may keep it for a history whose bytes were collected since.
            let is_found = have_replicas(&self.draft.view(), [blob], |_| true)?;
            return Ok(is_found.then_some(row));
        }
        let catalog = self.scan.catalog;
        let later = later_replicas(catalog, blob, &record)?;
        row.replicas
            .extend(later.into_iter().flat_map(|found| found.replicas));
        let mut found = later_shards(catalog, blob, &record)?;
        // A file that was only listed is described by one of the two states.
        let newest = queries::blob(&self.scan.backup.view, blob)?;
        for address in catalog.listed(blob)? {
            let known = record
                .replica(&address)
                .or_else(|| newest.as_ref()?.replica(&address));
            let replica = listed_replica(address);
            match known.and_then(|known| known.shard) {
                Some(shard) => found.push(NewShard { replica, shard }),
                None => row.replicas.push(replica),
            }
        }
        row.replicas.sort_by_key(|replica| replica.backend);
        row.replicas.dedup_by_key(|replica| replica.backend);
        row.shards = shards::choose(&[], found);
        let has_bytes = !row.replicas.is_empty() || shards::is_decodable(&row.shards);
        Ok(has_bytes.then_some(row))
    }

    fn put_back_blob(&mut self, row: BlobRow) -> Result<(), RebuildError> {
        let BlobRow {
            blob,
            content,
            replicas,
            shards,
        } = row;
        let files = replicas.iter().chain(shards.iter().map(|shard| &shard.replica));
        rescue(
            self.draft,
            self.scan.catalog,
            blob,
            files.map(NewReplica::address),
        )?;
        put_back(self.draft, Undelete::Blob(blob, content, replicas))?;
        shards::add(self.draft, blob, shards)?;
        Ok(())
    }

    fn note(
        &mut self,
        kind: FindingKind,
        key: &ObjectKey,
        entry: &VersionEntry,
        what: &str,
    ) -> Result<(), RebuildError> {
        let mut name = public_ids::shown(&self.earlier.view, self.bucket, name_of(entry))?;
        if name == name_of(entry) {
            name = public_ids::shown(&self.draft.view(), self.bucket, name)?;
        }
        let finding = FindingRecord {
            bucket: Some(self.name.to_owned()),
            key: Some(key.as_str().to_owned()),
            written: Some(entry.modified()),
            detail: format!("{what} {name}"),
            ..FindingRecord::default()
        };
        self.draft.note(kind, finding)
    }
}

fn name_of(entry: &VersionEntry) -> VersionName {
    VersionName::of(entry.version(), entry.is_null())
}
