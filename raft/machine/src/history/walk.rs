//! A bucket at a position: for each key, the newest entry that was written before the position and not yet removed.

use bytes::Bytes;
use raft_types::history::{RemovedVersion, RemovedVersionKey};
use raft_types::keys::{CurrentKey, KeyRange, RowKey, VersionKey};
use raft_types::records::{Content, ObjectRecord, VersionEntry};
use raft_types::{BucketId, ObjectKey, VersionId};

use crate::fault::Fault;
use crate::port::{Cursor, ReadTables};
use crate::rows;

/// Rows of one key that are stepped over before a seek, which costs about as much.
const STEPS_BEFORE_SEEK: usize = 8;

/// The version that was current at a position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PastObject {
    /// Its record, with its latest tags, ACL and lock.
    pub record: Box<ObjectRecord>,
    /// Whether it has been deleted or overwritten for good since.
    pub is_removed: bool,
}

impl PastObject {
    /// Whether its bytes were kept. Those of an imported original are not.
    #[must_use]
    pub fn has_content(&self) -> bool {
        !(self.is_removed && matches!(self.record.content, Content::External(_)))
    }
}

/// One key, at a position and now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyAt {
    /// The key.
    pub key: ObjectKey,
    /// Its current version at the position.
    pub then: Option<PastObject>,
    /// The id of its current version now.
    pub now: Option<VersionId>,
}

impl KeyAt {
    /// Whether the version that was current at the position is the current one now.
    #[must_use]
    pub fn has_same_version(&self) -> bool {
        let then = self.then.as_ref();
        then.is_some_and(|past| Some(past.record.version) == self.now)
    }
}

/// The current version of a key at a position.
pub fn object_at(
    tables: &impl ReadTables,
    bucket: BucketId,
    key: &ObjectKey,
    at: VersionId,
) -> Result<Option<PastObject>, Fault> {
    let current = rows::get(
        tables,
        &CurrentKey {
            bucket,
            key: key.clone(),
        },
    )?;
    let mut versions = Entries::new(tables, &VersionKey::of_object(bucket, key))?;
    let mut removed = Entries::new(tables, &RemovedVersionKey::of_object(bucket, key))?;
    newest_at(current, &mut versions, &mut removed, key, at)
}

fn newest_at<C: Cursor>(
    current: Option<ObjectRecord>,
    versions: &mut Entries<C, VersionKey>,
    removed: &mut Entries<C, RemovedVersionKey>,
    key: &ObjectKey,
    at: VersionId,
) -> Result<Option<PastObject>, Fault> {
    let live = match current.filter(|current| current.version.precedes(at)) {
        Some(current) => Some(VersionEntry::Object(Box::new(current))),
        None => versions.find(key, at, None)?,
    };
    let newer = removed.find(key, at, live.as_ref().map(VersionEntry::version))?;
    let is_removed = newer.is_some();
    Ok(match newer.or(live) {
        Some(VersionEntry::Object(record)) => Some(PastObject { record, is_removed }),
        Some(VersionEntry::DeleteMarker(_)) | None => None,
    })
}

/// Visits every key under a prefix that has a live or removed entry, in order.
pub struct Walk<'a, T: ReadTables + 'a> {
    bucket: BucketId,
    at: VersionId,
    current: T::Cursor<'a>,
    versions: Entries<T::Cursor<'a>, VersionKey>,
    removed: Entries<T::Cursor<'a>, RemovedVersionKey>,
}

impl<T: ReadTables> std::fmt::Debug for Walk<'_, T> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "Walk({} at {})", self.bucket, self.at)
    }
}

impl<'a, T: ReadTables> Walk<'a, T> {
    /// Starts at the first key.
    pub fn new(tables: &'a T, bucket: BucketId, prefix: &[u8], at: VersionId) -> Result<Self, Fault> {
        Self::starting_at(tables, bucket, prefix, prefix, at)
    }

    /// Starts at the first key that is not less than `first`, which must begin with `prefix`. Unlike a seek after
    /// [`new`](Self::new), this does not step over the store's tombstones at the start of the prefix.
    pub fn starting_at(
        tables: &'a T,
        bucket: BucketId,
        prefix: &[u8],
        first: &[u8],
        at: VersionId,
    ) -> Result<Self, Fault> {
        let range = |with_prefix: fn(BucketId, &[u8]) -> KeyRange| KeyRange {
            lower: with_prefix(bucket, first).lower,
            upper: with_prefix(bucket, prefix).upper,
        };
        let current = range(CurrentKey::with_prefix);
        Ok(Self {
            bucket,
            at,
            current: tables.cursor(&current.lower, &current.upper)?,
            versions: Entries::new(tables, &range(VersionKey::with_prefix))?,
            removed: Entries::new(tables, &range(RemovedVersionKey::with_prefix))?,
        })
    }

    /// Continues after a key.
    pub fn skip_key(&mut self, key: &[u8]) -> Result<(), Fault> {
        self.seek(&[key, &[0]].concat(), |range| range.lower)
    }

    /// Continues after all keys with a prefix.
    pub(crate) fn skip_prefix(&mut self, prefix: &[u8]) -> Result<(), Fault> {
        self.seek(prefix, |range| range.upper)
    }

