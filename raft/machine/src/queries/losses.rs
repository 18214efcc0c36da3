//! Finds the objects and uploads that have lost data, or would lose it without some backends.
//!
//! A blob has no back reference to its objects, so this query walks all versions and uploads, a bounded number of rows
//! per page.

use bytes::Bytes;
use raft_types::history::RemovedVersionKey;
use raft_types::keys::{BucketKey, KeyRange, RowKey, Table, UploadKey, VersionKey};
use raft_types::records::{Content, ObjectRecord, ReplicaState, VersionEntry, VersionName};
use raft_types::{BackendId, BlobId, BucketId, ObjectKey, UploadId, limits};

use super::{VersionListEntry, VersionStart, VersionsQuery, blob, list_parts, list_versions, resolve};
use crate::fault::Fault;
use crate::port::ReadTables;
use crate::rows;

/// Something of a client's that cannot be read whole.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    /// Its bucket.
    pub bucket: BucketId,
    /// Its key.
    pub key: ObjectKey,
    /// What of the key.
    pub content: LostContent,
    /// Bytes of plaintext that are missing.
    pub bytes: u64,
}

/// What of a key lacks bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LostContent {
    /// A version, current or not.
    Version(VersionName),
    /// Parts of an upload that is not complete.
    Upload(UploadId),
}

/// A stretch of the walk.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LossPage {
    /// What was found. May be empty although more follows.
    pub losses: Vec<Loss>,
    /// Where the next page begins; `None` where this is the last.
    pub next: Option<Bytes>,
}

/// What has a blob that its present replicas cannot recover without the backends that are `gone`.
///
/// Pages are separate snapshots: like a listing, the walk misses an object that is renamed to a key it has passed.
///
/// `from` is empty, or the `next` of the page before. A page ends with the object at which `budget` rows were read.
pub fn losses(
    tables: &impl ReadTables,
    gone: &[BackendId],
    from: &[u8],
    budget: usize,
) -> Result<LossPage, Fault> {
    let mut walk = Walk {
        tables,
        gone,
        budget: budget.max(1),
        page: LossPage::default(),
    };
    // Uploads come first, because completing one moves its content to a version. Versions are walked by key and id,
    // which stay the same when an overwrite or a delete by id moves a version between `current` and `versions`.
    let uploads = KeyRange::of_table(Table::Uploads);
    if from.is_empty() || (&uploads.lower[..]..&uploads.upper[..]).contains(&from) {
        walk.uploads(from.max(&uploads.lower[..]))?;
    }
    if walk.page.next.is_none() {
        walk.versions(VersionKey::parse(from).ok())?;
    }
    Ok(walk.page)
}

/// Like [`losses`], followed by the removed versions, which are named by id even if they were `null`.
pub fn losses_with_history(
    tables: &impl ReadTables,
    gone: &[BackendId],
    from: &[u8],
    budget: usize,
) -> Result<LossPage, Fault> {
    let range = KeyRange::of_table(RemovedVersionKey::TABLE);
    let mut removed = rows::scan::<_, RemovedVersionKey>(tables, &range)?;
    if !from.starts_with(&range.lower) {
        let mut page = losses(tables, gone, from, budget)?;
        if page.next.is_none() && removed.peek()?.is_some() {
            page.next = Some(range.lower.clone());
        }
        return Ok(page);
    }
    let mut walk = Walk {
        tables,
        gone,
        budget: budget.max(1),
        page: LossPage::default(),
    };
    removed.seek(from)?;
    while let Some((key, row)) = removed.take()? {
        if walk.budget == 0 {
            walk.page.next = Some(key.to_bytes());
            break;
        }
        walk.budget -= 1;
        if let VersionEntry::Object(mut object) = row.entry
            && !matches!(object.content, Content::External(_))
        {
            object.is_null = false;
            walk.object(key.0.bucket, key.0.key, &object)?;
        }
    }
    Ok(walk.page)
}

/// Versions read at a time.
const STEP: usize = 256;

struct Walk<'a, T> {
    tables: &'a T,
    gone: &'a [BackendId],
    budget: usize,
    page: LossPage,
}

