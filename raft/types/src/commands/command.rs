//! The commands that a session can send.

use super::named_key::ChangeNamedKey;
use super::replication::{ChangeReplication, ReplicationChange};
use super::secrets::ChangeSecrets;
use super::*;
use super::{IfUnchanged, PutPerson};
use crate::address::BlobAttempt;
use crate::codec::{choice, record};
use crate::document::PutDocument;
use crate::feed::{ChangeFeed, FeedChange};
use crate::history::{ChangeHistory, HistoryChange};
use crate::ids::BucketId;
use crate::pair::PairChange;
use crate::pair::catalog::MirroredRecord;
use crate::teams::PutEntity;
use crate::website::AssignHost;

choice! {
    /// A numbered command of a session.
    pub enum Command {
        /// Registers a node or updates its address.
        1 => RegisterNode(RegisterNode),
        /// Removes a node and fences its session.
        2 => RemoveNode(RemoveNode),
        /// Offers or replaces the cluster-wide settings.
        3 => ProposeSettings(ProposeSettings),
        /// Removes an incident row that an operator has seen.
        4 => DismissIncident(DismissIncident),
        /// Sets whether a node should be a voter.
        5 => SetNodeVote(SetNodeVote),
        /// Marks a node as leaving.
        6 => RetireNode(RetireNode),
        /// Replaces a node with another.
        7 => ReplaceNode(ReplaceNode),
        /// Registers a join token.
        8 => IssueToken(IssueToken),
        /// Revokes a join token.
        9 => RevokeToken(RevokeToken),

        /// Closes the sending session cleanly.
        10 => CloseSession(CloseSession),
        /// Fences another session that has stopped reporting.
        11 => SealSession(SealSession),
        /// Returns the outcome of a sequence number, or cancels the number if it has none.
        12 => Settle(Settle),
        /// Opens a key prefix for attempts.
        13 => OpenEpoch(OpenEpoch),
        /// Stops new attempts in an epoch.
        14 => CloseEpoch(CloseEpoch),
        /// Fences an epoch whose attempts are all settled.
        15 => SealEpoch(SealEpoch),
        /// Records sweeps of a fenced epoch.
        16 => RecordSweep(RecordSweep),

        /// Creates a bucket.
        20 => CreateBucket(CreateBucket),
        /// Deletes an empty bucket.
        21 => DeleteBucket(DeleteBucket),
        /// Enables or suspends versioning.
        22 => SetVersioning(SetVersioning),

        /// Makes written blobs the current version of a key.
        30 => CommitObject(Box<CommitObject>),
        /// Deletes keys or versions.
        31 => DeleteObjects(DeleteObjects),
        /// Makes the content of one version the current version of a key of the same bucket.
        32 => CopyReference(Box<CopyReference>),

        /// Opens a multipart upload.
        40 => CreateUpload(Box<CreateUpload>),
        /// Makes written blobs a part of an upload.
        41 => CommitPart(Box<CommitPart>),
        /// Makes listed parts the current version of the upload's key.
        42 => CompleteUpload(Box<CompleteUpload>),
        /// Aborts a multipart upload.
        43 => AbortUpload(AbortUpload),
        /// Deletes expired results of completed uploads.
        44 => ExpireCompletions(ExpireCompletions),

        /// Adds a verified replica to a live blob.
        50 => AddReplica(AddReplica),
        /// Queues unreferenced attempts for deletion.
        51 => GiveUpAttempts(GiveUpAttempts),
        /// Marks a replica as suspect.
        52 => MarkSuspect(MarkSuspect),
        /// Records that a suspect replica was verified.
        53 => ClearSuspect(ClearSuspect),
        /// Removes a replica if enough healthy ones remain.
        54 => RemoveReplica(RemoveReplica),
        /// Records that attempts were deleted from a backend.
        55 => ConfirmDeleted(ConfirmDeleted),
        /// Reclaims the next batch of rows of unreferenced content.
        56 => Release(Release),
        /// Removes a blob from the repair queue if it needs no more replicas.
        120 => EndShortage(EndShortage),

        /// Registers a backend.
        60 => AttachBackend(AttachBackend),
        /// Allows new replicas on an attached backend.
        61 => ActivateBackend(ActivateBackend),
        /// Drains a backend, cancels its drain, or removes it.
        62 => SetBackendState(SetBackendState),
        /// Starts a drain or raises its goal.
        110 => DrainBackend(DrainBackend),
        /// Removes the records of replicas on an abandoned backend.
        111 => AbandonReplicas(AbandonReplicas),

        /// Pauses, resumes or wakes a job, or moves its cursor.
        112 => ControlJob(ControlJob),

        /// Registers a version of a bucket key.
        70 => PutBucketKey(PutBucketKey),
        /// Proves that the session's node can unwrap a key version.
        71 => ProveKey(ProveKey),
        /// Activates a key version for new blobs.
        72 => ActivateKey(ActivateKey),
        /// Records where the keyring was written.
        73 => RecordKeyring(RecordKeyring),

        /// Lets the epochs of an earlier incarnation be swept.
        80 => EndQuarantine(EndQuarantine),
        /// Announces a backup.
        81 => BeginBackup(BeginBackup),
        /// Records that a backup was made.
        82 => CompleteBackup(CompleteBackup),

        /// Enables a feature level that all nodes support.
        90 => RaiseFeatureLevel(RaiseFeatureLevel),

        /// Reserves capacity within a backend's quota.
        100 => Reserve(Reserve),
        /// Returns the unused part of a reservation.
        101 => TrimReservation(TrimReservation),

        /// Enables writes and deletions in a rebuilt cluster.
        130 => AcceptRebuild(AcceptRebuild),
        /// Deletes report entries of an accepted rebuild.
        131 => ForgetRebuild(ForgetRebuild),

        /// Reports a session's use of a backend and renews its grant.
        140 => ReportUsage(Box<ReportUsage>),
        /// Adds to the usage of buckets and users.
        141 => AddUsage(AddUsage),
        /// Cordons or uncordons a backend.
        142 => CordonBackend(CordonBackend),

        /// Records a master key version.
        150 => PutMasterKey(Box<PutMasterKey>),
        /// Wraps bucket keys under the newest master key.
        151 => RewrapBucketKeys(RewrapBucketKeys),
        /// Wraps data keys under newer bucket keys.
        152 => RewrapDataKeys(RewrapDataKeys),
        /// Replaces the blobs of a version after it was encrypted, decrypted or copied from a store.
        153 => ReplaceBlobs(Box<ReplaceBlobs>),
        /// Lets a bucket store unencrypted blobs again.
        154 => ClearBucketKey(ClearBucketKey),

        /// Starts, controls or advances an import, migration or export.
        160 => ChangeTransfer(Box<ChangeTransfer>),

        /// Creates, changes or deletes a user.
        170 => PutUser(Box<PutUser>),
        /// Ends a console session.
        171 => LogOut(LogOut),

        /// Sets documents or Object Lock of a bucket.
        180 => ConfigureBucket(Box<ConfigureBucket>),
        /// Changes the tags, ACL, retention or legal hold of a version.
        181 => ChangeObject(Box<ChangeObject>),
        /// Like `DeleteObjects`, but governance retention does not protect a version.
        182 => DeleteBypassingGovernance(DeleteObjects),
        /// Deletes what lifecycle rules have found expired.
        183 => ExpireObjects(ExpireObjects),
        /// Advances the clock by which retentions end.
        184 => AdvanceLockClock(AdvanceLockClock),
        /// Changes the cursors of the event queue.
        185 => AdvanceEvents(AdvanceEvents),

        /// Records or releases the name of a deleted user or bucket.
        172 => PutFormerName(PutFormerName),
        /// Gives a bucket another owner.
        173 => SetBucketOwner(SetBucketOwner),
        /// Proposes settings that declare the configuration of buckets.
        189 => ProposeDeclarations(Box<ProposeDeclarations>),
        /// Ends the sessions of a single sign-on role.
        174 => RevokeRoleSessions(RevokeRoleSessions),

        /// Moves versions to another storage class.
        210 => SetClass(SetClass),
        /// Passes the changed classes of a manifest on to a batch of its parts.
        211 => RelabelParts(RelabelParts),

        /// Adds verified shards to a live blob.
        220 => AddShards(AddShards),
        /// Removes a whole replica or a shard if the blob stays recoverable.
        221 => RetireReplica(RetireReplica),

        /// See [`PutPerson`].
        175 => PutPerson(Box<PutPerson>),
        /// See [`IfUnchanged`].
        230 => IfUnchanged(Box<IfUnchanged>),
        /// Changes or uses the history of a bucket.
        240 => ChangeHistory(Box<ChangeHistory>),
        /// Stores or deletes a notification, replication or website document.
        241 => PutDocument(Box<PutDocument>),
        /// Leases or trims a change feed, or moves the cursor of one of its targets.
        242 => ChangeFeed(Box<ChangeFeed>),
        /// Like `CommitObject`, but the change feed reports a copy.
        296 => CommitCopy(Box<CommitObject>),
        /// Changes the replication state of a bucket, or applies a replicated write.
        244 => ChangeReplication(Box<ChangeReplication>),
        /// Assigns or frees the host name of a website.
        250 => AssignHost(Box<AssignHost>),
        /// Creates, changes or destroys a named key.
        247 => ChangeNamedKey(Box<ChangeNamedKey>),
        /// Brings cluster time back from the future.
        260 => RewindClock(RewindClock),
        /// Orders a bucket's history again after a rewind.
        261 => MergeTimeMarks(MergeTimeMarks),
        /// Advances a key replacement, revokes credentials or accepts a settings file.
        262 => ChangeSecrets(Box<ChangeSecrets>),
        /// Stores or deletes a group, a named policy, or what a user has of them.
        272 => PutEntity(Box<PutEntity>),
        /// Changes this cluster's side of a site pair.
        290 => ChangePair(Box<PairChange>),
        /// Records or applies a catalog entry of a site pair.
        291 => Mirror(Box<Mirror>),
        /// Runs several commands, or none.
        292 => Batch(Batch),
    }
}

