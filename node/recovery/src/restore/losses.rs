//! Lists the versions and uploads whose replicas, originals or keys are not available.

use std::collections::BTreeSet;
use std::fmt;

use node_common::chain;
use node_config::Config;
use node_crypto::keys::Keyring;
use node_planner::repair::may_salvage;
use node_storage::keys::KeyInventory;
use node_storage::lock_text::lock_of;
use node_storage::rows;
use raft::View;
use raft_machine::queries::{self, Lookup, VersionStart};
use raft_machine::{history, public_ids};
use raft_types::keys::TransferKey;
use raft_types::records::{
    BlobRecord, Content, ObjectRecord, Replica, ReplicaState, VersionEntry, VersionName,
};
use raft_types::{BackendId, BlobId, BucketId, BucketName, ObjectKey, VersionId};

use super::Report;
use crate::rebuild::backup::blobs_of;
use crate::rebuild::catalog::Catalog;
use crate::rebuild::{RebuildError, keys_of};

type Cause = &'static str;

/// A version or an upload that a restore cannot return.
pub struct Loss {
    bucket: BucketName,
    key: ObjectKey,
    /// A version or an upload, with its id.
    what: String,
    cause: Cause,
}

/// How much of a backup can be restored.
#[derive(Clone, Copy, Default)]
pub struct Totals {
    /// Versions that can be read after the restore.
    pub restorable: u64,
    /// Versions that cannot.
    pub lost_versions: u64,
    /// Multipart uploads that are lost.
    pub lost_uploads: u64,
    /// Bucket keys that the configured master keys do not open. A node is not ready while there are any.
    pub locked_keys: usize,
}

impl Loss {
    /// The same loss with another cause.
    pub fn because(self, cause: Cause) -> Self {
        Self { cause, ..self }
    }

    fn of_version(
        bucket: &BucketName,
        key: ObjectKey,
        id: VersionId,
        object: &ObjectRecord,
        cause: Cause,
    ) -> Self {
        let lock = lock_of(object)
            .map(|lock| format!(" ({lock})"))
            .unwrap_or_default();
        let what = format!("version {}{lock}", VersionName::of(id, object.is_null));
        Self {
            bucket: bucket.clone(),
            key,
            what,
            cause,
        }
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} {:?} {}: {}",
            self.bucket,
            self.key.as_str(),
            self.what,
            self.cause
        )
    }
}

struct Check<'a> {
    view: &'a View,
    catalog: &'a Catalog,
    listed: &'a [BackendId],
    /// Bucket ids and key versions.
    locked: BTreeSet<(u64, u32)>,
    /// The same, under named keys.
    locked_by_named: BTreeSet<(u64, u32)>,
}

/// `destroyed` has the `base` of each named key that an admin has destroyed. Its objects are meant to be unreadable.
pub(super) fn list(
    config: &Config,
    view: &View,
    catalog: &Catalog,
    listed: &[BackendId],
    destroyed: &[u32],
    report: &Report<'_>,
) -> Result<Totals, RebuildError> {
    let mut keys = key_inventory(config, view, report)?;
    keys.locked_by_named.retain(|_, base| !destroyed.contains(base));
    let check = Check {
        view,
        catalog,
        listed,
        locked: &keys.locked | &keys.damaged,
        locked_by_named: keys.locked_by_named.into_keys().collect(),
    };
    let mut totals = Totals {
        locked_keys: check.locked.len(),
        ..Totals::default()
    };
    for (bucket, record) in queries::buckets_after(view, None, usize::MAX)? {
        for row in rows::versions(view, bucket, VersionStart::Beginning) {
            let (key, VersionEntry::Object(object)) = row? else {
                continue;
            };
            match check.version(bucket, &key, &object)? {
                None => totals.restorable += 1,
                Some(cause) => {
                    totals.lost_versions += 1;
                    let id = public_ids::of(view, bucket, object.version)?;
                    (report.lost)(Loss::of_version(&record.name, key, id, &object, cause));
                }
            }
        }
        for row in rows::uploads(view, bucket) {
            let (key, upload) = row?;
            let parts = queries::list_parts(view, upload, None, usize::MAX)?;
            if let Some(cause) = check.blobs(
                parts
                    .iter()
                    .flat_map(|(_, part)| &part.pieces)
                    .map(|piece| piece.blob),
            )? {
                totals.lost_uploads += 1;
                (report.lost)(Loss {
                    bucket: record.name.clone(),
                    key,
                    what: format!("upload {upload}"),
                    cause,
                });
            }
        }
    }
    for (bucket, record) in queries::live_and_deleted_buckets(view)? {
        totals.lost_versions += check.removed_versions(bucket, &record.name, report)?;
    }
    Ok(totals)
}

