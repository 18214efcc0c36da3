//! A verified body in memory, which can be written more than once.

use api_s3::port::{BodyError, ChecksumAlgorithm, Digests, VerifiedBody};
use bytes::{Bytes, BytesMut};

const PIECE: usize = 64 << 10;

#[derive(Clone)]
pub(crate) struct BufferedBody {
    unread: Bytes,
    declared: Option<ChecksumAlgorithm>,
    digests: Digests,
}

impl BufferedBody {
    pub(crate) async fn receive(mut body: impl VerifiedBody) -> Result<Self, BodyError> {
        let declared = body.declared_checksum();
        let mut buffer = BytesMut::with_capacity(body.length() as usize);
        while let Some(piece) = body.next().await? {
            buffer.extend_from_slice(&piece);
        }
        let digests = verify(body, buffer.len() as u64).await?;
        Ok(Self {
            unread: buffer.freeze(),
            declared,
            digests,
        })
    }
}

/// Receives and verifies the rest of a body without keeping it.
pub(crate) async fn discard(mut body: impl VerifiedBody, mut received: u64) -> Result<(), BodyError> {
    while let Some(piece) = body.next().await? {
        received += piece.len() as u64;
    }
    verify(body, received).await.map(drop)
}

async fn verify(body: impl VerifiedBody, received: u64) -> Result<Digests, BodyError> {
    if received < body.length() {
        return Err(BodyError::Incomplete);
    }
    body.finish().await
}

impl VerifiedBody for BufferedBody {
    fn length(&self) -> u64 {
        self.digests.length
    }

    fn declared_checksum(&self) -> Option<ChecksumAlgorithm> {
        self.declared
    }

    /// The original body has computed the digests.
    fn compute_checksum(&mut self, _algorithm: ChecksumAlgorithm) {}

    async fn next(&mut self) -> Result<Option<Bytes>, BodyError> {
        let length = self.unread.len().min(PIECE);
        Ok((length > 0).then(|| self.unread.split_to(length)))
    }

    async fn finish(self) -> Result<Digests, BodyError> {
        Ok(self.digests)
    }
}
