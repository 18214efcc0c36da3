//! The encoding of the disk tier's entries. A change needs a new [`FORMAT`].

use std::io;

use bytes::Bytes;
use foyer::Code;
use raft_types::BlobId;

/// Names this encoding. A directory with another is emptied.
pub(super) const FORMAT: &str = "chunks-1";

/// foyer aligns each entry to this.
const PAGE: usize = 4096;
/// More than foyer's header, the key and the chunk's length take.
const OVERHEAD: usize = 128;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct ChunkKey {
    pub(super) blob: BlobId,
    pub(super) number: u64,
}

impl Code for ChunkKey {
    fn encode(&self, writer: &mut impl io::Write) -> foyer::Result<()> {
        u128::from_le_bytes(self.blob.0).encode(writer)?;
        self.number.encode(writer)
    }

    fn decode(reader: &mut impl io::Read) -> foyer::Result<Self> {
        Ok(Self {
            blob: BlobId(u128::decode(reader)?.to_le_bytes()),
            number: u64::decode(reader)?,
        })
    }

    fn estimated_size(&self) -> usize {
        size_of::<Self>()
    }
}

/// A chunk, followed by zeros up to a minimum length. foyer evicts by bytes alone, so only a minimum length limits the
/// number of entries, and with it the memory of the index.
#[derive(Debug)]
pub(super) struct PaddedChunk {
    pub(super) chunk: Bytes,
    padding: usize,
}

impl PaddedChunk {
    /// Pads `chunk` so that its entry takes at least `min_entry` bytes on disk.
    pub(super) fn new(chunk: Bytes, min_entry: usize) -> Self {
        let padding = min_entry.saturating_sub(chunk.len() + OVERHEAD);
        Self { chunk, padding }
    }

    /// An upper bound of the bytes that its entry takes in foyer's buffer and on disk.
    pub(super) fn disk_size(&self) -> usize {
        (self.chunk.len() + self.padding + OVERHEAD).next_multiple_of(PAGE)
    }
}

impl Code for PaddedChunk {
    fn encode(&self, writer: &mut impl io::Write) -> foyer::Result<()> {
        self.chunk.encode(writer)?;
        writer
            .write_all(&vec![0; self.padding])
            .map_err(foyer::Error::io_error)
    }

    fn decode(reader: &mut impl io::Read) -> foyer::Result<Self> {
        Ok(Self::new(Bytes::decode(reader)?, 0))
    }

    fn estimated_size(&self) -> usize {
        self.chunk.estimated_size() + self.padding
    }
}
