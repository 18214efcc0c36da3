//! Encrypts and decrypts streams chunk by chunk.

use api::s3::ErrorCode;
use api::s3::proxy::{Body, Failure};
use bytes::{Bytes, BytesMut};
use futures_util::{StreamExt, TryStreamExt, stream};
use node_common::CipherTime;
use node_crypto::envelope::{DataKey, OVERHEAD, PREFIX, Part};

use super::{DAMAGED, failure};

/// A stream at the start of a chunk.
pub(super) struct Chunks {
    body: Body,
    buffer: BytesMut,
    key: DataKey,
    part: Part,
    index: u64,
    time: CipherTime,
}

impl Chunks {
    /// Encrypts `body` as the part with this number.
    pub(super) fn encrypt(body: Body, key: DataKey, number: u16) -> Result<Body, Failure> {
        let part = Part {
            number,
            length: body.length.ok_or(ErrorCode::MissingContentLength)?,
        };
        let chunks = Self {
            body,
            buffer: BytesMut::new(),
            key,
            part,
            index: 0,
            time: CipherTime::encrypting(true),
        };
        let sealed = stream::try_unfold(chunks, move |mut chunks| async move {
            if chunks.index == part.chunks() {
                return Ok(None);
            }
            let plaintext = chunks.take(part.chunk_length(chunks.index)).await?;
            let chunk = chunks
                .time
                .measure(|| chunks.key.seal(part, chunks.index, &plaintext))
                .map_err(failure)?;
            chunks.index += 1;
            Ok(Some((chunk, chunks)))
        });
        Ok(Body {
            length: Some(part.stored_length()),
            stream: sealed.boxed(),
        })
    }

    /// Decrypts `length` bytes, which start `skip` bytes into the given chunk. Verifies that chunk before it returns,
    /// so that most failures are error responses instead of broken bodies.
    pub(super) async fn decrypt(
        body: Body,
        key: DataKey,
        (part, index): (Part, u64),
        skip: usize,
        length: u64,
    ) -> Result<Body, Failure> {
        let mut chunks = Self {
            body,
            buffer: BytesMut::new(),
            key,
            part,
            index,
            time: CipherTime::decrypting(true),
        };
        let first = chunks.open_next().await?.slice(skip..);
        let plaintext = stream::try_unfold(
            (chunks, Some(first), length),
            |(mut chunks, first, left)| async move {
                let mut bytes = match first {
                    _ if left == 0 => return Ok(None),
                    Some(first) => first,
                    None => chunks.open_next().await?,
                };
                bytes.truncate(usize::try_from(left).unwrap_or(usize::MAX));
                let left = left - bytes.len() as u64;
                Ok(Some((bytes, (chunks, None, left))))
            },
        );
        Ok(Body {
            length: Some(length),
            stream: plaintext.boxed(),
        })
    }

    async fn open_next(&mut self) -> Result<Bytes, Failure> {
        if self.index == self.part.chunks() {
            self.fill(PREFIX).await?;
            let next = Part::claimed_by(&self.buffer).filter(|next| next.number > self.part.number);
            (self.part, self.index) = (next.ok_or(DAMAGED)?, 0);
        }
        let chunk = self
            .take(self.part.chunk_length(self.index) + OVERHEAD as usize)
            .await?;
        let plaintext = self
            .time
            .measure(|| self.key.open(self.part, self.index, chunk))
            .map_err(failure)?;
        self.index += 1;
        Ok(plaintext)
    }

    async fn take(&mut self, length: usize) -> Result<BytesMut, Failure> {
        self.fill(length).await?;
        Ok(self.buffer.split_to(length))
    }

    async fn fill(&mut self, length: usize) -> Result<(), Failure> {
        while self.buffer.len() < length {
            let bytes = self.body.stream.try_next().await?.ok_or(DAMAGED)?;
            self.buffer.extend_from_slice(&bytes);
        }
        Ok(())
    }
}
