//! Decides which writes to recover, in a single pass over the sorted footers.
//!
//! Writes are ordered by incarnation and by the read index at which their request began. A write commits at a higher
//! index than it began at, and any write that begins after that commit reads at least that index, so it sorts later
//! regardless of clocks. Only the order of overlapping writes is a guess. `forks` has the rule for two histories,
//! and `late_replicas` that for replicated versions that have arrived out of order.
//!
//! A write that is not recovered gets no row. It stays in quarantine, so accepting the rebuild does not delete it.

use std::collections::BTreeMap;

use node_crypto::footer::Footer;
use raft_machine::apply::RecoveryStep;
use raft_machine::queries::{self, Lookup};
use raft_types::checksum::ChecksumScope;
use raft_types::commands::{Adopt, AdoptBucket, CreateUpload, NewObject, UploadTarget};
use raft_types::records::{BucketLock, FindingKind, FindingRecord, StorageClass, VersionName, Versioning};
use raft_types::{BlobId, BucketId, Feature, Rejection, limits};

use super::backup::blobs_of;
use super::classes::Classes;
use super::draft::Draft;
use super::forks::Rank;
use super::inspect::open_footer;
use super::scan::Scan;
use super::shards::{self, FoundBlob};
use super::write::{Slot, Write, describe, frame_of};
use super::{RebuildError, late_replicas, rewrites};

/// The blobs of one body seen so far.
struct Body {
    bucket: BucketId,
    newest: Footer,
    blobs: Vec<FoundBlob>,
}

struct Walk<'a> {
    scan: &'a Scan<'a>,
    draft: &'a mut Draft,
    /// The writes of the current slot, oldest first.
    pending: Vec<Write>,
    /// The late replicas of the current slot that have yet to get their place in `pending`.
    late: Vec<Write>,
    /// The newest Object Lock configuration in the footers of each bucket.
    locks: BTreeMap<BucketId, (Rank, BucketLock)>,
    /// The versioning state to leave each bucket in, and the rank of the write that it dates from.
    versioning: BTreeMap<BucketId, (Rank, Versioning)>,
}

/// Writes of one key that are put in order together.
const PENDING_WRITES: usize = 1_000;

/// Adopts or lists every write of the catalog.
pub(super) fn adopt_all(scan: &Scan<'_>, draft: &mut Draft) -> Result<(), RebuildError> {
    let mut walk = Walk {
        scan,
        draft,
        pending: Vec::new(),
        late: Vec::new(),
        locks: BTreeMap::new(),
        versioning: BTreeMap::new(),
    };
    let mut body: Option<Body> = None;
    for row in scan.catalog.footers() {
        let (bucket, stored) = row?;
        let (footer, _) = open_footer(&stored, scan.keyring).map_err(|_| RebuildError::Lost("a footer"))?;
        if let Some(ended) = body.take_if(|body| body.newest.facts().place.body != footer.facts().place.body)
        {
            walk.meet(ended)?;
        }
        let mut blobs = body.take().map(|body| body.blobs).unwrap_or_default();
        let blob = BlobId(footer.trailer().header().blob.0);
        let frame = frame_of(&footer);
        blobs.extend(shards::find(scan.catalog, blob, &frame)?);
        blobs.truncate(limits::INLINE_BLOBS);
        body = Some(Body {
            bucket,
            newest: footer,
            blobs,
        });
    }
    if let Some(ended) = body {
        walk.meet(ended)?;
    }
    walk.adopt_pending()?;
    for (bucket, (_, versioning)) in std::mem::take(&mut walk.versioning) {
        walk.set_versioning(bucket, versioning)?;
    }
    for (bucket, (rank, lock)) in walk.locks {
        let has_lock = queries::bucket(&draft.view(), bucket)?.is_some_and(|record| record.lock.is_some());
        if !has_lock || rank >= scan.backup.end(scan.rebuild.last_change)? {
            draft.apply(
                RecoveryStep::SetLock(bucket, lock),
                "an Object Lock configuration",
            )?;
        }
    }
    Ok(())
}

