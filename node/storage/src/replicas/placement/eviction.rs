//! Chooses the history to expire early so that a backend, or the metadata, gains a number of bytes (ADR 67).
//!
//! A bucket's *history* is its deleted and overwritten versions, which it keeps for the length of its restore *window*.
//! A *removal* is the row that records when one version entered the history.
//!
//! This module only reads one view of the state. The leader's history job turns a plan into commands. A write that
//! lacks space runs a shorter plan as an estimate, to decide whether waiting for the leader can help.
//!
//! # States of a plan
//! An `EvictionTarget` states the bytes that are *required*, and the bytes that are *wanted*, which include headroom.
//! 1. Each bucket with history queues its oldest removal, by tier and then by time. The tiers are expired history, the
//!    history of the buckets that write the most, and all other history.
//! 2. The plan takes the first entry, counts the bytes that it would free, and queues that bucket's next removal. If
//!    bytes were freed, the bucket's `HistoryCut` moves past the entry. A deleted bucket's last entry is its open
//!    uploads.
//! 3. The plan ends with the wanted bytes, an empty queue or its row limit. It also ends before the last tier if the
//!    writing buckets have lost history and it has the required bytes: other buckets then do not pay for the headroom.
//!
//! # Invariants
//! - A cut is a prefix of a bucket's history, and ends at an entry that frees bytes.
//! - Unexpired history stays if its window is protected, or if it was removed after the target's *fence*, a log index.
//!   For a write, that is the index at which its body arrived, so its demand never costs a version that was removed
//!   later.
//! - A version in a snapshot counts as no bytes, and a shared blob counts only when its last reference goes.
//!
//! # Failures
//! A row that cannot be read fails the plan with a `Fault`, and nothing has changed. Too little history is no error:
//! the plan has fewer bytes than required, and the caller decides whether to use it. The plan is empty while the
//! history job is paused or held after a recovery, or while garbage is not collected.

use std::collections::{BTreeMap, BTreeSet};

use raft::View;
use raft_machine::{Fault, RecoveryHold, history, queries};
use raft_types::history::{EvictHistory, HistoryRecord, RemovalKey};
use raft_types::keys::RowKey;
use raft_types::records::{Content, ReplicaState, VersionEntry};
use raft_types::{
    BackendId, BlobId, BucketId, Feature, IncarnationCounter, MillisUtc, ObjectKey, UploadId, VersionId,
};
use tokio::sync::watch;

use super::space::{HISTORY_JOB, Space, collects};
use super::view::BackendView;
use crate::metadata::{ExpiryTime, Metadata};
use crate::rows;

/// Row limit of a plan that has the required bytes. The next plan frees the remaining headroom.
const ROWS_PER_PLAN: usize = 20_000;

/// Row limit of a request's estimate. Beyond it, the estimate uses the totals of the buckets.
const ROWS_PER_ESTIMATE: usize = 2_000;

/// An estimate of the metadata of one removed version.
const ROW_BYTES: u64 = 512;

/// The cut of each bucket that loses history.
pub(crate) type HistoryCuts = BTreeMap<BucketId, HistoryCut>;

/// How far a bucket's history is evicted. A greater cut takes more.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct HistoryCut {
    /// Removals from this time on stay.
    pub(crate) before: MillisUtc,
    last_millisecond: LastMillisecond,
}

/// Which removals of its last millisecond a cut takes. One DeleteObjects can remove many versions at the same time.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
enum LastMillisecond {
    /// This removal and the earlier ones.
    Through(RemovalKey),
    #[default]
    All,
}

impl HistoryCut {
    /// The command for a cut that spares some removals of its last millisecond. `None` if it spares none, so that
    /// expiring by time does the same.
    pub(crate) fn partial(&self, view: &View) -> Result<Option<EvictHistory>, Fault> {
        let LastMillisecond::Through(last) = &self.last_millisecond else {
            return Ok(None);
        };
        Ok(has_later_in_millisecond(view, last)?.then_some(EvictHistory::through(last)))
    }
}

