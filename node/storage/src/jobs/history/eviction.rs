//! Chooses the history to expire early so that a backend gains a number of bytes.

use std::collections::{BTreeMap, BTreeSet};

use raft::View;
use raft_machine::{Fault, history, queries};
use raft_types::current::Row;
use raft_types::history::{HistoryRecord, RemovalKey};
use raft_types::records::{Content, ReplicaState, VersionEntry};
use raft_types::{BackendId, BlobId, BucketId, MillisUtc, ObjectKey, UploadId};
use tokio::sync::watch;

/// Removed versions after which a plan that has the required bytes leaves the rest to the next one.
const ROWS_PER_PLAN: usize = 20_000;

/// For each bucket, the time before which its history goes.
pub(super) type Cuts = BTreeMap<BucketId, MillisUtc>;

/// The order in which history goes. Within a tier, the oldest goes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Tier {
    Expired,
    Writing,
    Other,
}

/// The next removal of each bucket.
type Heads = BTreeMap<(Tier, MillisUtc, BucketId), (RemovalKey, ObjectKey, HistoryRecord)>;

pub(super) struct Eviction {
    pub(super) view: View,
    /// Those with any bytes.
    pub(super) histories: Vec<(BucketId, HistoryRecord)>,
    pub(super) writers: BTreeSet<BucketId>,
    /// The expiry clock, which decides what has left its window.
    pub(super) now: MillisUtc,
    /// The later of agreed time and cluster time. Unprotected history can go up to here.
    pub(super) latest: MillisUtc,
    pub(super) stopped: watch::Receiver<bool>,
}

impl Eviction {
    /// The cuts that free up to `wanted` bytes. `None` if all history that may go frees less than `required`.
    pub(super) fn plan(&self, backend: BackendId, required: u64, wanted: u64) -> Result<Option<Cuts>, Fault> {
        let mut heads = Heads::new();
        for (bucket, record) in self.histories.iter().filter(|_| wanted > 0) {
            self.push_next(&mut heads, *bucket, record.clone())?;
        }
        let mut dropped = DroppedReferences::default();
        let mut cuts = Cuts::new();
        let mut freed = 0;
        let mut examined = 0;
        while freed < wanted
            && (examined < ROWS_PER_PLAN || freed < required.max(1))
            && !*self.stopped.borrow()
            && let Some(((_, time, bucket), (removal, key, mut record))) = heads.pop_first()
        {
            examined += 1;
            if !self.is_in_snapshot(&record, &removal)? {
                let bytes = dropped.add(&self.view, &removal, &key, backend)?;
                freed += bytes;
                cuts.extend((bytes > 0).then_some((bucket, time.plus_millis(1))));
            }
            record.cursor = [&removal.encode_key()[..], &[0]].concat().into();
            self.push_next(&mut heads, bucket, record)?;
        }
        Ok((freed >= required).then_some(cuts))
    }

    fn push_next(&self, heads: &mut Heads, bucket: BucketId, record: HistoryRecord) -> Result<(), Fault> {
        let Some((removal, key)) =
            history::pending_removals(&self.view, bucket, &record, self.latest, 1)?.pop()
        else {
            return Ok(());
        };
        let tier = if removal.time < record.expires_before(self.now) {
            Tier::Expired
        } else if record.is_protected {
            return Ok(());
        } else if self.writers.contains(&bucket) {
            Tier::Writing
        } else {
            Tier::Other
        };
        heads.insert((tier, removal.time, bucket), (removal, key, record));
        Ok(())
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
            if let Some(blob) = queries::blob(view, span.blob)?
                && let Some(content) = &blob.content
                && drop_one(&mut self.blobs, span.blob, blob.references)
            {
                let files = blob
                    .replicas
                    .iter()
                    .filter(|file| file.backend == backend && file.state != ReplicaState::Removing);
                freed += files.map(|file| file.stored(content)).sum::<u64>();
            }
        }
        Ok(freed)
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