    fn seek(&mut self, prefix: &[u8], bound: fn(KeyRange) -> Bytes) -> Result<(), Fault> {
        self.current
            .seek(&bound(CurrentKey::with_prefix(self.bucket, prefix)))?;
        self.versions
            .seek(&bound(VersionKey::with_prefix(self.bucket, prefix)))?;
        self.removed
            .seek(&bound(RemovedVersionKey::with_prefix(self.bucket, prefix)))
    }

    /// The next key.
    pub fn next_key(&mut self) -> Result<Option<KeyAt>, Fault> {
        let row = self.current.entry();
        let current_key = row
            .map(|(key, _)| rows::parse::<CurrentKey>(key))
            .transpose()?
            .map(|row| row.key);
        let heads = [current_key.as_ref(), self.versions.key(), self.removed.key()];
        let Some(key) = heads.into_iter().flatten().min().cloned() else {
            return Ok(None);
        };
        let mut current = None;
        if let Some((_, value)) = row.filter(|_| current_key.as_ref() == Some(&key)) {
            current = Some(rows::decode::<CurrentKey>(Bytes::copy_from_slice(value))?);
            self.current.next()?;
        }
        let now = current.as_ref().map(|current| current.version);
        let then = newest_at(current, &mut self.versions, &mut self.removed, &key, self.at)?;
        let oldest = VersionId::from_bytes([0; VersionId::LENGTH]);
        self.versions.skip_down_to(&key, oldest)?;
        self.removed.skip_down_to(&key, oldest)?;
        Ok(Some(KeyAt { key, then, now }))
    }
}

/// The key of a table with the layout of `versions`.
trait EntryKey: RowKey {
    fn from_parts(parts: VersionKey) -> Self;
    fn into_parts(self) -> VersionKey;
    /// The row's entry, unless it was removed before the position.
    fn entry_at(row: Self::Record, at: VersionId) -> Option<VersionEntry>;
}

impl EntryKey for VersionKey {
    fn from_parts(parts: VersionKey) -> Self {
        parts
    }

    fn into_parts(self) -> VersionKey {
        self
    }

    fn entry_at(row: VersionEntry, _: VersionId) -> Option<VersionEntry> {
        Some(row)
    }
}

impl EntryKey for RemovedVersionKey {
    fn from_parts(parts: VersionKey) -> Self {
        Self(parts)
    }

    fn into_parts(self) -> VersionKey {
        self.0
    }

    fn entry_at(row: RemovedVersion, at: VersionId) -> Option<VersionEntry> {
        (at <= row.removed.position).then_some(row.entry)
    }
}

/// A cursor over such a table, which decodes only the values that it needs.
struct Entries<C, K> {
    cursor: C,
    /// The key at the cursor.
    head: Option<VersionKey>,
    table: std::marker::PhantomData<K>,
}

impl<C: Cursor, K: EntryKey> Entries<C, K> {
    fn new<'a, T: ReadTables<Cursor<'a> = C> + 'a>(tables: &'a T, range: &KeyRange) -> Result<Self, Fault> {
        let cursor = tables.cursor(&range.lower, &range.upper)?;
        let mut entries = Self {
            cursor,
            head: None,
            table: std::marker::PhantomData,
        };
        entries.read_head()?;
        Ok(entries)
    }

    fn read_head(&mut self) -> Result<(), Fault> {
        let key = self
            .cursor
            .entry()
            .map(|(key, _)| rows::parse::<K>(key))
            .transpose()?;
        self.head = key.map(K::into_parts);
        Ok(())
    }

    fn key(&self) -> Option<&ObjectKey> {
        self.head.as_ref().map(|head| &head.key)
    }

    fn seek(&mut self, key: &[u8]) -> Result<(), Fault> {
        self.cursor.seek(key)?;
        self.read_head()
    }

    fn step(&mut self) -> Result<(), Fault> {
        self.cursor.next()?;
        self.read_head()
    }

    /// Moves past the entries of `key` that are not older than `version`.
    fn skip_down_to(&mut self, key: &ObjectKey, version: VersionId) -> Result<(), Fault> {
        let mut steps = 0;
        while let Some(head) = self
            .head
            .as_ref()
            .filter(|head| head.key == *key && head.version >= version)
        {
            if steps == STEPS_BEFORE_SEEK {
                self.seek(
                    &K::from_parts(VersionKey {
                        version,
                        ..head.clone()
                    })
                    .to_bytes(),
                )?;
            } else {
                self.step()?;
            }
            steps += 1;
        }
        Ok(())
    }

    /// The newest entry of `key` that existed at a position, if it is newer than `floor`.
    fn find(
        &mut self,
        key: &ObjectKey,
        at: VersionId,
        floor: Option<VersionId>,
    ) -> Result<Option<VersionEntry>, Fault> {
        self.skip_down_to(key, at)?;
        while self
            .head
            .as_ref()
            .is_some_and(|head| head.key == *key && Some(head.version) > floor)
            && let Some((_, value)) = self.cursor.entry()
        {
            if let Some(entry) = K::entry_at(rows::decode::<K>(Bytes::copy_from_slice(value))?, at)
                && entry.version().precedes(at)
            {
                return Ok(Some(entry));
            }
            self.step()?;
        }
        Ok(None)
    }
}
