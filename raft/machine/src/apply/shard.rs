//! Adds shards to blobs, and removes the replicas that erasure coding makes redundant.

use raft_types::commands::{AddShards, NewShard, RetireReplica};
use raft_types::keys::BlobKey;
use raft_types::records::{BlobRecord, Replica, ReplicaState};
use raft_types::{AttemptAddress, Feature, Outcome, Rejection, limits};

use super::context::Context;
use super::numbered::required;
use super::stop::Stop;
use super::{adopt, attempts, blob, written};
use crate::port::ReadTables;

/// Adds verified shards to a live blob. If it still has too few, it keeps them and is marked lost.
pub(super) fn add<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: &AddShards,
) -> Result<Outcome, Stop> {
    context.require(Feature::ErasureCoding)?;
    if !(1..=limits::SHARDS).contains(&command.shards.len()) {
        return Err(Stop::malformed("a command adds 1 to 12 shards"));
    }
    let id = command.blob;
    let mut record = blob::live(context, id)?;
    let before = record.clone();
    for new in &command.shards {
        add_one(context, &mut record, new)?;
    }
    if record.has_copy() {
        attempts::end_loss(context, id, &before);
        attempts::end_shortage(context, id, &mut record)?;
    } else {
        attempts::mark_lost(context, id, &mut record)?;
    }
    context.put(&BlobKey { blob: id }, &record);
    Ok(Outcome::Done)
}

fn add_one<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    record: &mut BlobRecord,
    new: &NewShard,
) -> Result<(), Stop> {
    let shard = new.shard;
    if !shard.is_valid() {
        return Err(Stop::malformed(
            "a shard needs k >= 2, m >= 1, k+m <= 12 and an index below k+m",
        ));
    }
    let content = required(record.content.as_ref(), Rejection::NoSuchBlob)?;
    if shard.stored < content.stored.div_ceil(u64::from(shard.coding.data)) {
        return Err(Stop::malformed("k shards of this length cannot hold the blob"));
    }
    written::check_replica(context, &new.replica)?;
    let added = Replica {
        shard: Some(shard),
        ..written::present(&new.replica)
    };
    blob::check_addition(record, &added)?;
    if context.adopts() {
        adopt::raise(context, |given| given.epoch = given.epoch.max(added.epoch))?;
    }
    attempts::count_added(context, &added, shard.stored);
    record.replicas.push(added);
    Ok(())
}

/// Removes a whole replica or a shard, if those that the proposer names stay present and the blob stays recoverable.
pub(super) fn retire<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: &RetireReplica,
) -> Result<Outcome, Stop> {
    context.require(Feature::ErasureCoding)?;
    if command.keep.len() > limits::REPLICAS {
        return Err(Stop::malformed("a command keeps 32 replicas at most"));
    }
    blob::remove_if(context, command.blob, &command.address, |rest| {
        let is_present = |address: &AttemptAddress| {
            rest.replica(address)
                .is_some_and(|replica| replica.state == ReplicaState::Present)
        };
        command.keep.iter().all(is_present)
    })
}
