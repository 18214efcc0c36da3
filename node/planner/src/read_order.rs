//! The order in which a read tries the replicas of a blob.

use std::time::Duration;

use raft_types::BackendId;
use raft_types::records::{Replica, ReplicaState};

use crate::health::{Availability, Health};

/// Latencies below this count as equal. Higher ones are bucketed by powers of two, so noise does not reorder reads.
const FAST: Duration = Duration::from_millis(10);

/// Sorts replicas, best first. Those on backends that are down come last. Before them: present ones before those in
/// doubt and those being removed, then by health, then by latency, and else in the order in which they were written.
///
/// A backend of unknown latency counts as fast, so that a read which is made anyway measures it.
pub fn read_order(replicas: &mut [Replica], health: impl Fn(BackendId) -> Health) {
    // Cached: health may change during the sort.
    replicas.sort_by_cached_key(|replica| {
        let Health {
            availability,
            latency,
            ..
        } = health(replica.backend);
        let state = match replica.state {
            ReplicaState::Present => 0,
            ReplicaState::Suspect => 1,
            ReplicaState::Removing => 2,
        };
        let slowness = (latency.unwrap_or_default().as_millis() / FAST.as_millis()).checked_ilog2();
        (availability == Availability::Down, state, availability, slowness)
    });
}

#[cfg(test)]
mod tests {
    use raft_types::{Attempt, EpochId, IncarnationCounter};

    use super::*;

    fn replica(backend: u32, state: ReplicaState) -> Replica {
        Replica {
            backend: BackendId(backend),
            incarnation: IncarnationCounter(1),
            epoch: EpochId(1),
            attempt: Attempt(0),
            state,
            provider_version: None,
            shard: None,
        }
    }

    #[test]
    fn health_goes_before_latency_and_small_differences_change_nothing() {
        use Availability::{Doubted, Down, Up};
        let seen = [
            (Down, Some(1)),
            (Doubted, Some(1)),
            (Up, Some(90)),
            (Up, Some(30)),
            (Up, Some(9)),
            (Up, None),
            (Up, Some(1)),
        ];
        let mut replicas = [0, 1, 2, 3, 4, 5, 6].map(|id| replica(id, ReplicaState::Present));
        read_order(&mut replicas, |id| {
            let (availability, millis) = seen[id.0 as usize];
            Health {
                availability,
                away_for: None,
                latency: millis.map(Duration::from_millis),
            }
        });
        assert_eq!(replicas.map(|replica| replica.backend.0), [4, 5, 6, 3, 2, 1, 0]);
    }

    #[test]
    fn replicas_in_doubt_are_read_after_good_ones() {
        let mut replicas = [
            replica(1, ReplicaState::Suspect),
            replica(2, ReplicaState::Removing),
            replica(3, ReplicaState::Present),
            replica(4, ReplicaState::Present),
        ];
        read_order(&mut replicas, |_| Health::default());
        assert_eq!(replicas.map(|replica| replica.backend.0), [3, 4, 1, 2]);
    }
}
