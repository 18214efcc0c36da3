//! Bucket history: windows, snapshots and expiry.

use std::collections::{BTreeMap, BTreeSet};

use raft_types::history::{
    CreateSnapshot, DeleteSnapshot, DeletedBucket, EvictHistory, ExpireHistory, HistoryChange, HistoryRecord,
    MAX_SNAPSHOTS, MAX_WINDOW, Point, RemovedVersion, Schedule, SnapshotName, SnapshotRecord, Window,
};
use raft_types::records::{BucketRecord, Content, DocumentKind, ObjectRecord, VersionEntry};
use raft_types::{BucketId, Feature, MillisUtc, ObjectKey, Outcome, Rejection, Released, VersionId};

use super::object::as_object;
use super::{Model, No, malformed};

const DEFAULT: BucketId = BucketId(0);

#[derive(Clone, Debug, Default)]
pub(super) struct BucketHistory {
    /// Without the totals, the cursor, and the newest mark and snapshot.
    pub(super) settings: HistoryRecord,
    pub(super) removed: BTreeMap<(ObjectKey, VersionId), RemovedVersion>,
    pub(super) snapshots: BTreeMap<SnapshotName, SnapshotRecord>,
    /// The documents that went with a deletion and were not stored again.
    pub(super) dropped: BTreeSet<DocumentKind>,
    /// Likewise, those that a deletion below level 8 may have taken.
    pub(super) possibly_dropped: BTreeSet<DocumentKind>,
    /// Every write and removal of an entry within the window.
    pub(super) changes: Vec<Point>,
}

fn whole_second(time: MillisUtc) -> MillisUtc {
    MillisUtc(time.0 - time.0 % 1000)
}

impl BucketHistory {
    pub(super) fn reaches(&self, time: MillisUtc) -> bool {
        let second = whole_second(time);
        let start = self.settings.complete_from;
        let is_whole = self.settings.evicted_within != Some(start);
        self.settings.window_millis > 0 && (second > start || second == start && is_whole)
    }

    fn is_empty(&self) -> bool {
        self.removed.is_empty() && self.changes.is_empty()
    }

    /// Takes out the versions that neither the window nor a snapshot needs, in the order of their removal.
    fn take_expired(&mut self, last: Option<EvictHistory>) -> Vec<RemovedVersion> {
        let start = self.settings.complete_from;
        let mut expired = Vec::new();
        for (place, row) in std::mem::take(&mut self.removed) {
            let mut positions = self.snapshots.values().map(|snapshot| snapshot.at.position);
            let is_evicted = last.is_some_and(|last| {
                row.removed.time == last.time
                    && (row.removed.position, place.1) <= (last.position, last.version)
            });
            let is_in_window = row.removed.time >= start && !is_evicted;
            if is_in_window || positions.any(|at| place.1 < at && row.removed.position >= at) {
                self.removed.insert(place, row);
            } else {
                expired.push(row);
            }
        }
        self.changes.retain(|change| whole_second(change.time) >= start);
        expired.sort_by_key(|row| (row.removed.time, row.removed.position, row.entry.version()));
        expired
    }

    /// The last time at which anything may have needed the bytes of these versions.
    fn garbage_date(&self, expired: &[RemovedVersion]) -> Option<MillisUtc> {
        let removals = expired.iter().map(|row| row.removed.time);
        removals
            .chain(self.settings.needed_until)
            .max()
            .filter(|_| self.settings.window_millis > 0)
    }
}

