//! Passes each command to the model of its family.

use raft_types::{Command, Feature, Outcome, Rejection};

use super::{Model, No, malformed};

impl Model {
    pub(super) fn perform(&mut self, seq: u64, floor: u64, command: &Command) -> Result<Outcome, No> {
        if self.waits_for_rebuild(command) {
            return Err(Rejection::RebuildPending.into());
        }
        if self.overrides_declaration(command) {
            return Err(Rejection::Changed.into());
        }
        match command {
            Command::RegisterNode(command) => self.register_node(command),
            Command::RemoveNode(command) => self.remove_node(command),
            Command::ProposeSettings(command) => self.propose_settings(command, &[], &[]),
            Command::ProposeDeclarations(command) => self.propose_declarations(command),
            Command::RevokeRoleSessions(command) => self.revoke_role_sessions(command.role),
            Command::DismissIncident(command) => self.dismiss_incident(command),
            Command::SetNodeVote(command) => self.set_node_vote(command),
            Command::RetireNode(command) => self.retire_node(command),
            Command::ReplaceNode(command) => self.replace_node(command),
            Command::IssueToken(command) => self.issue_token(command),
            Command::RevokeToken(command) => self.revoke_token(command),
            Command::CloseSession(_) => self.close_session(),
            Command::SealSession(command) => self.seal_silent(command),
            Command::Settle(command) => self.settle(seq, floor, command),
            Command::OpenEpoch(_) => self.open_epoch(),
            Command::CloseEpoch(command) => self.close_epoch(command),
            Command::SealEpoch(command) => self.seal_epoch(command),
            Command::RecordSweep(command) => self.record_sweep(command),
            Command::Reserve(command) => self.reserve(command),
            Command::TrimReservation(command) => self.trim_reservation(command),
            Command::CreateBucket(command) => self.create_bucket(command),
            Command::DeleteBucket(command) => self.delete_bucket(command),
            Command::SetVersioning(command) => self.set_versioning(command),
            Command::CommitObject(command) => self.commit_object(command),
            Command::CommitCopy(command) => {
                self.require(Feature::EventDelivery)?;
                self.commit_object(command)
            }
            Command::DeleteObjects(command) => self.delete_objects(command, false),
            Command::CopyReference(command) => self.copy_reference(command),
            Command::CreateUpload(command) => self.create_upload(command),
            Command::CommitPart(command) => self.commit_part(command),
            Command::CompleteUpload(command) => self.complete_upload(command),
            Command::AbortUpload(command) => self.abort_upload(command),
            Command::ExpireCompletions(command) => self.expire_completions(command),
            Command::AddReplica(command) => self.add_replica(command),
            Command::GiveUpAttempts(command) => self.give_up_attempts(command),
            Command::MarkSuspect(command) => self.mark_suspect(command),
            Command::EndShortage(command) => self.end_shortage(command),
            Command::ClearSuspect(command) => self.clear_suspect(command),
            Command::RemoveReplica(command) => self.remove_replica(command),
            Command::AddShards(command) => self.add_shards(command),
            Command::RetireReplica(command) => self.retire_replica(command),
            Command::ConfirmDeleted(command) => self.confirm_deleted(command),
            Command::Release(command) => self.release_step(command),
            Command::AttachBackend(command) => self.attach_backend(command),
            Command::ActivateBackend(command) => self.activate_backend(command),
            Command::SetBackendState(command) => self.set_backend_state(command),
            Command::DrainBackend(command) => self.drain_backend(*command),
            Command::AbandonReplicas(command) => self.abandon_replicas(command),
            Command::ControlJob(command) => self.control_job(command),
            Command::PutBucketKey(command) => self.put_bucket_key(command),
            Command::ProveKey(command) => self.prove_key(command),
            Command::ActivateKey(command) => self.activate_key(command),
            Command::RecordKeyring(command) => self.record_keyring(command),
            Command::EndQuarantine(command) => self.end_quarantine(*command),
            Command::AcceptRebuild(_) => self.accept_rebuild(),
            Command::ForgetRebuild(_) => Ok(self.forget_rebuild()),
            Command::BeginBackup(_) => self.begin_backup(),
            Command::CompleteBackup(command) => self.complete_backup(*command),
            Command::RaiseFeatureLevel(command) => self.raise_feature_level(command),
            Command::ConfigureBucket(command) => self.configure_bucket(command),
            Command::ChangeObject(command) => self.change_object_locally(command),
            Command::DeleteBypassingGovernance(command) => {
                self.require(Feature::BucketConfiguration)?;
                self.delete_objects(command, true)
            }
            Command::ExpireObjects(command) => self.expire_objects(command),
            Command::SetClass(command) => self.set_class(command),
            Command::RelabelParts(command) => self.relabel_parts(command),
            Command::AdvanceLockClock(command) => self.advance_lock_clock(command.to),
            Command::RewindClock(command) => self.rewind_clock(*command),
            Command::MergeTimeMarks(command) => self.merge_time_marks(command.bucket),
            Command::AdvanceEvents(command) => self.advance_events(command),
            Command::ReplaceBlobs(command) => self.replace_blobs(command),
            Command::ChangeTransfer(command) => self.change_transfer(command),
            Command::ChangeNamedKey(command) => self.change_named_key(&command.name, &command.change),
            Command::PutMasterKey(command) => self.put_master_key(command),
            Command::RewrapBucketKeys(command) => self.rewrap_bucket_keys(command),
            Command::RewrapDataKeys(command) => self.rewrap_data_keys(command),
            Command::ClearBucketKey(command) => self.clear_bucket_key(command.bucket),
            Command::SetBucketOwner(command) => self.set_bucket_owner(command),
            Command::PutDocument(command) => self.put_document(command),
            Command::ChangeSecrets(change) => self.change_secrets(change),
            Command::PutPerson(command) => self.put_person(command),
            Command::ChangeHistory(command) => self.change_history(command.bucket, &command.change),
            Command::ChangeReplication(command) => self.change_replication(command.bucket, &command.change),
            Command::ChangePair(change) => self.change_pair(change),
            Command::IfUnchanged(command) => self.if_unchanged(seq, floor, command),
            Command::Mirror(mirror) => self.mirror(seq, floor, mirror),
            Command::Batch(batch) => self.batch(seq, floor, batch),

            Command::AddUsage(_)
            | Command::AssignHost(_)
            | Command::ChangeFeed(_)
            | Command::CordonBackend(_)
            | Command::LogOut(_)
            | Command::PutFormerName(_)
            | Command::PutUser(_)
            | Command::PutEntity(_)
            | Command::ReportUsage(_) => malformed("the command is not modelled"),
        }
    }
}