/// Lists the locked or expected versions of `newer` that `restored` lacks or protects less, and returns their number.
pub fn list_absent(
    newer: &View,
    restored: &View,
    is_expected: &dyn Fn(&ObjectRecord) -> bool,
    report: &Report<'_>,
) -> Result<u64, RebuildError> {
    list_missing(newer, restored, &|object, _| is_expected(object), report)
}

/// Like [`list_absent`], for a state of another history that shares the log up to `shared_through`. A shared version that
/// `restored` lacks was deleted there, and one with a later successor was overwritten, so neither is listed.
pub fn list_unshared(
    other: &View,
    restored: &View,
    shared_through: Option<u64>,
    is_expected: &dyn Fn(&ObjectRecord) -> bool,
    report: &Report<'_>,
) -> Result<u64, RebuildError> {
    let identity = queries::identity(other)?.ok_or(RebuildError::Lost("the identity"))?;
    let last_shared = (identity.incarnation.counter, shared_through.unwrap_or(0));
    let is_lost = |object: &ObjectRecord, successor: Option<&ObjectRecord>| {
        let is_shared = (object.version.incarnation, object.version.index) <= last_shared;
        let is_overwritten =
            object.is_null && successor.is_some_and(|found| found.modified > object.modified);
        is_expected(object) && !is_shared && !is_overwritten
    };
    list_missing(other, restored, &is_lost, report)
}

/// Whether a version is expected, given the one that the restored state has under its name.
type IsExpected<'a> = &'a dyn Fn(&ObjectRecord, Option<&ObjectRecord>) -> bool;

fn list_missing(
    newer: &View,
    restored: &View,
    is_expected: IsExpected<'_>,
    report: &Report<'_>,
) -> Result<u64, RebuildError> {
    let mut count = 0;
    for (bucket, record) in queries::buckets_after(newer, None, usize::MAX)? {
        for row in rows::versions(newer, bucket, VersionStart::Beginning) {
            let (key, VersionEntry::Object(object)) = row? else {
                continue;
            };
            let name = VersionName::of(object.version, object.is_null);
            let is_locked = lock_of(&object).is_some();
            let found = match queries::lookup(restored, bucket, &key, Some(&name))? {
                Lookup::Object(found) => Some(found),
                Lookup::DeleteMarker(_) | Lookup::Nothing => None,
            };
            if !is_locked && !is_expected(&object, found.as_deref()) {
                continue;
            }
            let cause = match found {
                // Two histories can assign the same version id.
                Some(found) if (found.version, found.modified) == (object.version, object.modified) => {
                    if !is_locked || lock_of(&found) == lock_of(&object) {
                        continue;
                    }
                    "its lock is not in the backup"
                }
                _ => "it is not in the backup",
            };
            count += 1;
            let id = public_ids::of(newer, bucket, object.version)?;
            (report.lost)(Loss::of_version(&record.name, key, id, &object, cause));
        }
    }
    Ok(count)
}

