//! Keys whose components all have their natural encoding.

use super::{KeyError, KeyPart, KeyReader, RowKey, Table, row_key};
use crate::Outcome;
use crate::ids::{
    Attempt, BackendId, BlobId, BucketId, EpochId, IncarnationCounter, KeyVersion, NodeId, PartNumber, RowId,
    SessionId, TokenId, TransferId, UploadId,
};
use crate::names::{BackendName, BucketName, NodeName, PrincipalName};
use crate::records::{
    BackendCounters, BackendNameRecord, BackendRecord, BackupsRecord, BlobRecord, BucketCounters,
    BucketDocumentsRecord, BucketNameRecord, BucketRecord, ClockRecord, CompletionDueRecord,
    CompletionRecord, CountersRecord, EpochRecord, EventQueueRecord, EventsRecord, FindingRecord,
    FormerNameRecord, GarbageRecord, GrantRecord, Identity, IncarnationRecord, IncidentRecord, JobRecord,
    KeyRecord, KeyringRecord, LockClockRecord, LogoutRecord, ManifestRecord, MasterKeysRecord, NameKind,
    NativeRecord, NodeNameRecord, NodeRecord, OriginRecord, PartRecord, PersonRecord, RebuildRecord,
    RelabelRecord, ReleaseRecord, ReservationRecord, RevisionRecord, SessionRecord, SettingsRecord,
    SkippedRecord, TokenRecord, TransferRecord, UsageRecord, UserRecord, WorkKind, WorkRecord, WrapRecord,
};
use crate::time::MillisUtc;

