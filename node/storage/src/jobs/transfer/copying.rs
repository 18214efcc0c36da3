//! One page of the copying phase. A page can be repeated.

use bytes::Bytes;
use raft_machine::queries::{self, KeyWriter, ListEntry, ListStart};
use raft_types::ObjectKey;
use raft_types::commands::{ObjectKeys, TransferChange};
use raft_types::limits::TRANSFER_KEYS;
use raft_types::records::{BackendState, ObjectRecord};

use super::original_check::LOST_ORIGINAL;
use super::run::{CHANGED, Run, Step, object_key};
use crate::objects::{RewriteError, TakenOver};

impl Run {
    /// Repeats deletions, copies external content into blobs and deletes originals, as far as the transfer asks for it.
    pub(super) async fn settle(&self, step: &mut Step) -> Result<(), RewriteError> {
        let row = &self.row;
        let stored = queries::transfer(&self.shared.metadata.local(), self.key.bucket, self.key.transfer)?;
        let has_external = stored.is_some_and(|stored| stored.external.objects > 0);
        let copies = has_external && super::wants_copies(&self.shared, &self.key, row)?;
        let checks = !self.original_check.is_empty()
            && super::backend_state(&self.shared, row)? != Some(BackendState::Removed);
        if !(copies || checks || row.spec.deletes || row.is_committed || row.is_cancelled) {
            return Ok(());
        }
        let view = self.shared.metadata.local();
        let bucket = self.key.bucket;
        let after = step.progress.after.clone();
        let page = raft_time::spawn_blocking(move || {
            queries::origins_after(&view.for_scan(), bucket, &after, TRANSFER_KEYS)
        });
        let page = page.await.map_err(|_| api_s3::port::Error::Internal)??;
        step.next = page
            .last()
            .filter(|_| page.len() == TRANSFER_KEYS)
            .map(|(last, _)| last.key.clone());
        let keys: Vec<_> = page
            .into_iter()
            .filter(|(_, origin)| origin.of(self.key.transfer).is_some())
            .map(|(origin, _)| origin.key)
            .collect();
        if row.is_cancelled {
            return self.cancel(keys).await;
        }
        let size_of = |key: &str| {
            let object = self.external(&object_key(key).ok()?).ok()??;
            Some(if copies { object.size } else { 0 })
        };
        let settled = self.for_each(keys.clone(), &mut step.skipped, size_of, |key| async move {
            let key = object_key(&key)?;
            let is_deleted = row.spec.deletes && self.repeat_deletion(&key).await?;
            if copies {
                self.copy(&key).await?;
            } else if checks {
                self.check_original(&key).await?;
            }
            Ok(u64::from(is_deleted))
        });
        let deleted = settled.await;
        // Also after a failure, because the rest may be waiting for the quota that this frees.
        if row.is_committed {
            self.delete_originals(keys, &mut step.skipped).await?;
        }
        step.progress.deleted += deleted?.into_iter().sum::<u64>();
        Ok(())
    }

    /// A migration remembers what it has copied. A restart would otherwise take those objects for a client's.
    async fn cancel(&self, keys: Vec<String>) -> Result<(), RewriteError> {
        let mut removed = Vec::new();
        for key in keys {
            let name = object_key(&key)?;
            let was_copied =
                self.is_copied(&name)? || (self.is_expired(&name)? && self.external(&name)?.is_none());
            if self.row.spec.backend.is_some() || !was_copied {
                removed.push(key);
            }
        }
        self.forget(removed, TransferChange::Remove).await
    }

    /// Deletes this transfer's object if the source has deleted it. Returns whether it did.
    async fn repeat_deletion(&self, key: &ObjectKey) -> Result<bool, RewriteError> {
        let is_listed = self.listed.lock().contains(key.as_str());
        if is_listed
            || self.original(key.as_str())?.is_none_or(|known| known.is_deleted)
            || self.writer(key)? != KeyWriter::Transfer(self.key.transfer)
        {
            return Ok(false);
        }
        if !self.was_deleted(key).await? {
            return Ok(false);
        }
        let outcome = self.source.take_over_deletion(key, None).await?;
        Ok(matches!(outcome, TakenOver::Done(_)))
    }

