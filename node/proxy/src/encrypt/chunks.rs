//! Encrypts and decrypts streams chunk by chunk.

use std::sync::Arc;

use api_s3::s3::ErrorCode;
use api_s3::s3::proxy::{Body, Failure};
use bytes::{Bytes, BytesMut};
use futures_util::{StreamExt, TryStreamExt, stream};
use node_common::CipherTime;
use node_crypto::envelope::{DataKey, OVERHEAD, Part};

use super::layout::{Layout, Location};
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

    /// Decrypts `length` bytes from `start`. Verifies the first chunk before it returns, so that most failures are
    /// error responses instead of broken bodies.
    pub(super) async fn decrypt(
        body: Body,
        key: DataKey,
        layout: Arc<Layout>,
        start: Location,
        length: u64,
    ) -> Result<Body, Failure> {
        let mut chunks = Self {
            body,
            buffer: BytesMut::new(),
            key,
            part: start.part,
            index: start.index,
            time: CipherTime::decrypting(true),
        };
        let first = chunks.open_next(&layout).await?.slice(start.skip..);
        let plaintext = stream::try_unfold(
            (chunks, layout, Some(first), length),
            |(mut chunks, layout, first, left)| async move {
                let mut bytes = match first {
                    _ if left == 0 => return Ok(None),
                    Some(first) => first,
                    None => chunks.open_next(&layout).await?,
                };
                bytes.truncate(usize::try_from(left).unwrap_or(usize::MAX));
                let left = left - bytes.len() as u64;
                Ok(Some((bytes, (chunks, layout, None, left))))
            },
        );
        Ok(Body {
            length: Some(length),
            stream: plaintext.boxed(),
        })
    }

    /// A chunk authenticates only if its part has the number and length that `layout` expects.
    async fn open_next(&mut self, layout: &Layout) -> Result<Bytes, Failure> {
        if self.index == self.part.chunks() {
            self.part = layout.after(self.part).ok_or(DAMAGED)?;
            self.index = 0;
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
        while self.buffer.len() < length {
            let bytes = self.body.stream.try_next().await?.ok_or(DAMAGED)?;
            self.buffer.extend_from_slice(&bytes);
        }
        Ok(self.buffer.split_to(length))
    }
}