/// Declares the key of a singleton.
macro_rules! singleton_key {
    ($(#[$meta:meta])* $name:ident in $table:ident $(at $field:literal)? holds $record:ty) => {
        $(#[$meta])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name;

        impl RowKey for $name {
            const TABLE: Table = Table::$table;

            type Record = $record;

            #[allow(unused_variables, reason = "a table of one row has no components")]
            fn write_components(&self, out: &mut Vec<u8>) {
                $( out.push($field); )?
            }

            #[allow(unused_variables, reason = "a table of one row has no components")]
            fn read_components(reader: &mut KeyReader<'_>) -> Result<Self, KeyError> {
                $(
                    let field = reader.byte()?;
                    if field != $field {
                        return Err(KeyError::Range(u64::from(field)));
                    }
                )?
                Ok($name)
            }
        }
    };
}

singleton_key! {
    /// Who this cluster is.
    IdentityKey in Cluster at 0x01 holds Identity
}
singleton_key! {
    /// The largest `now` that was applied.
    ClockKey in Cluster at 0x02 holds ClockRecord
}
singleton_key! {
    /// The ids that are given out next.
    CountersKey in Cluster at 0x03 holds CountersRecord
}
singleton_key! {
    /// Where the keyring was last written, and which revision of `keys` it holds.
    KeyringKey in Cluster at 0x04 holds KeyringRecord
}
singleton_key! {
    /// The newest backups.
    BackupsKey in Cluster at 0x05 holds BackupsRecord
}
singleton_key! {
    /// The last rebuild.
    RebuildKey in Cluster at 0x06 holds RebuildRecord
}
singleton_key! {
    /// The history of master keys.
    MasterKeysKey in Cluster at 0x07 holds MasterKeysRecord
}
singleton_key! {
    /// The clock by which retentions end.
    LockClockKey in Cluster at 0x08 holds LockClockRecord
}
singleton_key! {
    /// The bounds and cursors of the event queue.
    EventQueueKey in Cluster at 0x09 holds EventQueueRecord
}
singleton_key! {
    /// The cluster-wide settings.
    SettingsKey in Settings holds SettingsRecord
}

row_key! {
    /// The last change of a small table.
    RevisionKey in Revisions {
        /// The table that changed.
        table: Table,
    }
    holds RevisionRecord
}
row_key! {
    /// A bucket.
    BucketKey in Buckets {
        /// The bucket.
        bucket: BucketId,
    }
    holds BucketRecord
}
row_key! {
    /// The bucket of a name.
    BucketNameKey in BucketNames {
        /// The name.
        name: BucketName,
    }
    holds BucketNameRecord
}
row_key! {
    /// What a bucket holds.
    BucketCountersKey in BucketCounters {
        /// The bucket.
        bucket: BucketId,
    }
    holds BucketCounters
}
row_key! {
    /// A blob.
    BlobKey in Blobs {
        /// The blob.
        blob: BlobId,
    }
    holds BlobRecord
}
row_key! {
    /// A manifest. It bears the id of the upload that it was.
    ManifestKey in Manifests {
        /// The manifest.
        manifest: UploadId,
    }
    holds ManifestRecord
}
row_key! {
    /// A manifest whose parts wait for a change of storage class.
    RelabelKey in Relabels {
        /// The manifest.
        manifest: UploadId,
    }
    holds RelabelRecord
}
row_key! {
    /// How many blobs a bucket key version wraps.
    WrapKey in Wraps {
        /// The bucket.
        bucket: BucketId,
        /// The version of its key.
        version: KeyVersion,
    }
    holds WrapRecord
}
row_key! {
    /// A part of an upload or manifest.
    PartKey in Parts {
        /// The upload.
        upload: UploadId,
        /// The part's number.
        number: PartNumber,
    }
    holds PartRecord
}
row_key! {
    /// The result of a completed upload.
    CompletionKey in Completions {
        /// The upload.
        upload: UploadId,
    }
    holds CompletionRecord
}
row_key! {
    /// When a completion may be forgotten.
    CompletionDueKey in CompletionsDue {
        /// Not before this time.
        due: MillisUtc,
        /// The upload.
        upload: UploadId,
    }
    holds CompletionDueRecord
}
row_key! {
    /// Urgent work on a blob.
    WorkKey in Work {
        /// What is to be done.
        kind: WorkKind,
        /// The blob.
        blob: BlobId,
    }
    holds WorkRecord
}
row_key! {
    /// An attempt to delete. Keyed by backend first, so that one unavailable backend does not block the others.
    GarbageKey in Garbage {
        /// Where it lies.
        backend: BackendId,
        /// Index of the entry by which it died.
        died: u64,
        /// The blob.
        blob: BlobId,
        /// The epoch under whose prefix it lies.
        epoch: EpochId,
        /// Which attempt within the epoch.
        attempt: Attempt,
    }
    holds GarbageRecord
}
row_key! {
    /// Dead content, in the order in which it died.
    ReleaseKey in Release {
        /// The row: index of the entry, position and ordinal.
        row: RowId,
    }
    holds ReleaseRecord
}
row_key! {
    /// A backend.
    BackendKey in Backends {
        /// The backend.
        backend: BackendId,
    }
    holds BackendRecord
}
row_key! {
    /// The backend of a name.
    BackendNameKey in BackendNames {
        /// The name.
        name: BackendName,
    }
    holds BackendNameRecord
}
row_key! {
    /// What a backend holds.
    BackendCountersKey in BackendCounters {
        /// The backend.
        backend: BackendId,
    }
    holds BackendCounters
}
row_key! {
    /// The usage of a backend, bucket or user in one month.
    UsageKey in Usage {
        /// Months since January of year 0.
        month: u32,
        /// The number of its [`Subject`](crate::records::Subject).
        subject: u8,
        /// Its id.
        id: u64,
        /// Always 0.
        class: u8,
    }
    holds UsageRecord
}
row_key! {
    /// The key of the unused table `native`.
    NativeKey in Native {
        /// Where it lies.
        backend: BackendId,
        /// Its key there.
        key: String,
    }
    holds NativeRecord
}
row_key! {
    /// A session.
    SessionKey in Sessions {
        /// The session.
        session: SessionId,
    }
    holds SessionRecord
}
row_key! {
    /// The outcome of a numbered command.
    OutcomeKey in Outcomes {
        /// The session that numbered it.
        session: SessionId,
        /// Its number.
        seq: u64,
    }
    holds Outcome
}
row_key! {
    /// An epoch.
    EpochKey in Epochs {
        /// The epoch.
        epoch: EpochId,
    }
    holds EpochRecord
}
row_key! {
    /// An incarnation of the cluster.
    IncarnationKey in Incarnations {
        /// Its number.
        counter: IncarnationCounter,
    }
    holds IncarnationRecord
}
row_key! {
    /// A portion of a backend's budget.
    GrantKey in Grants {
        /// Who holds it.
        session: SessionId,
        /// Whose budget it is.
        backend: BackendId,
        /// Months since January of year 0.
        month: u32,
    }
    holds GrantRecord
}
row_key! {
    /// A portion of a backend's quota.
    ReservationKey in Reservations {
        /// Whose quota it is.
        backend: BackendId,
        /// Who holds it.
        epoch: EpochId,
    }
    holds ReservationRecord
}
row_key! {
    /// A version of a bucket key.
    KeyVersionKey in Keys {
        /// The bucket.
        bucket: BucketId,
        /// The version.
        version: KeyVersion,
    }
    holds KeyRecord
}
row_key! {
    /// A node.
    NodeKey in Nodes {
        /// The node.
        node: NodeId,
    }
    holds NodeRecord
}
row_key! {
    /// The node of a name.
    NodeNameKey in NodeNames {
        /// The name.
        name: NodeName,
    }
    holds NodeNameRecord
}
row_key! {
    /// A person who has signed on.
    PersonKey in People {
        /// The user name, which is derived from the issuer and the subject.
        name: PrincipalName,
    }
    holds PersonRecord
}
row_key! {
    /// A user.
    PrincipalKey in Principals {
        /// The name.
        name: PrincipalName,
    }
    holds UserRecord
}
row_key! {
    /// A console session that was logged out.
    LogoutKey in Logouts {
        /// When it would have expired; the row is deleted after that.
        expires: MillisUtc,
        /// The session.
        id: u64,
    }
    holds LogoutRecord
}
row_key! {
    /// The name of a deleted user or bucket.
    FormerNameKey in FormerNames {
        /// What it named.
        kind: NameKind,
        /// The name.
        name: String,
    }
    holds FormerNameRecord
}
row_key! {
    /// The documents of a bucket.
    BucketDocumentsKey in BucketDocuments {
        /// The bucket.
        bucket: BucketId,
    }
    holds BucketDocumentsRecord
}
row_key! {
    /// The events of one command.
    EventsKey in Events {
        /// Consecutive, in commit order.
        number: u64,
    }
    holds EventsRecord
}
row_key! {
    /// A token with which instances may join.
    TokenKey in Tokens {
        /// The token.
        token: TokenId,
    }
    holds TokenRecord
}
row_key! {
    /// What is replicated of a background job.
    JobKey in Jobs {
        /// Name of the job.
        name: String,
    }
    holds JobRecord
}
row_key! {
    /// A broken invariant that was found.
    IncidentKey in Incidents {
        /// The row: index of the entry, position and ordinal.
        row: RowId,
    }
    holds IncidentRecord
}
row_key! {
    /// Something that a rebuild has found.
    FindingKey in Findings {
        /// The number of its [`FindingKind`](crate::records::FindingKind).
        kind: u8,
        /// Its place among those of the kind, from 0.
        number: u64,
    }
    holds FindingRecord
}
row_key! {
    /// An import, migration or export.
    TransferKey in Transfers {
        /// Its bucket.
        bucket: BucketId,
        /// Its number in the bucket.
        transfer: TransferId,
    }
    holds TransferRecord
}
row_key! {
    /// An object that was not transferred. Rows beyond the transfer's count are left from earlier runs.
    SkippedKey in Skipped {
        /// The transfer's bucket.
        bucket: BucketId,
        /// The transfer.
        transfer: TransferId,
        /// Its place in the run, from 0.
        number: u64,
    }
    holds SkippedRecord
}
row_key! {
    /// A key that an import or migration has seen, or that a client has deleted ahead of one.
    OriginKey in Origins {
        /// The bucket.
        bucket: BucketId,
        /// The key in the bucket.
        key: String,
    }
    holds OriginRecord
}

impl KeyPart for NameKind {
    fn write(&self, out: &mut Vec<u8>) {
        out.push(self.number());
    }

    fn read(reader: &mut KeyReader<'_>) -> Result<Self, KeyError> {
        let number = reader.byte()?;
        Self::from_number(number).ok_or(KeyError::Range(u64::from(number)))
    }
}