record! {
    /// Has the outcome of its last command. A standby site accepts its changes of buckets.
    pub struct Batch {
        /// They must own no attempts.
        1 => commands: Vec<Command>,
    }
}

record! {
    /// Changes the row of a catalog entry and runs a command, or does neither.
    pub struct Mirror {
        /// Rejected if the pair has another revision, as after a promotion; a missing row has 0.
        1 => pair_revision: u64,
        /// The entry.
        2 => name: String,
        /// `None` deletes the row.
        3 => record: Option<MirroredRecord>,
        /// Built by this cluster, never taken from the other one. It must own no attempts.
        4 => command: Option<Command>,
    }
}

impl Command {
    /// The command for a change of a bucket's history.
    #[must_use]
    pub fn history(bucket: BucketId, change: HistoryChange) -> Self {
        Self::ChangeHistory(Box::new(ChangeHistory { bucket, change }))
    }

    /// The command for a change of a bucket's replication.
    #[must_use]
    pub fn replication(bucket: BucketId, change: ReplicationChange) -> Self {
        Self::ChangeReplication(Box::new(ChangeReplication { bucket, change }))
    }

    /// The name in metrics, logs and rejections.
    pub const fn name(&self) -> &'static str {
        self.variant_name()
    }

    /// The attempts that the command owns. If it is rejected, they go into `garbage` in the same apply. Excludes
    /// those of a `Settle`, which belong to another sequence number.
    pub fn attempts(&self) -> Vec<BlobAttempt> {
        match self {
            Command::CommitObject(commit) | Command::CommitCopy(commit) => commit.written.attempts(),
            Command::CommitPart(commit) => commit.written.attempts(),
            Command::ReplaceBlobs(replace) => replace.written.attempts(),
            Command::ChangeTransfer(change) => change.written().map(Written::attempts).unwrap_or_default(),
            Command::ChangeReplication(change) => change.written().map(Written::attempts).unwrap_or_default(),
            Command::AddReplica(add) => vec![add.replica.attempt(add.blob, add.stored)],
            Command::AddShards(add) => add.attempts(),
            Command::GiveUpAttempts(give_up) => give_up.attempts.clone(),
            Command::RegisterNode(_)
            | Command::RemoveNode(_)
            | Command::ProposeSettings(_)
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
            | Command::CreateBucket(_)
            | Command::DeleteBucket(_)
            | Command::SetVersioning(_)
            | Command::DeleteObjects(_)
            | Command::CopyReference(_)
            | Command::CreateUpload(_)
            | Command::CompleteUpload(_)
            | Command::AbortUpload(_)
            | Command::ExpireCompletions(_)
            | Command::MarkSuspect(_)
            | Command::ClearSuspect(_)
            | Command::RemoveReplica(_)
            | Command::ConfirmDeleted(_)
            | Command::Release(_)
            | Command::EndShortage(_)
            | Command::AttachBackend(_)
            | Command::ActivateBackend(_)
            | Command::SetBackendState(_)
            | Command::DrainBackend(_)
            | Command::AbandonReplicas(_)
            | Command::ControlJob(_)
            | Command::PutBucketKey(_)
            | Command::ProveKey(_)
            | Command::ActivateKey(_)
            | Command::RecordKeyring(_)
            | Command::EndQuarantine(_)
            | Command::BeginBackup(_)
            | Command::CompleteBackup(_)
            | Command::RaiseFeatureLevel(_)
            | Command::Reserve(_)
            | Command::TrimReservation(_)
            | Command::AcceptRebuild(_)
            | Command::ForgetRebuild(_)
            | Command::ReportUsage(_)
            | Command::AddUsage(_)
            | Command::CordonBackend(_)
            | Command::PutMasterKey(_)
            | Command::RewrapBucketKeys(_)
            | Command::RewrapDataKeys(_)
            | Command::ClearBucketKey(_)
            | Command::PutUser(_)
            | Command::PutEntity(_)
            | Command::ChangePair(_)
            | Command::Mirror(_)
            | Command::Batch(_)
            | Command::LogOut(_)
            | Command::ConfigureBucket(_)
            | Command::ChangeObject(_)
            | Command::DeleteBypassingGovernance(_)
            | Command::ExpireObjects(_)
            | Command::AdvanceLockClock(_)
            | Command::RewindClock(_)
            | Command::MergeTimeMarks(_)
            | Command::AdvanceEvents(_)
            | Command::PutFormerName(_)
            | Command::SetBucketOwner(_)
            | Command::ProposeDeclarations(_)
            | Command::RevokeRoleSessions(_)
            | Command::SetClass(_)
            | Command::RelabelParts(_)
            | Command::RetireReplica(_)
            | Command::PutPerson(_)
            | Command::IfUnchanged(_)
            | Command::ChangeHistory(_)
            | Command::PutDocument(_)
            | Command::ChangeFeed(_)
            | Command::ChangeSecrets(_)
            | Command::AssignHost(_)
            | Command::ChangeNamedKey(_) => Vec::new(),
        }
    }
}

impl PairChange {
    /// The command that makes this change.
    pub fn command(self) -> Command {
        Command::ChangePair(Box::new(self))
    }
}

impl FeedChange {
    /// The command that makes this change.
    pub fn command(self, bucket: BucketId) -> Command {
        Command::ChangeFeed(Box::new(ChangeFeed { bucket, change: self }))
    }
}
