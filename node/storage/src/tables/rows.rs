//! Walks over tables of any size, a page at a time.

use bytes::Bytes;
use raft::View;
use raft_machine::queries::{
    self, UploadEntry, UploadStart, UploadsQuery, VersionListEntry, VersionStart, VersionsQuery,
};
use raft_machine::{Fault, history};
use raft_types::history::{
    HistoryRecord, Point, RemovedVersion, RemovedVersionKey, SnapshotName, SnapshotRecord,
};
use raft_types::keys::{GarbageKey, KeyRange, OriginKey};
use raft_types::records::{
    BlobRecord, Content, GarbageRecord, ObjectRecord, OriginRecord, PartRecord, VersionEntry,
};
use raft_types::{BackendId, BlobId, BucketId, ObjectKey, PartNumber, UploadId};

const PAGE: usize = 100;

/// `read` returns a page and where the next one starts.
fn paged<C, T>(
    first: C,
    read: impl Fn(C) -> Result<(Vec<T>, Option<C>), Fault>,
) -> impl Iterator<Item = Result<T, Fault>> {
    let mut next = Some(first);
    let pages = std::iter::from_fn(move || match read(next.take()?) {
        Ok((rows, following)) => {
            next = following;
            Some(rows.into_iter().map(Ok).collect())
        }
        Err(fault) => Some(vec![Err(fault)]),
    });
    pages.flatten()
}

fn by_key<K: Clone, V>(
    read_after: impl Fn(Option<K>) -> Result<Vec<(K, V)>, Fault>,
) -> impl Iterator<Item = Result<(K, V), Fault>> {
    paged(None, move |after| {
        let rows = read_after(after)?;
        let next = rows.last().map(|(key, _)| Some(key.clone()));
        Ok((rows, next))
    })
}

pub fn live_blobs(view: &View) -> impl Iterator<Item = Result<(BlobId, BlobRecord), Fault>> {
    by_key(|after| queries::blobs_after(view, after, PAGE))
        .filter(|row| !matches!(row, Ok((_, blob)) if !blob.is_live()))
}

pub fn histories(view: &View) -> impl Iterator<Item = Result<(BucketId, HistoryRecord), Fault>> {
    by_key(move |after| raft_machine::history::records_after(view, after, PAGE))
}

pub fn garbage(
    view: &View,
    backend: BackendId,
) -> impl Iterator<Item = Result<(GarbageKey, GarbageRecord), Fault>> {
    by_key(move |after| queries::garbage(view, backend, u64::MAX, after.as_ref(), PAGE))
}

pub fn origins(
    view: &View,
    bucket: BucketId,
) -> impl Iterator<Item = Result<(OriginKey, OriginRecord), Fault>> {
    by_key(move |after: Option<OriginKey>| {
        queries::origins_after(
            view,
            bucket,
            &after.map(|after| after.key).unwrap_or_default(),
            PAGE,
        )
    })
}

/// By key, and then newest first.
pub fn versions(
    view: &View,
    bucket: BucketId,
    start: VersionStart,
) -> impl Iterator<Item = Result<(ObjectKey, VersionEntry), Fault>> {
    paged(start, move |start| {
        let query = VersionsQuery {
            bucket,
            prefix: Bytes::new(),
            delimiter: Bytes::new(),
            start,
            limit: PAGE,
        };
        let page = queries::list_versions(view, &query)?;
        let rows = page.entries.into_iter().filter_map(|listed| match listed {
            VersionListEntry::Version { key, entry, .. } => Some((key, entry)),
            _ => None,
        });
        Ok((rows.collect(), page.next))
    })
}

/// A removed version whose bytes are kept.
#[derive(Debug)]
pub struct RemovedObject {
    pub key: ObjectKey,
    pub object: Box<ObjectRecord>,
    pub removed: Point,
}

impl RemovedObject {
    /// `None` for a delete marker or external content.
    pub(crate) fn of((key, row): (RemovedVersionKey, RemovedVersion)) -> Option<Self> {
        match row.entry {
            VersionEntry::Object(object) if !matches!(object.content, Content::External(_)) => Some(Self {
                key: key.0.key,
                object,
                removed: row.removed,
            }),
            _ => None,
        }
    }

    /// The first of its bucket's snapshots that holds it.
    pub fn held_by<'a>(&self, snapshots: &'a [(SnapshotName, SnapshotRecord)]) -> Option<&'a SnapshotName> {
        let found = snapshots
            .iter()
            .find(|(_, snapshot)| snapshot.holds(self.object.version, self.removed.position));
        found.map(|(name, _)| name)
    }
}

/// By key, and then newest first.
pub fn removed_objects(view: &View, bucket: BucketId) -> impl Iterator<Item = Result<RemovedObject, Fault>> {
    removed_objects_in(view, RemovedVersionKey::with_prefix(bucket, b""))
}

pub fn removed_objects_in(
    view: &View,
    range: KeyRange,
) -> impl Iterator<Item = Result<RemovedObject, Fault>> {
    by_key(move |after: Option<RemovedVersionKey>| {
        history::removed_versions(view, &range, after.as_ref(), PAGE)
    })
    .filter_map(|row| row.map(RemovedObject::of).transpose())
}

pub(crate) fn parts(
    view: &View,
    upload: UploadId,
) -> impl Iterator<Item = Result<(PartNumber, PartRecord), Fault>> {
    by_key(move |after| queries::list_parts(view, upload, after, PAGE))
}

pub fn uploads(view: &View, bucket: BucketId) -> impl Iterator<Item = Result<(ObjectKey, UploadId), Fault>> {
    paged(UploadStart::Beginning, move |start| {
        let query = UploadsQuery {
            bucket,
            prefix: Bytes::new(),
            delimiter: Bytes::new(),
            start,
            limit: PAGE,
        };
        let page = queries::list_uploads(view, &query)?;
        let rows = page.entries.into_iter().filter_map(|listed| match listed {
            UploadEntry::Upload(key, upload, _) => Some((key, upload)),
            _ => None,
        });
        Ok((rows.collect(), page.next))
    })
}
