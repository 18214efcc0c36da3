use super::{AddReplica, AttachBackend, CommitObject, CommitPart, CreateUpload, MarkSuspect, PutBucketKey};
use crate::codec::{choice, record};
use crate::feature_level::FeatureLevel;
use crate::ids::{BackendId, BucketId, ClusterId, EncryptionDomain, Incarnation};
use crate::names::{BucketName, PrincipalName};
use crate::records::{FindingKind, FindingRecord, Versioning};

choice! {
    /// One step by which a rebuild enters what it has found on the backends. Applied offline, never from a log.
    ///
    /// The only command that may name attempts of an earlier incarnation, and it names no others. A step that is
    /// rejected hands nothing over for deletion.
    pub enum Adopt {
        /// Forgets some findings of an earlier rebuild that the backup holds, and that rebuild with the last.
        1 => Forget,
        /// Begins a rebuild. The steps below need one that is not accepted yet.
        2 => Begin(BeginRebuild),
        /// An earlier incarnation, by which replicas can be addressed from now on.
        3 => Life(Incarnation),
        /// A backend, as its identity describes it.
        4 => Backend(AdoptBackend),
        /// A bucket, in the place of what is known under its id.
        5 => Bucket(AdoptBucket),
        /// A key version. It is active at once: it wraps blobs already.
        6 => Key(PutBucketKey),
        /// An object. It bears the time at which its request began.
        7 => Object(Box<CommitObject>),
        /// An upload of which parts were found.
        8 => Upload(Box<CreateUpload>),
        /// A part.
        9 => Part(Box<CommitPart>),
        /// A copy of a blob of the backup that was made after it.
        10 => Replica(AddReplica),
        /// A copy that the backup knows and its backend does not list.
        11 => Suspect(MarkSuspect),
        /// Something for the operator to look at.
        12 => Finding(NewFinding),
    }
}

record! {
    /// Begins a rebuild, on the state of a backup or on none at all.
    pub struct BeginRebuild {
        /// The cluster, as its backends name it.
        1 => cluster: ClusterId,
        /// The newest incarnation that they mention. Used only if there is no state.
        2 => incarnation: Incarnation,
        /// Salt of the key derivation. Likewise.
        3 => domain: EncryptionDomain,
        /// The level that the cluster has at least from now on; one that knows rebuilds.
        4 => feature_level: FeatureLevel,
        /// The last entry of the backup, where there is one.
        5 => backup_index: Option<u64>,
    }
}

record! {
    /// Enters a backend under the id that it had, as active. Where the state has never heard of it, the settings,
    /// which cannot name it, are dropped: those of the next node that starts are taken.
    pub struct AdoptBackend {
        /// The id in its identity.
        1 => backend: BackendId,
        /// Everything else.
        2 => attach: AttachBackend,
    }
}

record! {
    /// Enters a bucket under the id that it had: its keys are bound to that.
    pub struct AdoptBucket {
        /// The id.
        1 => bucket: BucketId,
        /// Its name, which no other bucket bears.
        2 => name: BucketName,
        /// Its owner.
        3 => owner: PrincipalName,
        /// Whether it keeps versions. A known bucket is not switched off.
        4 => versioning: Versioning,
    }
}

record! {
    /// A finding, which gets the next number of its kind.
    pub struct NewFinding {
        /// What was made of it.
        1 => kind: FindingKind,
        /// What it is.
        2 => record: FindingRecord,
    }
}

record! {
    /// An operator's word that the rebuilt state is to be gone on with: writes and deletions begin.
    pub struct AcceptRebuild {
    }
}

record! {
    /// Forgets at most [`limits::FINDINGS_FORGOTTEN`](crate::limits::FINDINGS_FORGOTTEN) findings of an accepted
    /// rebuild, and the rebuild with the last of them.
    pub struct ForgetRebuild {
    }
}
