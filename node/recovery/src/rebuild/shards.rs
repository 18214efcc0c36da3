//! Groups the shards that a rebuild or a restore has found, and chooses those to record.
//!
//! A shard that is not chosen gets no row, so it stays in quarantine.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use node_crypto::shard::ShardTrailer;
use raft_machine::apply::RecoveryStep;
use raft_machine::queries;
use raft_types::checksum::Crc64;
use raft_types::commands::{AddShards, NewBlob, NewShard};
use raft_types::records::{BlobRecord, Coding, Frame, Replica, ReplicaState, Shard};
use raft_types::{BackendId, BlobId, Feature, Rejection, limits};

use super::RebuildError;
use super::backup::listed_replica;
use super::catalog::Catalog;
use super::draft::Draft;

/// A blob that can be read from its replicas or its shards.
#[derive(Debug)]
pub(super) struct FoundBlob {
    /// Lists only whole replicas, and perhaps none.
    pub(super) blob: NewBlob,
    pub(super) shards: Vec<NewShard>,
}

impl FoundBlob {
    pub(super) fn commands(&self) -> impl Iterator<Item = AddShards> {
        let blob = self.blob.blob;
        self.shards.chunks(limits::SHARDS).map(move |shards| AddShards {
            blob,
            shards: shards.to_vec(),
        })
    }
}

pub(crate) fn shard_of(trailer: &ShardTrailer) -> Shard {
    let layout = trailer.layout();
    Shard {
        coding: Coding {
            data: layout.data() as u8,
            parity: layout.parity() as u8,
        },
        index: trailer.index() as u8,
        stored: layout.shard_len(),
        crc: Crc64(trailer.shard_crc()),
    }
}

/// Returns a blob that no backup knows, if enough of it was found. Shards count together only if they agree on the
/// blob's checksum.
pub(super) fn find(
    catalog: &Catalog,
    blob: BlobId,
    frame: &Frame,
) -> Result<Option<FoundBlob>, RebuildError> {
    let whole = catalog.blob(blob, |copy| copy.frame == *frame)?;
    let mut rows = catalog.shards(blob)?;
    rows.retain(|(described, _)| described.frame == *frame);
    let with_shards = |blob: &NewBlob| {
        let agreeing = rows
            .iter()
            .filter(|(other, _)| other.stored == blob.stored && other.crc == blob.crc);
        let mut shards = choose(&[], agreeing.map(|(_, shard)| shard.clone()).collect());
        shards.truncate(limits::REPLICAS - blob.replicas.len());
        FoundBlob {
            blob: blob.clone(),
            shards,
        }
    };
    if let Some(whole) = &whole {
        return Ok(Some(with_shards(whole)));
    }
    let groups = rows.iter().map(|(described, _)| with_shards(described));
    Ok(groups
        .filter(|group| is_decodable(&group.shards))
        .max_by_key(|group| group.shards.len()))
}

pub(super) fn is_decodable(shards: &[NewShard]) -> bool {
    let present = |NewShard { replica, shard }: &NewShard| Replica {
        backend: replica.backend,
        incarnation: replica.incarnation,
        epoch: replica.epoch,
        attempt: replica.attempt,
        state: ReplicaState::Present,
        provider_version: None,
        shard: Some(*shard),
    };
    let record = BlobRecord {
        content: None,
        references: 0,
        replicas: shards.iter().map(present).collect(),
        short: false,
        class_counts: Vec::new(),
    };
    record.is_recoverable(|_| true)
}

/// The present shards of a row.
pub(super) fn recorded(record: &BlobRecord) -> Vec<NewShard> {
    let present = record
        .replicas
        .iter()
        .filter(|replica| replica.state == ReplicaState::Present);
    present
        .filter_map(|replica| {
            Some(NewShard {
                replica: listed_replica(replica.address()),
                shard: replica.shard?,
            })
        })
        .collect()
}

/// Adds shards to a live blob, as far as its row can hold them. Returns how many it has added.
pub(crate) fn add(draft: &mut Draft, blob: BlobId, found: Vec<NewShard>) -> Result<u64, RebuildError> {
    if found.is_empty() {
        return Ok(0);
    }
    draft.enable(Feature::ErasureCoding)?;
    let record = queries::blob(&draft.view(), blob)?.ok_or(RebuildError::Lost("a blob"))?;
    let mut added = 0;
    for shard in choose(&recorded(&record), found) {
        match draft.try_step(RecoveryStep::AddShards(AddShards {
            blob,
            shards: vec![shard],
        }))? {
            Ok(()) => added += 1,
            Err(Rejection::ReplicaExists | Rejection::BackendClosed(_)) => {}
            Err(rejection) => {
                let what = format!("a shard of blob {blob}");
                return Err(RebuildError::Rejected { what, rejection });
            }
        }
    }
    Ok(added)
}

/// Chooses the shards to record beside those that are `kept`.
///
/// A row has one shard per backend and coding, but uncollected garbage can leave several. A maximum bipartite matching
/// of backends to indexes keeps as many distinct indexes as possible. Newer attempts are preferred.
pub(super) fn choose(kept: &[NewShard], mut found: Vec<NewShard>) -> Vec<NewShard> {
    found.retain(|new| kept.iter().all(|old| slot(old) != slot(new)));
    found.sort_by_key(|NewShard { replica, .. }| {
        Reverse((replica.incarnation, replica.epoch, replica.attempt))
    });
    let held: BTreeSet<_> = kept.iter().map(piece).collect();
    let mut matching = BTreeMap::new();
    let mut tried = BTreeSet::new();
    for shard in &found {
        if tried.insert(slot(shard)) {
            augment(slot(shard), &found, &mut held.clone(), &mut matching);
        }
    }
    // The remaining backends keep a duplicate, because the other holder of that index may be unreachable.
    let mut filled = BTreeSet::new();
    matching
        .into_values()
        .chain(&found)
        .filter(|shard| filled.insert(slot(shard)))
        .cloned()
        .collect()
}

type Slot = (Coding, BackendId);
/// A coding and an index.
type Piece = (Coding, u8);

fn slot(new: &NewShard) -> Slot {
    (new.shard.coding, new.replica.backend)
}

fn piece(new: &NewShard) -> Piece {
    (new.shard.coding, new.shard.index)
}

/// Matches a slot along an augmenting path, if there is one.
fn augment<'a>(
    wanted: Slot,
    found: &'a [NewShard],
    visited: &mut BTreeSet<Piece>,
    matching: &mut BTreeMap<Piece, &'a NewShard>,
) -> bool {
    for shard in found.iter().filter(|shard| slot(shard) == wanted) {
        if !visited.insert(piece(shard)) {
            continue;
        }
        let holder = matching.get(&piece(shard)).copied();
        if holder.is_none_or(|holder| augment(slot(holder), found, visited, matching)) {
            matching.insert(piece(shard), shard);
            return true;
        }
    }
    false
}
