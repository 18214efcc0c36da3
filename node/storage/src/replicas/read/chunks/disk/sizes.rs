//! How much memory and disk space the read cache takes.

use node_backend::space::Space;
use raft::memory::MemoryLimit;

use crate::replicas::max_headroom;

/// The size of each of foyer's two buffers.
pub(super) const WRITE_BUFFER: usize = 1280 << 10;
/// The smallest tier: eight files of the smallest size.
pub(super) const MIN_SIZE: u64 = 8 * FILE_SIZES.0;

/// The tier has this many files, each held open, if [`FILE_SIZES`] allows. One file is evicted at a time.
const FILES: u64 = 64;
/// A file must hold the largest chunk, and foyer's offsets have 32 bits.
const FILE_SIZES: (u64, u64) = (2 << 20, 1 << 30);
const MAX_DEFAULT_SIZE: u64 = 10 << 30;
/// The memory that foyer's index takes per entry, just after its tables have doubled.
const INDEX_ENTRY: u64 = 96;
/// No entry is padded beyond the usual size of a chunk.
const MAX_PADDED: u64 = 64 << 10;

/// Divides the cache's share of a node's memory: a sixteenth, and from 16 to 64 MiB.
///
/// The memory tier, the disk tier's index and its write queue get a quarter each. The rest is for I/O buffers.
#[derive(Clone, Copy, Debug)]
pub struct CacheMemory(pub MemoryLimit);

impl CacheMemory {
    /// The default size of the memory tier.
    pub fn memory_tier(self) -> u64 {
        self.quarter()
    }

    pub(super) fn write_queue(self) -> usize {
        self.quarter() as usize
    }

    /// The least that an entry takes in a tier of `size` bytes, so that the index of a full tier fits its quarter.
    /// Beyond the largest default size, the index grows with the tier.
    pub(super) fn min_entry(self, size: u64) -> usize {
        size.div_ceil(self.quarter() / INDEX_ENTRY).min(MAX_PADDED) as usize
    }

    /// The largest tier. Its index takes a twentieth of the node's memory.
    pub(super) fn max_size(self) -> u64 {
        self.0.0.saturating_mul(32)
    }

    pub(super) fn max_default_size(self) -> u64 {
        self.0.0.saturating_mul(4).min(MAX_DEFAULT_SIZE)
    }

    /// A tenth of the free space, within the limits. `None` if the disk cannot spare the smallest tier.
    pub(super) fn default_size(self, space: &Space) -> Option<u64> {
        let size = (space.free / 10)
            .min(spare(space) / 2)
            .min(self.max_default_size());
        (size >= MIN_SIZE).then_some(size >> 20 << 20)
    }

    fn quarter(self) -> u64 {
        (self.0.0 / 16).clamp(16 << 20, 64 << 20) / 4
    }
}

pub(super) fn file_size(size: u64) -> u64 {
    (size / FILES).clamp(FILE_SIZES.0, FILE_SIZES.1) >> 12 << 12
}

/// The free bytes that the tier may take. At 0 it gives way, which is before the disk is short of space, so that
/// garbage is deleted early, and before a write lacks the headroom for which history is evicted (ADR 67).
pub(super) fn spare(space: &Space) -> u64 {
    let margin = space.reserve.max(max_headroom(space.total));
    space.usable.saturating_sub(margin)
}
