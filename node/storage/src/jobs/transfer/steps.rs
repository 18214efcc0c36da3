//! One page of each phase of a transfer. A page can be repeated.

use bytes::Bytes;
use node_backend::plain::{Entry, ListQuery};
use raft_machine::queries::{self, ListEntry, ListStart};
use raft_types::ObjectKey;
use raft_types::commands::{FoundOriginals, ObjectKeys, TransferChange};
use raft_types::limits::TRANSFER_KEYS;
use raft_types::records::{Content, Original, SkippedRecord};

use super::run::{Run, Step};
use crate::objects::RewriteError;

const IN_BACKUP_FILE: &str =
    "the newest backup file may need its original; run `holdfast admin backup`, then commit again";
const CHANGED: RewriteError = RewriteError::Wait("the transfer has been changed");

fn object_key(key: &str) -> Result<ObjectKey, RewriteError> {
    key.parse()
        .map_err(|_| RewriteError::Impossible("it is not a valid S3 key"))
}

impl Run {
    fn original(&self, key: &str) -> Result<Option<Original>, RewriteError> {
        let origin = queries::origin(&self.shared.metadata.local(), self.key.bucket, key)?;
        Ok(origin.and_then(|origin| origin.of(self.key.transfer).cloned()))
    }

    /// Lists the store, and imports the objects that are new or have changed.
    pub(super) async fn list(&self, step: &mut Step) -> Result<(), RewriteError> {
        let spec = &self.row.spec;
        let query = ListQuery {
            prefix: spec.prefix.clone(),
            after: spec.store_key(&step.progress.after),
            limit: 1000,
            ..Default::default()
        };
        let page = self.source.store().await?.list(&query).await?;
        let in_bucket = |key: &str| key.strip_prefix(spec.prefixes().1).unwrap_or_default().to_owned();
        step.next = page.next.as_deref().map(in_bucket);
        let entries: Vec<_> = page
            .entries
            .into_iter()
            .map(|entry| Entry {
                key: in_bucket(&entry.key),
                ..entry
            })
            .collect();
        for (number, batch) in (1..).zip(entries.chunks(TRANSFER_KEYS)) {
            let (mut new, mut adopted) = (Vec::new(), Vec::new());
            for Entry { key, size, tag, .. } in batch {
                step.progress.listed.add(*size);
                let known = self.original(key)?;
                adopted.push(known.as_ref().is_some_and(|known| known.is_adopted));
                if known.is_none_or(|known| tag.as_ref().is_some_and(|tag| *tag != known.tag)) {
                    new.push(key.clone());
                }
            }
            let found = self.for_each(new, &mut step.skipped, |key| async move {
                self.source.look_up(&object_key(&key)?).await
            });
            let found: Vec<_> = found.await?.into_iter().flatten().collect();
            raft::failpoint::reach(&["cp_d4"]).await;
            if !found.is_empty()
                && !self
                    .source
                    .change(None, TransferChange::Import(FoundOriginals { found }))
                    .await?
            {
                return Err(CHANGED);
            }
            for (Entry { key, .. }, was_adopted) in batch.iter().zip(adopted) {
                if self.original(key)?.is_some_and(|known| !known.is_adopted) {
                    step.progress.superseded += 1;
                    let reason =
                        "it has changed at the source since it was migrated; the bucket keeps what it has"
                            .to_owned();
                    step.skipped
                        .extend((was_adopted && spec.backend.is_none()).then(|| SkippedRecord {
                            key: key.clone(),
                            reason,
                        }));
                }
            }
            // One command saves the skipped objects of one batch.
            if !step.skipped.is_empty() && number * TRANSFER_KEYS < entries.len() {
                step.next = batch.last().map(|last| last.key.clone());
                break;
            }
        }
        Ok(())
    }

