//! Random commands that refer to existing rows, as sent by a caller that has read the state first.

use bytes::Bytes;
use proptest::prelude::*;
use proptest::sample::Index;
use raft_machine::queries::{self, UploadEntry, UploadStart, UploadsQuery};
use raft_machine::{MemoryTables, listed};
use raft_types::commands::{
    AbortUpload, Command, CommitPart, CompleteUpload, CopyReference, MarkSuspect, PartsDigest, ProveKey,
    PutBucketKey, Release, UploadTarget, Written,
};
use raft_types::limits::MIN_PART_SIZE;
use raft_types::{
    Attempt, AttemptAddress, BackendId, BlobId, BucketId, ETag, EpochId, IncarnationCounter, KeyVersion,
    ObjectKey, PartNumber, RowId, UploadId, VersionId,
};

use super::history::{bucket, key, new_object, written};

/// More rows than a history leaves of any kind.
const ALL: usize = 1_000;

/// What somebody wants to be done. Where nothing stands that it could be done to, the command names something
/// that never was, and is rejected.
#[derive(Clone, Debug)]
pub(super) enum Intent {
    /// This, whatever stands.
    Send(Command),
    /// The first key's content under the second key, too.
    Copy(BucketId, ObjectKey, ObjectKey),
    /// A part of an open upload.
    Part(Index, PartNumber, Written),
    /// The end of an upload, with all parts but this one.
    Complete(Index, PartNumber),
    /// The end of an upload without effect.
    Abort(Index),
    /// A step of a release, with this limit.
    Release(Index, u32),
    /// The next version of a bucket's key.
    PutKey(BucketId),
    /// A proof of a key version.
    ProveKey(Index),
    /// Something speaks against a copy.
    Suspect(Index),
}

/// Intents of every kind but the first.
pub(super) fn intent() -> impl Strategy<Value = Intent> {
    let which = any::<Index>;
    let number = || (1_u16..5).prop_map(|number| PartNumber::new(number).unwrap());
    let part_size = prop::sample::select(vec![MIN_PART_SIZE, MIN_PART_SIZE, MIN_PART_SIZE + 1, 7]);
    prop_oneof![
        4 => (bucket(), key(), key()).prop_map(|(bucket, from, to)| Intent::Copy(bucket, from, to)),
        8 => (which(), number(), written(part_size))
            .prop_map(|(upload, number, written)| Intent::Part(upload, number, written)),
        4 => (which(), number()).prop_map(|(upload, left_out)| Intent::Complete(upload, left_out)),
        1 => which().prop_map(Intent::Abort),
        4 => (which(), 1_u32..8).prop_map(|(row, limit)| Intent::Release(row, limit)),
        2 => bucket().prop_map(Intent::PutKey),
        1 => which().prop_map(Intent::ProveKey),
        1 => which().prop_map(Intent::Suspect),
    ]
}

impl Intent {
    /// The command of somebody who has read these tables.
    pub(super) fn command(self, tables: &MemoryTables) -> Command {
        match self {
            Intent::Send(command) => command,
            Intent::Copy(bucket, source, key) => copy(tables, bucket, source, key),
            Intent::Part(upload, number, written) => Command::CommitPart(Box::new(CommitPart {
                target: some_upload(tables, upload),
                number,
                size: written.size().unwrap(),
                written,
                etag: ETag::of_whole([7; 16]),
                checksums: Vec::new(),
            })),
            Intent::Complete(upload, left_out) => complete(tables, some_upload(tables, upload), left_out),
            Intent::Abort(upload) => Command::AbortUpload(AbortUpload {
                target: some_upload(tables, upload),
            }),
            Intent::Release(row, limit) => release(tables, row, limit),
            Intent::PutKey(bucket) => put_key(tables, bucket),
            Intent::ProveKey(version) => prove_key(tables, version),
            Intent::Suspect(copy) => suspect(tables, copy),
        }
    }
}

fn pick<T>(mut from: Vec<T>, which: Index) -> Option<T> {
    if from.is_empty() {
        return None;
    }
    Some(from.swap_remove(which.index(from.len())))
}

