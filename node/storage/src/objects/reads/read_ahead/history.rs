//! Detects runs of successive ranges in the reads of one object, and bounds the bytes that are fetched in vain.
//!
//! Behind a load balancer, a node sees some ranges of a scan, and by chance a few in a row. Two rules keep it from
//! fetching the ranges of the other nodes. Once a read has skipped bytes that were read ahead, only a longer run counts.
//! And whatever the pattern, the unread bytes never exceed one window plus a quarter of the bytes that were read.

use std::collections::VecDeque;
use std::ops::Range;

/// Read-ahead starts with this range of a run.
const MIN_RUN: u32 = 3;

/// The same after a skip. With two nodes and random balancing, one range in 128 is that far into a run.
const MIN_RUN_AFTER_SKIP: u32 = 8;

/// Interleaved runs that are followed. Each one is another chance for a random read to look successive.
const MAX_RUNS: usize = 4;

/// For this many bytes that are read, one more may stay unread.
const READ_PER_UNREAD: u64 = 4;

/// Ranges of which each started where the previous one ended.
#[derive(Debug)]
struct Run {
    end: u64,
    ranges: u32,
}

#[derive(Debug, Default)]
pub(super) struct ReadHistory {
    /// Least recently extended first.
    runs: VecDeque<Run>,
    has_skipped: bool,
    /// Bytes that the client has requested.
    read: u64,
    /// Bytes that were fetched ahead and not requested since, including those of dropped blocks.
    unread: u64,
}

impl ReadHistory {
    /// Records a read of `range`, of which `fetched` bytes were read ahead. Returns whether to read ahead of it.
    pub(super) fn record(&mut self, range: &Range<u64>, fetched: u64) -> bool {
        self.read += range.end - range.start;
        self.unread = self.unread.saturating_sub(fetched);

        let position = self.runs.iter().rposition(|run| run.end == range.start);
        let continued = position.and_then(|position| self.runs.remove(position));
        self.has_skipped |= continued.is_none() && fetched > 0;
        let ranges = continued.map_or(1, |run| run.ranges.saturating_add(1));
        if self.runs.len() == MAX_RUNS {
            self.runs.pop_front();
        }
        self.runs.push_back(Run {
            end: range.end,
            ranges,
        });

        let needed = if self.has_skipped {
            MIN_RUN_AFTER_SKIP
        } else {
            MIN_RUN
        };
        ranges >= needed
    }

    /// Whether `bytes` more may be unread.
    pub(super) fn allows_unread(&self, bytes: u64, window: u64) -> bool {
        self.unread + bytes <= window + self.read / READ_PER_UNREAD
    }

    pub(super) fn add_unread(&mut self, bytes: u64) {
        self.unread += bytes;
    }
}
