//! The listing phase. Every entry of the store ends up in the bucket, superseded by a client, or skipped with a reason.
//!
//! A migration copies each object as it is listed. An import, and a migration below feature level 6, records it as
//! external content.

use std::collections::BTreeMap;

use api_s3::port::Error;
use node_backend::meter::housekeeping;
use node_backend::plain::{History, ScanPage, ScanQuery, Version};
use raft_machine::queries::{self, KeyWriter};
use raft_types::commands::{FoundOriginal, FoundOriginals, TransferChange};
use raft_types::limits::TRANSFER_KEYS;
use raft_types::records::{Content, ObjectRecord, SkippedRecord};
use raft_types::{MillisUtc, ObjectKey};
use tokio::task::JoinSet;

use super::run::{CHANGED, Run, Step, object_key};
use crate::objects::{RewriteError, TakenOver, superseded};

const PAGE: usize = 1000;

const NOT_FOUND: RewriteError = RewriteError::Impossible(
    "the source lists it but does not return it; if it was changed or deleted meanwhile, run the transfer again",
);
const STALE: RewriteError = RewriteError::Impossible(
    "it has changed at the source since it was copied; run `migrate --update`, or upload it with an S3 client",
);
const NOT_RECORDED: RewriteError =
    RewriteError::Impossible("its metadata is too large for the bucket; upload it with an S3 client");
const CONFLICT: RewriteError = RewriteError::Impossible(
    "another transfer has stored other bytes under its key; upload the right object with an S3 client",
);
const RECREATED: RewriteError = RewriteError::Impossible(
    "it was written under a key that the committed import has had before; rename it, or upload it with an S3 client",
);
const AT_OTHER_STORE: RewriteError = RewriteError::Impossible(
    "another transfer has its key and has not copied it; finish or cancel that transfer, then run this one again",
);

/// What became of an entry that is not skipped.
pub(super) enum Listed {
    /// The bucket has it.
    Present,
    /// A client has written or deleted its key.
    Superseded,
    /// It is to be recorded with the next batch.
    Found(Box<FoundOriginal>),
}

impl Run {
    pub(super) async fn list(&self, step: &mut Step) -> Result<(), RewriteError> {
        let spec = &self.row.spec;
        let query = ScanQuery::new(spec.prefix.clone(), step.progress.cursor.clone(), PAGE);
        let page = self.scan(&query).await?;
        // A disk that is not mounted lists nothing, too.
        if let Some(backend) = spec.backend.and_then(|backend| self.shared.backends.get(backend)) {
            backend.confirm_store(&*self.source.store().await?).await?;
        }
        step.next = page.next;
        let stripped = spec.prefixes().1;
        for passed in page.skipped {
            let key = passed.key.strip_prefix(stripped).filter(|key| !key.is_empty());
            let key = key.unwrap_or(&passed.key).to_owned();
            self.note_listed(&key)?;
            let reason = passed.reason;
            step.skipped.push(SkippedRecord { key, reason });
        }
        let mut entries = BTreeMap::new();
        for History { key, versions, .. } in page.entries {
            let key = key.strip_prefix(stripped).unwrap_or_default();
            // The folder marker of a stripped prefix stands for the bucket itself.
            if key.is_empty() && versions.iter().all(|version| version.size == 0) {
                continue;
            }
            for version in versions.iter().filter(|version| !version.is_delete_marker) {
                step.progress.listed.add(version.size);
            }
            self.note_listed(key)?;
            entries.insert(key.to_owned(), versions);
        }
        let keys = entries.keys().cloned().collect();
        let entries = &entries;
        let size_of = |key: &str| Some(Version::total_size(entries.get(key)?));
        let visited = self.for_each(keys, &mut step.skipped, size_of, |key| async move {
            self.visit_and_refresh(&object_key(&key)?, &entries[&key]).await
        });
        let mut found = Vec::new();
        for listed in visited.await? {
            match listed {
                Listed::Present => {}
                Listed::Superseded => step.progress.superseded += 1,
                Listed::Found(original) => found.push(*original),
            }
        }
        raft::failpoint::reach(&["cp_d4"]).await;
        for batch in found.chunks(TRANSFER_KEYS) {
            self.record(batch, step).await?;
        }
        Ok(())
    }

