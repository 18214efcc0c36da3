//! Compares a page of a bucket's keys with an earlier position.

use std::collections::BTreeSet;

use api_s3::documents::BucketDocuments;
use api_s3::port::Error;
use bytes::Bytes;
use raft::View;
use raft_machine::history::{KeyAt, PastObject, Walk, removed_noncurrent, removed_versions};
use raft_machine::queries::{VersionListEntry, VersionStart, VersionsQuery};
use raft_machine::{Fault, queries};
use raft_types::history::RemovedVersionKey;
use raft_types::named_key::NamedKeyState;
use raft_types::records::{AclGrant, Content, ObjectRecord, Versioning};
use raft_types::{ObjectKey, VersionId};

use super::named_keys::key_warnings;
use crate::objects::encryption::kms::key_state;
use crate::objects::errors::state_fault;
use crate::objects::gateway::Gateway;
use crate::objects::permissions::access::UsableBucket;
use crate::objects::transfers::lost_copies::is_lost_in_scan;

const KEYS_PER_PAGE: usize = 1024;
/// Bounds the blobs that one page checks for losses.
const BYTES_PER_PAGE: u64 = 64 << 30;
/// A page ends with the key at which it has counted this many noncurrent versions.
pub const NONCURRENT_PER_PAGE: u64 = 16_384;

/// What a restore covers.
#[derive(Debug)]
pub struct RestoreScope {
    pub bucket: UsableBucket,
    /// The same bucket under the name that it has after the restore.
    pub target: UsableBucket,
    pub prefix: String,
    /// Whether the prefix is a whole key.
    pub is_exact: bool,
    /// The position to return to.
    pub at: VersionId,
    /// Keys that changed from this position on are left alone.
    pub until: VersionId,
    pub overwrites: bool,
    pub remove_new: bool,
}

/// The decisions on consecutive keys.
#[derive(Debug, Default)]
pub struct RestorePage {
    pub steps: Vec<(ObjectKey, Step)>,
    /// The key after which the next page starts.
    pub next: Option<ObjectKey>,
    /// Versions that were noncurrent at the earlier position and have been removed since.
    pub noncurrent_left_out: u64,
    /// For the operator, such as those of [`key_warnings`].
    pub warnings: BTreeSet<String>,
    added_bytes: u64,
    freed_bytes: u64,
}

impl RestorePage {
    /// The change of the bytes that quotas count.
    pub fn growth(&self) -> i64 {
        self.added_bytes.cast_signed() - self.freed_bytes.cast_signed()
    }
}

/// What a restore does with one key.
#[derive(Clone, Copy, Debug)]
pub enum Step {
    Restore(Change),
    /// Deletes the key if this is still its current version.
    Remove(VersionId),
    Unchanged,
    Overwritten,
    ChangedLater,
    Skipped(&'static str),
}

/// An earlier version that becomes current again.
#[derive(Clone, Copy, Debug)]
pub struct Change {
    pub replaces: Option<VersionId>,
    pub size: u64,
    pub drops_acl: bool,
    /// Whether a lifecycle rule for expiration matches it.
    pub expires: bool,
    /// Whether the date of such a rule has passed.
    pub expires_at_once: bool,
    /// Whether it keeps a public ACL that has an effect.
    pub is_public: bool,
    /// Whether the bucket's owner cannot use its named key.
    pub is_key_unusable: bool,
    pub(super) version: VersionId,
    /// What it counts towards `MAX_RESTORED_BLOBS`.
    pub(super) blobs: usize,
}

impl Gateway {
    /// Decides on the keys that follow `after`, which must be within the prefix. Blocks on the disk.
    pub fn scan_restore(
        &self,
        tables: &View,
        scope: &RestoreScope,
        after: Option<&ObjectKey>,
    ) -> Result<RestorePage, Error> {
        let documents = self
            .documents
            .get(tables, scope.bucket.id, &scope.bucket.record)?;
        let scan = Scan {
            gateway: self,
            tables,
            scope,
            documents: &documents,
        };
        scan.page(after).map_err(state_fault)
    }
}

struct Scan<'a> {
    gateway: &'a Gateway,
    tables: &'a View,
    scope: &'a RestoreScope,
    documents: &'a BucketDocuments,
}