impl Walk<'_> {
    fn meet(&mut self, body: Body) -> Result<(), RebuildError> {
        let mut finding = describe(&body.newest);
        let Some(write) = Write::new(body.bucket, body.newest, body.blobs) else {
            finding.detail = "its last blob was not found".to_owned();
            return self.draft.note(FindingKind::Incomplete, finding);
        };
        let skip = &self.scan.rebuild.choices.skip;
        if skip.contains(&write.id()) {
            return self.draft.note(FindingKind::Skipped, write.finding("by --skip"));
        }
        let forks = &self.scan.backup.forks;
        let order = &write.last.facts().order;
        // Rewrites and late replicas carry the time of their original.
        let has_own_time = write.rewrite.is_none() && !write.is_late_replica();
        if has_own_time && self.scan.backup.is_before_bucket(write.slot.bucket, order)? {
            let finding = write.finding("it went to the other history's bucket of this name");
            return self.draft.note(FindingKind::Skipped, finding);
        }
        if let Some(lock) = write.lock {
            let rank = forks.rank_of_write(order);
            let newest = self.locks.entry(write.slot.bucket).or_default();
            if rank >= newest.0 {
                *newest = (rank, lock);
            }
        }
        if rewrites::merge(self.scan, self.draft, &write)? {
            return Ok(());
        }
        if write.rewrite.as_ref().is_some_and(|rewrite| rewrite.is_removed) {
            let finding = write.finding("it is the conversion of a version that was deleted or overwritten");
            return self.draft.note(FindingKind::Skipped, finding);
        }
        let competing = late_replicas::order_against_backup(&write, self.scan.backup.incarnation);
        if let Some(rival) = self
            .scan
            .backup
            .rival(&write.slot, &competing, &self.draft.view())?
            && !rival.write.is_some_and(|rival| skip.contains(&rival))
        {
            let rival = rival
                .write
                .map_or("a delete marker".to_owned(), |write| write.to_string());
            let detail = format!("by {rival} of the backup, which was committed after this began");
            return self.draft.note(FindingKind::Superseded, write.finding(detail));
        }
        self.enqueue(write)
    }

    /// Adds a write to those of its slot, after adopting those of the previous slot.
    fn enqueue(&mut self, write: Write) -> Result<(), RebuildError> {
        let previous = self.pending.last().or(self.late.last());
        if previous.is_some_and(|previous| previous.slot != write.slot) || self.late.len() == PENDING_WRITES {
            self.adopt_pending()?;
        }
        if write.late.is_some() {
            self.late.push(write);
            return Ok(());
        }
        if self.pending.len() == PENDING_WRITES {
            // The late replicas above all of these writes may belong above later ones too.
            let mut writes = self.take_pending();
            let on_top = writes
                .iter()
                .rev()
                .take_while(|write| write.late.is_some())
                .count();
            self.late = writes.split_off(writes.len() - on_top);
            self.adopt_in_order(writes)?;
        }
        let forks = &self.scan.backup.forks;
        let order = &write.last.facts().order;
        let later = self
            .pending
            .iter()
            .rev()
            .take_while(|other| {
                write.precedes(other) || forks.is_misordered(order, &other.last.facts().order)
            })
            .count();
        self.pending.insert(self.pending.len() - later, write);
        Ok(())
    }

    /// The pending writes with the late replicas in their places, oldest first.
    fn take_pending(&mut self) -> Vec<Write> {
        let mut writes = std::mem::take(&mut self.pending);
        let late = std::mem::take(&mut self.late);
        late_replicas::insert(&mut writes, late, &self.scan.backup.forks);
        writes
    }

    fn adopt_pending(&mut self) -> Result<(), RebuildError> {
        let writes = self.take_pending();
        self.adopt_in_order(writes)
    }

    fn adopt_in_order(&mut self, writes: Vec<Write>) -> Result<(), RebuildError> {
        let mut writes = writes.into_iter();
        let Some(mut earlier) = writes.next() else {
            return Ok(());
        };
        // The newest write with all its blobs among those that `earlier` has superseded.
        let mut intact = None;
        for mut write in writes {
            let repeats = write.repeats(&earlier);
            if repeats && !write.has_all_blobs() {
                std::mem::swap(&mut earlier, &mut write);
            }
            if repeats || (earlier.is_null() && write.is_null()) {
                if earlier.has_all_blobs() {
                    intact = Some(earlier.id());
                }
                self.draft.note(
                    FindingKind::Superseded,
                    earlier.finding(format!("by {}", write.id())),
                )?;
            } else {
                self.adopt(earlier, intact.take())?;
            }
            earlier = write;
        }
        self.adopt(earlier, intact)
    }

    /// An incomplete write may have been acknowledged and then damaged, or rejected and then partly collected. No footer
    /// tells which, so the operator decides whether the `intact` write that it has superseded returns.
    fn note_incomplete(&mut self, write: &Write, intact: Option<BlobId>) -> Result<(), RebuildError> {
        let cause = "one of its blobs has no intact copy, or too few intact shards";
        let detail = match intact {
            Some(intact) => format!(
                "{cause}; the older write {intact} is intact: to get it, rebuild again before you accept, with \
                 `--skip {}`, and also skip any write of this key between the two",
                write.id()
            ),
            None => cause.to_owned(),
        };
        self.draft.note(FindingKind::Incomplete, write.finding(detail))
    }

    /// Adds the default retention of the write's time. Returns whether it had to drop an ACL.
    fn complete_attributes(&self, write: &mut Write) -> Result<bool, RebuildError> {
        let known = queries::bucket(&self.scan.backup.view, write.slot.bucket)?;
        // Footers of release 0.2.0 have no Object Lock configuration.
        let lock = write.lock.or(known.as_ref().and_then(|bucket| bucket.lock));
        let default = lock
            .and_then(|lock| lock.default)
            .filter(|_| write.rewrite.is_none() && write.slot.part.is_none());
        let retention = default.map(|default| default.from(write.order.time));
        let mut has_dropped = false;
        write.change_attributes(|attributes| {
            attributes.retention = attributes.retention.or(retention);
            // Without the bucket's policy and public access block, an ACL could grant more than it did.
            has_dropped = known.is_none() && !std::mem::take(&mut attributes.grants).is_empty();
        });
        Ok(has_dropped)
    }

    /// Puts the bucket in the versioning state that a write saw, so that replaying it keeps or replaces earlier versions
    /// as the original did.
    fn replay_versioning(&mut self, write: &Write) -> Result<(), RebuildError> {
        let bucket = write.slot.bucket;
        let seen = write.versioning;
        let rank = self.scan.backup.forks.rank_of_write(&write.last.facts().order);
        let before = self.set_versioning(bucket, seen)?;
        let newest = self
            .versioning
            .entry(bucket)
            .or_insert((self.scan.backup.end(self.scan.rebuild.last_change)?, before));
        let is_first = newest.1 == Versioning::Off;
        match write.rewrite {
            _ if seen == Versioning::Off => {}
            None if is_first || rank >= newest.0 => *newest = (rank, seen),
            // A rewrite tells only that the bucket keeps versions.
            Some(_) if is_first => newest.1 = Versioning::Enabled,
            _ => {}
        }
        Ok(())
    }

    /// Returns the previous state. Versioning cannot be turned off again; suspended, a write behaves the same.
    fn set_versioning(
        &mut self,
        bucket: BucketId,
        versioning: Versioning,
    ) -> Result<Versioning, RebuildError> {
        let record = queries::bucket(&self.draft.view(), bucket)?.ok_or(RebuildError::Lost("a bucket"))?;
        let versioning = match (record.versioning, versioning) {
            (Versioning::Enabled | Versioning::Suspended, Versioning::Off) => Versioning::Suspended,
            _ => versioning,
        };
        if versioning != record.versioning {
            let step = AdoptBucket {
                bucket,
                name: record.name.clone(),
                owner: record.owner,
                versioning,
            };
            self.draft
                .adopt(Adopt::Bucket(step), format_args!("bucket {}", record.name))?;
        }
        Ok(record.versioning)
    }

    fn adopt(&mut self, mut write: Write, intact: Option<BlobId>) -> Result<(), RebuildError> {
        if !write.has_all_blobs() {
            return self.note_incomplete(&write, intact);
        }
        let mut finding = write.finding("");
        let has_lost_acl = self.complete_attributes(&mut write)?;
        let Slot { bucket, key, part } = write.slot.clone();
        let record = queries::bucket(&self.draft.view(), bucket)?;
        if let Some(record) = record {
            write.infer_class(&Classes::of(&self.draft.view(), self.scan.policy, &record.name)?);
        }
        if write.object.placement != StorageClass::Standard {
            self.draft.enable(Feature::StorageClasses)?;
        }
        let mut replaced = None;
        let (kind, mut verdict) = match part {
            Some((upload, _)) => (
                FindingKind::Part,
                self.open_upload(UploadTarget { bucket, key, upload }, &write)?,
            ),
            None => {
                self.replay_versioning(&write)?;
                if let Some(current) = queries::current(&self.draft.view(), bucket, &key)? {
                    finding.detail = format!("in the place of the version with the ETag {}", current.etag);
                }
                replaced = self.replaced_version(&write)?;
                (FindingKind::Object, Ok(()))
            }
        };
        if part.is_some() && write.is_late_replica() {
            "of a noncurrent replica; completing its upload would hide a newer version"
                .clone_into(&mut finding.detail);
        }
        if has_lost_acl {
            finding.detail = format!("made private {}", finding.detail).trim_end().to_owned();
        }
        if verdict.is_ok() {
            write.rescue_blobs(self.scan, self.draft)?;
            verdict = self.draft.try_step(write.step(self.scan.rebuild.factor))?;
        }
        finding.detail = match verdict {
            Ok(()) => {
                if let Some(replaced) = replaced {
                    self.draft.note(FindingKind::Superseded, replaced)?;
                }
                return self.draft.note(kind, finding);
            }
            Err(Rejection::UploadExists) => "its upload had ended at the time of the backup".to_owned(),
            // The original commit was rejected too, for example for an oversized record. One write must not fail the
            // rebuild.
            Err(rejection) => format!("the state rejects it: {rejection:?}"),
        };
        self.draft.note(FindingKind::Skipped, finding)
    }

    /// The backup's version that a write is about to replace. With two histories, its writer may never have seen that.
    fn replaced_version(&self, write: &Write) -> Result<Option<FindingRecord>, RebuildError> {
        let backup = self.scan.backup;
        if !backup.has_forked() || !write.is_null() {
            return Ok(None);
        }
        let view = self.draft.view();
        let null = queries::lookup(
            &view,
            write.slot.bucket,
            &write.slot.key,
            Some(&VersionName::Null),
        )?;
        let Lookup::Object(object) = null else {
            return Ok(None);
        };
        Ok(
            (object.version.incarnation <= backup.incarnation).then_some(FindingRecord {
                blob: blobs_of(&view, &object)?.first().copied(),
                size: Some(object.size),
                written: Some(object.modified),
                ..write.finding(format!("by {}", write.id()))
            }),
        )
    }

    /// No footer tells whether an upload was completed, or with which parts.
    fn open_upload(
        &mut self,
        target: UploadTarget,
        part: &Write,
    ) -> Result<Result<(), Rejection>, RebuildError> {
        if queries::upload(&self.draft.view(), &target)?.is_some() {
            return Ok(Ok(()));
        }
        let NewObject {
            headers,
            metadata,
            storage_class,
            placement,
            owner,
            size: _,
            etag: _,
            checksums: _,
        } = part.object.clone();
        self.draft.offer(Adopt::Upload(Box::new(CreateUpload {
            target,
            owner,
            headers: headers.filter(|headers| !headers.is_empty()),
            metadata,
            storage_class,
            algorithm: None,
            scope: ChecksumScope::Full,
            backends: Vec::new(),
            placement,
        })))
    }
}