    async fn scan(&self, query: &ScanQuery) -> Result<ScanPage<History>, RewriteError> {
        let store = self.source.store().await?;
        let worker = self.shared.backends.pace().worker();
        let page = if self.row.spec.copies_versions {
            store.scan_versions(query).await?
        } else {
            store.scan(query).await?.into()
        };
        worker.finish().await;
        Ok(page)
    }

    async fn visit_and_refresh(&self, key: &ObjectKey, versions: &[Version]) -> Result<Listed, RewriteError> {
        let listed = self.visit(key, versions).await?;
        self.source.check_replicas(key, versions).await?;
        // An external version gets its tags and lock when it is copied. A client's version keeps its own.
        if self.row.spec.refreshes_attributes
            && self.external(key)?.is_none()
            && (self.row.spec.copies_versions || self.writer(key)? != KeyWriter::Client)
        {
            Box::pin(self.source.refresh_attributes(key, versions)).await?;
        }
        Ok(listed)
    }

    /// Makes no request for an object that is listed with its recorded tag.
    async fn visit(&self, key: &ObjectKey, versions: &[Version]) -> Result<Listed, RewriteError> {
        let spec = &self.row.spec;
        let newest = versions.last().ok_or(NOT_FOUND)?;
        if !newest.is_delete_marker && self.is_expired(key)? {
            return Err(RewriteError::Impossible(superseded::EXPIRED));
        }
        if newest.id.is_some() {
            return self.copy_history(key, versions).await;
        }
        let mut tag = newest.tag.clone();
        // Once recorded, it would look like an original that a client has superseded.
        if self.is_recreated(key)? {
            return self.account_for(key, tag.as_deref(), newest.modified_ms).await;
        }
        if let Some(known) = self.original(key.as_str())? {
            if tag.is_none() {
                tag = Some(self.look_up(key).await?.tag);
            }
            // A copy onto itself replaces an object's metadata and keeps its ETag.
            let is_rewritten = known
                .modified
                .is_some_and(|time| time.seconds() < MillisUtc(newest.modified_ms).seconds());
            let needs_copy = spec.updates && (is_rewritten || self.source.has_lost_copy(key)?);
            let is_unchanged = tag.as_ref() == Some(&known.tag) && !needs_copy;
            // The old tag of a changed object stays recorded, so that every run reports the change.
            if is_unchanged || (!spec.updates && self.is_copied(key)?) {
                return self.account_for(key, tag.as_deref(), newest.modified_ms).await;
            }
        }
        if spec.backend.is_some() || !queries::has_live_transfers(&self.shared.metadata.local())? {
            return Ok(Listed::Found(Box::new(self.look_up(key).await?)));
        }
        match self.take_over(key, None).await? {
            TakenOver::Done(_) | TakenOver::Unchanged => Ok(Listed::Present),
            TakenOver::Superseded => self.account_for(key, tag.as_deref(), newest.modified_ms).await,
        }
    }

    fn is_recreated(&self, key: &ObjectKey) -> Result<bool, RewriteError> {
        Ok(self.row.is_committed && superseded::is_recreated(&self.shared.metadata.local(), &self.key, key)?)
    }

    async fn look_up(&self, key: &ObjectKey) -> Result<FoundOriginal, RewriteError> {
        let worker = self.shared.backends.pace().worker();
        let found = self.source.look_up(key).await?;
        worker.finish().await;
        found.ok_or(NOT_FOUND)
    }

