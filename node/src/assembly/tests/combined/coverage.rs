//! Records what a history did to stored data, so that a test cannot pass without reaching its feature.

use std::collections::BTreeSet;

use api_admin::proto::ListJobsRequest;
use cluster_tests_kit::replica;
use raft_machine::invariants::World as Rows;
use raft_types::BlobId;
use raft_types::records::{BlobRecord, ReplicaState};
use serde::{Deserialize, Serialize};

use super::audit::stored_attempts;
use super::sim;
use super::world::World;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Event {
    Compressed,
    /// A blob had all its shards and no whole replica.
    Encoded,
    /// Such a blob later had whole replicas only.
    Decoded,
    /// A damaged shard was replaced.
    Reconstructed,
    /// The collector kept a removed replica that was due, because a salvage needed it.
    Spared,
    /// Repair recovered a blob that had no healthy replica and too few intact shards.
    Salvaged,
    /// An intact replica was assembled from corrupt ones.
    Merged,
    Transitioned,
    /// A replica or shard was stored in a pack.
    Packed,
    /// A node disk stored a replica or shard as a file.
    Unpacked,
    /// An object came back from a snapshot or an earlier time.
    Undeleted,
    Purged,
    Replicated,
    /// Lifecycle left a due version, because the standby may lack it.
    KeptForStandby,
    FailedBack,
    Notified,
}

#[derive(Default)]
pub(super) struct Coverage {
    pub(super) events: BTreeSet<Event>,
    encoded: BTreeSet<BlobId>,
}

impl World {
    /// Counts the jobs that have processed an item since their node started. Returns the names of all jobs.
    pub(super) fn record_jobs(&self) -> Vec<String> {
        if !self.node.as_ref().is_some_and(|node| node.is_up(0)) {
            return Vec::new();
        }
        let mut names = Vec::new();
        let listed = self.call_admin(async |node| node.admin().list_jobs(ListJobsRequest {}).await);
        for job in listed.map(|list| list.into_inner().jobs).unwrap_or_default() {
            let name = format!("job {}", job.name);
            if job.items > 0 {
                sim::reach(&name);
            }
            names.push(name);
        }
        names
    }

    pub(super) fn record_coverage(&mut self) {
        let rows = Rows::read(&self.node().view()).unwrap();
        for backend in rows.backends.values() {
            for (_, path) in stored_attempts(&self.path(backend.name.as_str())) {
                if replica::pack_of(&path).is_some() {
                    self.coverage.events.insert(Event::Packed);
                } else if self.is_cluster() {
                    self.coverage.events.insert(Event::Unpacked);
                }
            }
        }
        let Coverage { events, encoded } = &mut self.coverage;
        for (key, blob) in &rows.blobs {
            let Some(content) = &blob.content else { continue };
            if content.frame.compression.is_some() {
                events.insert(Event::Compressed);
            }
            if is_encoded(blob) {
                encoded.insert(key.blob);
                events.insert(Event::Encoded);
            } else if blob.present() > 0 && shard_indexes(blob).is_empty() && encoded.contains(&key.blob) {
                events.insert(Event::Decoded);
            }
        }
    }
}

pub(super) fn is_encoded(blob: &BlobRecord) -> bool {
    blob.is_live() && blob.present() == 0 && shard_indexes(blob) == [0, 1, 2]
}

/// The sorted indexes of the present shards.
pub(super) fn shard_indexes(blob: &BlobRecord) -> Vec<u8> {
    let present = blob
        .replicas
        .iter()
        .filter(|replica| replica.state == ReplicaState::Present);
    let mut indexes: Vec<_> = present.filter_map(|replica| Some(replica.shard?.index)).collect();
    indexes.sort_unstable();
    indexes
}