/// Keeps the greater of a bucket's cuts.
pub(crate) fn extend_cut(cuts: &mut HistoryCuts, bucket: BucketId, cut: HistoryCut) {
    let known = cuts.entry(bucket).or_default();
    if cut > *known {
        *known = cut;
    }
}

/// The smallest key after that of `removal`.
fn cursor_after(removal: &RemovalKey) -> Vec<u8> {
    [&removal.to_bytes()[..], &[0]].concat()
}

/// Whether the bucket has another removal after this one in the same millisecond.
fn has_later_in_millisecond(view: &View, removal: &RemovalKey) -> Result<bool, Fault> {
    // `pending_removals` reads from the record's cursor, and returns nothing if the record counts no versions.
    let later = HistoryRecord {
        versions: 1,
        cursor: cursor_after(removal).into(),
        ..HistoryRecord::default()
    };
    let end = removal.time.plus_millis(1);
    Ok(!history::pending_removals(view, removal.bucket, &later, end, 1)?.is_empty())
}

/// The order in which history goes. Within a tier, the oldest goes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Tier {
    /// Already outside its bucket's window.
    Expired,
    /// Of a bucket in [`EvictionPlanner::writers`].
    Writing,
    Other,
}

/// The next entry of each bucket, in the order of eviction. `None` is the deletion of the bucket itself, which retains
/// its open uploads.
type CandidateQueue = BTreeMap<(Tier, MillisUtc, BucketId), Option<NextRemoval>>;

/// The oldest removal of a bucket that the plan has not examined.
struct NextRemoval {
    removal: RemovalKey,
    key: ObjectKey,
    /// The plan's copy of the bucket's record, whose cursor it moves.
    record: HistoryRecord,
}

/// The bytes to gain from history.
pub(crate) struct EvictionTarget {
    /// The backend whose files count. `None` if only rows do.
    backend: Option<BackendId>,
    /// The metadata bytes that each version counts for, in addition to its files on the backend.
    row_bytes: u64,
    /// The bytes without which the write does not fit.
    pub(crate) required: u64,
    /// The required bytes and the headroom.
    pub(crate) wanted: u64,
    /// Versions removed after this log index stay.
    fence: u64,
}

impl EvictionTarget {
    /// The need for `bytes` and `headroom` to fit on a backend once its garbage is deleted.
    pub(crate) fn on(space: &Space, bytes: u64, headroom: u64, fence: u64) -> Self {
        Self {
            backend: Some(space.backend),
            row_bytes: 0,
            required: space.shortfall(bytes),
            wanted: space.shortfall(bytes.saturating_add(headroom)),
            fence,
        }
    }

