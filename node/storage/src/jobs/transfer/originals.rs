//! Deletes the originals of a committed import.
//!
//! An original is deleted only if no version, other transfer or backup needs it, it has not been modified for a while,
//! and either the bucket returns the same bytes or a client has discarded the object.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use raft_machine::queries::{self, Lookup};
use raft_types::ObjectKey;
use raft_types::commands::{FoundOriginal, TransferChange};
use raft_types::keys::TransferKey;
use raft_types::records::{Content, ObjectRecord, Original, SkippedRecord, TransferRecord, VersionName};

use super::run::{Run, object_key, source_of};
use crate::jobs::millis;
use crate::objects::{RewriteError, Source, superseded};

/// The least quiet period of a file in a run that no operator has just started. Unlike an object, a file is visible
/// while it is written, and its writer may pause.
const UNATTENDED_QUIET: Duration = Duration::from_secs(3600);

const IN_BACKUP_FILE: &str =
    "the newest backup file may need its original; run `holdfast admin backups create`, then commit again";
const SHARED: &str = "another transfer needs its original; let that transfer copy it, then commit again";
const NOT_QUIET: &str =
    "its original was modified recently and may still be in use; commit again after garbage.min_age";
const DIFFERENT: RewriteError = RewriteError::Impossible(
    "its original differs from the object in the bucket and is kept; upload it with an S3 client, or delete it",
);

/// Another transfer that may read the same originals.
struct Sharer {
    key: TransferKey,
    row: TransferRecord,
    /// See [`root_of`].
    root: String,
}

/// An original that may be deleted.
struct Candidate {
    /// `None` if it is gone already.
    found: Option<FoundOriginal>,
    /// The version that must have the same bytes; `None` if a client has discarded it.
    copy: Option<ObjectRecord>,
    is_adopted: bool,
}

/// The physical location that precedes the keys of the bucket.
async fn root_of(source: &Source) -> Result<String, RewriteError> {
    let stripped = source.spec.prefixes().1;
    let location = source.store().await?.location(stripped).await?;
    Ok(location.map_or_else(
        || format!("{}/{stripped}", source.spec.store),
        |location| location.to_string(),
    ))
}

impl Run {
    pub(super) async fn delete_originals(
        &self,
        keys: Vec<String>,
        skipped: &mut Vec<SkippedRecord>,
    ) -> Result<(), RewriteError> {
        let root = &root_of(&self.source).await?;
        let sharers = &self.sharers().await?;
        let examined = self.for_each(
            keys,
            skipped,
            |_| None,
            |key| async move {
                let candidate = self.examine(&object_key(&key)?, root, sharers).await?;
                Ok(candidate.map(|candidate| (key, candidate)))
            },
        );
        let candidates: BTreeMap<_, _> = examined.await?.into_iter().flatten().collect();
        if candidates.is_empty() {
            return Ok(());
        }
        if !matches!(
            self.shared.release_originals(&self.shared.metadata.local()).await,
            Ok(true)
        ) {
            return Err(RewriteError::Wait(
                "the originals are needed until the next automatic backup succeeds",
            ));
        }
        self.confirm_backend().await?;
        let keys = candidates.keys().cloned().collect();
        let candidates = &candidates;
        let deleted = &parking_lot::Mutex::new(Vec::new());
        let outcome = self.for_each(
            keys,
            skipped,
            |_| None,
            |key| async move {
                if self.delete_original(&candidates[&key]).await? {
                    deleted.lock().push(key);
                }
                Ok(())
            },
        );
        let outcome = outcome.await;
        let deleted = std::mem::take(&mut *deleted.lock());
        self.forget(deleted, TransferChange::Forget).await?;
        outcome.map(drop)
    }

    /// Originals are deleted through their store, which has no guards. This makes the guards' checks for one batch.
    async fn confirm_backend(&self) -> Result<(), RewriteError> {
        let backend = self.row.spec.backend.and_then(|id| self.shared.backends.get(id));
        let Some(backend) = backend.filter(|backend| backend.takes_writes()) else {
            return Err(RewriteError::Wait("the leader cannot use the backend"));
        };
        if backend.delays_deletions() {
            return Err(RewriteError::Wait(crate::replicas::markers::HELD_AFTER_START));
        }
        backend.confirm_store(&*self.source.store().await?).await?;
        Ok(backend.confirm_marker().await?)
    }

    async fn sharers(&self) -> Result<Vec<Sharer>, RewriteError> {
        let transfers = queries::transfers(&self.shared.metadata.local())?;
        let mut sharers = Vec::new();
        for (key, row) in transfers {
            if key == self.key || row.spec.is_export {
                continue;
            }
            let source = source_of(&self.shared, &key, &row);
            match root_of(&source).await {
                Ok(root) => sharers.push(Sharer { key, row, root }),
                Err(error) if row.external.objects > 0 || row.progress.reads_through => return Err(error),
                // The store of a finished transfer may have left the configuration.
                Err(_) => {}
            }
        }
        Ok(sharers)
    }