impl Check<'_> {
    /// Returns how many versions the snapshots have lost. The rest of the history only causes a warning.
    fn removed_versions(
        &self,
        bucket: BucketId,
        name: &BucketName,
        report: &Report<'_>,
    ) -> Result<u64, RebuildError> {
        let snapshots = history::snapshots(self.view, bucket)?;
        let mut lost = 0;
        let mut unreadable = 0_u64;
        for row in rows::removed_objects(self.view, bucket) {
            let row = row?;
            let Some(cause) = self.version(bucket, &row.key, &row.object)? else {
                continue;
            };
            let Some(snapshot) = row.held_by(&snapshots) else {
                unreadable += 1;
                continue;
            };
            lost += 1;
            let what = format!("version {} in snapshot {snapshot}", row.object.version);
            (report.lost)(Loss {
                bucket: name.clone(),
                key: row.key,
                what,
                cause,
            });
        }
        if unreadable > 0 {
            (report.warn)(format!(
                "bucket {name}: {unreadable} versions in its history cannot be read"
            ));
        }
        Ok(lost)
    }

    fn version(
        &self,
        bucket: BucketId,
        key: &ObjectKey,
        object: &ObjectRecord,
    ) -> Result<Option<Cause>, RebuildError> {
        let Content::External(transfer) = object.content else {
            return self.blobs(blobs_of(self.view, object)?);
        };
        let origin = queries::origin(self.view, bucket, key.as_str())?.unwrap_or_default();
        let known = origin.of(transfer).filter(|original| original.is_adopted);
        Ok(
            match self
                .catalog
                .original(&TransferKey { bucket, transfer }, key.as_str())?
            {
                None => Some("its original was not found"),
                Some(tag) if known.is_some_and(|known| tag.is_empty() || tag == known.tag.as_bytes()) => None,
                Some(_) => Some("its original has changed"),
            },
        )
    }

    fn blobs(&self, blobs: impl IntoIterator<Item = BlobId>) -> Result<Option<Cause>, RebuildError> {
        for blob in blobs {
            let row = queries::blob(self.view, blob)?.ok_or(RebuildError::Lost("a blob"))?;
            let is_present = |replica: &Replica| replica.state == ReplicaState::Present;
            let is_listed =
                row.is_recoverable(|replica| is_present(replica) && self.listed.contains(&replica.backend));
            let key = row
                .content
                .as_ref()
                .and_then(|content| Some((content.bucket.0, content.frame.sealing.as_ref()?.key_version.0)));
            if !row.is_recoverable(is_present) && self.may_salvage(blob, &row)? {
                return Ok(Some(
                    "only removed or damaged replicas were found, which repair will try to salvage",
                ));
            } else if !row.has_copy() {
                let has_shards = row.replicas.iter().any(is_present);
                return Ok(Some(if has_shards {
                    "too few of its shards were found"
                } else {
                    "its data was not found"
                }));
            } else if !row.is_recoverable(is_present) {
                return Ok(Some("its replicas are damaged"));
            } else if !is_listed {
                return Ok(Some("its backend cannot be read"));
            } else if key.is_some_and(|key| self.locked.contains(&key)) {
                return Ok(Some("its master key is not configured"));
            } else if key.is_some_and(|key| self.locked_by_named.contains(&key)) {
                return Ok(Some("its named key cannot be unwrapped"));
            }
        }
        Ok(None)
    }

    fn may_salvage(&self, blob: BlobId, row: &BlobRecord) -> Result<bool, RebuildError> {
        let found = self.catalog.listed(blob)?;
        let mut files = row.replicas.clone();
        files.retain(|file| found.contains(&file.address()));
        Ok(may_salvage(&files))
    }
}

fn key_inventory(config: &Config, view: &View, report: &Report<'_>) -> Result<KeyInventory, RebuildError> {
    let contents = keys_of(view)?;
    if contents.keys.is_empty() {
        return Ok(KeyInventory::default());
    }
    let masters = node_identity::master_keys::for_keyring(&config.node, &contents).unwrap_or_else(|error| {
        (report.warn)(format!("the master key cannot be loaded: {}", chain(&error)));
        Vec::new()
    });
    let keyring =
        Keyring::unlock(&contents, masters.as_slice()).map_err(|error| RebuildError::Keys(chain(&error)))?;
    let inventory = KeyInventory::of(&contents, &keyring);
    for name in &inventory.unusable_named {
        (report.warn)(format!(
            "named key {name} cannot be unwrapped; check the master key, encryption.vault and its Transit key"
        ));
    }
    Ok(inventory)
}
