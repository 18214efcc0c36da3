//! The last resort for a blob that its present files cannot recover: the other files that a client read would try.

use std::collections::BTreeSet;

use raft_types::BackendId;
use raft_types::records::{BlobRecord, Replica, ReplicaState};

use super::shards::index_of;
use super::step::Copies;
use super::{Action, Findings, Policy};

/// `None` if the blob needs no salvage, all sources have been tried, or no backend accepts a replica.
pub(super) fn salvage(
    policy: &Policy,
    record: &BlobRecord,
    pending: &[BackendId],
    findings: &Findings,
) -> Option<Action> {
    if record.is_recoverable(|replica| policy.counts(replica)) {
        return None;
    }
    let mut untried = record.replicas.clone();
    untried
        .retain(|file| policy.is_source(file.backend) && !findings.unsalvageable.contains(&file.address()));
    let sources = sources(&untried)?;
    let stored = record.content.as_ref()?.stored;
    let target = Copies::new(policy, record, findings, stored).target(pending)?;
    Some(Action::Salvage { sources, target })
}

/// Whether repair will try to salvage a blob of which only these files remain, none of them sufficient and healthy.
pub fn may_salvage(files: &[Replica]) -> bool {
    sources(files).is_some()
}

fn sources(files: &[Replica]) -> Option<Vec<Replica>> {
    whole_replicas(files).or_else(|| enough_shards(files))
}

/// A replica that is being removed may be intact, and several corrupt ones may have every chunk between them.
fn whole_replicas(files: &[Replica]) -> Option<Vec<Replica>> {
    let mut whole = files.to_vec();
    whole.retain(|file| file.shard.is_none());
    let may_suffice = whole.len() > 1 || whole.iter().any(|file| file.state == ReplicaState::Removing);
    may_suffice.then_some(whole)
}

/// All shards of a coding that has k distinct indexes. Corrupt shards count, because their other blocks may be intact.
fn enough_shards(files: &[Replica]) -> Option<Vec<Replica>> {
    files.iter().filter_map(Replica::coding).find_map(|coding| {
        let mut shards = files.to_vec();
        shards.retain(|file| file.coding() == Some(coding));
        let indexes: BTreeSet<_> = shards.iter().filter_map(index_of).collect();
        (indexes.len() >= usize::from(coding.data)).then_some(shards)
    })
}
