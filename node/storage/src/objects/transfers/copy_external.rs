//! Writes an object of a store to blobs, and verifies it. Nothing is visible until the caller commits the copy.

use std::sync::Arc;

use api_s3::s3::body::MultipartMd5;
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use md5::{Digest, Md5};
use node_backend::plain::{Head, Opened};
use node_backend::{ErrorKind, Operation};
use parking_lot::Mutex;
use raft_types::records::{BucketRecord, ObjectRecord};
use raft_types::{ETag, ObjectKey, limits};

use super::external::Source;
use crate::objects::encryption::rewrite::RewriteError;
use crate::objects::writes::copy_parts::WrittenParts;
use crate::objects::writes::copy_source::copy_source;
use crate::pace::Throttle;
use crate::replicas::WrittenBody;

/// A larger object is written in parts. Unit tests use sizes that fit in memory.
pub(crate) const LARGEST_BODY: u64 = if cfg!(test) {
    2 * limits::MIN_PART_SIZE
} else {
    limits::BLOB_SIZE * limits::INLINE_BLOBS as u64
};

const NOT_ITS_MD5: RewriteError = RewriteError::Impossible(
    "its bytes do not match its ETag: it is damaged, or the store encrypts objects and --opaque-etags is needed",
);

/// The copy of one object or version.
pub(crate) struct ObjectCopy<'a> {
    pub(crate) source: &'a Source,
    pub(crate) key: &'a ObjectKey,
    /// The version id at the store.
    pub(crate) version: Option<&'a str>,
    pub(crate) bucket: &'a BucketRecord,
    /// The version that the footers describe.
    pub(crate) object: &'a ObjectRecord,
}

pub(crate) enum WrittenCopy {
    Body(Box<WrittenBody>),
    Parts(Box<WrittenParts>),
}

impl ObjectCopy<'_> {
    /// Returns what was written, and its MD5.
    pub(crate) async fn write(
        &self,
        opened: Opened,
        throttle: Throttle,
    ) -> Result<(WrittenCopy, ETag), RewriteError> {
        let head = opened.details.head;
        let claimed = claimed_etag(&head);
        let part_size = self.part_size(claimed).await?.filter(|size| *size > 0);
        let hasher = Arc::new(Mutex::new(part_size.map(PartHasher::new)));
        let (pieces, failure) = copy_source(opened.body, Some(throttle));
        let written = self.write_pieces(hashed(pieces, Arc::clone(&hasher))).await;
        let (written, md5) = written.map_err(|error| failure.take().map_or(error, RewriteError::Store))?;
        let whole = ETag::of_whole(md5);
        let of_parts = hasher.lock().take().map(PartHasher::finish);
        match claimed {
            Some(etag) if etag == whole || Some(etag) == of_parts => {}
            Some(etag) if etag.parts.is_none() && !self.source.spec.has_opaque_etags => {
                return Err(NOT_ITS_MD5);
            }
            // The ETag proves nothing, so a second read has to agree with the first.
            _ => self.read_again(&head.tag, md5).await?,
        }
        Ok((written, whole))
    }

    async fn write_pieces(
        &self,
        pieces: BoxStream<'static, Bytes>,
    ) -> Result<(WrittenCopy, [u8; 16]), RewriteError> {
        if self.object.size > LARGEST_BODY {
            let (parts, md5) = Box::pin(self.write_parts(pieces)).await?;
            return Ok((WrittenCopy::Parts(Box::new(parts)), md5));
        }
        let gateway = &self.source.gateway;
        let body = gateway.body_from(pieces, self.object.size, None);
        let version = (self.source.bucket, self.key, self.object);
        let written = Box::pin(gateway.write_again(version, self.bucket, None, None, body, 0)).await?;
        let md5 = written.digests.md5;
        Ok((WrittenCopy::Body(Box::new(written)), md5))
    }

    /// The size of the parts that a multipart ETag was computed over, if the store reports it.
    async fn part_size(&self, claimed: Option<ETag>) -> node_backend::Result<Option<u64>> {
        match claimed.and_then(|etag| etag.parts) {
            None => Ok(None),
            Some(1) => Ok(Some(self.object.size)),
            Some(_) => {
                let store = self.source.store().await?;
                let key = self.source.spec.store_key(self.key.as_str());
                store.version_part_size(&key, self.version).await
            }
        }
    }

    async fn read_again(&self, tag: &str, expected: [u8; 16]) -> Result<(), RewriteError> {
        let mut opened = self.source.open_original(self.key, self.version).await?;
        if opened.details.head.tag != tag {
            let store = Arc::new(self.source.spec.store.clone());
            let error = node_backend::Error::new(ErrorKind::NotFound, Operation::Get, &store);
            return Err(error.with_source("it changed while it was being copied").into());
        }
        let mut md5 = Md5::new();
        while let Some(piece) = opened.body.next().await {
            md5.update(piece?);
        }
        if md5.finalize()[..] != expected {
            return Err(RewriteError::Impossible(
                "two reads of it returned different bytes",
            ));
        }
        Ok(())
    }
}

/// The store's ETag, if it has the form of an S3 ETag.
pub(crate) fn claimed_etag(head: &Head) -> Option<ETag> {
    head.etag.as_deref()?.parse().ok()
}

fn hashed(
    pieces: BoxStream<'static, Bytes>,
    hasher: Arc<Mutex<Option<PartHasher>>>,
) -> BoxStream<'static, Bytes> {
    let pieces = pieces.map(move |piece| {
        if let Some(hasher) = hasher.lock().as_mut() {
            hasher.update(&piece);
        }
        piece
    });
    pieces.boxed()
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