impl Scan<'_> {
    fn page(&self, after: Option<&ObjectKey>) -> Result<RestorePage, Fault> {
        let scope = self.scope;
        let prefix = scope.prefix.as_bytes();
        let walk = |first: &[u8], at| Walk::starting_at(self.tables, scope.bucket.id, prefix, first, at);
        let first = after.map_or_else(|| prefix.to_vec(), |key| [key.as_str().as_bytes(), &[0]].concat());
        let mut earlier = walk(&first, scope.at)?;
        // Walks visit the same keys at any position. Only a changed key needs this one, so the first such key starts it.
        let mut later = None;
        let mut page = RestorePage::default();
        let mut visited = 0;
        while let Some(entry) = earlier.next_key()? {
            if scope.is_exact && entry.key.as_str() != scope.prefix {
                break;
            }
            if scope.bucket.record.versioning != Versioning::Off {
                page.noncurrent_left_out +=
                    removed_noncurrent(self.tables, scope.bucket.id, &entry, scope.at)?;
            }
            let key = entry.key.clone();
            if later.is_none() && !entry.has_same_version() {
                later = Some(walk(key.as_str().as_bytes(), scope.until)?);
            }
            let seen = match &mut later {
                Some(later) => later.next_key()?.and_then(|seen| seen.then),
                None => None,
            };
            if entry.has_same_version() {
                page.steps.push((entry.key, Step::Unchanged));
            } else {
                self.decide(entry, seen.map(|past| past.record.version), &mut page)?;
            }
            visited += 1;
            if visited == KEYS_PER_PAGE
                || page.added_bytes >= BYTES_PER_PAGE
                || page.noncurrent_left_out >= NONCURRENT_PER_PAGE
            {
                page.next = Some(key);
                break;
            }
        }
        Ok(page)
    }

    /// `seen` is the key's current version at `until`.
    fn decide(&self, entry: KeyAt, seen: Option<VersionId>, page: &mut RestorePage) -> Result<(), Fault> {
        let KeyAt { key, then, now } = entry;
        let bucket = &self.scope.bucket;
        let current = match now {
            Some(_) => queries::current(self.tables, bucket.id, &key)?,
            None => None,
        };
        let step = match (&then, &current) {
            (None, None) => return Ok(()),
            (None, Some(_)) if !self.scope.remove_new => return Ok(()),
            (Some(past), Some(current)) if is_same(&past.record, current) => Step::Unchanged,
            _ if now != seen => Step::ChangedLater,
            (Some(_), None) if self.was_written_later(&key)? => Step::ChangedLater,
            (None, Some(current)) => Step::Remove(current.version),
            (Some(_), Some(_)) if !self.scope.overwrites => Step::Overwritten,
            (Some(past), _) => self.restore(&key, past, now, page)?,
        };
        if let Step::Restore(change) = step {
            page.added_bytes += change.size;
        }
        if matches!(step, Step::Restore(_) | Step::Remove(_)) && bucket.record.versioning == Versioning::Off {
            page.freed_bytes += current.map_or(0, |current| current.size);
        }
        page.steps.push((key, step));
        Ok(())
    }

    /// Whether the newest removed or live entry of an absent key is from `until` or later.
    fn was_written_later(&self, key: &ObjectKey) -> Result<bool, Fault> {
        let bucket = &self.scope.bucket;
        let is_later = |version: VersionId| !version.precedes(self.scope.until);
        let range = RemovedVersionKey::of_object(bucket.id, key);
        let removed = removed_versions(self.tables, &range, None, 1)?;
        if removed.iter().any(|(row, _)| is_later(row.0.version)) {
            return Ok(true);
        }
        if bucket.record.versioning == Versioning::Off {
            return Ok(false);
        }
        // The key sorts before all others that it is a prefix of.
        let query = VersionsQuery {
            bucket: bucket.id,
            prefix: Bytes::copy_from_slice(key.as_str().as_bytes()),
            delimiter: Bytes::new(),
            start: VersionStart::Beginning,
            limit: 1,
        };
        let page = queries::list_versions(self.tables, &query)?;
        Ok(page.entries.iter().any(|listed| {
            matches!(listed, VersionListEntry::Version { key: found, entry, .. } if found == key && is_later(entry.version()))
        }))
    }

    /// The step for a version that is to return.
    fn restore(
        &self,
        key: &ObjectKey,
        past: &PastObject,
        replaces: Option<VersionId>,
        page: &mut RestorePage,
    ) -> Result<Step, Fault> {
        let object = &*past.record;
        let named_key = key_state(self.tables, object)?;
        if let Some(reason) = unreadable_with_key(self.tables, object, named_key)? {
            return Ok(Step::Skipped(reason));
        }
        let owner = self.scope.bucket.record.owner.as_str();
        let grants = object.attributes().map(|attributes| attributes.grants.clone());
        let acl = self
            .gateway
            .checked_acl(grants.unwrap_or_default(), &[], owner, self.documents);
        let has_public_acl = acl
            .as_ref()
            .is_ok_and(|grants| grants.iter().any(AclGrant::is_public));
        let warnings = match named_key {
            Some(_) => key_warnings(self.tables, &self.scope.target, object)?,
            None => Vec::new(),
        };
        let is_key_unusable = !warnings.is_empty();
        page.warnings.extend(warnings);
        let now = self.gateway.parts.metadata.agreed_now().0;
        let rules = self.documents.lifecycle.as_ref();
        let expiry = rules.and_then(|rules| rules.expiry(key.as_str(), object.size, object.tags(), now));
        Ok(Step::Restore(Change {
            replaces,
            size: object.size,
            drops_acl: acl.is_err(),
            expires: expiry.is_some() || self.expires_by_settings(key.as_str()),
            expires_at_once: expiry.is_some_and(|(due, _)| due <= now),
            is_public: has_public_acl && !self.gateway.block(self.documents).ignore_public_acls,
            is_key_unusable,
            version: object.version,
            blobs: match &object.content {
                Content::Blobs(list) => list.pieces.len(),
                _ => 0,
            },
        }))
    }

    fn expires_by_settings(&self, key: &str) -> bool {
        let path = format!("{}/{key}", self.scope.target.record.name);
        let policy = self.gateway.parts.backends.policy();
        policy
            .automation
            .rules
            .iter()
            .any(|(prefix, _)| path.starts_with(prefix.as_str()))
    }
}

