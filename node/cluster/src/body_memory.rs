//! The size of the memory budget for bodies, for a serving node and for a recovery.

use node_config::NodeConfig;
use raft::memory::MemoryLimit;

/// An upload may buffer 16 MiB for a replay, and gets that only from the first half of the budget.
const SMALLEST_DEFAULT: usize = 48 << 20;
const LARGEST_DEFAULT: u64 = 1 << 30;

/// `server.body_memory` in bytes or, if that is unset, what fits `limit`.
pub fn size(limit: MemoryLimit, config: &NodeConfig) -> u64 {
    let configured = config.server.body_memory;
    if config.server.has_body_memory {
        return configured;
    }
    let full = (limit.0 / 2).clamp(configured, LARGEST_DEFAULT);
    limit.scale(SMALLEST_DEFAULT, full as usize) as u64
}
