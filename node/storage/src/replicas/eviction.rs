//! Chooses the history to expire early so that a backend gains a number of bytes.

use std::collections::{BTreeMap, BTreeSet};

use raft::View;
use raft_machine::{Fault, RecoveryHold, history, queries};
use raft_types::current::{Feature, Row};
use raft_types::history::{EvictHistory, HistoryRecord, RemovalKey};
use raft_types::records::{Content, ReplicaState, VersionEntry};
use raft_types::{
    BackendId, BlobId, BucketId, IncarnationCounter, MillisUtc, ObjectKey, UploadId, VersionId,
};
use tokio::sync::watch;

use super::space::{HISTORY_JOB, Space, collects};
use super::view::BackendView;
use crate::metadata::{ExpiryTime, Metadata};
use crate::rows;

/// Removed versions after which a plan that has the required bytes leaves the rest to the next one.
const ROWS_PER_PLAN: usize = 20_000;

/// Removed versions after which a request goes by the totals of the buckets.
const ROWS_PER_ESTIMATE: usize = 2_000;

/// An estimate of the metadata of one removed version.
const ROW_BYTES: u64 = 512;

pub(crate) type Cuts = BTreeMap<BucketId, Cut>;

/// How far a bucket's history is evicted. A greater cut takes more.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Cut {
    /// Removals from this time on stay.
    pub(crate) before: MillisUtc,
    extent: Extent,
}

/// What a cut takes of its last millisecond.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Extent {
    Through(RemovalKey),
    #[default]
    All,
}

impl Cut {
    /// The command for a cut that spares some removals of its last millisecond. Any other cut leaves a complete history.
    pub(crate) fn partial(&self, view: &View) -> Result<Option<EvictHistory>, Fault> {
        let Extent::Through(last) = &self.extent else {
            return Ok(None);
        };
        Ok(has_later_in_millisecond(view, last)?.then_some(EvictHistory::through(last)))
    }
}

/// Keeps the greater of a bucket's cuts.
pub(crate) fn extend_cut(cuts: &mut Cuts, bucket: BucketId, cut: Cut) {
    let known = cuts.entry(bucket).or_default();
    if cut > *known {
        *known = cut;
    }
}

fn has_later_in_millisecond(view: &View, removal: &RemovalKey) -> Result<bool, Fault> {
    let later = HistoryRecord {
        versions: 1,
        cursor: [&removal.encode_key()[..], &[0]].concat().into(),
        ..HistoryRecord::default()
    };
    let end = removal.time.plus_millis(1);
    Ok(!history::pending_removals(view, removal.bucket, &later, end, 1)?.is_empty())
}

/// The order in which history goes. Within a tier, the oldest goes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Tier {
    Expired,
    Writing,
    Other,
}

/// The next removal of each bucket. `None` is the deletion of the bucket itself, which keeps its open uploads.
type Heads = BTreeMap<(Tier, MillisUtc, BucketId), Option<(RemovalKey, ObjectKey, HistoryRecord)>>;

/// The bytes to gain from history.
pub(crate) struct Need {
    backend: Option<BackendId>,
    /// What each version frees in addition to its files on the backend.
    row_bytes: u64,
    pub(crate) required: u64,
    /// Includes headroom.
    pub(crate) wanted: u64,
    /// Versions removed after this log index stay.
    fence: u64,
}

impl Need {
    pub(crate) fn on(space: &Space, bytes: u64, headroom: u64, fence: u64) -> Self {
        Self {
            backend: Some(space.backend),
            row_bytes: 0,
            required: space.shortfall(bytes),
            wanted: space.shortfall(bytes.saturating_add(headroom)),
            fence,
        }
    }

    /// A disk without space for objects is taken to share its file system with a full data directory.
    pub(crate) fn for_metadata(survey: &[BackendView], shortfall: u64, fence: u64) -> Self {
        let disk = survey
            .iter()
            .find(|one| one.disk_lacks(0) && one.condition.is_reachable());
        let required = shortfall.saturating_sub(disk.map_or(0, BackendView::reclaimable));
        Self {
            backend: disk.map(|disk| disk.id),
            row_bytes: ROW_BYTES,
            required,
            wanted: required,
            fence,
        }
    }
}

#[derive(Default)]
pub(crate) struct Evicted {
    pub(crate) cuts: Cuts,
    pub(crate) bytes: u64,
    examined: usize,
}

