//! A skewed sequence of reads with a scan in the middle, and the misses of an ideal LRU cache on it.

use std::collections::{BTreeSet, VecDeque};

/// The population is this many times the cache's size.
const POPULATION: usize = 10;
/// The reads before the scan, and those after it, each amount to this many times the cache's size.
const HALF: usize = 3;

/// Object numbers in the order in which they are read, for a cache of `capacity` objects of one size.
///
/// Object `n` is read with a probability proportional to `1 / (n + 1)`, which is Zipf's law. The scan reads `capacity`
/// unpopular objects once each, so it would flush an LRU cache. Every run has the same sequence.
pub(super) fn skewed_reads(capacity: usize) -> Vec<usize> {
    let mut total = 0.0;
    let mut cumulative = Vec::new();
    for rank in 1..=POPULATION * capacity {
        total += 1.0 / rank as f64;
        cumulative.push(total);
    }
    let draw = |step: usize| {
        let point = uniform(step as u64) * total;
        cumulative.partition_point(|weight| *weight < point)
    };
    let skewed: Vec<usize> = (0..2 * HALF * capacity).map(draw).collect();
    let scan = distinct(&skewed).into_iter().rev().take(capacity);
    let (before, after) = skewed.split_at(HALF * capacity);
    before
        .iter()
        .copied()
        .chain(scan)
        .chain(after.iter().copied())
        .collect()
}

/// The objects that are read at least once, in ascending order.
pub(super) fn distinct(reads: &[usize]) -> Vec<usize> {
    let objects: BTreeSet<usize> = reads.iter().copied().collect();
    objects.into_iter().collect()
}

/// The misses of an LRU cache that starts empty and holds `capacity` objects.
pub(super) fn lru_misses(reads: &[usize], capacity: usize) -> usize {
    let mut most_recent_first = VecDeque::<usize>::new();
    let mut misses = 0;
    for object in reads {
        match most_recent_first.iter().position(|cached| *cached == *object) {
            Some(position) => {
                most_recent_first.remove(position);
            }
            None => misses += 1,
        }
        most_recent_first.push_front(*object);
        most_recent_first.truncate(capacity);
    }
    misses
}

/// Output number `step` of SplitMix64, as a fraction below 1.
fn uniform(step: u64) -> f64 {
    let mut bits = (step + 1).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    ((bits ^ (bits >> 31)) >> 11) as f64 / (1_u64 << 53) as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lru_evicts_the_least_recently_read() {
        // FIFO would evict 1 for 3, and miss four times.
        assert_eq!(lru_misses(&[1, 2, 1, 3, 1], 2), 3);
        assert_eq!(lru_misses(&[1, 2, 3, 1, 2, 3], 2), 6);
    }

    #[test]
    fn the_trace_tells_a_shared_cache_from_separate_ones() {
        let capacity = 384;
        let reads = skewed_reads(capacity);
        assert_eq!(distinct(&reads[HALF * capacity..][..capacity]).len(), capacity);
        let ideal = lru_misses(&reads, capacity) as f64;
        let misses_of_node = |node: usize| {
            let own: Vec<usize> = reads.iter().copied().skip(node).step_by(3).collect();
            lru_misses(&own, capacity / 3)
        };
        let separate: usize = (0..3).map(misses_of_node).sum();
        assert!(separate as f64 > 1.25 * ideal, "{separate} against {ideal}");
        assert!(reads.len() as f64 > 1.5 * ideal, "{ideal} of {}", reads.len());
    }
}
