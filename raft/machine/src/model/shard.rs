//! Shards of erasure-coded blobs.

use raft_types::commands::{AddShards, NewShard, RetireReplica};
use raft_types::records::{Coding, DeathCause};
use raft_types::{Feature, Outcome, Rejection, limits};

use super::blob::{Blob, Fate, Replica, replica_of};
use super::{Model, No, malformed};

impl Blob {
    /// Whether the replicas with these fates can be read after the loss of any `losses` of them, either as whole
    /// replicas or as shards of one coding.
    fn survives(&self, fates: &[Fate], losses: usize) -> bool {
        let usable = self
            .replicas
            .iter()
            .filter(|replica| fates.contains(&replica.fate));
        let shards: Vec<_> = usable.clone().filter_map(|replica| replica.shard).collect();
        let has_enough = |coding: Coding| {
            let exists = |index: &u8| {
                shards
                    .iter()
                    .any(|shard| shard.coding == coding && shard.index == *index)
            };
            (0..coding.data + coding.parity).filter(exists).count() >= usize::from(coding.data) + losses
        };
        usable.count() - shards.len() > losses || shards.iter().any(|shard| has_enough(shard.coding))
    }

    pub(super) fn redundancy(&self) -> usize {
        (0..self.replicas.len())
            .filter(|&losses| self.survives(&[Fate::Present], losses))
            .count()
    }

    pub(super) fn is_recoverable(&self) -> bool {
        self.survives(&[Fate::Present, Fate::Suspect], 0)
    }
}

impl Model {
    pub(super) fn require_level_of(&self, feature: Feature) -> Result<(), No> {
        if self
            .identity()
            .is_some_and(|identity| identity.feature_level >= feature.since())
        {
            return Ok(());
        }
        malformed("the level is too low")
    }

    pub(super) fn add_shards(&mut self, command: &AddShards) -> Result<Outcome, No> {
        self.require_level_of(Feature::ErasureCoding)?;
        if command.shards.is_empty() || command.shards.len() > limits::SHARDS {
            return malformed("too few or too many shards");
        }
        let mut blob = self.live_blob(command.blob)?;
        for NewShard { replica, shard } in &command.shards {
            let data = u64::from(shard.coding.data);
            let total = data + u64::from(shard.coding.parity);
            let exists = (2..total).contains(&data) && total <= 12 && u64::from(shard.index) < total;
            if !exists || shard.stored.saturating_mul(data) < blob.stored() {
                return malformed("not a shard of this blob");
            }
            self.check_replica(replica)?;
            if blob.find(&replica.address()).is_some()
                || blob.is_present_on(replica.backend, Some(shard.coding))
                || blob.replicas.len() >= limits::REPLICAS
            {
                return Err(Rejection::ReplicaExists.into());
            }
            blob.replicas.push(Replica {
                shard: Some(*shard),
                ..replica_of(replica, Fate::Present)
            });
            self.spend(&replica.address(), shard.stored);
        }
        if blob.is_recoverable() {
            blob.lost = None;
        }
        blob.end_work();
        self.blobs.insert(command.blob, blob);
        Ok(Outcome::Done)
    }

    pub(super) fn retire_replica(&mut self, command: &RetireReplica) -> Result<Outcome, No> {
        self.require_level_of(Feature::ErasureCoding)?;
        if command.keep.len() > limits::REPLICAS {
            return malformed("too many replicas to keep");
        }
        let mut blob = self.live_blob(command.blob)?;
        let death = self.death_now(&blob, DeathCause::Removed);
        match blob.find(&command.address) {
            Some(replica) if !matches!(replica.fate, Fate::Removing(_)) => replica.remove(death),
            _ => return Err(Rejection::NoSuchReplica.into()),
        }
        for address in &command.keep {
            if blob
                .find(address)
                .is_none_or(|replica| replica.fate != Fate::Present)
            {
                return Err(Rejection::TooFewReplicas.into());
            }
        }
        if blob.redundancy() == 0 {
            return Err(Rejection::TooFewReplicas.into());
        }
        blob.end_suspicion();
        self.blobs.insert(command.blob, blob);
        Ok(Outcome::Done)
    }
}