    /// Makes every check except the comparison of the bytes.
    async fn examine(
        &self,
        key: &ObjectKey,
        root: &str,
        sharers: &[Sharer],
    ) -> Result<Option<Candidate>, RewriteError> {
        let Some(original) = self.original(key.as_str())? else {
            return Ok(None);
        };
        // Of any transfer: a duplicate at this store is the only spare copy of such a version.
        if queries::external_version(&self.shared.metadata.local(), self.key.bucket, key)?.is_some() {
            return Ok(None);
        }
        let copy = self.copy_of(key, &original)?;
        if copy.is_none() && !original.is_adopted {
            return Ok(None);
        }
        if self
            .shared
            .file_needs(&self.shared.metadata.local(), &self.key, &original)?
        {
            return self.postpone(IN_BACKUP_FILE);
        }
        if self.is_shared(&[root, key.as_str()].concat(), sharers)? {
            return self.postpone(SHARED);
        }
        let found = self.source.look_up(key).await?;
        if found.is_some() && copy.is_none() && self.is_expired(key)? {
            return self.postpone(superseded::EXPIRED);
        }
        let now = self.shared.metadata.expiry_now();
        let is_quiet = match &found {
            // The client has discarded other content than this.
            Some(found) if copy.is_none() && found.tag != original.tag => return Ok(None),
            Some(found) => now.millis_since(found.modified) >= millis(self.quiet_period().await?),
            None => self.is_gone(key).await?,
        };
        if !is_quiet {
            return self.postpone(NOT_QUIET);
        }
        Ok(Some(Candidate {
            found,
            copy,
            is_adopted: original.is_adopted,
        }))
    }

    /// Keeps an original for a later run. That is a failure of `import commit`, which lists nothing, but not of an
    /// import, whose object is in the bucket.
    fn postpone(&self, reason: &'static str) -> Result<Option<Candidate>, RewriteError> {
        self.has_postponed.store(true, Ordering::Relaxed);
        if self.row.progress.listed.objects == 0 {
            return Err(RewriteError::Impossible(reason));
        }
        self.pass.hold(reason, 1);
        Ok(None)
    }

    async fn quiet_period(&self) -> Result<Duration, RewriteError> {
        let period = self.shared.times.min_age;
        if !self.is_attended && self.source.store().await?.is_local() {
            return Ok(period.max(UNATTENDED_QUIET));
        }
        Ok(period)
    }

    /// The version that was made from an original, or that it may be a duplicate of.
    fn copy_of(&self, key: &ObjectKey, original: &Original) -> Result<Option<ObjectRecord>, RewriteError> {
        let view = self.shared.metadata.local();
        let current = queries::current(&view, self.key.bucket, key)?;
        let Some(version) = original.version.filter(|_| original.is_adopted) else {
            return Ok(current.filter(|current| current.size == original.size));
        };
        for name in [VersionName::Id(version), VersionName::Null] {
            if let Lookup::Object(object) = queries::lookup(&view, self.key.bucket, key, Some(&name))?
                && object.version == version
            {
                return Ok(Some(*object));
            }
        }
        Ok(current.filter(|current| current.version < version))
    }

    /// Whether another transfer, or a backup file of its bucket, needs the object at a physical location.
    fn is_shared(&self, location: &str, sharers: &[Sharer]) -> Result<bool, RewriteError> {
        let view = self.shared.metadata.local();
        for sharer in sharers {
            let Some(Ok(key)) = location.strip_prefix(sharer.root.as_str()).map(object_key) else {
                continue;
            };
            let TransferKey { bucket, transfer } = sharer.key;
            let external = queries::external_version(&view, bucket, &key)?;
            if sharer.row.may_hide(key.as_str())
                || external.is_some_and(|object| object.content == Content::External(transfer))
            {
                return Ok(true);
            }
            let origin = queries::origin(&view, bucket, key.as_str())?.unwrap_or_default();
            if let Some(original) = origin.of(transfer)
                && self.shared.file_needs(&view, &sharer.key, original)?
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns whether the original is gone.
    async fn delete_original(&self, candidate: &Candidate) -> Result<bool, RewriteError> {
        let Some(found) = &candidate.found else {
            return Ok(true);
        };
        if let Some(copy) = &candidate.copy
            && !self.equals(copy, found).await?
        {
            return if candidate.is_adopted {
                Err(DIFFERENT)
            } else {
                Ok(false)
            };
        }
        let store = self.source.store().await?;
        store
            .delete(&self.row.spec.store_key(found.key.as_str()), &found.tag)
            .await?;
        Ok(true)
    }
}
