//! Copies external content into blobs, and verifies it.

use std::sync::Arc;

use api::s3::body::MultipartMd5;
use futures_util::future::ready;
use futures_util::{StreamExt, TryStreamExt, stream};
use md5::{Digest, Md5};
use parking_lot::Mutex;
use raft_machine::queries;
use raft_types::records::ObjectRecord;
use raft_types::{BucketId, ETag, ObjectKey, limits};

use super::external::External;
use super::gateway::Gateway;
use super::rewrite::{RewriteError, Throttle};
use crate::replicas::{PlaceError, Route};

const NOT_ITS_MD5: RewriteError = RewriteError::Impossible(
    "its bytes do not match its ETag: it is damaged, or the store encrypts objects and --opaque-etags is needed",
);

impl Gateway {
    /// The opaque type keeps the stream's lifetime out of the callers' futures, which would not be `Send` otherwise.
    fn body_from(
        &self,
        pieces: stream::BoxStream<'static, bytes::Bytes>,
        size: u64,
    ) -> impl api::port::VerifiedBody + use<> {
        self.parts.bodies.copied(pieces, size, None)
    }

    /// Returns whether the version got blobs; it does not if it has changed.
    pub(crate) async fn copy_external(
        &self,
        version: (BucketId, &ObjectKey, &ObjectRecord),
        throttle: Throttle,
    ) -> Result<bool, RewriteError> {
        let ((bucket, key, object), view) = (version, self.parts.metadata.local());
        // The row in `origins` describes the version in this view only.
        if queries::external_version(&view, bucket, key)?.is_none_or(|now| now.version != object.version) {
            return Ok(false);
        }
        let Some((external, record)) =
            External::of(self, &view, version)?.zip(queries::bucket(&view, bucket)?)
        else {
            return Ok(false);
        };
        // Waiting for room would hold up the smaller objects.
        if let Err(PlaceError::NoCapacity { .. }) =
            Route::plan(&self.parts.backends, &view, &record.name, object.size)
        {
            return Err(RewriteError::Impossible(
                "too few backends have enough free quota for it",
            ));
        }
        drop(view);
        if object.size > limits::BLOB_SIZE * limits::INLINE_BLOBS as u64 {
            return Err(RewriteError::Impossible(
                "it is larger than 64 GiB; upload it with an S3 client",
            ));
        }
        let (external, size) = (Arc::<External>::from(external), object.size);
        let part_size = match object.etag.parts {
            Some(_) => {
                external
                    .source
                    .store()
                    .await?
                    .part_size(&external.source.spec.store_key(key.as_str()))
                    .await?
            }
            None => None,
        };
        let parts = Arc::new(Mutex::new(
            part_size.filter(|size| *size > 0).map(PartHasher::new),
        ));
        let failure = Arc::new(Mutex::new(None));
        let (reader, hasher, failed) = (Arc::clone(&external), Arc::clone(&parts), Arc::clone(&failure));
        let pieces = stream::once(async move { reader.read(0, size).await })
            .try_flatten()
            .scan((), move |(), piece| {
                ready(piece.map_err(|error| *failed.lock() = Some(error)).ok())
            })
            .then(move |piece| {
                hasher.lock().iter_mut().for_each(|hasher| hasher.update(&piece));
                let turn = throttle(piece.len());
                async move {
                    turn.await;
                    piece
                }
            });
        let body = self.body_from(pieces.boxed(), size);

        let written = self.write_again(version, &record, None, None, body).await;
        let written = written.map_err(|error| failure.lock().take().map_or(error, RewriteError::Store))?;

        let (whole, of_parts) = (
            ETag::of_whole(written.digests.md5),
            parts.lock().take().map(PartHasher::finish),
        );
        let mut corrected = None;
        if object.etag != whole && Some(object.etag) != of_parts {
            if object.etag.parts.is_none() {
                corrected = Some(
                    external
                        .source
                        .spec
                        .has_opaque_etags
                        .then_some(whole)
                        .ok_or(NOT_ITS_MD5)?,
                );
            }
            // The ETag proves nothing, so a second read has to agree with the first.
            let again = external
                .read(0, size)
                .await?
                .try_fold(Md5::new(), |md5, piece| ready(Ok(md5.chain_update(piece))));
            if again.await?.finalize()[..] != whole.md5 {
                return Err(RewriteError::Impossible(
                    "two reads of it returned different bytes",
                ));
            }
        }
        self.replace_blobs(version, None, None, corrected, written).await
    }
}

/// Computes the ETag of an upload in parts of equal size.
struct PartHasher {
    part_size: u64,
    length: u64,
    part: Md5,
    parts: MultipartMd5,
}

impl PartHasher {
    fn new(part_size: u64) -> Self {
        Self {
            part_size,
            length: 0,
            part: Md5::new(),
            parts: MultipartMd5::default(),
        }
    }

    fn update(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let taken = (self.part_size - self.length % self.part_size).min(bytes.len() as u64);
            self.part
                .update(bytes.split_off(..taken as usize).unwrap_or_default());
            self.length += taken;
            if self.length.is_multiple_of(self.part_size) {
                self.parts.add(&self.part.finalize_reset().into());
            }
        }
    }

    fn finish(mut self) -> ETag {
        if !self.length.is_multiple_of(self.part_size) {
            self.parts.add(&self.part.finalize().into());
        }
        ETag::of_parts(self.parts.digest(), self.length.div_ceil(self.part_size) as u16)
    }
}