impl Model {
    pub(super) fn change_history(&mut self, bucket: BucketId, change: &HistoryChange) -> Result<Outcome, No> {
        self.require(Feature::History)?;
        let sets_default = bucket == DEFAULT && matches!(change, HistoryChange::SetWindow(_));
        if !sets_default && !self.is_live_or_restorable(bucket) {
            return Err(Rejection::NoSuchBucket.into());
        }
        match change {
            HistoryChange::SetWindow(window) if window.millis > MAX_WINDOW => {
                return malformed("the window is too long");
            }
            HistoryChange::SetWindow(window) => {
                self.history_mut(bucket).settings.has_own_window = true;
                self.use_window(bucket, *window);
                self.note_new_window(bucket);
            }
            HistoryChange::ResetWindow => {
                self.history_mut(bucket).settings.has_own_window = false;
                self.follow_default_window(bucket);
                self.note_new_window(bucket);
            }
            HistoryChange::EndSiteWindow => return self.end_site_window(bucket),
            HistoryChange::FollowDefault => self.follow_default_window(bucket),
            HistoryChange::SetSchedule(schedule) => {
                self.bucket_or_none(bucket)?;
                self.history_mut(bucket).settings.schedule =
                    (*schedule != Schedule::default()).then_some(*schedule);
            }
            HistoryChange::CreateSnapshot(create) => self.create_snapshot(bucket, create)?,
            HistoryChange::DeleteSnapshot(delete) => self.delete_snapshot(bucket, delete)?,
            HistoryChange::Expire(expire) => {
                return Ok(Outcome::Released(self.expire_history(bucket, *expire, None)));
            }
            HistoryChange::Evict(last) => {
                self.require(Feature::ExactEviction)?;
                let expire = ExpireHistory {
                    before: last.time,
                    for_space: true,
                };
                return Ok(Outcome::Released(self.expire_history(
                    bucket,
                    expire,
                    Some(*last),
                )));
            }
            HistoryChange::Restore(list) => return self.restore_versions(bucket, &list.targets),
            HistoryChange::DeleteCurrent(list) => return self.delete_if_current(bucket, &list.targets),
            HistoryChange::Purge(list) => self.purge(bucket, &list.targets)?,
            HistoryChange::RestoreBucket(name) => return self.restore_bucket(bucket, name),
        }
        Ok(Outcome::Done)
    }

    pub(super) fn history_mut(&mut self, bucket: BucketId) -> &mut BucketHistory {
        self.histories.entry(bucket).or_default()
    }

    pub(super) fn is_live_or_restorable(&self, bucket: BucketId) -> bool {
        let history = self.histories.get(&bucket);
        self.buckets.contains_key(&bucket)
            || history.is_some_and(|history| history.settings.deleted.is_some())
    }

    pub(super) fn point(&self) -> Point {
        let position = VersionId {
            incarnation: self.incarnation_now(),
            index: self.moment.index,
            position: self.moment.position * 256,
        };
        Point {
            position,
            time: self.now,
        }
    }

    pub(super) fn follow_default_window(&mut self, bucket: BucketId) {
        let default = self.history_mut(DEFAULT).settings.window();
        if !self.history_mut(bucket).settings.has_own_window {
            self.use_window(bucket, default);
        }
    }

    pub(super) fn limit_backdating(&mut self, bucket: BucketId) {
        if let Some(history) = self.histories.get_mut(&bucket)
            && !history.removed.is_empty()
        {
            history.settings.needed_until = Some(self.now);
        }
    }

    fn use_window(&mut self, bucket: BucketId, window: Window) {
        let now = self.now;
        let settings = &mut self.history_mut(bucket).settings;
        let was_off = settings.window_millis == 0;
        settings.window_millis = window.millis;
        settings.is_protected = window.is_protected;
        if was_off && window.millis != 0 {
            settings.complete_from = now.plus_millis(1);
            settings.shortened = None;
            self.limit_backdating(bucket);
        }
    }

    pub(super) fn note_change(&mut self, bucket: BucketId) {
        let point = self.point();
        let history = self.history_mut(bucket);
        if history.settings.window_millis > 0 {
            history.changes.push(point);
        }
    }

    /// Returns whether the history takes the entry.
    pub(super) fn keep_removed(&mut self, bucket: BucketId, key: &ObjectKey, entry: &VersionEntry) -> bool {
        let removed = self.point();
        let version = entry.version();
        let history = self.history_mut(bucket);
        let is_kept = history.settings.window_millis > 0
            || history
                .snapshots
                .values()
                .any(|snapshot| snapshot.at.position > version);
        if is_kept {
            let entry = entry.clone();
            history
                .removed
                .insert((key.clone(), version), RemovedVersion { entry, removed });
            self.note_standby_loss(bucket);
        }
        is_kept
    }

    /// Returns whether the bucket has anything to restore.
    pub(super) fn keep_deleted(&mut self, bucket: BucketId, record: &BucketRecord) -> bool {
        let time = self.now;
        let has_documents = self.documents.keys().any(|(of, _)| *of == bucket);
        let history = self.history_mut(bucket);
        let record = record.clone();
        history.settings.deleted = Some(Box::new(DeletedBucket { record, time }));
        !history.is_empty() || has_documents && history.settings.window_millis > 0
    }

