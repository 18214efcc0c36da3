//! One page of each phase of a transfer. A page can be repeated.

use bytes::Bytes;
use node_backend::plain::{Entry, ListQuery};
use raft_machine::queries::{self, ListEntry, ListStart};
use raft_types::ObjectKey;
use raft_types::commands::{FoundOriginals, ObjectKeys, TransferChange};
use raft_types::limits::TRANSFER_KEYS;
use raft_types::records::{Content, Original};

use super::run::{CONCURRENCY, Run, Step};
use crate::jobs::convert::admit;
use crate::objects::RewriteError;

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
            let mut new = Vec::new();
            for Entry { key, size, tag, .. } in batch {
                step.progress.listed.add(*size);
                if self
                    .original(key)?
                    .is_none_or(|known| tag.as_ref().is_some_and(|tag| *tag != known.tag))
                {
                    new.push(key.clone());
                }
            }
            let found = self.for_each(new, &mut step.skipped, |key| async move {
                self.source.look_up(&object_key(&key)?).await
            });
            let found: Vec<_> = found.await?.into_iter().flatten().collect();
            if !found.is_empty()
                && !self
                    .source
                    .change(None, TransferChange::Import(FoundOriginals { found }))
                    .await?
            {
                return Err(CHANGED);
            }
            for Entry { key, .. } in batch {
                step.progress.superseded +=
                    u64::from(self.original(key)?.is_some_and(|known| !known.is_adopted));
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
        let mut keys: Vec<_> = page
            .into_iter()
            .filter(|(_, origin)| origin.of(self.key.transfer).is_some())
            .map(|(origin, _)| origin.key)
            .collect();
        if !row.is_cancelled {
            let settled = self.for_each(keys, &mut step.skipped, |key| async move {
                let object = object_key(&key)?;
                let copied = if copies { self.copy(&object).await? } else { None };
                Ok((
                    copied,
                    (row.is_committed && self.delete_original(&object).await?).then_some(key),
                ))
            });
            let (copied, deleted): (Vec<_>, Vec<_>) = settled.await?.into_iter().unzip();
            copied
                .into_iter()
                .flatten()
                .for_each(|size| step.progress.copied.add(size));
            keys = deleted.into_iter().flatten().collect();
        }
        let keys: Vec<_> = keys.iter().map(|key| object_key(key)).collect::<Result<_, _>>()?;
        if !keys.is_empty()
            && !self
                .source
                .change(Some(row.revision), TransferChange::Forget(ObjectKeys { keys }))
                .await?
        {
            return Err(CHANGED);
        }
        Ok(())
    }

    /// Returns the size of what was copied.
    async fn copy(&self, key: &ObjectKey) -> Result<Option<u64>, RewriteError> {
        loop {
            let object = queries::external_version(&self.shared.metadata.local(), self.key.bucket, key)?;
            let Some(object) = object.filter(|object| object.content == Content::External(self.key.transfer))
            else {
                return Ok(None);
            };
            let throttle = admit(&self.pace, CONCURRENCY).await;
            if Box::pin(
                self.shared
                    .gateway
                    .copy_external((self.key.bucket, key, &object), throttle),
            )
            .await?
            {
                return Ok(Some(object.size));
            }
        }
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
            Box::pin(
                self.source
                    .export(&object_key(&key)?, admit(&self.pace, CONCURRENCY).await),
            )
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
