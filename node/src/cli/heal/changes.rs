//! Describes the log entries that a client or an operator has caused.

use raft::View;
use raft_machine::queries;
use raft_types::commands::{BucketTarget, ConfigureBucket, PutUser};
use raft_types::history::{HistoryChange, HistoryKey};
use raft_types::pair::PairChange;
use raft_types::replication::ReplicationChange;
use raft_types::{BucketId, Command, ObjectKey, Proposal};

/// One line per change. Housekeeping has none.
pub(super) fn describe(view: &View, proposal: Proposal) -> Vec<String> {
    let Proposal::Numbered(numbered) = proposal else {
        return Vec::new();
    };
    let bucket = |id: BucketId| match queries::bucket(view, id) {
        Ok(Some(row)) => row.name.to_string(),
        _ => format!("(deleted bucket {id})"),
    };
    let object = |id: BucketId, key: &ObjectKey| format!("{} {:?}", bucket(id), key.as_str());
    let command = match numbered.command {
        Command::IfUnchanged(guarded) => guarded.edit.into(),
        command => command,
    };
    let name = command.name();
    let (kind, subject) = match command {
        Command::CommitObject(put) | Command::CommitCopy(put) => ("write", object(put.bucket, &put.key)),
        Command::CopyReference(copy) => ("write", object(copy.bucket, &copy.key)),
        Command::CompleteUpload(complete) => ("write", object(complete.target.bucket, &complete.target.key)),
        Command::DeleteObjects(delete) | Command::DeleteBypassingGovernance(delete) => {
            let lines = delete.targets.iter().map(|target| {
                let version = target
                    .version
                    .map(|version| format!(" version {version}"))
                    .unwrap_or_default();
                format!("delete  {}{version}", object(delete.bucket, &target.key))
            });
            return lines.collect();
        }
        // The default window follows the settings, whose changes are listed.
        Command::ChangeHistory(history) if history.bucket != HistoryKey::DEFAULT.bucket => {
            return history_change(&bucket(history.bucket), history.change);
        }
        Command::ChangeObject(change) => (
            "change",
            format!("{}: {:?}", object(change.bucket, &change.key), change.change),
        ),
        // Replicated versions are left out, because the other cluster has them.
        Command::ChangeReplication(command) => match &command.change {
            ReplicationChange::Promote
            | ReplicationChange::Demote(_)
            | ReplicationChange::SetUser(_)
            | ReplicationChange::Unpair => (
                "access",
                format!(
                    "bucket {}: {}",
                    bucket(command.bucket),
                    command.change.variant_name()
                ),
            ),
            _ => return Vec::new(),
        },
        Command::CreateBucket(create) => ("create", format!("bucket {}", create.name)),
        Command::DeleteBucket(delete) => ("delete", bucket(delete.bucket)),
        Command::SetVersioning(set) => (
            "change",
            format!("bucket {}: versioning {:?}", bucket(set.bucket), set.versioning),
        ),
        Command::ConfigureBucket(configure) => match &configure.bucket {
            BucketTarget::Existing(id) => (
                "access",
                format!("bucket {}: {}", bucket(*id), documents(&configure)),
            ),
            BucketTarget::New(create) => (
                "create",
                format!("bucket {}: {}", create.name, documents(&configure)),
            ),
        },
        Command::PutDocument(put) => ("access", format!("bucket {}: {:?}", bucket(put.bucket), put.kind)),
        Command::SetBucketOwner(set) => (
            "access",
            format!("bucket {}: owner {}", bucket(set.bucket), set.owner),
        ),
        Command::PutUser(put) => ("access", user(&put)),
        Command::PutEntity(put) => ("access", format!("rights of {} {}", put.kind.name(), put.name)),
        Command::RevokeRoleSessions(revoke) => {
            ("access", format!("revoked the sessions of role {}", revoke.role))
        }
        Command::RevokeToken(revoke) => ("access", format!("revoked or used join token {}", revoke.id)),
        Command::ChangeSecrets(_) => ("access", "replaced, revoked or reloaded secrets".to_owned()),
        // The sites repeat the other changes by themselves, or a comparison reports their loss.
        Command::ChangePair(change) if matches!(*change, PairChange::Set(_)) => (
            "access",
            "the site pair; check `admin cluster site status`".to_owned(),
        ),
        Command::Mirror(mirror) => ("access", format!("site pair entry {:?}", mirror.name)),
        Command::LogOut(_) => ("access", "ended a console session".to_owned()),
        Command::ProposeSettings(_) | Command::ProposeDeclarations(_) => (
            "access",
            "settings were proposed, by an admin or a starting node; check `admin cluster settings show`"
                .to_owned(),
        ),
        Command::RegisterNode(_)
        | Command::RemoveNode(_)
        | Command::DismissIncident(_)
        | Command::IssueToken(_)
        | Command::CloseSession(_)
        | Command::SealSession(_)
        | Command::Settle(_)
        | Command::OpenEpoch(_)
        | Command::CloseEpoch(_)
        | Command::SealEpoch(_)
        | Command::RecordSweep(_)
        | Command::CreateUpload(_)
        | Command::CommitPart(_)
        | Command::AbortUpload(_)
        | Command::ExpireCompletions(_)
        | Command::AddReplica(_)
        | Command::GiveUpAttempts(_)
        | Command::MarkSuspect(_)
        | Command::ClearSuspect(_)
        | Command::RemoveReplica(_)
        | Command::ConfirmDeleted(_)
        | Command::Release(_)
        | Command::EndShortage(_)
        | Command::AttachBackend(_)
        | Command::ActivateBackend(_)
        | Command::SetBackendState(_)
        | Command::AbandonReplicas(_)
        | Command::ControlJob(_)
        | Command::PutBucketKey(_)
        | Command::ProveKey(_)
        | Command::ActivateKey(_)
        | Command::RecordKeyring(_)
        | Command::BeginBackup(_)
        | Command::CompleteBackup(_)
        | Command::Reserve(_)
        | Command::TrimReservation(_)
        | Command::AcceptRebuild(_)
        | Command::ForgetRebuild(_)
        | Command::ReportUsage(_)
        | Command::AddUsage(_)
        | Command::RewrapBucketKeys(_)
        | Command::RewrapDataKeys(_)
        | Command::ReplaceBlobs(_)
        | Command::ClearBucketKey(_)
        | Command::ExpireObjects(_)
        | Command::AdvanceLockClock(_)
        | Command::RewindClock(_)
        | Command::MergeTimeMarks(_)
        | Command::AdvanceEvents(_)
        | Command::PutFormerName(_)
        | Command::SetClass(_)
        | Command::RelabelParts(_)
        | Command::AddShards(_)
        | Command::RetireReplica(_)
        | Command::PutPerson(_)
        | Command::ChangeHistory(_)
        | Command::ChangePair(_)
        | Command::ChangeFeed(_) => return Vec::new(),
        // Listed by default, so that the loss of a new command is not hidden.
        _ => ("admin", name.to_owned()),
    };
    vec![format!("{kind:<6}  {subject}")]
}