    /// Copies in a task of its own, so that the objects in flight are hashed and encrypted on several threads.
    pub(super) async fn take_over(
        &self,
        key: &ObjectKey,
        version: Option<(String, MillisUtc)>,
    ) -> Result<TakenOver, RewriteError> {
        let source = self.source.clone();
        let backends = self.shared.backends.clone();
        let key = key.clone();
        let mut task = JoinSet::new();
        task.spawn(housekeeping(Box::pin(async move {
            let version = version.as_ref().map(|(id, time)| (id.as_str(), *time));
            let copy = |throttle| source.take_over(&key, version, throttle);
            backends.pace().run(copy).await
        })));
        let outcome = task.join_next().await.and_then(Result::ok);
        match outcome.ok_or(Error::Internal)? {
            Ok(TakenOver::Done(size)) => {
                self.count_copy(size);
                Ok(TakenOver::Done(size))
            }
            Err(RewriteError::Store(error)) if error.is_not_found() => Err(NOT_FOUND),
            outcome => outcome,
        }
    }

    /// Records originals, and checks what the state machine has made of each.
    async fn record(&self, batch: &[FoundOriginal], step: &mut Step) -> Result<(), RewriteError> {
        let import = TransferChange::Import(FoundOriginals {
            found: batch.to_vec(),
        });
        if !self.source.change(None, import).await? {
            return Err(CHANGED);
        }
        let mut tags = BTreeMap::new();
        for found in batch {
            tags.insert(found.key.as_str().to_owned(), (found.tag.clone(), found.modified));
        }
        let keys = tags.keys().cloned().collect();
        let tags = &tags;
        let checked = self.for_each(
            keys,
            &mut step.skipped,
            |_| None,
            |key| async move {
                let (tag, modified) = &tags[&key];
                self.account_for(&object_key(&key)?, Some(tag.as_str()), modified.0)
                    .await
            },
        );
        for listed in checked.await? {
            step.progress.superseded += u64::from(matches!(listed, Listed::Superseded));
        }
        Ok(())
    }

    /// Fails with the reason unless the bucket has the store's object, which has this tag, or a client has replaced it.
    pub(super) async fn account_for(
        &self,
        key: &ObjectKey,
        tag: Option<&str>,
        modified_ms: u64,
    ) -> Result<Listed, RewriteError> {
        let known = self.original(key.as_str())?;
        let is_recorded = known.is_some_and(|known| known.is_adopted && tag == Some(known.tag.as_str()));
        let difference = match self.writer(key)? {
            KeyWriter::Transfer(other) if other != self.key.transfer => CONFLICT,
            KeyWriter::Client if self.is_too_old(key, modified_ms, false)? => {
                RewriteError::Impossible(superseded::NEWER_AT_SOURCE)
            }
            _ if is_recorded => return Ok(Listed::Present),
            KeyWriter::Client if self.is_recreated(key)? => RECREATED,
            KeyWriter::Client => return Ok(Listed::Superseded),
            KeyWriter::Transfer(_) if self.external(key)?.is_none() => STALE,
            KeyWriter::Transfer(_) | KeyWriter::Unwritten => return Err(NOT_RECORDED),
        };
        let current = queries::current(&self.shared.metadata.local(), self.key.bucket, key)?;
        let Some(object) = current else {
            return Err(difference);
        };
        if self.row.spec.copies_all && matches!(object.content, Content::External(_)) {
            return Err(AT_OTHER_STORE);
        }
        let has_same_digest =
            !self.row.spec.has_opaque_etags && tag == Some(object.etag.to_string().as_str());
        if has_same_digest || self.equals(&object, &self.look_up(key).await?).await? {
            Ok(Listed::Present)
        } else {
            Err(difference)
        }
    }

    /// Whether a version and an original have the same bytes.
    pub(super) async fn equals(
        &self,
        object: &ObjectRecord,
        found: &FoundOriginal,
    ) -> Result<bool, RewriteError> {
        if object.size != found.object.size {
            return Ok(false);
        }
        let compare = |throttle| {
            self.source
                .has_same_bytes(&found.key, object, &found.tag, throttle)
        };
        self.shared.backends.pace().run(compare).await
    }
}
