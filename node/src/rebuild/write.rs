//! Reconstructs one PUT or uploaded part from the footers of its blobs, as a state machine command.

use bytes::Bytes;
use node_crypto::footer::{ChecksumAlgorithm as FooterAlgorithm, Footer, FooterFacts};
use raft_types::checksum::{Checksum, ChecksumAlgorithm, ChecksumScope};
use raft_types::commands::{
    Adopt, CommitObject, CommitPart, NewBlob, NewObject, OrderStamp, UploadTarget, Written,
};
use raft_types::records::{FindingRecord, Frame, MetadataPair, SystemHeaders, Versioning};
use raft_types::{BlobId, BucketId, IncarnationCounter, MillisUtc, ObjectKey, PartNumber, UploadId};

use crate::objects::{headers_of_footer, versioning_of_footer};
use crate::replicas::frame;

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
    /// Those of its blobs that have an intact copy, in their order.
    blobs: Vec<NewBlob>,
    object: NewObject,
    order: OrderStamp,
}

impl Write {
    /// `None` where `last` ends no body, or says what no node writes.
    pub(super) fn new(bucket: BucketId, last: Footer, blobs: Vec<NewBlob>) -> Option<Self> {
        let (facts, body) = (last.facts(), last.results().body.as_ref()?);
        let slot = Slot {
            bucket,
            key: facts.object_key.parse().ok()?,
            part: match facts.upload {
                Some(_) => Some(part_of(facts)?),
                None => None,
            },
        };
        let metadata = facts.user_metadata.iter().cloned();
        let object = NewObject {
            size: body.len,
            etag: body.etag.parse().ok()?,
            headers: Some(headers_of_footer(&facts.system_metadata)),
            metadata: metadata
                .map(|(name, value)| MetadataPair { name, value })
                .collect(),
            checksums: body.checksums.iter().map(checksum).collect(),
            storage_class: None,
            owner: None,
        };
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
        })
    }

    /// Its first blob, which names it.
    pub(super) fn id(&self) -> BlobId {
        BlobId(self.last.facts().place.body.0)
    }

    pub(super) fn headers(&self) -> Option<SystemHeaders> {
        self.object.headers.clone()
    }

    /// The bucket's versioning state when the write began.
    pub(super) fn versioning(&self) -> Versioning {
        versioning_of_footer(&self.last.facts().system_metadata)
    }

    /// Whether it is a part or the version `null`, which the next such write replaces.
    pub(super) fn is_null(&self) -> bool {
        self.versioning() != Versioning::Enabled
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

    /// The step that enters it. Where a blob has fewer copies than are `wanted`, repair makes the rest.
    pub(super) fn into_step(self, wanted: u32) -> Adopt {
        let Self {
            slot: Slot { bucket, key, part },
            blobs,
            object,
            order,
            ..
        } = self;
        let written = Written {
            blobs,
            given_up: Vec::new(),
            running: Vec::new(),
            wanted,
        };
        match part {
            None => Adopt::Object(Box::new(CommitObject {
                bucket,
                key,
                written,
                object,
                conditions: None,
                order,
            })),
            Some((upload, number)) => Adopt::Part(Box::new(CommitPart {
                target: UploadTarget { bucket, key, upload },
                number,
                written,
                size: object.size,
                etag: object.etag,
                checksums: object.checksums,
            })),
        }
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
    frame(footer.trailer().header().chunk, footer.trailer().protection())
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
