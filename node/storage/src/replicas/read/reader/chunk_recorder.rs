//! Offers the chunks that a stream reads from backends to the chunk store, once the decoder has verified them.

use std::collections::VecDeque;

use bytes::Bytes;
use node_crypto::frame::Decoder;
use raft_types::BlobId;

use super::ChunkAccess;

/// Cuts the bytes of one source at a time into chunks.
#[derive(Debug)]
pub(super) struct ChunkRecorder {
    chunks: ChunkAccess,
    blob: BlobId,
    /// Shares the source's buffers, which also keeps the decoder from decrypting them in place.
    received: VecDeque<Bytes>,
    /// The stored offset of the first byte in `received`.
    offset: u64,
    /// The first chunk that has not been offered.
    next: u32,
}

impl ChunkRecorder {
    /// Call [`restart`](Self::restart) before the first bytes.
    pub(super) fn new(chunks: ChunkAccess, blob: BlobId) -> Self {
        Self {
            chunks,
            blob,
            received: VecDeque::new(),
            offset: 0,
            next: 0,
        }
    }

    /// Drops the unverified bytes, because a new source starts where `decoder` has resumed.
    pub(super) fn restart(&mut self, decoder: &Decoder) {
        self.received.clear();
        self.offset = decoder.resume_offset();
        self.next = decoder.remaining_chunks().start;
    }

    pub(super) fn append(&mut self, received: Bytes) {
        self.received.push_back(received);
    }

    /// Offers the chunks that `decoder` has verified since the last call. `None` if the recording must end.
    pub(super) fn offer_verified(&mut self, decoder: &Decoder) -> Option<()> {
        while self.next < decoder.remaining_chunks().start {
            let stored = decoder.map().layout().stored_chunk(self.next);
            // The header precedes the first chunk.
            self.take_until(stored.start)?;
            let chunk = self.take_until(stored.end)?;
            self.chunks.put(self.blob, self.next, chunk.into())?;
            self.next += 1;
        }
        Some(())
    }

    /// Removes the bytes before the stored offset `end`. They are copied, because a slice in the store's queue would
    /// keep a whole receive buffer alive.
    fn take_until(&mut self, end: u64) -> Option<Vec<u8>> {
        let length = end.checked_sub(self.offset)? as usize;
        let mut taken = Vec::with_capacity(length);
        while taken.len() < length {
            let mut first = self.received.pop_front()?;
            taken.extend_from_slice(&first.split_to(first.len().min(length - taken.len())));
            if !first.is_empty() {
                self.received.push_front(first);
            }
        }
        self.offset = end;
        Some(taken)
    }
}