pub(crate) struct Eviction {
    pub(crate) view: View,
    /// The buckets whose history goes first.
    pub(crate) writers: BTreeSet<BucketId>,
    /// Those that retain anything. Their `bytes` include the uploads of a deleted bucket.
    histories: Vec<(BucketId, HistoryRecord)>,
    /// False while a job is paused, or held since a recovery.
    is_allowed: bool,
    /// Whether the feature level lets a cut stop within a millisecond.
    is_exact: bool,
    incarnation: IncarnationCounter,
    now: ExpiryTime,
    /// Only earlier removals can be evicted.
    latest: MillisUtc,
    /// `None` for a request's estimate.
    stopped: Option<watch::Receiver<bool>>,
}

impl Eviction {
    pub(crate) fn new(
        metadata: &Metadata,
        incarnation: IncarnationCounter,
        stopped: Option<watch::Receiver<bool>>,
    ) -> Result<Self, Fault> {
        let view = metadata.local();
        let mut histories = Vec::new();
        for row in rows::histories(&view) {
            let (bucket, mut record) = row?;
            record.bytes = history::retained_bytes(&view, bucket, &record)?;
            if record.versions > 0 || record.bytes > 0 {
                histories.push((bucket, record));
            }
        }
        let is_allowed = collects(&view)?
            && !queries::job(&view, HISTORY_JOB)?.paused
            && RecoveryHold::on(&view, HISTORY_JOB)?.is_none();
        let is_exact = queries::has_feature(&view, Feature::ExactEviction)?;
        let latest = metadata.agreed_now().max(queries::clock(&view)?);
        Ok(Self {
            view,
            writers: BTreeSet::new(),
            histories,
            is_allowed,
            is_exact,
            incarnation,
            now: metadata.expiry_now(),
            // By the time that the leader acts on a request, this millisecond is over.
            latest: latest.plus_millis(u64::from(stopped.is_none())),
            stopped,
        })
    }

    /// The largest history with a protected window or a snapshot, and its bytes.
    pub(crate) fn largest_protected(&self) -> Option<(BucketId, u64)> {
        self.histories
            .iter()
            .filter(|(_, record)| {
                record.bytes > 0 && (record.is_protected || record.newest_snapshot.is_some())
            })
            .map(|(bucket, record)| (*bucket, record.bytes))
            .max_by_key(|(_, bytes)| *bytes)
    }

    /// Estimates whether the history that may go has the required bytes.
    pub(crate) fn can_free(&self, need: &Need) -> Result<bool, Fault> {
        let sample = self.plan(need)?;
        if sample.bytes >= need.required || sample.examined < ROWS_PER_ESTIMATE {
            return Ok(sample.bytes >= need.required);
        }
        let records = self.histories.iter().map(|(_, record)| record);
        let ordinary = records.filter(|record| !record.is_protected);
        let most: u64 = ordinary
            .map(|record| record.bytes + record.versions * ROW_BYTES)
            .sum();
        Ok(most >= need.required)
    }

    /// The cuts that free the wanted bytes, or as many as possible.
    pub(crate) fn plan(&self, need: &Need) -> Result<Evicted, Fault> {
        let mut heads = Heads::new();
        for (bucket, record) in self
            .histories
            .iter()
            .filter(|_| self.is_allowed && need.wanted > 0)
        {
            self.push_next(&mut heads, *bucket, record.clone(), need.fence)?;
        }
        let mut dropped = DroppedReferences::default();
        let mut evicted = Evicted::default();
        let mut has_cut_writers = false;
        while evicted.bytes < need.wanted
            && self.may_continue(&evicted, need)
            && let Some(((tier, time, bucket), head)) = heads.pop_first()
        {
            if tier == Tier::Other && has_cut_writers && evicted.bytes >= need.required {
                break;
            }
            evicted.examined += 1;
            let earlier_bytes = evicted.bytes;
            let mut extent = Extent::All;
            if let Some((removal, key, mut record)) = head {
                if !self.is_in_snapshot(&record, &removal)? {
                    evicted.bytes += need.row_bytes;
                    if let Some(backend) = need.backend {
                        evicted.bytes += dropped.add(&self.view, &removal, &key, backend)?;
                    }
                }
                record.cursor = [&removal.encode_key()[..], &[0]].concat().into();
                self.push_next(&mut heads, bucket, record, need.fence)?;
                if self.is_exact {
                    extent = Extent::Through(removal);
                }
            } else {
                self.count_uploads(bucket, need, &mut dropped, &mut evicted)?;
            }
            if evicted.bytes > earlier_bytes {
                let before = time.plus_millis(1);
                extend_cut(&mut evicted.cuts, bucket, Cut { before, extent });
                has_cut_writers |= tier == Tier::Writing;
            }
        }
        Ok(evicted)
    }

