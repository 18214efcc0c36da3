//! The limits on the automatic retries of bucket replication and transfers: their delays and their share of budgets.

use std::collections::BTreeMap;
use std::time::Duration;

use node_backend::Operation;
use node_backend::meter::cost;
use raft::View;
use raft_machine::{Fault, queries};
use raft_time::ExponentialBackoff;
use raft_types::records::{Content, Counts, ObjectRecord, ReplicaState};
use raft_types::{BackendId, BucketId};

use crate::objects::StoredBody;
use crate::replicas::Backends;

pub(crate) const LONGEST_DELAY: Duration = Duration::from_secs(3600);

/// The objects that a responding destination may refuse in a row before a transfer backs off, or replication checks it.
/// More than one, so that a few bad keys do not hold up the others.
pub(crate) const REFUSALS_PER_BACKOFF: u32 = 32;

pub(crate) const LAST_QUARTER: &str = "automatic retries leave the last quarter of a monthly budget; raise it, or retry with `holdfast admin jobs run`";

/// Doubles from `first` to `doubles_to`, and then grows by a quarter, so that a wait adds little to a long outage.
pub(crate) fn next_delay(previous: Duration, first: Duration, doubles_to: Duration) -> Duration {
    let doubled = ExponentialBackoff::new(first, doubles_to).after(previous);
    doubled.max(previous * 5 / 4).max(first).min(LONGEST_DELAY)
}

/// Whether reading an object again leaves the last quarter of the budgets of the backends that would serve it.
pub(crate) fn affords_reread(
    backends: &Backends,
    view: &View,
    bucket: BucketId,
    object: &ObjectRecord,
) -> Result<bool, Fault> {
    if backends
        .policy()
        .budgets
        .values()
        .all(|settings| settings.budgets.is_empty())
    {
        return Ok(true);
    }
    if let Content::External(transfer) = object.content {
        let backend = queries::transfer(view, bucket, transfer)?.and_then(|row| row.spec.backend);
        return Ok(backend.is_none_or(|id| backends.affords_retry(id, cost(Operation::Get, object.size))));
    }
    let mut costs: BTreeMap<BackendId, Counts> = BTreeMap::new();
    let bodies = StoredBody::all_of(view, object)?;
    for piece in bodies.iter().flat_map(|body| &body.record.pieces) {
        let mut replicas = queries::blob(view, piece.blob)?
            .map(|row| row.replicas)
            .unwrap_or_default();
        replicas.retain(|replica| replica.state == ReplicaState::Present);
        backends.read_order(&mut replicas, piece.length);
        // A read may need any of the shards, but only one whole replica.
        if replicas.iter().any(|replica| replica.shard.is_none()) {
            replicas.retain(|replica| replica.shard.is_none());
            replicas.truncate(1);
        }
        for replica in replicas {
            let bytes = replica.shard.map_or(piece.length, |shard| shard.stored);
            let total = costs.entry(replica.backend).or_default();
            *total = *total + cost(Operation::Get, bytes);
        }
    }
    Ok(costs
        .into_iter()
        .all(|(id, total)| backends.affords_retry(id, total)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_reach_an_hour_within_forty_tries() {
        let doubles_to = Duration::from_secs(10);
        let mut delay = Duration::ZERO;
        let mut outage = Duration::ZERO;
        for _ in 0..40 {
            delay = next_delay(delay, Duration::from_millis(100), doubles_to);
            assert!(delay <= doubles_to + outage / 4);
            outage += delay;
        }
        assert_eq!(delay, LONGEST_DELAY);
    }
}
