//! At-most-once application of commands, deduplicated by session and sequence number.

use raft_types::commands::Settle;
use raft_types::keys::{OutcomeKey, SessionKey};
use raft_types::records::{DeathCause, SessionRecord};
use raft_types::{Command, Feature, Numbered, Outcome, Refusal, Rejection, SessionId, limits};

use super::attempts::discard_all;
use super::context::{Context, Moment};
use super::stop::Stop;
use super::{
    Verdict, attempt, backend, backup, blob, bucket, class, cluster, commit, complete, conclude,
    configuration, convert, copy, declaration, delete, drain, events, job, keep_time, key, life, lock,
    member, rebuild, release, reservation, role, rotation, session, shard, transfer, upload, usage, user,
};
use crate::effect::Applied;
use crate::fault::Fault;
use crate::port::ReadTables;
use crate::transaction::Transaction;
use crate::{queries, rows};

/// Applies a numbered command, or answers with what it came to before.
pub(super) fn apply<T: ReadTables>(
    transaction: &mut Transaction<'_, T>,
    moment: &Moment,
    numbered: Numbered,
) -> Result<Applied, Fault> {
    let Numbered {
        session,
        seq,
        settled_below,
        command,
        ..
    } = numbered;
    let record = rows::get(transaction, &SessionKey { session })?;
    let floor = match admit(record.as_ref(), seq, settled_below) {
        Ok(floor) => floor,
        Err(refusal) => return Ok(unchanged(Outcome::Refused(refusal))),
    };
    if let Some(outcome) = rows::get(transaction, &OutcomeKey { session, seq })? {
        return Ok(unchanged(outcome));
    }
    let named = command.attempts();
    let mut context = Context::new(transaction, session, moment);
    let verdict = attempt(&mut context, |context| {
        super::mirror::admit_local(context, &command)?;
        dispatch(context, seq, floor, command)
    })?;
    let happened = matches!(verdict, Verdict::Done(_));
    let outcome = conclude(&mut context, verdict)?;
    if !happened && !named.is_empty() {
        discard_named(&mut context, session, &named, DeathCause::Rejected)?;
    }
    context.put(&OutcomeKey { session, seq }, &outcome);
    move_floor(&mut context, session, floor)?;
    keep_time(&mut context)?;
    Ok(Applied {
        outcome,
        effects: context.effects,
    })
}

fn unchanged(outcome: Outcome) -> Applied {
    Applied {
        outcome,
        effects: Vec::new(),
    }
}

/// Whether a number may be looked at, and where the floor is then. A refusal says nothing about an earlier
/// delivery of the command, which may have been applied.
fn admit(record: Option<&SessionRecord>, seq: u64, settled_below: u64) -> Result<u64, Refusal> {
    let Some(record) = record else {
        return Err(Refusal::UnknownSession);
    };
    if record.seal.is_some() {
        return Err(Refusal::SessionSealed);
    }
    let floor = record.floor.max(settled_below);
    if seq < floor {
        return Err(Refusal::Settled);
    }
    if seq - floor > limits::SEQ_WINDOW {
        return Err(Refusal::BeyondWindow);
    }
    Ok(floor)
}

/// Hands over the attempts of a command that does not happen.
fn discard_named<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    session: SessionId,
    named: &[raft_types::BlobAttempt],
    cause: DeathCause,
) -> Result<(), Fault> {
    discard_all(context, session, named, cause)?;
    context.settle_counters()
}

/// Moves the floor, and removes some of the outcomes below it. Numbers are dense, so rows are deleted
/// without being looked for.
fn move_floor<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    session: SessionId,
    floor: u64,
) -> Result<(), Fault> {
    let key = SessionKey { session };
    let Some(mut record) = context.get(&key)? else {
        return Ok(());
    };
    let trimmed = floor.min(record.trimmed.saturating_add(limits::OUTCOMES_TRIMMED as u64));
    if record.floor == floor && record.trimmed >= trimmed {
        return Ok(());
    }
    for seq in record.trimmed..trimmed {
        context.delete(&OutcomeKey { session, seq });
    }
    record.floor = floor;
    record.trimmed = record.trimmed.max(trimmed);
    context.put(&key, &record);
    Ok(())
}

