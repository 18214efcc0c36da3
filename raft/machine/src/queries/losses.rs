//! Which objects and uploads lack bytes, or would without some backends.
//!
//! A blob does not know who refers to it, so this is the one query that reads more than it returns: it walks over all
//! versions and uploads, a bounded stretch per page.

use bytes::Bytes;
use raft_types::keys::{CurrentKey, KeyRange, RowKey, UploadKey, VersionKey};
use raft_types::records::{Content, ObjectRecord, ReplicaState, VersionEntry, VersionName};
use raft_types::{BackendId, BlobId, BucketId, ObjectKey, UploadId, limits};

use super::{blob, list_parts, resolve};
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

/// What has a blob without a present copy, or with none but on the backends that are `gone`.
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
        from,
        budget: budget.max(1),
        page: LossPage::default(),
    };
    // In the order in which writes move content between two pages: an upload is completed, an object is overwritten.
    // So it may be met twice, but does not slip behind the walk. Only a delete by version id, which no surface offers,
    // moves content the other way.
    walk.table(|walk, key: UploadKey, _| walk.upload(key))?;
    walk.table(|walk, key: CurrentKey, object| walk.object(key.bucket, key.key, &object))?;
    walk.table(|walk, key: VersionKey, entry| match entry {
        VersionEntry::Object(object) => walk.object(key.bucket, key.key, &object),
        VersionEntry::DeleteMarker(_) => Ok(()),
    })?;
    Ok(walk.page)
}

struct Walk<'a, T> {
    tables: &'a T,
    gone: &'a [BackendId],
    /// The row to go on with, whose key names its table too. Empty once that table is reached.
    from: &'a [u8],
    budget: usize,
    page: LossPage,
}

impl<T: ReadTables> Walk<'_, T> {
    fn table<K: RowKey>(
        &mut self,
        visit: impl Fn(&mut Self, K, K::Record) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let range = KeyRange::of_table(K::TABLE);
        let is_reached = self.from.is_empty() || (&range.lower[..]..&range.upper[..]).contains(&self.from);
        if self.page.next.is_some() || !is_reached {
            return Ok(());
        }
        let mut rows = rows::scan::<_, K>(self.tables, &range)?;
        rows.seek(self.from.max(&range.lower[..]))?;
        self.from = &[];
        while let Some((key, record)) = rows.take()? {
            if self.budget == 0 {
                self.page.next = Some(key.to_bytes());
                break;
            }
            self.budget -= 1;
            visit(self, key, record)?;
        }
        Ok(())
    }

    fn object(&mut self, bucket: BucketId, key: ObjectKey, object: &ObjectRecord) -> Result<(), Fault> {
        let missing = match &object.content {
            // Also that of an empty object, which no range touches.
            Content::Blob(blob) => self.missing([(*blob, object.size)])?,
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
        let mut staying = record
            .replicas
            .iter()
            .filter(|replica| !self.gone.contains(&replica.backend));
        Ok(!staying.any(|replica| replica.state == ReplicaState::Present))
    }
}