    pub(super) async fn forget(
        &self,
        keys: Vec<String>,
        how: fn(ObjectKeys) -> TransferChange,
    ) -> Result<(), RewriteError> {
        let keys: Vec<_> = keys.iter().map(|key| object_key(key)).collect::<Result<_, _>>()?;
        let is_done = keys.is_empty()
            || self
                .source
                .change(Some(self.revision()), how(ObjectKeys { keys }))
                .await?;
        if is_done { Ok(()) } else { Err(CHANGED) }
    }

    /// Copies the key's external content, if it has any, into blobs.
    async fn copy(&self, key: &ObjectKey) -> Result<(), RewriteError> {
        loop {
            let Some(object) = self.external(key)? else {
                return Ok(());
            };
            let copy = |throttle| {
                self.shared
                    .gateway
                    .copy_external((self.key.bucket, key, &object), throttle)
            };
            match self.shared.backends.pace().run(copy).await {
                Ok(true) => {
                    self.count_copy(object.size);
                    return Ok(());
                }
                Ok(false) => {}
                Err(RewriteError::Store(error)) if error.is_not_found() && self.is_gone(key).await? => {
                    if self.may_have_deleted_original(&object)? || self.may_be_unmounted(key).await? {
                        return Err(RewriteError::Impossible(LOST_ORIGINAL));
                    }
                    self.forget(vec![key.as_str().to_owned()], TransferChange::Remove)
                        .await?;
                    return Err(RewriteError::Impossible(
                        "it was deleted at the source, and so removed from the bucket",
                    ));
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Fails if the key is uncopied and has lost its original.
    async fn check_original(&self, key: &ObjectKey) -> Result<(), RewriteError> {
        if !self.original_check.includes(key.as_str()) || self.listed.lock().contains(key.as_str()) {
            return Ok(());
        }
        if self.external(key)?.is_some() && self.is_gone(key).await? {
            return Err(RewriteError::Impossible(LOST_ORIGINAL));
        }
        Ok(())
    }

    /// An earlier incarnation may have committed the import, and deleted the original after a copy that this one does
    /// not know. Such a version is lost, and must stay listed: a client that mirrors the bucket would repeat a removal.
    fn may_have_deleted_original(&self, object: &ObjectRecord) -> Result<bool, RewriteError> {
        let identity = queries::identity(&self.shared.metadata.local())?;
        let is_earlier = identity.is_some_and(|now| object.version.incarnation < now.incarnation.counter);
        Ok(is_earlier && self.row.spec.backend.is_some())
    }

    /// Writes the current versions to the store.
    pub(super) async fn export(&self, step: &mut Step) -> Result<(), RewriteError> {
        let start = ListStart::from_marker(step.progress.after.clone().into(), b"", b"");
        let query = queries::ListQuery {
            bucket: self.key.bucket,
            prefix: Bytes::new(),
            delimiter: Bytes::new(),
            start,
            limit: TRANSFER_KEYS,
        };
        let view = self.shared.metadata.local().for_scan();
        let page = raft_time::spawn_blocking(move || queries::list_objects(&view, &query));
        let page = page.await.map_err(|_| api_s3::port::Error::Internal)??;
        let mut keys = Vec::new();
        for entry in page.entries {
            if let ListEntry::Object(key, object) = entry {
                step.progress.listed.add(object.size);
                keys.push(key.as_str().to_owned());
            }
        }
        step.next = page.next.and(keys.last().cloned());
        let size_of = |key: &str| {
            let key = object_key(key).ok()?;
            let object = queries::current(&self.shared.metadata.local(), self.key.bucket, &key).ok()??;
            Some(object.size)
        };
        let written = self.for_each(keys, &mut step.skipped, size_of, |key| async move {
            let key = object_key(&key)?;
            let export = |throttle| self.source.export(&key, throttle);
            if let Some(size) = self.shared.backends.pace().run(export).await? {
                self.count_copy(size);
            }
            Ok(())
        });
        written.await?;
        Ok(self.source.store().await?.flush().await?)
    }
}
