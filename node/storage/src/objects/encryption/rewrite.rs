//! Stores a version or one of its parts again, under the encryption that its bucket has now.

use api_s3::port::{ChecksumAlgorithm, Error, VerifiedBody};
use futures_util::future::ready;
use futures_util::{StreamExt, TryStreamExt, stream};
use node_crypto::footer::UploadPart;
use raft_machine::{Fault, ReadTables, history, listed, queries};
use raft_types::commands::{OrderStamp, ReplaceBlobs};
use raft_types::named_key::base_of;
use raft_types::records::{BucketRecord, ClassSet, Content, ObjectRecord, PartRecord, Piece, StorageClass};
use raft_types::{BlobId, BucketId, Command, ETag, ObjectKey, Outcome, PartNumber, Rejection, UploadId};

use super::customer_key::Layered;
use crate::objects::errors::{execute_failed, read_failed, state_fault, unexpected};
use crate::objects::gateway::Gateway;
use crate::objects::reads::body::{decoding_memory, plain_source_memory, source_memory};
use crate::objects::sites::late;
use crate::objects::translate;
use crate::objects::writes::copy_source::{ReadFailure, copy_source};
use crate::objects::writes::footer::WriteFacts;
use crate::objects::writes::put::WriteTarget;
use crate::pace::Throttle;
use crate::replicas::{PieceRead, PlaceError, ReadError, WriteRoute, WrittenBody};

/// Whose share of the body memory rewrites use. Users cannot have an empty name.
pub(crate) const USER: &str = "";

