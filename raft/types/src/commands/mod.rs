//! The commands that change the state.
//!
//! A command is proposed in an [`Envelope`], encoded, and applied by every node in log order. Ids of new rows must
//! not collide across retries, so they are either generated randomly by the proposer (blobs, uploads) or allocated
//! from a counter in apply (everything else).

mod backend;
mod backup;
mod blob;
mod bucket;
mod class;
mod clock;
mod cluster;
mod command;
mod configuration;
mod declaration;
mod edit;
mod envelope;
mod incarnation;
mod job;
mod key;
mod member;
pub mod named_key;
mod object;
mod rebuild;
pub(crate) mod replication;
mod reservation;
mod role;
pub mod secrets;
mod session;
mod shard;
mod transfer;
mod upload;
mod usage;
mod user;

pub use backend::{
    AbandonReplicas, ActivateBackend, AttachBackend, CordonBackend, DrainBackend, SetBackendState,
};
pub use backup::{BeginBackup, CompleteBackup};
pub use blob::{
    AddReplica, ClearSuspect, ConfirmDeleted, EndShortage, GarbageRow, GiveUpAttempts, MarkSuspect, NewBlob,
    NewReplica, Release, RemoveReplica, Written,
};
pub use bucket::{CreateBucket, DeleteBucket, SetBucketOwner, SetVersioning};
pub use class::{RelabelParts, SetClass};
pub use clock::{ClockRewind, MergeTimeMarks, RewindClock};
pub use cluster::{
    BindCluster, BoundNode, DismissIncident, ProposeSettings, RaiseFeatureLevel, RegisterNode, RemoveNode,
    SettingsProposal,
};
pub use command::{Batch, Command, Mirror};
pub use configuration::{
    Acl, AdvanceEvents, AdvanceLockClock, BucketTarget, ChangeObject, ConfigureBucket, ExpireObjects,
    ExpireTarget, ObjectChange, TagSet,
};
pub use declaration::{DeclaredBucket, ProposeDeclarations};
pub use edit::{Edit, IfUnchanged};
pub use envelope::{Envelope, Numbered, Proposal};
pub use incarnation::{BeginLife, EndQuarantine};
pub use job::{ControlJob, JobChange, MoveCursor};
pub use key::{
    ActivateKey, ClearBucketKey, DataKey, ProveKey, PutBucketKey, PutMasterKey, RecordKeyring, ReplaceBlobs,
    RewrapBucketKeys, RewrapDataKeys,
};
pub use member::{IssueToken, JoinCluster, MemberChange, ReplaceNode, RetireNode, RevokeToken, SetNodeVote};
pub use object::{
    CommitObject, Conditions, CopyReference, DeleteObjects, DeleteTarget, ETagCondition, ETags, NewObject,
    OrderStamp,
};
pub use rebuild::{AcceptRebuild, Adopt, AdoptBackend, AdoptBucket, BeginRebuild, ForgetRebuild, NewFinding};
pub use reservation::{Reserve, TrimReservation};
pub use role::RevokeRoleSessions;
pub use session::{
    CloseEpoch, CloseSession, OpenEpoch, OpenSession, RecordSweep, SealEpoch, SealSession, Settle, SweepMark,
};
pub use shard::{AddShards, NewShard, RetireReplica};
pub use transfer::{
    ChangeTransfer, CopiedContent, CopiedOriginal, CopiedParts, FoundOriginal, FoundOriginals, ObjectKeys,
    SaveTransfer, TakeOver, TransferChange,
};
pub use upload::{
    AbortUpload, CommitPart, CompleteUpload, CreateUpload, ExpireCompletions, PartsDigest, UploadTarget,
};
pub use usage::{AddUsage, ReportUsage, UsageEntry};
pub use user::{LogOut, PutFormerName, PutPerson, PutUser};

#[cfg(test)]
mod tests;