    fn create_snapshot(&mut self, bucket: BucketId, command: &CreateSnapshot) -> Result<(), No> {
        self.bucket_or_none(bucket)?;
        let needs_store = self
            .transfers_of(bucket)
            .iter()
            .any(|(_, transfer)| transfer.progress.reads_through || transfer.external.objects > 0);
        let mut at = self.point();
        let history = self.history_mut(bucket);
        if history.snapshots.contains_key(&command.name) {
            return Err(Rejection::Changed.into());
        }
        if history.snapshots.len() == MAX_SNAPSHOTS {
            return malformed("too many snapshots");
        }
        if needs_store {
            return Err(Rejection::ExternalContent.into());
        }
        if let Some(time) = command.at {
            if time > at.time || !history.reaches(time) {
                return Err(Rejection::NoSuchRow.into());
            }
            at.time = whole_second(time);
            let next = history.changes.iter().find(|change| change.time >= at.time);
            at.position = next.map_or(at.position, |change| change.position);
        }
        let record = SnapshotRecord {
            at,
            expires: command.expires,
            is_scheduled: command.is_scheduled,
        };
        history.snapshots.insert(command.name.clone(), record);
        Ok(())
    }

    fn delete_snapshot(&mut self, bucket: BucketId, command: &DeleteSnapshot) -> Result<(), No> {
        let position = command.position;
        let history = self.history_mut(bucket);
        let found = history.snapshots.remove(&command.name);
        if found.is_none_or(|snapshot| snapshot.at.position != position) {
            return Err(Rejection::NoSuchRow.into());
        }
        self.limit_backdating(bucket);
        Ok(())
    }

    /// A deleted bucket is destroyed by the step after the one that empties its history.
    fn expire_history(
        &mut self,
        bucket: BucketId,
        command: ExpireHistory,
        last: Option<EvictHistory>,
    ) -> Released {
        let now = self.now;
        let history = self.history_mut(bucket);
        let settings = &mut history.settings;
        let wanted = command.before.min(now);
        let window_start = MillisUtc(now.0.saturating_sub(settings.window_millis));
        settings.complete_from = settings.complete_from.max(wanted.min(window_start));
        if wanted > settings.complete_from && command.for_space && !settings.is_protected {
            settings.complete_from = wanted;
            settings.shortened = Some(now);
        }
        let last =
            last.filter(|last| !settings.is_protected && (settings.complete_from..=now).contains(&last.time));
        if last.is_some() {
            settings.evicted_within = Some(wanted);
            settings.shortened = Some(now);
        }
        let ended = settings
            .deleted
            .clone()
            .filter(|deleted| deleted.time < settings.complete_from);
        if let Some(deleted) = &ended
            && history.is_empty()
        {
            self.destroy_bucket(bucket, &deleted.record);
            return Released {
                finished: true,
                after: 0,
            };
        }
        let expired = history.take_expired(last);
        let date = history.garbage_date(&expired);
        self.moment.backdated = date;
        for row in &expired {
            self.drop_content(&row.entry);
        }
        let objects = expired.iter().filter_map(|row| as_object(&row.entry));
        let kept = objects.filter(|object| !matches!(object.content, Content::External(_)));
        Released {
            finished: ended.is_none(),
            after: kept.map(|object| object.size).sum(),
        }
    }

    /// All live and removed versions with content.
    pub(super) fn stored_objects(&self) -> impl Iterator<Item = (BucketId, &ObjectKey, &ObjectRecord)> {
        let removed = self.histories.iter().flat_map(|(bucket, history)| {
            history
                .removed
                .iter()
                .filter_map(move |((key, _), row)| Some((*bucket, key, as_object(&row.entry)?)))
        });
        self.objects().chain(removed)
    }

    /// A live version, or a removed one whose bytes were kept.
    pub(super) fn rewritable_mut(
        &mut self,
        bucket: BucketId,
        key: &ObjectKey,
        version: VersionId,
    ) -> Result<&mut ObjectRecord, No> {
        self.bucket_or_none(bucket)?;
        if self.version_mut(bucket, key, version).is_ok() {
            return self.version_mut(bucket, key, version);
        }
        let row = self.history_mut(bucket).removed.get_mut(&(key.clone(), version));
        match row.map(|row| &mut row.entry) {
            Some(VersionEntry::Object(object)) if !matches!(object.content, Content::External(_)) => {
                Ok(object.as_mut())
            }
            _ => Err(Rejection::Changed.into()),
        }
    }
}
