//! The command of replication.

use crate::codec::{choice, record};
use crate::commands::{CommitObject, CompleteUpload, Written};
use crate::etag::ETag;
use crate::ids::{BucketId, VersionId};
use crate::keys::replication::{Compared, Origin, Report, Revisions};
use crate::names::{ObjectKey, PrincipalName};
use crate::records::{AclGrant, MetadataPair, Retention, VersionName};
use crate::time::MillisUtc;

record! {
    /// Changes the replication state of a bucket.
    pub struct ChangeReplication {
        /// The bucket.
        1 => bucket: BucketId,
        /// The change.
        2 => change: ReplicationChange,
    }
}

impl ChangeReplication {
    /// The blobs that the command commits.
    #[must_use]
    pub fn written(&self) -> Option<&Written> {
        match &self.change {
            ReplicationChange::Write(ReplicaWrite {
                content: ReplicatedContent::Object(commit),
                ..
            }) => Some(&commit.written),
            _ => None,
        }
    }
}

choice! {
    /// A step of an operator, of the sender, or of the other cluster.
    pub enum ReplicationChange {
        /// Makes the bucket a primary.
        1 => Promote,
        /// Makes the bucket a standby, to which this user replicates.
        2 => Demote(PrincipalName),
        /// Takes the bucket out of its pair. Its rule stays.
        3 => Unpair,
        /// Calls for a new comparison. Except at a standby, it also queues what the other cluster has permanently deleted.
        4 => Recompare,
        /// Records the sender's progress.
        5 => Mark(Marks),
        /// Ends a comparison.
        6 => Compared(Compared),
        /// Stores a version in a standby, unless it is there.
        7 => Write(ReplicaWrite),
        /// Updates a version in a standby.
        8 => Attributes(ReplicaAttributes),
        /// Stores a report in a standby.
        9 => Report(Report),
        /// Names the replication user without changing the role.
        10 => SetUser(PrincipalName),
        /// Repeats a removal in a standby, if that is safe. Needs feature level 8.
        30 => Remove(Removal),
    }
}

record! {
    /// Progress on at most `MAX_MARKS` versions. Those that are gone are ignored.
    pub struct Marks {
        /// The round that the sender read. The command is rejected if it has changed.
        1 => round: u64,
        /// Each key's versions, oldest first.
        2 => marks: Vec<Mark>,
    }
}

record! {
    /// Progress on one version.
    pub struct Mark {
        /// The key.
        1 => key: ObjectKey,
        /// The version or delete marker.
        2 => version: VersionId,
        /// The revisions that the sender read. If they have changed, the version stays pending.
        3 => seen: Revisions,
        /// What the sender found or did.
        4 => progress: Progress,
    }
}

choice! {
    /// The state of a version at the destination.
    pub enum Progress {
        /// It is not there, and must be sent.
        1 => Missing,
        /// It has this id there, and its attributes must be sent.
        2 => Outdated(String),
        /// It has this id there, and is up to date.
        3 => Sent(String),
        /// No rule selects it.
        4 => Skipped,
        /// It cannot be sent for this reason, and stays pending.
        5 => Failed(String),
    }
}

record! {
    /// What a replicated version keeps of its original, beyond what an S3 write can state.
    #[derive(Copy)]
    pub struct Replica {
        /// Its origin.
        1 => origin: Origin,
        /// Its date.
        2 => modified: MillisUtc,
        /// The revisions of the attributes that are sent with it.
        3 => revisions: Revisions,
        /// Its ETag; `None` for a delete marker.
        4 => etag: Option<ETag>,
        /// Whether it is the null version. Only a site pair states that.
        5 => is_null: bool,
        /// Set by the receiving gateway of a site pair, if it has this version but has lost its content.
        6 => replaces_lost: bool,
        /// For a lifecycle marker, the origin of the version that it expired. It is stored from level 8.
        7 => expired: Option<Origin>,
    }
}

record! {
    /// A version from the other cluster.
    pub struct ReplicaWrite {
        /// Its identity.
        1 => replica: Replica,
        /// Its content.
        2 => content: ReplicatedContent,
    }
}

choice! {
    /// The write that creates a replicated version.
    pub enum ReplicatedContent {
        /// A PUT.
        1 => Object(Box<CommitObject>),
        /// A multipart upload.
        2 => Upload(Box<CompleteUpload>),
        /// A delete marker for this key.
        3 => Marker(ObjectKey),
    }
}

record! {
    /// The attributes of a version in the other cluster. Each replaces one of a lower revision.
    pub struct ReplicaAttributes {
        /// The key.
        1 => key: ObjectKey,
        /// The version's origin.
        2 => origin: Origin,
        /// Its id at the receiver, for a version that a comparison has matched by content. The version then takes
        /// this origin if that is earlier, so that it does not outrank its successors.
        3 => version: Option<VersionName>,
        /// The revisions of the following fields.
        4 => revisions: Revisions,
        /// The tags.
        5 => tags: Vec<MetadataPair>,
        /// The retention. Of two, a compliance retention that is in force wins whatever their revisions.
        6 => retention: Option<Retention>,
        /// The legal hold.
        7 => legal_hold: bool,
        /// Only in a site pair.
        8 => site: Option<SiteAttributes>,
    }
}

record! {
    /// What a site pair adds to [`ReplicaAttributes`].
    pub struct SiteAttributes {
        /// The ACL. Uploads lack it, so it also replaces one of the same revision.
        1 => grants: Vec<AclGrant>,
        /// The version's ETag, because the id `null` may name another version at the receiver.
        2 => etag: Option<ETag>,
    }
}

record! {
    /// An entry that the other cluster has removed.
    pub struct Removal {
        /// The key.
        1 => key: ObjectKey,
        /// The entry's origin.
        2 => origin: Origin,
        /// The newest of the key's entries there that predate the removal.
        3 => newest: Option<Origin>,
    }
}
