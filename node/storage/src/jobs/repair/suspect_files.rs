//! Counts the files that hold suspect replicas, for the safety stop. One damaged pack makes thousands of suspects.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use node_backend::fs::pack_of;
use node_planner::repair::Suspicions;
use raft_machine::{Fault, queries};
use raft_types::records::{Replica, ReplicaState};
use raft_types::{BlobId, Feature, MillisUtc};

use crate::jobs::Shared;

/// A smaller difference between two readings is not a wrong clock.
pub(super) const CLOCK_SLACK_MILLIS: u64 = 60_000;

/// When a file became suspect, and the blob id that represents it.
type SuspectFile = (MillisUtc, BlobId);

#[derive(Debug, Default)]
pub(super) struct SuspectFiles {
    suspicions: Suspicions,
    /// Files with a date in the future age from when they were first seen.
    first_seen: BTreeMap<SuspectFile, MillisUtc>,
    last_observed_ms: u64,
}

impl SuspectFiles {
    /// Adds `files`, and returns all that became suspect after `since`.
    pub(super) fn observe(
        &mut self,
        mut files: Vec<SuspectFile>,
        since: MillisUtc,
        now: MillisUtc,
    ) -> &Suspicions {
        if now.0 + CLOCK_SLACK_MILLIS < self.last_observed_ms {
            *self = Self::default();
        }
        self.last_observed_ms = now.0;
        self.first_seen = self.first_seen.split_off(&(since.min(now), BlobId([0; 16])));
        for file in &mut files {
            if file.0 > now || self.first_seen.contains_key(&*file) {
                file.0 = *self.first_seen.entry(*file).or_insert(now);
            }
        }
        // An old suspect must not hide a new one in the same pack.
        files.retain(|(date, _)| *date > since);
        self.suspicions.observe(&files, since);
        &self.suspicions
    }
}

/// The files behind these work rows. A blob that was repaired meanwhile has none: it was counted before its repair.
pub(super) fn files_of(shared: &Shared, rows: &[(MillisUtc, BlobId)]) -> Result<Vec<SuspectFile>, Fault> {
    let view = shared.metadata.local();
    let has_packs = queries::has_feature(&view, Feature::Packs)?;
    let policy = shared.backends.policy();
    let mut packing = queries::backends(&view)?;
    packing.retain(|(_, row)| has_packs && policy.is_node_disk(&row.name));
    let mut files = Vec::new();
    for &(date, blob) in rows {
        let Some(record) = queries::blob(&view, blob)? else {
            continue;
        };
        for replica in record
            .replicas
            .iter()
            .filter(|replica| replica.state == ReplicaState::Suspect)
        {
            let pack = record
                .content
                .as_ref()
                .filter(|_| packing.iter().any(|(id, _)| *id == replica.backend))
                .and_then(|content| pack_of(replica.attempt.0, replica.stored(content)));
            files.push((date, pack.map_or(blob, |pack| representative(replica, pack))));
        }
    }
    Ok(files)
}

/// An id that all replicas of a pack share. It is never stored.
fn representative(replica: &Replica, pack: u32) -> BlobId {
    let mut hasher = DefaultHasher::new();
    (replica.backend, replica.incarnation, replica.epoch, pack).hash(&mut hasher);
    BlobId(u128::from(hasher.finish()).to_be_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_suspect_from_a_wrong_clock_counts_for_one_window() {
        let hour = |number: u64| MillisUtc(number * 3_600_000);
        let mut files = SuspectFiles::default();
        for (now, count) in [(100, 1), (5, 1), (6, 0), (7, 0), (100, 0)] {
            let suspects = vec![(hour(100), BlobId([1; 16]))];
            assert_eq!(
                files.observe(suspects, hour(now - 1), hour(now)).count(),
                count,
                "{now}"
            );
        }
    }
}