/// Returns the outcome of a number, or cancels it.
fn settle<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    own: u64,
    floor: u64,
    settle: &Settle,
) -> Result<Outcome, Stop> {
    let session = context.session;
    let seq = settle.seq;
    if seq == own || seq < floor || seq - floor > limits::SEQ_WINDOW {
        return Err(Stop::malformed(format!(
            "number {seq} cannot be settled by number {own}"
        )));
    }
    if let Some(outcome) = queries::stored_outcome(&*context.tx, session, seq)? {
        return Ok(outcome);
    }
    if settle.attempts.len() > limits::ATTEMPTS {
        return Err(Stop::malformed("too many attempts"));
    }
    discard_all(context, session, &settle.attempts, DeathCause::Cancelled)?;
    context.put(&OutcomeKey { session, seq }, &Outcome::Cancelled);
    Ok(Outcome::Cancelled)
}

fn dispatch<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    seq: u64,
    floor: u64,
    command: Command,
) -> Result<Outcome, Stop> {
    rebuild::check_allowed(context, &command)?;
    if queries::conflicts_with_declaration(&*context.tx, &command)? {
        return Err(Rejection::Changed.into());
    }
    match command {
        Command::RegisterNode(command) => cluster::register_node(context, command),
        Command::RemoveNode(command) => cluster::remove_node(context, &command),
        Command::ProposeSettings(command) => cluster::propose_settings(context, command, Vec::new(), &[]),
        Command::ProposeDeclarations(command) => declaration::propose(context, *command),
        Command::DismissIncident(command) => cluster::dismiss_incident(context, &command),
        Command::SetNodeVote(command) => member::set_vote(context, command),
        Command::RetireNode(command) => member::retire(context, command),
        Command::ReplaceNode(command) => member::replace(context, command),
        Command::IssueToken(command) => member::issue_token(context, command),
        Command::RevokeToken(command) => member::revoke_token(context, command),
        Command::CloseSession(_) => session::close(context),
        Command::SealSession(command) => session::seal_silent(context, &command),
        Command::Settle(command) => settle(context, seq, floor, &command),
        Command::OpenEpoch(_) => session::open_epoch(context),
        Command::CloseEpoch(command) => session::close_epoch(context, command),
        Command::SealEpoch(command) => session::seal_epoch(context, &command),
        Command::RecordSweep(command) => session::record_sweep(context, &command),
        Command::Reserve(command) => reservation::reserve(context, &command),
        Command::TrimReservation(command) => reservation::trim(context, &command),
        Command::ReportUsage(command) => usage::report(context, &command),
        Command::AddUsage(command) => usage::add(context, command),
        Command::CordonBackend(command) => backend::cordon(context, command),
        Command::PutMasterKey(command) => rotation::put_master(context, *command),
        Command::ChangeSecrets(command) => super::secrets::change(context, *command),
        Command::ChangeNamedKey(command) => super::named_key::change(context, *command),
        Command::RewrapBucketKeys(command) => rotation::rewrap_bucket_keys(context, command),
        Command::RewrapDataKeys(command) => rotation::rewrap_data_keys(context, command),
        Command::ReplaceBlobs(command) => convert::replace_blobs(context, *command),
        Command::ClearBucketKey(command) => convert::clear_key(context, &command),
        Command::ChangeTransfer(command) => transfer::change(context, *command),
        Command::PutUser(command) => user::put(context, *command),
        Command::PutEntity(command) => super::entity::put(context, *command),
        Command::RevokeRoleSessions(command) => role::revoke(context, &command),
        Command::PutFormerName(command) => user::put_former_name(context, command),
        Command::SetBucketOwner(command) => bucket::set_owner(context, command),
        Command::PutPerson(command) => user::put_person(context, *command),
        Command::IfUnchanged(command) => {
            context.require(Feature::Safeguards)?;
            if queries::replaced_revision(&*context.tx, &command.edit)? != command.seen {
                return Err(Rejection::Changed.into());
            }
            dispatch(context, seq, floor, command.edit.into())
        }
        Command::ChangePair(command) => super::pair::change(context, *command),
        Command::Mirror(mirror) => {
            super::mirror::record(context, &mirror)?;
            match mirror.command {
                Some(command) => dispatch(context, seq, floor, command),
                None => Ok(Outcome::Done),
            }
        }
        Command::Batch(batch) => {
            context.require(Feature::SitePairs)?;
            let mut outcome = Outcome::Done;
            for command in batch.commands {
                outcome = dispatch(context, seq, floor, command)?;
            }
            Ok(outcome)
        }
        Command::LogOut(command) => user::log_out(context, &command),
        Command::CreateBucket(command) => bucket::create(context, command),
        Command::DeleteBucket(command) => bucket::delete(context, &command),
        Command::SetVersioning(command) => bucket::set_versioning(context, &command),
        Command::CommitObject(command) => commit::commit_object(context, *command),
        Command::CommitCopy(command) => {
            context.require(Feature::EventDelivery)?;
            context.copies_bytes = true;
            commit::commit_object(context, *command)
        }
        Command::DeleteObjects(command) => delete::delete_objects(context, &command, false),
        Command::DeleteBypassingGovernance(command) => delete::delete_objects(context, &command, true),
        Command::ExpireObjects(command) => delete::expire_objects(context, &command),
        Command::SetClass(command) => class::set_class(context, &command),
        Command::RelabelParts(command) => class::relabel_parts(context, &command),
        Command::ConfigureBucket(command) => configuration::configure_bucket(context, *command),
        Command::PutDocument(command) => super::document::put(context, *command),
        Command::AssignHost(command) => super::website::assign_host(context, *command),
        Command::ChangeObject(command) => configuration::change_object(context, *command),
        Command::AdvanceLockClock(command) => lock::advance_clock(context, &command),
        Command::RewindClock(command) => super::clock::rewind(context, command),
        Command::MergeTimeMarks(command) => super::history::marks::merge(context, command.bucket),
        Command::AdvanceEvents(command) => events::advance(context, command),
        Command::ChangeFeed(command) => super::feed::change(context, *command),
        Command::CopyReference(command) => copy::copy_reference(context, *command),
        Command::CreateUpload(command) => upload::create(context, *command),
        Command::CommitPart(command) => upload::commit_part(context, *command),
        Command::CompleteUpload(command) => complete::complete(context, *command, None),
        Command::AbortUpload(command) => upload::abort(context, &command),
        Command::ExpireCompletions(command) => complete::expire(context, &command),
        Command::AddReplica(command) => blob::add_replica(context, command),
        Command::GiveUpAttempts(command) => blob::give_up(context, &command),
        Command::MarkSuspect(command) => blob::mark_suspect(context, &command),
        Command::EndShortage(command) => blob::end_shortage(context, &command),
        Command::ClearSuspect(command) => blob::clear_suspect(context, &command),
        Command::RemoveReplica(command) => blob::remove_replica(context, &command),
        Command::AddShards(command) => shard::add(context, &command),
        Command::RetireReplica(command) => shard::retire(context, &command),
        Command::ConfirmDeleted(command) => blob::confirm_deleted(context, &command),
        Command::Release(command) => release::release(context, &command),
        Command::AttachBackend(command) => backend::attach(context, command),
        Command::ActivateBackend(command) => backend::activate(context, &command),
        Command::SetBackendState(command) => backend::set_state(context, &command),
        Command::DrainBackend(command) => drain::begin(context, command),
        Command::AbandonReplicas(command) => drain::abandon_replicas(context, &command),
        Command::ControlJob(command) => job::control(context, command),
        Command::ChangeHistory(command) => super::history::change(context, *command),
        Command::ChangeReplication(command) => super::replication::change(context, *command),
        Command::PutBucketKey(command) => key::put(context, command),
        Command::ProveKey(command) => key::prove(context, &command),
        Command::ActivateKey(command) => key::activate(context, &command),
        Command::RecordKeyring(command) => key::record_keyring(context, command),
        Command::EndQuarantine(command) => life::end_quarantine(context, command),
        Command::AcceptRebuild(_) => rebuild::accept(context),
        Command::ForgetRebuild(_) => rebuild::forget(context),
        Command::BeginBackup(_) => backup::begin(context),
        Command::CompleteBackup(command) => backup::complete(context, command),
        Command::RaiseFeatureLevel(command) => cluster::raise_feature_level(context, &command),
    }
}

/// The rejection of a command that needs a row which does not stand.
pub(super) fn required<R>(row: Option<R>, rejection: Rejection) -> Result<R, Stop> {
    row.ok_or(Stop::Reject(rejection))
}
