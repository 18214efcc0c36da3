//! Decides whether an object was deleted at its store. An unmounted disk or a wrong bucket lacks it, too.

use std::collections::HashSet;
use std::hash::BuildHasher;

use node_backend::plain::ScanQuery;
use raft_machine::queries;
use raft_types::ObjectKey;

use super::run::Run;
use crate::objects::RewriteError;

/// How many known keys are kept to recognize a remote by.
const LANDMARKS: usize = 16;
/// A remote is not recognized if it has shrunk by more than this factor.
const LARGEST_SHRINKAGE: u64 = 10;

const NOT_RECOGNIZED: RewriteError = RewriteError::Impossible(
    "the source lacks it, but the bucket keeps it because too few known objects were found there; check that the \
     source is mounted and run the transfer again, or delete it with an S3 client",
);

const EMPTY_FOLDER: RewriteError = RewriteError::Impossible(
    "the source lacks it, but the bucket keeps it because an empty folder is in its path; mount that folder's disk, \
     or remove the folder if its files were deleted, and run the transfer again",
);

/// What this task has seen of the store. After a resume it is incomplete, which never causes a deletion.
#[derive(Default)]
pub(super) struct ListedKeys {
    /// Only filled with `--deletes`, or to check originals.
    hashes: HashSet<u64>,
    /// Keys that were known before they were listed.
    landmarks: Vec<String>,
}

impl ListedKeys {
    pub(super) fn contains(&self, key: &str) -> bool {
        self.hashes.contains(&self.hashes.hasher().hash_one(key))
    }
}

impl Run {
    pub(super) fn note_listed(&self, key: &str) -> Result<(), RewriteError> {
        let mut listed = self.listed.lock();
        if self.row.spec.deletes || self.original_check.includes(key) {
            let hash = listed.hashes.hasher().hash_one(key);
            listed.hashes.insert(hash);
        }
        if listed.landmarks.len() < LANDMARKS && self.original(key)?.is_some_and(|known| !known.is_deleted) {
            listed.landmarks.push(key.to_owned());
        }
        Ok(())
    }

    /// Whether the store lacks the key. Fails unless its identity holds both before and after the check.
    pub(super) async fn is_gone(&self, key: &ObjectKey) -> Result<bool, RewriteError> {
        if self.exists(key.as_str()).await? {
            return Ok(false);
        }
        self.confirm_identity().await?;
        if self.exists(key.as_str()).await? || self.is_listed(key).await? {
            return Ok(false);
        }
        self.confirm_identity().await?;
        Ok(true)
    }

    /// Like [`is_gone`](Self::is_gone), but fails below what may be a mount point: the copy could be the last one.
    pub(super) async fn was_deleted(&self, key: &ObjectKey) -> Result<bool, RewriteError> {
        if !self.is_gone(key).await? {
            return Ok(false);
        }
        let store = self.source.store().await?;
        if store
            .is_below_empty_folder(&self.row.spec.store_key(key.as_str()))
            .await?
        {
            return Err(EMPTY_FOLDER);
        }
        Ok(true)
    }

    /// Whether the key's folder in a directory has no files. It may then be on an unmounted disk below the store's root,
    /// which the store's identity does not reveal.
    pub(super) async fn may_be_unmounted(&self, key: &ObjectKey) -> Result<bool, RewriteError> {
        let store = self.source.store().await?;
        let path = self.row.spec.store_key(key.as_str());
        let Some((folder, _)) = path.rsplit_once('/').filter(|_| store.is_local()) else {
            return Ok(false);
        };
        let page = store.scan(&ScanQuery::new(format!("{folder}/"), "", 100)).await?;
        Ok(page.entries.iter().all(|entry| entry.key.ends_with('/')))
    }

    async fn exists(&self, key: &str) -> Result<bool, RewriteError> {
        let store = self.source.store().await?;
        match store.head(&self.row.spec.store_key(key)).await {
            Ok(_) => Ok(true),
            Err(error) if error.is_not_found() => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// A provider, or a proxy before it, can respond with 404 for an object that exists.
    async fn is_listed(&self, key: &ObjectKey) -> Result<bool, RewriteError> {
        let store = self.source.store().await?;
        if store.is_local() {
            return Ok(false);
        }
        let query = ScanQuery::new(self.row.spec.store_key(key.as_str()), String::new(), 100);
        let page = store.scan(&query).await?;
        Ok(page.entries.iter().any(|entry| entry.key == query.prefix))
    }

    /// A backend has an identity object. A remote is only read, so it is recognized by the objects that it still has.
    async fn confirm_identity(&self) -> Result<(), RewriteError> {
        if let Some(backend) = self.row.spec.backend {
            let backend = self.shared.backends.get(backend);
            let backend = backend.ok_or(RewriteError::Wait("the leader cannot use the backend"))?;
            return Ok(backend.confirm_store(&*self.source.store().await?).await?);
        }
        let in_bucket = queries::bucket_counters(&self.shared.metadata.local(), self.key.bucket)?.objects;
        let expected = self.row.originals.objects.min(in_bucket);
        if self.row.progress.listed.objects.saturating_mul(LARGEST_SHRINKAGE) < expected {
            return Err(NOT_RECOGNIZED);
        }
        let landmarks = self.listed.lock().landmarks.clone();
        for key in landmarks {
            if self.exists(&key).await? {
                return Ok(());
            }
        }
        Err(NOT_RECOGNIZED)
    }
}
