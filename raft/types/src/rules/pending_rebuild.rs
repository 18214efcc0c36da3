//! Which commands a rebuilt cluster applies before its operator has accepted the rebuild.

use crate::{Command, Feature};

/// What happens to a command while a rebuild is pending.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PendingRebuild {
    /// Nodes need it to run, or operators to manage nodes and access.
    Allowed,
    /// It changes objects or the configuration of a bucket, or leads to the deletion of bytes.
    Refused,
    /// Refused with this feature. Logs of earlier levels have applied it.
    RefusedSince(Feature),
}

impl PendingRebuild {
    /// The rule of a command.
    #[must_use]
    pub const fn of(command: &Command) -> Self {
        match command {
            Command::DeleteBucket(_)
            | Command::SetVersioning(_)
            | Command::CommitObject(_)
            | Command::CommitCopy(_)
            | Command::DeleteObjects(_)
            | Command::CopyReference(_)
            | Command::CreateUpload(_)
            | Command::CommitPart(_)
            | Command::CompleteUpload(_)
            | Command::AbortUpload(_)
            | Command::RemoveReplica(_)
            | Command::SetBackendState(_)
            | Command::DrainBackend(_)
            | Command::AbandonReplicas(_)
            | Command::EndQuarantine(_)
            | Command::ForgetRebuild(_)
            | Command::ReplaceBlobs(_)
            | Command::ClearBucketKey(_)
            | Command::ChangeTransfer(_)
            | Command::ConfigureBucket(_)
            | Command::ChangeObject(_)
            | Command::DeleteBypassingGovernance(_)
            | Command::ExpireObjects(_)
            | Command::SetClass(_)
            | Command::RetireReplica(_)
            | Command::ChangeHistory(_)
            | Command::ChangePair(_)
            | Command::ChangeReplication(_)
            | Command::ChangeNamedKey(_) => Self::Refused,
            Command::PutDocument(_) => Self::RefusedSince(Feature::RulesAwaitRebuild),
            // The edit inside is checked as a command of its own.
            Command::IfUnchanged(_) | Command::Mirror(_) | Command::Batch(_) => Self::Allowed,
            // A node creates and configures the buckets of its settings before it serves.
            Command::CreateBucket(_) | Command::ProposeSettings(_) | Command::ProposeDeclarations(_) => {
                Self::Allowed
            }
            Command::RegisterNode(_)
            | Command::RemoveNode(_)
            | Command::DismissIncident(_)
            | Command::SetNodeVote(_)
            | Command::RetireNode(_)
            | Command::ReplaceNode(_)
            | Command::IssueToken(_)
            | Command::RevokeToken(_)
            | Command::CloseSession(_)
            | Command::SealSession(_)
            | Command::Settle(_)
            | Command::OpenEpoch(_)
            | Command::CloseEpoch(_)
            | Command::SealEpoch(_)
            | Command::RecordSweep(_)
            | Command::ExpireCompletions(_)
            | Command::AddReplica(_)
            | Command::GiveUpAttempts(_)
            | Command::MarkSuspect(_)
            | Command::ClearSuspect(_)
            | Command::ConfirmDeleted(_)
            | Command::Release(_)
            | Command::EndShortage(_)
            | Command::AttachBackend(_)
            | Command::ActivateBackend(_)
            | Command::ControlJob(_)
            | Command::PutBucketKey(_)
            | Command::ProveKey(_)
            | Command::ActivateKey(_)
            | Command::RecordKeyring(_)
            | Command::BeginBackup(_)
            | Command::CompleteBackup(_)
            | Command::RaiseFeatureLevel(_)
            | Command::Reserve(_)
            | Command::TrimReservation(_)
            | Command::AcceptRebuild(_)
            | Command::ReportUsage(_)
            | Command::AddUsage(_)
            | Command::CordonBackend(_)
            | Command::PutMasterKey(_)
            | Command::RewrapBucketKeys(_)
            | Command::RewrapDataKeys(_)
            | Command::PutUser(_)
            | Command::PutEntity(_)
            | Command::LogOut(_)
            | Command::AdvanceLockClock(_)
            | Command::RewindClock(_)
            | Command::MergeTimeMarks(_)
            | Command::AdvanceEvents(_)
            | Command::PutFormerName(_)
            | Command::SetBucketOwner(_)
            | Command::RevokeRoleSessions(_)
            | Command::RelabelParts(_)
            | Command::AddShards(_)
            | Command::PutPerson(_)
            | Command::ChangeFeed(_)
            | Command::ChangeSecrets(_)
            | Command::AssignHost(_) => Self::Allowed,
        }
    }
}