    /// Adds the bytes of a deleted bucket's open uploads. They all go together, so counting can stop early.
    fn count_uploads(
        &self,
        bucket: BucketId,
        need: &Need,
        dropped: &mut DroppedReferences,
        evicted: &mut Evicted,
    ) -> Result<(), Fault> {
        for row in rows::uploads(&self.view, bucket) {
            let (_, upload) = row?;
            for row in rows::parts(&self.view, upload) {
                let (_, part) = row?;
                evicted.examined += 1;
                evicted.bytes += need.row_bytes;
                if let Some(backend) = need.backend {
                    for piece in &part.pieces {
                        evicted.bytes += dropped.add_blob(&self.view, piece.blob, backend)?;
                    }
                }
                if evicted.bytes >= need.wanted || !self.may_continue(evicted, need) {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    fn may_continue(&self, evicted: &Evicted, need: &Need) -> bool {
        let Some(stopped) = &self.stopped else {
            return evicted.examined < ROWS_PER_ESTIMATE;
        };
        !*stopped.borrow() && (evicted.examined < ROWS_PER_PLAN || evicted.bytes < need.required.max(1))
    }

    fn push_next(
        &self,
        heads: &mut Heads,
        bucket: BucketId,
        record: HistoryRecord,
        fence: u64,
    ) -> Result<(), Fault> {
        let next = history::pending_removals(&self.view, bucket, &record, self.latest, 1)?.pop();
        let (time, is_fenced) = match (&next, &record.deleted) {
            (Some((removal, _)), _) => (removal.time, self.is_fenced(removal, fence)?),
            // A deletion has no log index, but every version of the bucket has passed the fence.
            (None, Some(deleted)) if deleted.time < self.latest => (deleted.time, false),
            (None, _) => return Ok(()),
        };
        let tier = if time < record.expires_before(self.now.timestamp()) {
            Tier::Expired
        } else if record.is_protected || is_fenced {
            return Ok(());
        } else if self.writers.contains(&bucket) {
            Tier::Writing
        } else {
            Tier::Other
        };
        heads.insert(
            (tier, time, bucket),
            next.map(|(removal, key)| (removal, key, record)),
        );
        Ok(())
    }

    /// Whether a cut at this removal would take one that is later than the fence.
    fn is_fenced(&self, removal: &RemovalKey, fence: u64) -> Result<bool, Fault> {
        let position = VersionId {
            incarnation: self.incarnation,
            index: fence,
            position: u32::MAX,
        };
        if self.is_exact {
            return Ok(removal.position > position);
        }
        has_later_in_millisecond(&self.view, &RemovalKey { position, ..*removal })
    }

    fn is_in_snapshot(&self, record: &HistoryRecord, removal: &RemovalKey) -> Result<bool, Fault> {
        Ok(Some(removal.version) < record.newest_snapshot
            && history::snapshots(&self.view, removal.bucket)?
                .iter()
                .any(|(_, snapshot)| snapshot.holds(removal.version, removal.position)))
    }
}

/// Copies and restored objects share bytes, which only the last reference frees.
#[derive(Default)]
struct DroppedReferences {
    blobs: BTreeMap<BlobId, u32>,
    manifests: BTreeMap<UploadId, u32>,
}

impl DroppedReferences {
    /// Drops those of a removed version. Returns the bytes that this frees on a backend.
    fn add(
        &mut self,
        view: &View,
        removal: &RemovalKey,
        key: &ObjectKey,
        backend: BackendId,
    ) -> Result<u64, Fault> {
        let row = history::removed_version(view, removal.bucket, key, removal.version)?;
        let Some(VersionEntry::Object(object)) = row.map(|row| row.entry) else {
            return Ok(0);
        };
        if let Content::Manifest(upload) = object.content
            && let Some(manifest) = queries::manifest(view, upload)?
            && !drop_one(&mut self.manifests, upload, manifest.references)
        {
            return Ok(0);
        }
        let mut freed = 0;
        for span in queries::resolve(view, &object.content, object.size, 0..object.size, usize::MAX)? {
            freed += self.add_blob(view, span.blob, backend)?;
        }
        Ok(freed)
    }

    fn add_blob(&mut self, view: &View, id: BlobId, backend: BackendId) -> Result<u64, Fault> {
        if let Some(blob) = queries::blob(view, id)?
            && let Some(content) = &blob.content
            && drop_one(&mut self.blobs, id, blob.references)
        {
            let files = blob
                .replicas
                .iter()
                .filter(|file| file.backend == backend && file.state != ReplicaState::Removing);
            return Ok(files.map(|file| file.stored(content)).sum());
        }
        Ok(0)
    }
}

/// Returns whether this was the last reference.
fn drop_one<K: Ord>(dropped: &mut BTreeMap<K, u32>, id: K, references: u32) -> bool {
    if references == 1 {
        return true;
    }
    let count = dropped.entry(id).or_default();
    *count += 1;
    *count == references
}