fn history_change(bucket: &str, change: HistoryChange) -> Vec<String> {
    let object = |kind: &str, key: &ObjectKey| format!("{kind:<6}  {bucket} {:?}", key.as_str());
    let line = match change {
        HistoryChange::Restore(list) => {
            return list
                .targets
                .iter()
                .map(|target| object("write", &target.key))
                .collect();
        }
        HistoryChange::DeleteCurrent(list) => {
            return list
                .targets
                .iter()
                .map(|target| object("delete", &target.key))
                .collect();
        }
        HistoryChange::Purge(list) => {
            return list
                .targets
                .iter()
                .map(|target| object("purge", &target.key))
                .collect();
        }
        HistoryChange::CreateSnapshot(create) => format!("create  snapshot {} of {bucket}", create.name),
        HistoryChange::DeleteSnapshot(delete) => format!("delete  snapshot {} of {bucket}", delete.name),
        HistoryChange::RestoreBucket(name) => format!("create  bucket {name}: undeleted"),
        HistoryChange::SetWindow(window) => format!("change  bucket {bucket}: history {window:?}"),
        HistoryChange::ResetWindow => format!("change  bucket {bucket}: default history window"),
        HistoryChange::SetSchedule(schedule) => format!("change  bucket {bucket}: snapshot {schedule:?}"),
        HistoryChange::FollowDefault
        | HistoryChange::EndSiteWindow
        | HistoryChange::Expire(_)
        | HistoryChange::Evict(_) => {
            return Vec::new();
        }
    };
    vec![line]
}

fn documents(configure: &ConfigureBucket) -> String {
    let mut parts: Vec<_> = configure
        .documents
        .iter()
        .map(|document| format!("{document:?}"))
        .collect();
    parts.extend(configure.lock.iter().map(|lock| format!("{lock:?}")));
    parts.join("; ")
}

fn user(put: &PutUser) -> String {
    let name = &put.name;
    match &put.user {
        None => format!("user {name}: deleted"),
        Some(user) if user.disabled => format!("user {name}: disabled"),
        Some(user) => {
            let keys: Vec<_> = user
                .keys
                .iter()
                .filter(|key| !key.disabled)
                .map(|key| key.id.to_string())
                .collect();
            let role = user.role.map_or("none", |role| role.name());
            format!(
                "user {name}: role {role}, buckets {:?}, enabled keys {keys:?}",
                user.buckets
            )
        }
    }
}
