//! Streaming encoder from plaintext to stored bytes.

use bytes::{Buf, BufMut, Bytes, BytesMut};

use crate::aead;
use crate::chunk::{HEADER_LEN, Layout, LayoutError, Position, Protection, Sealer, TAG_LEN};
use crate::footer::{self, FooterPlan, FooterResults};
use crate::{BlobId, Crc64Nvme};

/// Stored bytes are returned in batches of at least this size (and at least one chunk), so that small chunks do not
/// become small writes. A blob that ends below it is returned at once, by [`Encoder::finish`], as one contiguous
/// piece.
const BATCH_LEN: usize = 64 << 10;

/// An encoding failure. The encoder is unusable afterwards.
#[derive(Debug, thiserror::Error)]
pub enum EncodeError {
    /// The blob would be too long.
    #[error(transparent)]
    Layout(#[from] LayoutError),
    /// The plaintext is longer than declared.
    #[error("blob {blob}: plaintext exceeds the declared length of {announced} bytes")]
    Overrun {
        /// The blob.
        blob: BlobId,
        /// Plaintext length given at the start.
        announced: u64,
    },
    /// The plaintext is shorter than declared.
    #[error("blob {blob}: {missing} of the declared {announced} plaintext bytes are missing")]
    Underrun {
        /// The blob.
        blob: BlobId,
        /// Plaintext length given at the start.
        announced: u64,
        /// The number of missing bytes.
        missing: u64,
    },
    /// The footer's contents do not fit its reserved length.
    #[error("blob {blob}: {source}")]
    Footer {
        /// The blob.
        blob: BlobId,
        /// The cause.
        source: footer::PlanError,
    },
    /// The cipher failed.
    #[error("blob {blob}: {source}")]
    Cipher {
        /// The blob.
        blob: BlobId,
        /// The cause.
        source: aead::Error,
    },
    /// The encoder failed earlier and was used again.
    #[error("blob {blob}: encoder used after an error")]
    AfterFailure {
        /// The blob.
        blob: BlobId,
    },
}

/// The end of a blob.
#[derive(Debug, Clone)]
pub struct Sealed {
    /// The final stored bytes: all remaining output, including at least the last chunk and the footer.
    pub tail: Bytes,
    /// The blob's total stored length.
    pub stored_len: u64,
    /// CRC-64/NVME of all stored bytes.
    pub crc64_nvme: u64,
}

/// Writes one blob.
///
/// Push plaintext and forward the output. Once the whole body is *verified*, call [`Encoder::finish`] for the last
/// chunk and the footer. The output is incomplete until then, so a body that fails verification never leaves a
/// valid blob.
///
/// Chunks are sealed in place in the encoder's buffer, whose memory is reused once the output is dropped.
#[derive(Debug)]
pub struct Encoder {
    sealer: Sealer,
    layout: Layout,
    plan: FooterPlan,
    buf: BytesMut,
    /// Where in `buf` the plaintext of the chunk being filled begins.
    chunk_start: usize,
    /// Index of the chunk being filled.
    index: u32,
    /// Plaintext still to come.
    missing: u64,
    crc: Crc64Nvme,
    failed: bool,
}

impl Encoder {
    /// Starts a blob of exactly `plaintext_len` bytes. Consumes the sealer, so that its data key cannot be reused.
    pub fn new(mut sealer: Sealer, plaintext_len: u64, plan: FooterPlan) -> Result<Self, EncodeError> {
        let layout = Layout::new(sealer.header.chunk, plaintext_len)?;
        sealer.codec.set_version(plan.version());
        let mut encoder = Self {
            sealer,
            layout,
            plan,
            buf: BytesMut::new(),
            chunk_start: 0,
            index: 0,
            missing: plaintext_len,
            crc: Crc64Nvme::new(),
            failed: false,
        };
        encoder.buf.reserve(encoder.next_batch_len());
        encoder.buf.put_slice(encoder.sealer.codec.header());
        encoder.chunk_start = HEADER_LEN;
        Ok(encoder)
    }

    /// The blob being written.
    pub const fn blob(&self) -> BlobId {
        self.sealer.blob()
    }

    /// The protection descriptor to store in the metadata.
    pub const fn protection(&self) -> &Protection {
        self.sealer.protection()
    }

    /// The layout, which the metadata stores as chunk size and plaintext length.
    pub const fn layout(&self) -> &Layout {
        &self.layout
    }

    /// The total stored length, known before any output.
    pub const fn stored_len(&self) -> u64 {
        self.layout.stored_len(self.plan.footer_len())
    }

    /// Takes plaintext from `input` until either it is empty (`None`) or a batch of stored bytes is
    /// ready. Call again with the rest.
    ///
    /// # Errors
    /// [`EncodeError::Overrun`] if the plaintext is longer than declared.
    pub fn push(&mut self, input: &mut impl Buf) -> Result<Option<Bytes>, EncodeError> {
        let pushed = self.try_push(input);
        self.failed |= pushed.is_err();
        pushed
    }