/// What one PUT or UploadPart has stored.
#[derive(Debug)]
pub(crate) struct StoredBody {
    pub(crate) part: Option<(UploadId, PartNumber)>,
    pub(crate) record: PartRecord,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum RewriteError {
    /// A later try may succeed.
    #[error("waiting: {0}")]
    Wait(&'static str),
    #[error(transparent)]
    Failed(#[from] Error),
    /// The store of a transfer has failed.
    #[error(transparent)]
    Store(#[from] node_backend::Error),
    /// No later try can succeed.
    #[error("{0}")]
    Impossible(&'static str),
}

impl From<Fault> for RewriteError {
    fn from(fault: Fault) -> Self {
        Self::Failed(state_fault(fault))
    }
}

const OVER_BUDGET: RewriteError = RewriteError::Wait("a monthly budget is spent");

const TOO_LARGE: RewriteError = RewriteError::Impossible(
    "it exceeds the max_object_size of too many backends; add a backend, or upload it in smaller parts",
);

const NO_BACKENDS: RewriteError =
    RewriteError::Wait("too few backends can take replicas: check their state, quotas and budgets");

impl StoredBody {
    /// The bodies of a version, in order.
    pub(crate) fn all_of(tables: &impl ReadTables, object: &ObjectRecord) -> Result<Vec<Self>, Fault> {
        let pieces = match &object.content {
            &Content::Blob(blob) => vec![Piece {
                blob,
                length: object.size,
            }],
            Content::Blobs(list) => list.pieces.clone(),
            Content::External(_) => return Ok(Vec::new()),
            &Content::Manifest(upload) => {
                let listed = queries::manifest(tables, upload)?
                    .map(|manifest| manifest.listed)
                    .unwrap_or_default();
                let mut parts = Self::of_upload(tables, upload)?;
                parts.retain(|body| {
                    body.part
                        .is_some_and(|(_, number)| listed::contains(&listed, number))
                });
                return Ok(parts);
            }
        };
        let &ObjectRecord {
            size, etag, modified, ..
        } = object;
        Ok(vec![Self {
            part: None,
            record: PartRecord {
                pieces,
                size,
                etag,
                checksums: object.checksums.clone(),
                modified,
                classes: ClassSet::STANDARD,
            },
        }])
    }

    /// The parts of an open upload.
    pub(crate) fn of_upload(tables: &impl ReadTables, upload: UploadId) -> Result<Vec<Self>, Fault> {
        let parts = queries::list_parts(tables, upload, None, usize::MAX)?.into_iter();
        Ok(parts
            .map(|(number, record)| Self {
                part: Some((upload, number)),
                record,
            })
            .collect())
    }

    /// `None` if its blobs are gone, or under a named key and so never converted. They all have the same form.
    pub(crate) fn is_encrypted(&self, tables: &impl ReadTables) -> Result<Option<bool>, Fault> {
        let first = self
            .record
            .pieces
            .first()
            .map(|piece| queries::blob(tables, piece.blob))
            .transpose()?;
        Ok(first.flatten().and_then(|row| match row.content?.frame.sealing {
            Some(sealing) if base_of(sealing.key_version).is_some() => None,
            sealing => Some(sealing.is_some()),
        }))
    }
}

impl Gateway {
    /// Returns whether the body was replaced; it is not if the version is gone.
    pub(crate) async fn rewrite(
        &self,
        (bucket, key, object): (BucketId, &ObjectKey, &ObjectRecord),
        StoredBody { part, record: old }: StoredBody,
        encrypts: bool,
        throttle: Throttle,
    ) -> Result<bool, RewriteError> {
        let parts = &self.parts;
        let view = parts.metadata.local();
        let mut reads = Vec::new();
        for Piece { blob, length } in old.pieces {
            let row = queries::blob(&view, blob)?.filter(|row| row.is_live());
            let Some((content, replicas)) = row.and_then(|row| Some((row.content?, row.replicas))) else {
                return Ok(false);
            };
            reads.push(PieceRead {
                blob,
                content,
                replicas,
                range: 0..length,
            });
        }
        let (Some(record), Some(first)) = (
            queries::bucket(&view, bucket)?,
            reads.first().map(|read| read.blob),
        ) else {
            return Ok(false);
        };
        if parts.keys.encrypts(&record) != encrypts {
            return Err(RewriteError::Wait(
                "a node that runs with encryption.enabled: true has written to the bucket",
            ));
        }
        drop(view);
        let algorithm = old
            .checksums
            .first()
            .map(|checksum| translate::port_algorithm(checksum.algorithm));
        // The digests of SSE-C content cannot be computed without the client's key.
        let counter = object
            .attributes()
            .and_then(|attributes| attributes.customer_key)
            .map(|_| old.etag.md5);
        let extra_memory = decoding_memory(&reads);
        let (body, failure) = self.plaintext_of(reads, algorithm.filter(|_| counter.is_none()), throttle);
        let body = Layered::stored(body, counter);
        let version = (bucket, key, object);
        let written = self
            .write_again(version, &record, part, Some(first), body, extra_memory)
            .await;
        let written = written.map_err(|error| match &failure.take() {
            Some(ReadError::Replicas { last: Some(last), .. }) if last.is_over_budget() => OVER_BUDGET,
            Some(unread) => read_failed(unread).into(),
            None => error,
        })?;
        // An imported object keeps its ETag, which need not be an MD5.
        if old.etag.parts.is_none() && ETag::of_whole(written.digests.md5) != old.etag {
            return Err(Error::ChecksumMismatch.into());
        }
        self.replace_blobs(
            version,
            part.map(|(_, number)| number),
            Some(first),
            None,
            written,
        )
        .await
    }

    /// Copies share their parts, so the rewrite of a cheap copy must not take replicas from the others.
    fn rewrite_class(&self, bucket: &BucketRecord, object: &ObjectRecord) -> Result<StorageClass, Fault> {
        let policy = self.parts.backends.policy();
        if !policy.classes.defined.is_empty()
            && let Content::Manifest(upload) = object.content
            && let Some(manifest) = queries::manifest(&self.parts.metadata.local(), upload)?
        {
            return Ok(policy.most_replicated(&bucket.name, manifest.classes()));
        }
        Ok(object.placement)
    }

    /// Writes the bytes of a version or part to new blobs, with all their replicas. `extra_memory` is the
    /// [`decoding_memory`] of the body's source.
    pub(crate) async fn write_again(
        &self,
        (bucket, key, object): (BucketId, &ObjectKey, &ObjectRecord),
        record: &BucketRecord,
        part: Option<(UploadId, PartNumber)>,
        replaces: Option<BlobId>,
        body: impl VerifiedBody,
        extra_memory: u64,
    ) -> Result<WrittenBody, RewriteError> {
        let route = match WriteRoute::plan(
            &self.parts.backends,
            &self.parts.metadata.local(),
            &record.name,
            self.rewrite_class(record, object)?,
            body.length(),
        ) {
            Ok(route) if route.is_limited_by_size => return Err(TOO_LARGE),
            Ok(route) => route.fully_replicated().ok_or(NO_BACKENDS)?,
            Err(
                PlaceError::TooFew { .. }
                | PlaceError::TooNarrow
                | PlaceError::NoCapacity { .. }
                | PlaceError::DisksFull
                | PlaceError::FullBackends(_)
                | PlaceError::AvailableFull
                | PlaceError::MetadataFull,
            ) => return Err(NO_BACKENDS),
            Err(PlaceError::TooLarge) => return Err(TOO_LARGE),
            Err(PlaceError::OverBudget) => return Err(OVER_BUDGET),
            Err(PlaceError::Fault(fault)) => return Err(fault.into()),
        };
        // The footer describes the original write, so that a rebuild keeps the order and the times of the versions.
        let index = self.parts.metadata.applied_index();
        let is_removed =
            history::removed_version(&self.parts.metadata.local(), bucket, key, object.version)?.is_some();
        let place = late::place(
            &self.parts.metadata.local(),
            bucket,
            key,
            object.version,
            object.modified,
        )?;
        let headers =
            WriteFacts::of_rewrite(object, record, part.is_some(), index, replaces, is_removed, place)
                .entries();
        let user_metadata = translate::port_metadata(None, &object.metadata).user;
        // The copy of external content is ordered after its import.
        let read_index = object.version.index.saturating_sub(replaces.is_some().into());
        let read_memory = match object.content {
            Content::External(_) => plain_source_memory(body.length()),
            _ => source_memory(body.length()),
        };
        let facts = WriteTarget {
            bucket,
            record,
            key,
            upload: part.map(|(upload, number)| UploadPart {
                upload_id: upload.as_bytes().to_vec(),
                part_number: number.get().into(),
            }),
            headers,
            user_metadata,
            order: OrderStamp {
                incarnation: object.version.incarnation,
                read_index,
                time: object.modified,
            },
            computed: None,
            source_memory: read_memory + extra_memory,
        };
        let written = self.write_body(&USER.into(), &facts, body, route, None).await;
        let (body, _) = written.map_err(|refusal| match Error::from(refusal) {
            Error::Unavailable { .. } => NO_BACKENDS,
            Error::Refused(refusal) if refusal.code == api_s3::s3::ErrorCode::QuotaExceeded => NO_BACKENDS,
            Error::SlowDown { .. } => RewriteError::Wait("clients hold all of server.body_memory"),
            error => error.into(),
        })?;
        if body
            .written
            .blobs
            .iter()
            .any(|blob| blob.replicas.len() < body.written.wanted as usize)
        {
            return Err(NO_BACKENDS);
        }
        Ok(body)
    }

    /// Commits the new blobs; `false` if the version has changed. See [`ReplaceBlobs`].
    pub(crate) async fn replace_blobs(
        &self,
        (bucket, key, object): (BucketId, &ObjectKey, &ObjectRecord),
        part: Option<PartNumber>,
        old: Option<BlobId>,
        etag: Option<ETag>,
        WrittenBody {
            written, attempts, ..
        }: WrittenBody,
    ) -> Result<bool, RewriteError> {
        let replace = ReplaceBlobs {
            bucket,
            key: key.clone(),
            version: object.version,
            part,
            old,
            written,
            etag,
        };
        let committed = attempts
            .commit(&self.parts.metadata, Command::ReplaceBlobs(Box::new(replace)))
            .await;
        match committed.map_err(execute_failed)? {
            Outcome::Done => Ok(true),
            Outcome::Rejected(Rejection::Changed | Rejection::NoSuchBucket) => Ok(false),
            other => Err(unexpected("ReplaceBlobs", &other).into()),
        }
    }

    /// The blobs as a request body, and why it broke off if it does.
    fn plaintext_of(
        &self,
        reads: Vec<PieceRead>,
        checksum: Option<ChecksumAlgorithm>,
        throttle: Throttle,
    ) -> (impl VerifiedBody + use<>, ReadFailure<ReadError>) {
        let length = reads.iter().map(|read| read.range.end).sum();
        let gateway = self.clone();
        let plaintext = stream::iter(reads)
            .filter(|read| ready(!read.range.is_empty()))
            .map(move |read| {
                let keys = gateway.parts.keys.for_reading(&read.content);
                let pieces = gateway.parts.reader.open(read, keys.opener())?;
                Ok::<_, ReadError>(stream::try_unfold(pieces, |mut pieces| async move {
                    Ok(pieces.next().await?.map(|bytes| (bytes, pieces)))
                }))
            })
            .try_flatten();
        let (pieces, failure) = copy_source::<ReadError>(plaintext, Some(throttle));
        (self.body_from(pieces, length, checksum), failure)
    }
}
