//! Steps by which a restore or a rebuild changes a staged state. They are never logged, so they have no encoding and
//! need no feature level.

use raft_types::commands::{
    AddShards, Adopt, ConfirmDeleted, ControlJob, GarbageRow, Release, ReplaceBlobs, SetClass, Written,
};
use raft_types::history::ChangeHistory;
use raft_types::keys::{BucketKey, GarbageKey, IdentityKey, PartKey, Table, TransferKey};
use raft_types::named_key::{KeyName, NamedKeyRecord};
use raft_types::records::{BucketLock, ObjectAttributes, SkippedRecord, Versioning};
use raft_types::{AttemptAddress, BackendId, BlobId, BucketId, Feature, Outcome, Rejection};

use super::context::Context;
use super::numbered::required;
use super::stop::Stop;
use super::undelete::{self, Undelete};
use super::{
    EntryContext, adopt, backend, blob, bucket, class, convert, drain, job, lock, moment, release, shard,
    take_over, unnumbered,
};
use crate::fault::Fault;
use crate::port::ReadTables;
use crate::transaction::Transaction;
use crate::{RecoveryHold, queries};

/// One change of a staged state.
#[derive(Debug)]
pub enum RecoveryStep {
    /// Like the proposal, but needs no rebuild in progress.
    Adopt(Adopt),
    /// Drops the record of a replica that is gone.
    ForgetReplica(BlobId, AttemptAddress),
    /// Drops a garbage row, so that its bytes are not deleted.
    ForgetGarbage(GarbageKey),
    /// Removes a backend that no row refers to.
    RemoveBackend(BackendId),
    /// Adopts a rewrite of a version.
    ReplaceBlobs(Box<ReplaceBlobs>),
    /// Replaces the blobs of a part that begins with this blob.
    ReplacePart(BucketId, PartKey, BlobId, Written),
    /// Turns on versioning and Object Lock.
    SetLock(BucketId, BucketLock),
    /// Reclaims the rows of deleted content.
    Release(Release),
    /// Pauses or resumes a job.
    ControlJob(ControlJob),
    /// Puts back a row of an earlier state.
    Undelete(Box<Undelete>),
    /// Adopts the copy of an external version, with the tags and the lock of its original.
    FillExternal(Box<ReplaceBlobs>, ObjectAttributes),
    /// Raises the feature level to that of a feature whose data was found.
    Enable(Feature),
    /// Repeats a storage class transition.
    SetClass(SetClass),
    /// Adopts shards of a live blob. The state's feature level must allow shards.
    AddShards(AddShards),
    /// Applies a step and adopts shards, atomically. The blobs of these shards need no whole replica.
    WithShards(Box<RecoveryStep>, Vec<AddShards>),
    /// Applies the recovery rule of each row in `jobs`, and holds every destructive job. The last step of each recovery.
    HoldJobs,
    /// Repeats a revocation that came after the state.
    Revoke(Box<super::Revocation>),
    /// Like the command, but `Expire` may shorten any window.
    History(Box<ChangeHistory>),
    /// Stores the record of a named key.
    NamedKey(KeyName, Box<NamedKeyRecord>),
    /// Adds an object to those that a transfer has skipped.
    Skip(TransferKey, SkippedRecord),
}

/// Applies one step.
///
/// # Errors
/// The tables cannot be read.
pub fn recover<T: ReadTables>(
    transaction: &mut Transaction<'_, T>,
    at: &EntryContext,
    step: RecoveryStep,
) -> Result<Outcome, Fault> {
    let moment = moment(transaction, at)?;
    let applied = unnumbered(transaction, &moment, |context| {
        let outcome = apply(context, step)?;
        // These locks are not new, and one under a destroyed key must not fail the recovery.
        context.changes.locked.clear();
        Ok(outcome)
    })?;
    Ok(applied.outcome)
}

fn apply<T: ReadTables>(context: &mut Context<'_, '_, T>, step: RecoveryStep) -> Result<Outcome, Stop> {
    match step {
        RecoveryStep::Adopt(step) => adopt::enter(context, step),
        RecoveryStep::ForgetReplica(blob, address) => {
            drain::forget_replicas(context, blob, |replica| replica.address() == address)
                .map(|()| Outcome::Done)
        }
        RecoveryStep::ForgetGarbage(GarbageKey {
            backend,
            died,
            blob,
            epoch,
            attempt,
        }) => {
            let rows = vec![GarbageRow {
                died,
                blob,
                epoch,
                attempt,
            }];
            blob::confirm_deleted(context, &ConfirmDeleted { backend, rows })
        }
        RecoveryStep::AddShards(command) => shard::add(context, &command),
        RecoveryStep::WithShards(step, commands) => {
            context
                .sharded
                .extend(commands.iter().map(|command| command.blob));
            let outcome = apply(context, *step)?;
            for command in &commands {
                shard::add(context, command)?;
            }
            Ok(outcome)
        }
        RecoveryStep::RemoveBackend(id) => backend::remove_empty(context, id),
        RecoveryStep::ReplaceBlobs(command) => convert::replace_blobs(context, *command),
        RecoveryStep::FillExternal(command, copied) => take_over::recover(context, &command, copied),
        RecoveryStep::ReplacePart(bucket, key, old, written) => {
            convert::replace_part(context, bucket, &key, Some(old), &written)
        }
        RecoveryStep::SetLock(bucket, configuration) => {
            let mut record = bucket::open(context, bucket)?;
            if record.lock.replace(configuration).is_none() {
                lock::add_bucket(context)?;
            }
            record.versioning = Versioning::Enabled;
            context.put(&BucketKey { bucket }, &record);
            context.changed(Table::Buckets);
            Ok(Outcome::Done)
        }
        RecoveryStep::Enable(feature) => {
            let mut identity = required(context.get(&IdentityKey)?, Rejection::NotBound)?;
            identity.feature_level = identity.feature_level.max(feature.since());
            context.put(&IdentityKey, &identity);
            Ok(Outcome::Done)
        }
        RecoveryStep::HoldJobs => {
            job::apply_recovery_rules(context)?;
            // A transfer's progress is stamped by a wall clock, which can be ahead of cluster time.
            let transfers = queries::transfers(&*context.tx)?;
            let time = transfers
                .iter()
                .map(|(_, row)| row.progress.saved)
                .fold(context.now, Ord::max);
            let (key, record) = RecoveryHold::row(context.index, time);
            context.put(&key, &record);
            Ok(Outcome::Done)
        }
        RecoveryStep::Revoke(revocation) => {
            super::revocation::apply(context, *revocation)?;
            Ok(Outcome::Done)
        }
        RecoveryStep::History(command) => super::history::change(context, *command),
        RecoveryStep::NamedKey(name, record) => Ok(super::named_key::store(context, name, *record)),
        RecoveryStep::Skip(key, skipped) => super::transfer::add_skipped(context, &key, skipped),
        RecoveryStep::SetClass(command) => class::set_class(context, &command),
        RecoveryStep::Release(command) => release::release(context, &command),
        RecoveryStep::ControlJob(command) => job::control(context, command),
        RecoveryStep::Undelete(row) => undelete::apply(context, *row),
    }
}