    /// Pads the plaintext with zeros to the declared length. For bodies of unknown length that were declared with
    /// an upper bound. Call until it returns `None`.
    pub fn pad(&mut self) -> Result<Option<Bytes>, EncodeError> {
        if self.failed {
            return Err(EncodeError::AfterFailure { blob: self.blob() });
        }
        while self.missing > 0 {
            let capacity = self.missing.min(ZEROS.len() as u64) as usize;
            if let Some(batch) = self.push(&mut &ZEROS[..capacity])? {
                return Ok(Some(batch));
            }
        }
        Ok(None)
    }

    /// Ends the blob: the caller has verified the whole body.
    ///
    /// # Errors
    /// [`EncodeError::Underrun`] when plaintext is missing; [`EncodeError::Footer`] when `results`
    /// hold more than was planned for.
    pub fn finish(mut self, results: FooterResults) -> Result<Sealed, EncodeError> {
        let blob = self.blob();
        if self.failed {
            return Err(EncodeError::AfterFailure { blob });
        }
        if self.missing > 0 {
            let announced = self.layout.plaintext_len();
            return Err(EncodeError::Underrun {
                blob,
                announced,
                missing: self.missing,
            });
        }
        self.seal_chunk(Position::Last)?;
        let Self {
            sealer,
            layout,
            plan,
            mut buf,
            mut crc,
            ..
        } = self;
        let footer = plan
            .seal(&sealer, &layout, results)
            .map_err(|error| match error {
                footer::SealError::Plan(source) => EncodeError::Footer { blob, source },
                footer::SealError::Cipher(source) => EncodeError::Cipher { blob, source },
            })?;
        buf.put_slice(&footer);
        crc.update(&buf);
        let stored_len = layout.body_len() + footer.len() as u64;
        Ok(Sealed {
            tail: buf.freeze(),
            stored_len,
            crc64_nvme: crc.value(),
        })
    }

    fn try_push(&mut self, input: &mut impl Buf) -> Result<Option<Bytes>, EncodeError> {
        let blob = self.blob();
        if self.failed {
            return Err(EncodeError::AfterFailure { blob });
        }
        while input.has_remaining() {
            if self.missing == 0 {
                return Err(EncodeError::Overrun {
                    blob,
                    announced: self.layout.plaintext_len(),
                });
            }
            if self.buf.is_empty() {
                // Reserve late: the previous batch may have been dropped by now, so its memory can be reused.
                self.buf.reserve(self.next_batch_len());
            }
            let filled = self.buf.len() - self.chunk_start;
            let piece = input.chunk();
            let capacity = self.layout.plaintext_in_chunk(self.index) - filled;
            let taken = capacity.min(piece.len());
            self.buf.put_slice(&piece[..taken]);
            input.advance(taken);
            self.missing -= taken as u64;
            // The last chunk is sealed only after the body is verified.
            if taken < capacity || self.missing == 0 {
                continue;
            }
            self.seal_chunk(Position::Inner)?;
            if self.buf.len() >= BATCH_LEN {
                return Ok(Some(self.take_batch()));
            }
        }
        Ok(None)
    }

    fn seal_chunk(&mut self, position: Position) -> Result<(), EncodeError> {
        let chunk = &mut self.buf[self.chunk_start..];
        debug_assert_eq!(chunk.len(), self.layout.plaintext_in_chunk(self.index));
        let sealed = self.sealer.codec.seal_chunk(self.index, position, chunk);
        let tag = sealed.map_err(|source| EncodeError::Cipher {
            blob: self.sealer.blob(),
            source,
        })?;
        self.buf.put_slice(&tag);
        self.chunk_start = self.buf.len();
        self.index += 1;
        Ok(())
    }

    fn take_batch(&mut self) -> Bytes {
        let batch = self.buf.split().freeze();
        self.crc.update(&batch);
        self.chunk_start = 0;
        batch
    }

    /// Stored bytes until the next batch is full, or all that is left if that is less.
    fn next_batch_len(&self) -> usize {
        let stored_chunk = self.layout.chunk().bytes() + TAG_LEN;
        let header = if self.index == 0 { HEADER_LEN } else { 0 };
        let batch = header + BATCH_LEN.div_ceil(stored_chunk) * stored_chunk;
        let rest = self.stored_len()
            - if self.index == 0 {
                0
            } else {
                self.layout.chunk_offset(self.index)
            };
        // A partial batch is returned together with the last chunk and the footer.
        if rest <= (batch + stored_chunk) as u64 + u64::from(self.plan.footer_len()) {
            rest as usize
        } else {
            batch
        }
    }
}

/// Source of padding.
static ZEROS: [u8; 16 << 10] = [0; 16 << 10];