impl<T: ReadTables> Walk<'_, T> {
    fn uploads(&mut self, from: &[u8]) -> Result<(), Fault> {
        let mut rows = rows::scan::<_, UploadKey>(self.tables, &KeyRange::of_table(Table::Uploads))?;
        rows.seek(from)?;
        while let Some((key, _)) = rows.take()? {
            if self.budget == 0 {
                self.page.next = Some(key.to_bytes());
                break;
            }
            self.budget -= 1;
            self.upload(key)?;
        }
        Ok(())
    }

    fn versions(&mut self, mut after: Option<VersionKey>) -> Result<(), Fault> {
        let mut buckets = rows::scan::<_, BucketKey>(self.tables, &KeyRange::of_table(Table::Buckets))?;
        if let Some(VersionKey { bucket, .. }) = after {
            buckets.seek(&BucketKey { bucket }.to_bytes())?;
        }
        while self.page.next.is_none()
            && let Some((BucketKey { bucket }, _)) = buckets.take()?
        {
            let start = match after.take().filter(|after| after.bucket == bucket) {
                Some(after) => VersionStart::AfterVersion(after.key, VersionName::Id(after.version)),
                None => VersionStart::Beginning,
            };
            self.bucket(bucket, start)?;
        }
        Ok(())
    }

    fn bucket(&mut self, bucket: BucketId, start: VersionStart) -> Result<(), Fault> {
        let mut query = VersionsQuery {
            bucket,
            prefix: Bytes::new(),
            delimiter: Bytes::new(),
            start,
            limit: STEP,
        };
        loop {
            let page = list_versions(self.tables, &query)?;
            for listed in page.entries {
                let VersionListEntry::Version { key, entry, .. } = listed else {
                    continue;
                };
                self.budget = self.budget.saturating_sub(1);
                if let VersionEntry::Object(object) = &entry {
                    self.object(bucket, key.clone(), object)?;
                }
                if self.budget == 0 {
                    let version = entry.version();
                    self.page.next = Some(VersionKey { bucket, key, version }.to_bytes());
                    return Ok(());
                }
            }
            let Some(next) = page.next else { return Ok(()) };
            query.start = next;
        }
    }

    fn object(&mut self, bucket: BucketId, key: ObjectKey, object: &ObjectRecord) -> Result<(), Fault> {
        let missing = match &object.content {
            // Also that of an empty object, which no range touches.
            Content::Blob(blob) => self.missing([(*blob, object.size)])?,
            Content::External(id) => {
                let backend = super::transfer(self.tables, bucket, *id)?.and_then(|row| row.spec.backend);
                backend
                    .filter(|backend| self.gone.contains(backend))
                    .map(|_| object.size)
            }
            content => {
                let spans = resolve(self.tables, content, object.size, 0..object.size, usize::MAX)?;
                self.missing(spans.iter().map(|span| (span.blob, span.length)))?
            }
        };
        let content = LostContent::Version(VersionName::of(object.version, object.is_null));
        self.page.losses.extend(missing.map(|bytes| Loss {
            bucket,
            key,
            content,
            bytes,
        }));
        Ok(())
    }

    fn upload(&mut self, UploadKey { bucket, key, upload }: UploadKey) -> Result<(), Fault> {
        let parts = list_parts(self.tables, upload, None, limits::PARTS)?;
        let pieces = parts.iter().flat_map(|(_, part)| &part.pieces);
        let missing = self.missing(pieces.map(|piece| (piece.blob, piece.length)))?;
        let content = LostContent::Upload(upload);
        self.page.losses.extend(missing.map(|bytes| Loss {
            bucket,
            key,
            content,
            bytes,
        }));
        Ok(())
    }

    /// The length of those of these blobs that are lost, if any is.
    fn missing(&mut self, blobs: impl IntoIterator<Item = (BlobId, u64)>) -> Result<Option<u64>, Fault> {
        let mut missing = None;
        for (id, length) in blobs {
            self.budget = self.budget.saturating_sub(1);
            if self.is_lost(id)? {
                missing = Some(length.saturating_add(missing.unwrap_or(0)));
            }
        }
        Ok(missing)
    }

    fn is_lost(&self, id: BlobId) -> Result<bool, Fault> {
        let Some(record) = blob(self.tables, id)? else {
            return Ok(true);
        };
        Ok(!record.is_recoverable(|replica| {
            replica.state == ReplicaState::Present && !self.gone.contains(&replica.backend)
        }))
    }
}