    /// The need of a data directory that lacks `shortfall` bytes. If a disk is full too, assumes that the two share a
    /// file system, so that the disk's garbage and files count.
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

/// The history that a plan evicts.
#[derive(Default)]
pub(crate) struct EvictionPlan {
    pub(crate) cuts: HistoryCuts,
    /// The bytes that the cuts free.
    pub(crate) bytes: u64,
    /// The rows that count against the row limit.
    examined: usize,
}

/// Why a plan is made, which decides how long it may run.
enum PlanPurpose {
    /// A request estimates whether the leader can free enough.
    Estimate,
    /// The leader will evict by the plan. It ends early if the job is stopped.
    Evict { stopped: watch::Receiver<bool> },
}

/// Plans evictions from one view of the state.
pub(crate) struct EvictionPlanner {
    pub(crate) view: View,
    /// The buckets whose unexpired history goes first. The history job sets its heavy writers; an estimate has none.
    pub(crate) writers: BTreeSet<BucketId>,
    /// The buckets that retain versions or bytes. Their `bytes` include the uploads of a deleted bucket.
    histories: Vec<(BucketId, HistoryRecord)>,
    /// False while the history job is paused or held after a recovery, or while garbage is not collected.
    is_allowed: bool,
    /// Whether the feature level lets a cut stop within a millisecond.
    is_exact: bool,
    incarnation: IncarnationCounter,
    now: ExpiryTime,
    /// Removals from this time on stay.
    evictable_before: MillisUtc,
    purpose: PlanPurpose,
}

impl EvictionPlanner {
    /// Reads the local state. `stopped` is the history job's stop signal, or `None` for a request's estimate.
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
        let (purpose, evictable_before) = match stopped {
            Some(stopped) => (PlanPurpose::Evict { stopped }, latest),
            // By the time that the leader acts on a request, this millisecond is over.
            None => (PlanPurpose::Estimate, latest.plus_millis(1)),
        };
        Ok(Self {
            view,
            writers: BTreeSet::new(),
            histories,
            is_allowed,
            is_exact,
            incarnation,
            now: metadata.expiry_now(),
            evictable_before,
            purpose,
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
    pub(crate) fn can_free(&self, need: &EvictionTarget) -> Result<bool, Fault> {
        let sample = self.plan(need)?;
        if sample.bytes >= need.required || sample.examined < ROWS_PER_ESTIMATE {
            return Ok(sample.bytes >= need.required);
        }
        // The sample ended at its row limit. Use an upper bound: all unprotected history, on whichever backend.
        let records = self.histories.iter().map(|(_, record)| record);
        let unprotected = records.filter(|record| !record.is_protected);
        let upper_bound: u64 = unprotected
            .map(|record| record.bytes + record.versions * ROW_BYTES)
            .sum();
        Ok(upper_bound >= need.required)
    }

    /// The cuts that free the wanted bytes, or as many as possible.
    pub(crate) fn plan(&self, need: &EvictionTarget) -> Result<EvictionPlan, Fault> {
        // Queue the oldest entry of each bucket.
        let mut queue = CandidateQueue::new();
        for (bucket, record) in self
            .histories
            .iter()
            .filter(|_| self.is_allowed && need.wanted > 0)
        {
            self.queue_next(&mut queue, *bucket, record.clone(), need.fence)?;
        }

        // Take entries in the order of eviction.
        let mut dropped = DroppedReferences::default();
        let mut plan = EvictionPlan::default();
        let mut has_cut_writers = false;
        while plan.bytes < need.wanted
            && self.may_continue(&plan, need)
            && let Some(((tier, time, bucket), next)) = queue.pop_first()
        {
            // Once the writing buckets have lost history, the others lose none for the headroom alone.
            if tier == Tier::Other && has_cut_writers && plan.bytes >= need.required {
                break;
            }

            // Count the bytes that the entry frees, and queue the next one of its bucket.
            plan.examined += 1;
            let earlier_bytes = plan.bytes;
            let mut last_millisecond = LastMillisecond::All;
            if let Some(NextRemoval {
                removal,
                key,
                mut record,
            }) = next
            {
                if !self.is_in_snapshot(&record, &removal)? {
                    plan.bytes += need.row_bytes;
                    if let Some(backend) = need.backend {
                        plan.bytes += dropped.drop_version(&self.view, &removal, &key, backend)?;
                    }
                }
                record.cursor = cursor_after(&removal).into();
                self.queue_next(&mut queue, bucket, record, need.fence)?;
                if self.is_exact {
                    last_millisecond = LastMillisecond::Through(removal);
                }
            } else {
                self.count_uploads(bucket, need, &mut dropped, &mut plan)?;
            }

            // An entry that frees nothing goes only if a later one of its bucket does.
            if plan.bytes > earlier_bytes {
                let before = time.plus_millis(1);
                let cut = HistoryCut {
                    before,
                    last_millisecond,
                };
                extend_cut(&mut plan.cuts, bucket, cut);
                has_cut_writers |= tier == Tier::Writing;
            }
        }
        Ok(plan)
    }

    /// Adds the bytes of a deleted bucket's open uploads. They all go together, so counting can stop early.
    fn count_uploads(
        &self,
        bucket: BucketId,
        need: &EvictionTarget,
        dropped: &mut DroppedReferences,
        plan: &mut EvictionPlan,
    ) -> Result<(), Fault> {
        for row in rows::uploads(&self.view, bucket) {
            let (_, upload) = row?;
            for row in rows::parts(&self.view, upload) {
                let (_, part) = row?;
                plan.examined += 1;
                plan.bytes += need.row_bytes;
                if let Some(backend) = need.backend {
                    for piece in &part.pieces {
                        plan.bytes += dropped.drop_blob(&self.view, piece.blob, backend)?;
                    }
                }
                if plan.bytes >= need.wanted || !self.may_continue(plan, need) {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// Whether the plan may examine another row. Only an estimate is limited before it has the required bytes.
    fn may_continue(&self, plan: &EvictionPlan, need: &EvictionTarget) -> bool {
        let PlanPurpose::Evict { stopped } = &self.purpose else {
            return plan.examined < ROWS_PER_ESTIMATE;
        };
        !*stopped.borrow() && (plan.examined < ROWS_PER_PLAN || plan.bytes < need.required.max(1))
    }

    /// Queues the bucket's entry at the cursor of `record`. If that entry must stay, the bucket's cut ends before it.
    fn queue_next(
        &self,
        queue: &mut CandidateQueue,
        bucket: BucketId,
        record: HistoryRecord,
        fence: u64,
    ) -> Result<(), Fault> {
        let next = history::pending_removals(&self.view, bucket, &record, self.evictable_before, 1)?.pop();
        let (time, is_fenced) = match (&next, &record.deleted) {
            (Some((removal, _)), _) => (removal.time, self.is_fenced(removal, fence)?),
            // A deletion has no log index, but every version of the bucket has passed the fence.
            (None, Some(deleted)) if deleted.time < self.evictable_before => (deleted.time, false),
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
        queue.insert(
            (tier, time, bucket),
            next.map(|(removal, key)| NextRemoval { removal, key, record }),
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
        // The cut would take the whole millisecond, so no removal in it may be later than the fence.
        has_later_in_millisecond(&self.view, &RemovalKey { position, ..*removal })
    }

    fn is_in_snapshot(&self, record: &HistoryRecord, removal: &RemovalKey) -> Result<bool, Fault> {
        Ok(Some(removal.version) < record.newest_snapshot
            && history::snapshots(&self.view, removal.bucket)?
                .iter()
                .any(|(_, snapshot)| snapshot.holds(removal.version, removal.position)))
    }
}

/// Counts the references that a plan has dropped. Copies and restored objects share bytes, which only the last
/// reference frees.
#[derive(Default)]
struct DroppedReferences {
    blobs: BTreeMap<BlobId, u32>,
    manifests: BTreeMap<UploadId, u32>,
}

impl DroppedReferences {
    /// Drops the references of a removed version. Returns the bytes that this frees on a backend.
    fn drop_version(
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
            && !drop_reference(&mut self.manifests, upload, manifest.references)
        {
            return Ok(0);
        }
        let mut freed = 0;
        for span in queries::resolve(view, &object.content, object.size, 0..object.size, usize::MAX)? {
            freed += self.drop_blob(view, span.blob, backend)?;
        }
        Ok(freed)
    }

    /// Drops one reference to a blob. Returns its bytes on the backend if that was the last.
    fn drop_blob(&mut self, view: &View, id: BlobId, backend: BackendId) -> Result<u64, Fault> {
        if let Some(blob) = queries::blob(view, id)?
            && let Some(content) = &blob.content
            && drop_reference(&mut self.blobs, id, blob.references)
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

/// Counts one of the `references` to `id` as dropped. Returns whether it was the last.
fn drop_reference<K: Ord>(dropped: &mut BTreeMap<K, u32>, id: K, references: u32) -> bool {
    if references == 1 {
        return true;
    }
    let count = dropped.entry(id).or_default();
    *count += 1;
    *count == references
}
