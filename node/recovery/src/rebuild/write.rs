//! Reconstructs one PUT or uploaded part from the footers of its blobs, as a state machine command.

use bytes::Bytes;
use node_crypto::footer::{ChecksumAlgorithm as FooterAlgorithm, Footer, FooterFacts};
use node_storage::objects::{LatePlace, Rewrite, WriteFacts};
use node_storage::replicas::frame;
use raft_machine::apply::RecoveryStep;
use raft_machine::queries;
use raft_types::checksum::{Checksum, ChecksumAlgorithm, ChecksumScope};
use raft_types::commands::{Adopt, CommitObject, CommitPart, NewObject, OrderStamp, UploadTarget, Written};
use raft_types::records::{
    BucketLock, FindingRecord, Frame, MetadataPair, ObjectAttributes, StorageClass, Versioning,
};
use raft_types::{BlobId, BucketId, IncarnationCounter, MillisUtc, ObjectKey, PartNumber, UploadId};

use super::classes::{Classes, Locations};
use super::draft::Draft;
use super::scan::Scan;
use super::shards::FoundBlob;
use super::{RebuildError, undelete};

/// What writes compete for: a key, or one part of an upload.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Slot {
    pub(super) bucket: BucketId,
    pub(super) key: ObjectKey,
    pub(super) part: Option<(UploadId, PartNumber)>,
}

/// A body that was received to its end, as its last blob proves.
#[derive(Debug)]
pub(super) struct Write {
    pub(super) slot: Slot,
    pub(super) last: Footer,
    /// Those of its blobs that are recoverable, in their order.
    blobs: Vec<FoundBlob>,
    pub(super) object: NewObject,
    pub(super) order: OrderStamp,
    /// The bucket's versioning state when the write began.
    pub(super) versioning: Versioning,
    pub(super) lock: Option<BucketLock>,
    pub(super) rewrite: Option<Rewrite>,
    pub(super) late: Option<LatePlace>,
}

impl Write {
    /// `None` if `last` is not the final footer of a body, or has values that no node would write.
    pub(super) fn new(bucket: BucketId, last: Footer, blobs: Vec<FoundBlob>) -> Option<Self> {
        let facts = last.facts();
        let body = last.results().body.as_ref()?;
        let slot = Slot {
            bucket,
            key: facts.object_key.parse().ok()?,
            part: match facts.upload {
                Some(_) => Some(part_of(facts)?),
                None => None,
            },
        };
        let metadata = facts.user_metadata.iter().cloned();
        let WriteFacts {
            headers,
            storage_class,
            owner,
            versioning,
            lock,
            rewrite,
            late,
        } = WriteFacts::parse(&facts.system_metadata);
        let mut object = NewObject {
            size: body.len,
            etag: body.etag.parse().ok()?,
            headers: Some(headers),
            metadata: metadata
                .map(|(name, value)| MetadataPair { name, value })
                .collect(),
            checksums: body.checksums.iter().map(checksum).collect(),
            storage_class,
            owner,
            placement: StorageClass::Standard,
        };
        if let Some(rewrite) = &rewrite {
            object.etag = rewrite.etag.unwrap_or(object.etag);
            object.checksums = rewrite
                .checksum
                .clone()
                .map_or(object.checksums, |checksum| vec![checksum]);
        }
        let order = OrderStamp {
            incarnation: IncarnationCounter(facts.order.incarnation.try_into().ok()?),
            read_index: facts.order.read_index,
            time: MillisUtc(facts.order.unix_ms),
        };
        Some(Self {
            slot,
            last,
            blobs,
            object,
            order,
            versioning,
            lock,
            rewrite,
            late,
        })
    }

    /// Its first blob, which names it.
    pub(super) fn id(&self) -> BlobId {
        BlobId(self.last.facts().place.body.0)
    }

    /// The incarnation and log index at which it began.
    pub(super) fn position(&self) -> (u64, u64) {
        (self.order.incarnation.0.into(), self.order.read_index)
    }

    /// Whether it is a replica that arrived after a newer version of its key. No other write begins at index 0.
    pub(super) fn is_late_replica(&self) -> bool {
        self.rewrite.is_none() && self.position() == (1, 0)
    }

    pub(super) fn change_attributes(&mut self, change: impl FnOnce(&mut ObjectAttributes)) {
        let headers = self.object.headers.get_or_insert_default();
        let mut attributes = headers.attributes.take().unwrap_or_default();
        change(&mut attributes);
        headers.attributes = attributes.stored();
    }

    /// Whether this belongs before a write of the same key that the catalog has sorted first.
    pub(super) fn precedes(&self, other: &Self) -> bool {
        match (&self.rewrite, &other.rewrite) {
            (None, _) => false,
            (Some(own), Some(others)) if self.order == other.order => own.index < others.index,
            // An earlier rebuild may have given the rewritten version a new id, but has kept its time.
            _ => self.order.incarnation > other.order.incarnation && self.order.time < other.order.time,
        }
    }

    /// Whether this stores the same version as the write before it.
    pub(super) fn repeats(&self, earlier: &Self) -> bool {
        let is_twin = self.order.time == earlier.order.time && self.object.etag == earlier.object.etag;
        self.rewrite
            .as_ref()
            .is_some_and(|rewrite| is_twin || rewrite.replaces == Some(earlier.id()))
    }

