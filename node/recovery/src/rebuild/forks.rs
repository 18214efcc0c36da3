//! Orders the writes of incarnations that have two histories, after a rollback or beside a copy of the cluster.
//!
//! Both histories use the same log indexes, epochs, bucket ids and key versions, and a footer does not say which one
//! has written it. In such an incarnation, writes are therefore ordered by the time at which they began.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use node_crypto::footer::Order;
use node_storage::replicas::markers;
use raft_types::{IncarnationCounter, MillisUtc, VersionId};

use super::Source;

/// Writes that began within this many milliseconds are of one history, because a rollback takes longer. Their log
/// indexes then outweigh the clocks of the nodes.
pub(super) const SAME_HISTORY_MILLIS: u64 = 1_000;

/// A place in the order of writes: an incarnation, then a log index or, if that incarnation has forked, a time.
pub(crate) type Rank = (u64, u64);

/// The incarnations that are known to have more than one history.
#[derive(Clone, Debug, Default)]
pub struct Forks(BTreeSet<u64>);

impl Forks {
    /// Records that `incarnation` has two histories.
    pub fn add(&mut self, incarnation: IncarnationCounter) {
        self.0.insert(incarnation.0.into());
    }

    /// Adds those whose conflict shows in a marker, which outlasts the loss of all metadata.
    pub(crate) async fn add_marked(&mut self, sources: &[Source]) {
        let reads = sources
            .iter()
            .map(|source| markers::is_blocked(&*source.backend, &source.prefix, &source.identity));
        let blocked = join_all(reads).await;
        for (source, is_blocked) in sources.iter().zip(blocked) {
            if is_blocked {
                self.add(source.identity.incarnation.counter);
            }
        }
    }

    /// Whether this incarnation or a later one has forked.
    pub fn has_any_from(&self, incarnation: IncarnationCounter) -> bool {
        self.0.last() >= Some(&incarnation.0.into())
    }

    pub(crate) fn contains(&self, incarnation: impl Into<u64>) -> bool {
        self.0.contains(&incarnation.into())
    }

    /// When a write began. A late replica begins at index 0, and stays before all other writes.
    pub(crate) fn rank_of_write(&self, order: &Order) -> Rank {
        if self.contains(order.incarnation) && order.read_index > 0 {
            (order.incarnation, order.unix_ms)
        } else {
            (order.incarnation, order.read_index)
        }
    }

    /// Whether a write began before a version was committed. The version wins a tie, because it was acknowledged.
    pub(super) fn began_before(&self, order: &Order, version: VersionId, modified: MillisUtc) -> bool {
        let incarnation = u64::from(version.incarnation.0);
        if self.contains(incarnation) {
            self.rank_of_write(order) <= (incarnation, modified.0)
        } else {
            self.rank_of_write(order) < (incarnation, version.index)
        }
    }

    /// Whether a write that ranks after `other` only does so because of the skew between two nodes' clocks.
    pub(super) fn is_misordered(&self, write: &Order, other: &Order) -> bool {
        self.contains(write.incarnation)
            && write.incarnation == other.incarnation
            && write.read_index < other.read_index
            && write.unix_ms.abs_diff(other.unix_ms) < SAME_HISTORY_MILLIS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn order(incarnation: u64, read_index: u64, unix_ms: u64) -> Order {
        Order {
            incarnation,
            read_index,
            unix_ms,
        }
    }

    #[test]
    fn only_a_forked_incarnation_is_ordered_by_time() {
        let mut forks = Forks::default();
        forks.add(IncarnationCounter(2));
        let in_order = [
            order(1, 5, 90_000),
            order(1, 6, 10_000),
            order(2, 0, 99_000),
            order(2, 80, 20_000),
            order(2, 40, 30_000),
            order(3, 1, 0),
        ];
        assert!(
            in_order
                .map(|order| forks.rank_of_write(&order))
                .is_sorted_by(|a, b| a < b)
        );
    }

    #[test]
    fn log_indexes_outweigh_a_small_clock_skew() {
        let mut forks = Forks::default();
        forks.add(IncarnationCounter(1));
        let other = order(1, 41, 20_000);
        assert!(forks.is_misordered(&order(1, 40, 20_300), &other));
        assert!(!forks.is_misordered(&order(1, 40, 25_000), &other));
        assert!(!forks.is_misordered(&order(1, 42, 20_300), &other));
    }
}
