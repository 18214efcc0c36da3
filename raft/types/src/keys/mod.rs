//! The key layouts of all tables.
//!
//! One ordered key space holds everything: `[table: u8][components]`. Numbers are big-endian and random ids are their
//! 16 bytes, so keys sort like their values. An object key or name at the end of a key is stored raw. If another
//! component follows, `0x00` is escaped as `0x00 0xff` and `0x00 0x01` terminates it, which also preserves order.
//! Versions are inverted so that the newest sorts first.
//!
//! | table | key | value |
//! |---|---|---|
//! | `cluster` | field u8 | singletons: [`Identity`](crate::records::Identity), clock, counters, keyring |
//! | `revisions` | table u8 | index of the last entry that changed the table |
//! | `buckets` | bucket u64 | [`BucketRecord`](crate::records::BucketRecord) |
//! | `bucket_names` | name | bucket id |
//! | `bucket_counters` | bucket u64 | [`BucketCounters`](crate::records::BucketCounters), derived |
//! | `current` | bucket u64, key raw | [`ObjectRecord`](crate::records::ObjectRecord) of the current version |
//! | `versions` | bucket u64, key escaped, version inverted | noncurrent versions and delete markers |
//! | `null_versions` | bucket u64, key raw | the version that is a noncurrent null version |
//! | `blobs` | blob | [`BlobRecord`](crate::records::BlobRecord) |
//! | `manifests` | upload | [`ManifestRecord`](crate::records::ManifestRecord) |
//! | `wraps` | bucket u64, key version u32 | number of blobs it wraps, derived |
//! | `uploads` | bucket u64, key escaped, upload | [`UploadRecord`](crate::records::UploadRecord) |
//! | `parts` | upload, number u16 | [`PartRecord`](crate::records::PartRecord) |
//! | `completions` | upload | [`CompletionRecord`](crate::records::CompletionRecord) |
//! | `completions_due` | due u64, upload | nothing |
//! | `work` | kind u8, blob | [`WorkRecord`](crate::records::WorkRecord) |
//! | `garbage` | backend u32, died u64, blob, epoch u64, attempt u32 | [`GarbageRecord`](crate::records::GarbageRecord) |
//! | `release` | died u64, position u32, ordinal u32 | [`ReleaseRecord`](crate::records::ReleaseRecord) |
//! | `backends` | backend u32 | [`BackendRecord`](crate::records::BackendRecord) |
//! | `backend_names` | name | backend id |
//! | `backend_counters` | backend u32 | [`BackendCounters`](crate::records::BackendCounters), derived |
//! | `usage` | month u32, subject u8, subject id u64, class u8 | [`UsageRecord`](crate::records::UsageRecord) |
//! | `native` | backend u32, native key raw | unused |
//! | `sessions` | session u64 | [`SessionRecord`](crate::records::SessionRecord) |
//! | `outcomes` | session u64, number u64 | [`Outcome`](crate::Outcome) |
//! | `epochs` | epoch u64 | [`EpochRecord`](crate::records::EpochRecord) |
//! | `incarnations` | counter u32 | [`IncarnationRecord`](crate::records::IncarnationRecord) |
//! | `grants` | session u64, backend u32, month u32 | [`GrantRecord`](crate::records::GrantRecord) |
//! | `reservations` | backend u32, epoch u64 | [`ReservationRecord`](crate::records::ReservationRecord) |
//! | `keys` | bucket u64, key version u32 | [`KeyRecord`](crate::records::KeyRecord) |
//! | `nodes` | node u64 | [`NodeRecord`](crate::records::NodeRecord) |
//! | `node_names` | name | node id |
//! | `principals` | name | [`UserRecord`](crate::records::UserRecord) |
//! | `settings` | nothing | [`SettingsRecord`](crate::records::SettingsRecord) |
//! | `tokens` | token | [`TokenRecord`](crate::records::TokenRecord) |
//! | `logouts` | expires u64, session u64 | nothing |
//! | `jobs` | name | [`JobRecord`](crate::records::JobRecord) |
//! | `incidents` | index u64, position u32, ordinal u32 | [`IncidentRecord`](crate::records::IncidentRecord) |
//! | `findings` | kind u8, number u64 | [`FindingRecord`](crate::records::FindingRecord) |
//! | `transfers` | bucket u64, transfer u32 | [`TransferRecord`](crate::records::TransferRecord) |
//! | `skipped` | bucket u64, transfer u32, number u64 | [`SkippedRecord`](crate::records::SkippedRecord) |
//! | `origins` | bucket u64, key raw | [`OriginRecord`](crate::records::OriginRecord) |
//! | `history` | bucket u64; 0 for the cluster's default | `HistoryRecord` |
//! | `removed_versions` | bucket u64, key escaped, version inverted | `RemovedVersion` |
//! | `removals` | bucket u64, time u64, position, version | the object key, derived |
//! | `time_marks` | bucket u64, start of a second u64 | position of the first change in that second |
//! | `snapshots` | bucket u64, name | `SnapshotRecord` |
//! | `dropped_documents` | bucket u64 | `DroppedDocuments` |
//! | `feeds` | bucket u64 | `FeedRecord` |
//! | `feed_events` | bucket u64, number u64 | `FeedEvent` |
//! | `former_rules` | bucket u64, end u64 | `FormerRules` |
//! | `sites` | bucket u64 | `SiteRecord` |
//! | `tracked` | bucket u64, version | `TrackedRecord` |
//! | `public_ids` | bucket u64, version | `PublicId` |
//! | `public_index` | bucket u64, public id, version | the same, derived |
//! | `pending` | bucket u64, version | `PendingRecord` |
//! | `received` | bucket u64, origin | the local version, derived |
//! | `site_reports` | bucket u64 | `Report` |
//! | `replacement` | none | `Replacement` |
//! | `revoked` | id | `RevokedRecord` |
//! | `settings_file` | none | `SettingsFile` |
//! | `pair` | none | `PairRecord` |
//! | `mirrored` | name | `MirroredRecord` |
//! | `unsent_removals` | bucket u64, position, version | `Removal` |
//!
//! A layout never changes once released; a new meaning gets a new table.