/// Why the cluster does not have the bytes of an earlier version, if it does not.
pub fn unreadable(tables: &View, past: &PastObject) -> Result<Option<&'static str>, Fault> {
    unreadable_with_key(tables, &past.record, key_state(tables, &past.record)?)
}

/// `named_key` is the state of the version's named key, if it has one.
fn unreadable_with_key(
    tables: &View,
    object: &ObjectRecord,
    named_key: Option<NamedKeyState>,
) -> Result<Option<&'static str>, Fault> {
    if matches!(object.content, Content::External(_)) {
        return Ok(Some(
            "its bytes were never copied from the source of an import or migration",
        ));
    }
    if named_key == Some(NamedKeyState::Destroyed) {
        return Ok(Some("its named key is destroyed"));
    }
    Ok(is_lost_in_scan(tables, object)?.then_some("its bytes have no good replica"))
}

/// Ignores the ACL and the lock, in which a restored copy may differ from its source.
fn is_same(one: &ObjectRecord, other: &ObjectRecord) -> bool {
    let headers = |object: &ObjectRecord| {
        let mut headers = object.headers.clone().unwrap_or_default();
        headers.attributes = None;
        headers
    };
    one.content == other.content
        && one.etag == other.etag
        && one.metadata == other.metadata
        && one.tags() == other.tags()
        && headers(one) == headers(other)
}