    /// Copies external content into blobs and deletes originals, as far as the transfer asks for either.
    pub(super) async fn settle(&self, step: &mut Step) -> Result<(), RewriteError> {
        let (copies, row) = (
            super::wants_copies(&self.shared, &self.key, &self.row)?,
            &self.row,
        );
        if !(copies || row.is_committed || row.is_cancelled) {
            return Ok(());
        }
        let (view, bucket, after) = (
            self.shared.metadata.local(),
            self.key.bucket,
            step.progress.after.clone(),
        );
        let page =
            tokio::task::spawn_blocking(move || queries::origins_after(&view, bucket, &after, TRANSFER_KEYS));
        let page = page.await.map_err(|_| api::port::Error::Internal)??;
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
            return self.forget(keys, TransferChange::Remove).await;
        }
        let wanted = if copies { keys.clone() } else { Vec::new() };
        let copied = self
            .for_each(wanted, &mut step.skipped, |key| async move {
                self.copy(&object_key(&key)?).await
            })
            .await;
        // Also after a failure, because the rest may be waiting for the quota that this frees.
        if row.is_committed {
            self.delete_originals(keys, &mut step.skipped).await?;
        }
        copied?
            .into_iter()
            .flatten()
            .for_each(|size| step.progress.copied.add(size));
        Ok(())
    }

    /// Deletes the originals that neither a version nor the newest backup needs.
    async fn delete_originals(
        &self,
        keys: Vec<String>,
        skipped: &mut Vec<SkippedRecord>,
    ) -> Result<(), RewriteError> {
        let view = self.shared.metadata.local();
        let mut unneeded = Vec::new();
        for key in keys {
            let Some(original) = self.original(&key)?.filter(|original| original.is_adopted) else {
                continue;
            };
            if queries::external_version(&view, self.key.bucket, &object_key(&key)?)?.is_some() {
                continue;
            }
            if self.shared.file_needs(&view, &self.key, &original)? {
                skipped.push(SkippedRecord {
                    key,
                    reason: IN_BACKUP_FILE.to_owned(),
                });
            } else {
                unneeded.push(key);
            }
        }
        if !unneeded.is_empty() && !matches!(self.shared.release_originals(&view).await, Ok(true)) {
            return Err(RewriteError::Wait(
                "the originals are needed until the next automatic backup succeeds",
            ));
        }
        drop(view);
        let deleted = parking_lot::Mutex::new(Vec::new());
        let outcome = self.for_each(unneeded, skipped, |key| async {
            if self.delete_original(&object_key(&key)?).await? {
                deleted.lock().push(key);
            }
            Ok(())
        });
        let outcome = outcome.await;
        self.forget(deleted.into_inner(), TransferChange::Forget).await?;
        outcome.map(drop)
    }

    async fn forget(
        &self,
        keys: Vec<String>,
        how: fn(ObjectKeys) -> TransferChange,
    ) -> Result<(), RewriteError> {
        let keys: Vec<_> = keys.iter().map(|key| object_key(key)).collect::<Result<_, _>>()?;
        let is_done = keys.is_empty()
            || self
                .source
                .change(Some(self.row.revision), how(ObjectKeys { keys }))
                .await?;
        if is_done { Ok(()) } else { Err(CHANGED) }
    }

    /// Returns the size of what was copied.
    async fn copy(&self, key: &ObjectKey) -> Result<Option<u64>, RewriteError> {
        loop {
            let object = queries::external_version(&self.shared.metadata.local(), self.key.bucket, key)?;
            let Some(object) = object.filter(|object| object.content == Content::External(self.key.transfer))
            else {
                return Ok(None);
            };
            let copy = |throttle| {
                self.shared
                    .gateway
                    .copy_external((self.key.bucket, key, &object), throttle)
            };
            match self.shared.backends.pace().run(copy).await {
                Ok(true) => return Ok(Some(object.size)),
                Ok(false) => {}
                Err(RewriteError::Store(error)) if error.is_not_found() && self.is_gone(key).await? => {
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

    /// Asks for a listing, because a 404 can also mean that the bucket is missing.
    async fn is_gone(&self, key: &ObjectKey) -> Result<bool, RewriteError> {
        let query = ListQuery {
            prefix: self.row.spec.store_key(key.as_str()),
            limit: 1,
            ..Default::default()
        };
        Ok(self
            .source
            .store()
            .await?
            .list(&query)
            .await?
            .entries
            .iter()
            .all(|entry| entry.key != query.prefix))
    }

    /// Deletes an original that no version needs, unless another program has changed it. Returns whether it is gone.
    async fn delete_original(&self, key: &ObjectKey) -> Result<bool, RewriteError> {
        let Some(original) = self
            .original(key.as_str())?
            .filter(|original| original.is_adopted)
        else {
            return Ok(false);
        };
        // Of any transfer: a duplicate at this store is the only spare copy of such a version.
        if queries::external_version(&self.shared.metadata.local(), self.key.bucket, key)?.is_some() {
            return Ok(false);
        }
        if !self
            .row
            .spec
            .backend
            .and_then(|backend| self.shared.backends.get(backend))
            .is_some_and(|backend| backend.takes_writes())
        {
            return Err(RewriteError::Wait("the leader cannot use the backend"));
        }
        match self.source.look_up(key).await? {
            Some(found) if found.tag == original.tag => {
                self.source
                    .store()
                    .await?
                    .delete(&self.row.spec.store_key(key.as_str()), &found.tag)
                    .await?;
                Ok(true)
            }
            Some(found) => self
                .source
                .change(
                    None,
                    TransferChange::Import(FoundOriginals { found: vec![found] }),
                )
                .await
                .map(|_| false)
                .map_err(Into::into),
            None => Ok(true),
        }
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
        let view = self.shared.metadata.local();
        let page = tokio::task::spawn_blocking(move || queries::list_objects(&view, &query));
        let page = page.await.map_err(|_| api::port::Error::Internal)??;
        let mut keys = Vec::new();
        for entry in page.entries {
            if let ListEntry::Object(key, object) = entry {
                step.progress.listed.add(object.size);
                keys.push(key.as_str().to_owned());
            }
        }
        step.next = page.next.and(keys.last().cloned());
        let written = self.for_each(keys, &mut step.skipped, |key| async move {
            let key = object_key(&key)?;
            self.shared
                .backends
                .pace()
                .run(|throttle| self.source.export(&key, throttle))
                .await
        });
        written
            .await?
            .into_iter()
            .flatten()
            .for_each(|size| step.progress.copied.add(size));
        Ok(self.source.store().await?.flush().await?)
    }
}