    /// Takes its blobs out of the garbage, if it was deleted after the time of `--until`.
    pub(super) fn rescue_blobs(&self, scan: &Scan<'_>, draft: &mut Draft) -> Result<(), RebuildError> {
        for found in self.blobs.iter().filter(|_| scan.earlier.is_some()) {
            let blob = found.blob.blob;
            let replicas = queries::blob(&draft.view(), blob)?
                .into_iter()
                .flat_map(|row| row.replicas);
            undelete::rescue(
                draft,
                scan.catalog,
                blob,
                replicas.map(|replica| replica.address()),
            )?;
        }
        Ok(())
    }

    pub(super) fn written(&self, wanted: u32) -> Written {
        Written {
            blobs: self.blobs.iter().map(|found| found.blob.clone()).collect(),
            given_up: Vec::new(),
            running: Vec::new(),
            wanted,
        }
    }

    /// Adds the blobs' shards to a step that records those blobs.
    pub(super) fn with_shards(&self, step: RecoveryStep) -> RecoveryStep {
        let shards: Vec<_> = self.blobs.iter().flat_map(FoundBlob::commands).collect();
        if shards.is_empty() {
            step
        } else {
            RecoveryStep::WithShards(Box::new(step), shards)
        }
    }

    pub(super) fn infer_class(&mut self, classes: &Classes) {
        let locations = |found: &FoundBlob| -> Locations {
            let whole = found.blob.replicas.iter().map(|replica| (replica.backend, None));
            let shards = found
                .shards
                .iter()
                .map(|new| (new.replica.backend, Some(new.shard.coding)));
            whole.chain(shards).collect()
        };
        let blobs: Vec<_> = self.blobs.iter().map(locations).collect();
        let label = self.object.storage_class.as_deref();
        let class = classes.infer(label, &blobs);
        self.object.placement = class;
        // `STANDARD` replaces only a less durable class, so the label does not promise too much.
        if class != StorageClass::Standard && class != classes.selected_by(label) {
            self.object.storage_class = class.label();
        }
    }

    /// Whether it is a part or the version `null`, which the next such write replaces.
    pub(super) fn is_null(&self) -> bool {
        self.versioning != Versioning::Enabled
    }

    pub(super) fn has_all_blobs(&self) -> bool {
        self.blobs.len() as u64 == u64::from(self.last.facts().place.index) + 1
    }

    pub(super) fn finding(&self, detail: impl Into<String>) -> FindingRecord {
        FindingRecord {
            detail: detail.into(),
            ..describe(&self.last)
        }
    }

    /// The step that records this write. Repair later adds replicas to blobs with fewer than `wanted`.
    pub(super) fn step(&self, wanted: u32) -> RecoveryStep {
        let written = self.written(wanted);
        let Slot { bucket, key, part } = self.slot.clone();
        let object = self.object.clone();
        let step = match part {
            None => Adopt::Object(Box::new(CommitObject {
                bucket,
                key,
                written,
                object,
                conditions: None,
                order: self.order,
            })),
            Some((upload, number)) => Adopt::Part(Box::new(CommitPart {
                target: UploadTarget { bucket, key, upload },
                number,
                written,
                size: object.size,
                etag: object.etag,
                checksums: object.checksums,
            })),
        };
        self.with_shards(RecoveryStep::Adopt(step))
    }
}

/// The write that a blob belongs to, for an operator.
pub(super) fn describe(footer: &Footer) -> FindingRecord {
    let facts = footer.facts();
    let (upload, part) = part_of(facts).unzip();
    FindingRecord {
        bucket: Some(facts.bucket_name.clone()),
        key: Some(facts.object_key.clone()),
        upload,
        part,
        blob: Some(BlobId(facts.place.body.0)),
        size: footer.results().body.as_ref().map(|body| body.len),
        written: Some(MillisUtc(facts.order.unix_ms)),
        detail: String::new(),
    }
}

pub(super) fn frame_of(footer: &Footer) -> Frame {
    frame(
        footer.trailer().header().chunk,
        footer.trailer().protection(),
        footer.frames(),
    )
}

fn part_of(facts: &FooterFacts) -> Option<(UploadId, PartNumber)> {
    let part = facts.upload.as_ref()?;
    let upload = UploadId(part.upload_id.as_slice().try_into().ok()?);
    Some((upload, PartNumber::new(part.part_number.try_into().ok()?)?))
}

fn checksum(stored: &node_crypto::footer::Checksum) -> Checksum {
    Checksum {
        algorithm: match stored.algorithm {
            FooterAlgorithm::Crc32 => ChecksumAlgorithm::Crc32,
            FooterAlgorithm::Crc32c => ChecksumAlgorithm::Crc32c,
            FooterAlgorithm::Crc64Nvme => ChecksumAlgorithm::Crc64Nvme,
            FooterAlgorithm::Sha1 => ChecksumAlgorithm::Sha1,
            FooterAlgorithm::Sha256 => ChecksumAlgorithm::Sha256,
        },
        scope: ChecksumScope::Full,
        value: Bytes::copy_from_slice(&stored.value),
    }
}
