//! Decides which writes to recover, in a single pass over the sorted footers.
//!
//! Writes are ordered by incarnation and by the read index at which their request began. A write commits at a higher
//! index than it began at, and any write that begins after that commit reads at least that index, so it sorts later
//! regardless of clocks. Only the order of overlapping writes is a guess.
//!
//! A write that is not recovered gets no row. It stays in quarantine, so accepting the rebuild does not delete it.

use std::collections::BTreeMap;

use node_crypto::footer::Footer;
use raft_machine::queries;
use raft_types::checksum::ChecksumScope;
use raft_types::commands::{Adopt, AdoptBucket, CreateUpload, NewBlob, UploadTarget};
use raft_types::records::{FindingKind, Versioning};
use raft_types::{BlobId, BucketId, Rejection, limits};

use super::RebuildError;
use super::draft::Draft;
use super::inspect::open_footer;
use super::scan::Scan;
use super::write::{Slot, Write, describe, frame_of};

/// The blobs of one body that were met so far.
struct Body {
    bucket: BucketId,
    newest: Footer,
    blobs: Vec<NewBlob>,
}

struct Walk<'a> {
    scan: &'a Scan<'a>,
    draft: &'a mut Draft,
    /// The newest write so far of the slot that is being passed.
    leading: Option<Write>,
    /// The versioning state to leave each bucket in, and the position in history that it dates from.
    versioning: BTreeMap<BucketId, (Position, Versioning)>,
}

/// An incarnation and a log index.
type Position = (u64, u64);

/// Adopts or lists every write of the catalog.
pub(super) fn adopt_all(scan: &Scan<'_>, draft: &mut Draft) -> Result<(), RebuildError> {
    let mut walk = Walk {
        scan,
        draft,
        leading: None,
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
        let (blob, frame) = (BlobId(footer.trailer().header().blob.0), frame_of(&footer));
        blobs.extend(scan.catalog.blob(blob, |copy| copy.frame == frame)?);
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
    if let Some(write) = walk.leading.take() {
        walk.adopt(write)?;
    }
    for (bucket, (_, versioning)) in std::mem::take(&mut walk.versioning) {
        walk.set_versioning(bucket, versioning)?;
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
        let order = &write.last.facts().order;
        if let Some(rival) = self.scan.backup.rival(&write.slot, order, &self.draft.view())?
            && !rival.write.is_some_and(|rival| skip.contains(&rival))
        {
            let rival = rival
                .write
                .map_or("a delete marker".to_owned(), |write| write.to_string());
            let detail = format!("by {rival} of the backup, which was committed after this began");
            return self.draft.note(FindingKind::Superseded, write.finding(detail));
        }
        match self.leading.take() {
            Some(earlier) if earlier.slot == write.slot && earlier.is_null() && write.is_null() => {
                let detail = format!("by {}", write.id());
                self.draft
                    .note(FindingKind::Superseded, earlier.finding(detail))?;
            }
            Some(earlier) => self.adopt(earlier)?,
            None => {}
        }
        self.leading = Some(write);
        Ok(())
    }

    /// Puts the bucket in the versioning state that a write saw, so that replaying it keeps or replaces earlier versions
    /// as the original did.
    fn replay_versioning(&mut self, write: &Write) -> Result<(), RebuildError> {
        let (bucket, seen, order) = (write.slot.bucket, write.versioning(), &write.last.facts().order);
        let before = self.set_versioning(bucket, seen)?;
        let newest = self
            .versioning
            .entry(bucket)
            .or_insert((self.scan.backup.position(), before));
        let position = (order.incarnation, order.read_index);
        if seen != Versioning::Off && (position >= newest.0 || newest.1 == Versioning::Off) {
            *newest = (position, seen);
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

    fn adopt(&mut self, write: Write) -> Result<(), RebuildError> {
        if !write.has_all_blobs() {
            return self.draft.note(
                FindingKind::Incomplete,
                write.finding("one of its blobs has no intact copy"),
            );
        }
        let mut finding = write.finding("");
        let Slot { bucket, key, part } = write.slot.clone();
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
                (FindingKind::Object, Ok(()))
            }
        };
        if verdict.is_ok() {
            verdict = self.draft.offer(write.into_step(self.scan.rebuild.factor))?;
        }
        finding.detail = match verdict {
            Ok(()) => return self.draft.note(kind, finding),
            Err(Rejection::UploadExists) => "its upload had ended at the time of the backup".to_owned(),
            // The original commit was rejected too, for example for an oversized record. One write must not fail the
            // rebuild.
            Err(rejection) => format!("the state rejects it: {rejection:?}"),
        };
        self.draft.note(FindingKind::Skipped, finding)
    }

    /// No footer tells whether an upload was completed, with which parts, or with which headers other
    /// than its SSE-C key check.
    fn open_upload(
        &mut self,
        target: UploadTarget,
        part: &Write,
    ) -> Result<Result<(), Rejection>, RebuildError> {
        if queries::upload(&self.draft.view(), &target)?.is_some() {
            return Ok(Ok(()));
        }
        self.draft.offer(Adopt::Upload(Box::new(CreateUpload {
            target,
            owner: None,
            headers: part.headers().filter(|headers| headers.attributes.is_some()),
            metadata: Vec::new(),
            storage_class: None,
            algorithm: None,
            scope: ChecksumScope::Full,
            backends: Vec::new(),
        })))
    }
}
