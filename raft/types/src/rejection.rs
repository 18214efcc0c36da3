use crate::codec::choice;
use crate::ids::{BackendId, BlobId, EpochId, NodeId, PartNumber, RowId, SessionId};
use crate::names::{NodeName, PrincipalName};

choice! {
    /// Why a command did not happen. A deterministic answer, never a fault.
    pub enum Rejection {
        /// There is no such bucket, or not any more.
        1 => NoSuchBucket,
        /// The name is taken, by a bucket of this owner.
        2 => BucketExists(PrincipalName),
        /// The bucket holds versions.
        3 => BucketNotEmpty,
        /// The key has no current version.
        4 => NoSuchKey,
        /// The key has no such version.
        5 => NoSuchVersion,
        /// A condition does not hold.
        6 => PreconditionFailed,
        /// There is no such upload, or not any more.
        7 => NoSuchUpload,
        /// An upload of this id exists.
        8 => UploadExists,
        /// The parts are not those that the node has seen.
        9 => PartsChanged,
        /// A part that is not the last is smaller than S3 allows.
        10 => PartTooSmall(PartNumber),
        /// The source version is gone or another.
        11 => SourceChanged,
        /// The record of the object would be longer than 16 KiB.
        12 => RecordTooLarge,

        /// The epoch is unknown, sealed, or of another session.
        20 => EpochNotOpen(EpochId),
        /// The backend takes no replicas.
        21 => BackendClosed(BackendId),
        /// The blob was committed before.
        22 => BlobExists(BlobId),
        /// There is no such live blob.
        23 => NoSuchBlob,
        /// The blob has no such replica in a state that allows this.
        24 => NoSuchReplica,
        /// The blob has a copy on that backend already.
        25 => ReplicaExists,
        /// Too few other copies are present.
        26 => TooFewReplicas,
        /// Clear blobs are not committed to a bucket that has a key.
        27 => Unsealed,
        /// The bucket has no such key version, or not one that may wrap.
        28 => NoSuchKeyVersion,

        /// There is no such token, or its secret is another.
        30 => NoSuchToken,
        /// The token has expired.
        31 => TokenExpired,
        /// As many instances as may have joined with the token.
        32 => TokenUsedUp,
        /// Only the instance of this name may join with the token.
        33 => TokenOfAnother(NodeName),
        /// Too many tokens stand.
        34 => TooManyTokens,
        /// The node leaves, or has left.
        35 => NodeLeaving(NodeId),
        /// No node would be left that may have a vote.
        36 => NobodyToVote,
        /// The node has not said that it knows the feature level.
        37 => LevelUnknownTo(NodeId),

        /// The row is not as the proposer has seen it.
        40 => Changed,
        /// The entry is of another term.
        41 => OtherTerm,
        /// There is no such node.
        42 => NoSuchNode,
        /// The name or the disk is bound to another node.
        43 => NodeBound,
        /// A later boot of the node, or another with this number, is known.
        44 => BootSuperseded,
        /// There is no such session, or it is sealed.
        45 => NoSuchSession,
        /// The cluster is bound.
        46 => AlreadyBound,
        /// The cluster is not bound yet.
        47 => NotBound,
        /// There is no such row.
        49 => NoSuchRow,
        /// The epoch is not sealed, or lies in quarantine.
        50 => EpochNotSweepable,

        /// There is no such backend.
        60 => NoSuchBackend,
        /// The name is taken.
        61 => BackendExists(BackendId),
        /// Something refers to the backend.
        62 => BackendInUse,
        /// Too few other backends are active.
        110 => TooFewBackends,
        /// This session is open and has not done its part.
        63 => SessionMissing(SessionId),
        /// The keyring does not hold the key version yet.
        64 => KeyringBehind,

        /// The command contradicts itself or the rules of its fields; a defect of the proposer.
        80 => Malformed(String),
        /// The command needs more rows than one command may touch.
        81 => TooLarge,
        /// A broken invariant was found; an incident row says which.
        82 => Incident(RowId),

        /// The quota of the backend leaves no room.
        100 => QuotaExceeded(BackendId),

        /// The cluster was rebuilt, and no operator has accepted that yet.
        130 => RebuildPending,

        /// A retention or legal hold protects the version.
        180 => Locked,
        /// The bucket has no Object Lock.
        181 => NoObjectLock,
        /// Object Lock needs versioning to be enabled, and to stay so.
        182 => LockNeedsVersioning,
        /// The version's bytes are still at the store of an import or migration, where no lock protects them.
        183 => ExternalContent,

        /// The bucket is a standby, which accepts only replicated writes.
        200 => Standby,
        /// Only a standby accepts replicated writes.
        201 => NotStandby,
        /// Replication needs versioning to be enabled, and to stay so.
        202 => ReplicationNeedsVersioning,
        /// A replicated write is dated too far after the cluster time.
        203 => AheadOfClock,
        /// The site pair decides the role and the rule of this bucket.
        204 => Covered,
    }
}

impl Rejection {
    /// A command that contradicts itself.
    pub fn malformed(reason: impl Into<String>) -> Self {
        Rejection::Malformed(reason.into())
    }
}
