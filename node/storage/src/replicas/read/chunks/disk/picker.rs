//! The order in which the disk tier's files are overwritten.

use std::collections::VecDeque;
use std::sync::atomic::Ordering;

use foyer::{EvictionInfo, EvictionPicker};

/// FIFO with reinsertion. A block is on probation for the last third of its life, and a hit on it writes the entry
/// again. So an entry stays for as long as it is read once while a quarter of the tier is written.
///
/// foyer's own `FifoPicker` marks no block before its first eviction, which therefore takes popular entries too.
#[derive(Debug, Default)]
pub(super) struct ProbationFifo {
    /// The full blocks, oldest first.
    queue: VecDeque<u32>,
    /// How many of the newest are not on probation.
    young: usize,
}

impl EvictionPicker for ProbationFifo {
    fn init(&mut self, blocks: &[u32], _: usize) {
        // One block is being written, and one is kept empty.
        self.young = blocks.len().saturating_sub(2) * 2 / 3;
    }

    fn pick(&mut self, _: EvictionInfo<'_>) -> Option<u32> {
        self.queue.front().copied()
    }

    fn on_block_evictable(&mut self, info: EvictionInfo<'_>, block: u32) {
        self.queue.push_back(block);
        if let Some(&old) = self.queue.iter().rev().nth(self.young) {
            let statistics = info.blocks[old as usize].statistics();
            statistics.probation.store(true, Ordering::Relaxed);
        }
    }

    fn on_block_evict(&mut self, _: EvictionInfo<'_>, block: u32) {
        self.queue.retain(|queued| *queued != block);
    }
}
