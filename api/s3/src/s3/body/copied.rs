//! The body of a copy: the bytes of a stored object, hashed like those of a request.

use std::future::poll_fn;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{Stream, StreamExt as _};

use super::BodyResources;
use super::digests::{Digesting, Needed};
use super::pool::HashPool;
use crate::port::{BodyError, ChecksumAlgorithm, Digests, VerifiedBody};

/// A stream of known length as a [`VerifiedBody`]. A stream that ends early is [`BodyError::Incomplete`].
#[derive(Debug)]
pub struct CopiedBody<S> {
    stream: S,
    length: u64,
    read: u64,
    checksum: Option<ChecksumAlgorithm>,
    digests: Digesting,
    pool: Arc<HashPool>,
}

impl BodyResources {
    /// Wraps a stream of `length` bytes, and computes their MD5 and `checksum`.
    pub fn copied<S>(&self, stream: S, length: u64, checksum: Option<ChecksumAlgorithm>) -> CopiedBody<S> {
        CopiedBody {
            stream,
            length,
            read: 0,
            checksum,
            digests: Digesting::new(length, Needed::No, checksum),
            pool: Arc::clone(&self.pool),
        }
    }
}

impl<S: Stream<Item = Bytes> + Send + Unpin + 'static> VerifiedBody for CopiedBody<S> {
    fn length(&self) -> u64 {
        self.length
    }

    fn declared_checksum(&self) -> Option<ChecksumAlgorithm> {
        self.checksum
    }

    fn compute_checksum(&mut self, algorithm: ChecksumAlgorithm) {
        self.digests = Digesting::new(self.length, Needed::No, self.checksum.or(Some(algorithm)));
    }

    async fn next(&mut self) -> Result<Option<Bytes>, BodyError> {
        poll_fn(|cx| self.digests.poll_ready(&self.pool, cx))
            .await
            .map_err(|_| BodyError::Unread)?;
        while self.read < self.length {
            let piece = self.stream.next().await.ok_or(BodyError::Incomplete)?;
            self.read += piece.len() as u64;
            if self.read > self.length {
                return Err(BodyError::TooLong);
            }
            if !piece.is_empty() {
                self.digests.add(&piece, &self.pool);
                return Ok(Some(piece));
            }
        }
        Ok(None)
    }

    async fn finish(mut self) -> Result<Digests, BodyError> {
        if self.read != self.length {
            return Err(BodyError::Unread);
        }
        let computed = poll_fn(|cx| self.digests.poll_finish(&self.pool, cx)).await;
        let computed = computed.map_err(|_| BodyError::Unread)?;
        Ok(Digests {
            length: self.length,
            md5: computed.md5,
            checksum: computed.checksum,
        })
    }
}