mod object;
pub(crate) mod public_id;
pub(crate) mod replication;
mod row;
mod rows;
mod table;

pub use object::{CurrentKey, NullVersionKey, UploadKey, VersionKey};
pub use row::RowKey;
pub(crate) use row::row_key;
pub use rows::{
    BackendCountersKey, BackendKey, BackendNameKey, BackupsKey, BlobKey, BucketCountersKey,
    BucketDocumentsKey, BucketKey, BucketNameKey, ClockKey, CompletionDueKey, CompletionKey, CountersKey,
    EpochKey, EventQueueKey, EventsKey, FindingKey, FormerNameKey, GarbageKey, GrantKey, IdentityKey,
    IncarnationKey, IncidentKey, JobKey, KeyVersionKey, KeyringKey, LockClockKey, LogoutKey, ManifestKey,
    MasterKeysKey, NativeKey, NodeKey, NodeNameKey, OriginKey, OutcomeKey, PartKey, PersonKey, PrincipalKey,
    RebuildKey, RelabelKey, ReleaseKey, ReservationKey, RevisionKey, SessionKey, SettingsKey, SkippedKey,
    TokenKey, TransferKey, UsageKey, WorkKey, WrapKey,
};
pub use table::Table;

pub use crate::key_part::{KeyError, KeyPart, KeyReader};

use bytes::Bytes;

/// A half-open range of keys: `lower` belongs to it, `upper` does not.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRange {
    /// First key of the range.
    pub lower: Bytes,
    /// First key after the range.
    pub upper: Bytes,
}

impl KeyRange {
    /// All keys that begin with `prefix`, which holds at least the table.
    pub fn of_prefix(prefix: Vec<u8>) -> Self {
        let upper = after_prefix(&prefix);
        KeyRange {
            lower: Bytes::from(prefix),
            upper: Bytes::from(upper),
        }
    }

    /// All rows of a table.
    pub fn of_table(table: Table) -> Self {
        Self::of_prefix(vec![table.number()])
    }

    /// All rows of a table whose first component is `first`.
    pub fn under(table: Table, first: &impl KeyPart) -> Self {
        let mut prefix = vec![table.number()];
        first.write(&mut prefix);
        Self::of_prefix(prefix)
    }
}

/// The first key after all those that begin with `prefix`; empty where there is none.
pub fn after_prefix(prefix: &[u8]) -> Vec<u8> {
    let mut after = prefix.to_vec();
    while let Some(last) = after.pop() {
        if let Some(next) = last.checked_add(1) {
            after.push(next);
            break;
        }
    }
    after
}

#[cfg(test)]
mod tests;