fn copy(tables: &MemoryTables, bucket: BucketId, source: ObjectKey, key: ObjectKey) -> Command {
    let never = VersionId {
        incarnation: IncarnationCounter::FIRST,
        index: 0,
        position: 0,
    };
    let read = queries::current(tables, bucket, &source).unwrap();
    let (source_version, object) = match read {
        Some(read) => (read.version, new_object(read.size, read.etag)),
        None => (never, new_object(0, ETag::of_whole([7; 16]))),
    };
    Command::CopyReference(Box::new(CopyReference {
        bucket,
        source,
        source_version,
        source_conditions: None,
        key,
        object,
        conditions: None,
    }))
}

fn some_upload(tables: &MemoryTables, which: Index) -> UploadTarget {
    let mut open = Vec::new();
    for (bucket, _) in queries::buckets_after(tables, None, ALL).unwrap() {
        let query = UploadsQuery {
            bucket,
            prefix: Bytes::new(),
            delimiter: Bytes::new(),
            start: UploadStart::Beginning,
            limit: ALL,
        };
        for entry in queries::list_uploads(tables, &query).unwrap().entries {
            if let UploadEntry::Upload(key, upload, _) = entry {
                open.push(UploadTarget { bucket, key, upload });
            }
        }
    }
    pick(open, which).unwrap_or_else(|| UploadTarget {
        bucket: BucketId(1),
        key: ObjectKey::new("never").unwrap(),
        upload: UploadId([0xff; 16]),
    })
}

fn complete(tables: &MemoryTables, target: UploadTarget, left_out: PartNumber) -> Command {
    let mut parts = queries::list_parts(tables, target.upload, None, ALL).unwrap();
    parts.retain(|(number, _)| *number != left_out);
    let mut digest = PartsDigest::new();
    for (number, part) in &parts {
        digest.add(*number, &part.pieces);
    }
    Command::CompleteUpload(Box::new(CompleteUpload {
        target,
        listed: listed::encode(parts.iter().map(|(number, _)| *number)),
        digest: digest.finish(),
        size: parts.iter().map(|(_, part)| part.size).sum(),
        etag: ETag::of_parts([7; 16], u16::try_from(parts.len()).unwrap()),
        checksums: Vec::new(),
        conditions: None,
        kept_millis: 0,
    }))
}

fn release(tables: &MemoryTables, which: Index, limit: u32) -> Command {
    let never = RowId {
        index: 0,
        position: 0,
        ordinal: 0,
    };
    let rows = queries::release(tables, u64::MAX, ALL).unwrap();
    let (row, after) = pick(rows, which).map_or((never, 0), |(row, record)| (row, record.after));
    Command::Release(Release { row, after, limit })
}

fn put_key(tables: &MemoryTables, bucket: BucketId) -> Command {
    let versions = queries::bucket_keys(tables, Some(bucket)).unwrap().len();
    Command::PutBucketKey(PutBucketKey {
        bucket,
        version: KeyVersion(u32::try_from(versions).unwrap() + 1),
        wrapped: Bytes::from_static(b"wrapped"),
        master: "master".to_owned(),
    })
}

fn prove_key(tables: &MemoryTables, which: Index) -> Command {
    let versions = queries::bucket_keys(tables, None).unwrap();
    let never = (BucketId(1), KeyVersion(99));
    let (bucket, version) = pick(versions, which).map_or(never, |(key, _)| (key.bucket, key.version));
    Command::ProveKey(ProveKey { bucket, version })
}

fn suspect(tables: &MemoryTables, which: Index) -> Command {
    let mut copies = Vec::new();
    for (blob, record) in queries::blobs_after(tables, None, ALL).unwrap() {
        copies.extend(record.replicas.iter().map(|replica| (blob, replica.address())));
    }
    let never = AttemptAddress {
        backend: BackendId(1),
        incarnation: IncarnationCounter::FIRST,
        epoch: EpochId(1),
        attempt: Attempt(1_000),
    };
    let (blob, address) = pick(copies, which).unwrap_or((BlobId([0xff; 16]), never));
    Command::MarkSuspect(MarkSuspect { blob, address })
}
