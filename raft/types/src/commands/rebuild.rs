use super::{AddReplica, AttachBackend, CommitObject, CommitPart, CreateUpload, MarkSuspect, PutBucketKey};
use crate::codec::{choice, record};
use crate::feature_level::FeatureLevel;
use crate::ids::{BackendId, BucketId, ClusterId, EncryptionDomain, Incarnation};
use crate::names::{BucketName, PrincipalName};
use crate::records::{FindingKind, FindingRecord, Versioning};

choice! {
    /// One step of a rebuild, which records something found on the backends. Applied offline, never from a log.
    ///
    /// This is the only command that may reference attempts of an earlier incarnation, and it references no others.
    /// A rejected step queues nothing for deletion.
    pub enum Adopt {
        /// Deletes a batch of report entries of an earlier rebuild in the backup. The last batch also deletes that
        /// rebuild's record.
        1 => Forget,
        /// Begins a rebuild. The steps below need one that is not accepted yet.
        2 => Begin(BeginRebuild),
        /// Registers an earlier incarnation, so that its replicas can be addressed.
        3 => Life(Incarnation),
        /// A backend, as its identity describes it.
        4 => Backend(AdoptBackend),
        /// A bucket. Replaces any record with the same id.
        5 => Bucket(AdoptBucket),
        /// A key version. It is active immediately, because blobs already use it.
        6 => Key(PutBucketKey),
        /// An object, timestamped with the start of its request.
        7 => Object(Box<CommitObject>),
        /// An upload of which parts were found.
        8 => Upload(Box<CreateUpload>),
        /// A part.
        9 => Part(Box<CommitPart>),
        /// A replica that was created after the backup, for a blob in the backup.
        10 => Replica(AddReplica),
        /// A replica that is in the backup but missing from its backend's listing.
        11 => Suspect(MarkSuspect),
        /// A report entry for the operator.
        12 => Finding(NewFinding),
    }
}

record! {
    /// Starts a rebuild from a backup or from an empty state.
    pub struct BeginRebuild {
        /// The cluster id found on the backends.
        1 => cluster: ClusterId,
        /// The newest incarnation found on the backends. Used only if there is no state.
        2 => incarnation: Incarnation,
        /// Salt of the key derivation. Used only if there is no state.
        3 => domain: EncryptionDomain,
        /// The cluster's minimum feature level from now on. Must support rebuilds.
        4 => feature_level: FeatureLevel,
        /// The index of the backup's last entry, if there is a backup.
        5 => backup_index: Option<u64>,
    }
}

record! {
    /// Registers a backend as active under its original id. If it is new to the state, the stored settings cannot
    /// include it, so they are dropped and those of the next node to start are adopted.
    pub struct AdoptBackend {
        /// The id in its identity.
        1 => backend: BackendId,
        /// Its other fields.
        2 => attach: AttachBackend,
    }
}

record! {
    /// Registers a bucket under its original id, to which its keys are bound.
    pub struct AdoptBucket {
        /// The id.
        1 => bucket: BucketId,
        /// Its name, which must be unique.
        2 => name: BucketName,
        /// Its owner.
        3 => owner: PrincipalName,
        /// Its versioning state. Versioning is never turned off for a known bucket.
        4 => versioning: Versioning,
    }
}

record! {
    /// A report entry. Entries are numbered per kind.
    pub struct NewFinding {
        /// How the rebuild handled the item.
        1 => kind: FindingKind,
        /// The item.
        2 => record: FindingRecord,
    }
}

record! {
    /// The operator's acceptance of the rebuilt state. Enables writes and deletions.
    pub struct AcceptRebuild {
    }
}

record! {
    /// Deletes at most [`limits::FINDINGS_FORGOTTEN`](crate::limits::FINDINGS_FORGOTTEN) report entries of an
    /// accepted rebuild. The last batch also deletes the rebuild's record.
    pub struct ForgetRebuild {
    }
}
