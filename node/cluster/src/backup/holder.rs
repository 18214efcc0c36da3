//! Lists and deletes the backup files on one backend.

use std::collections::BTreeMap;
use std::sync::Arc;

use node_backend::listing::MAX_DELETE_BATCH;
use node_backend::{KeyPrefix, Listing, Target, TargetKind};
use node_common::chain;
use node_server::lifecycle::AssembleError as Error;
use node_storage::replicas::AttachedBackend;
use raft_types::ClusterId;

use super::archive::{self, FileCopy, Name};

pub(super) struct Holder {
    pub(super) attached: Arc<AttachedBackend>,
    folder: KeyPrefix,
    pub(super) is_draining: bool,
    pub(super) is_listed: bool,
    /// With their sizes.
    pub(super) files: BTreeMap<Name, u64>,
    /// Every version and incomplete upload of them, with its size.
    pub(super) targets: Vec<(Name, u64, Target)>,
}

impl Holder {
    pub(super) fn new(attached: Arc<AttachedBackend>, cluster: ClusterId) -> Result<Self, Error> {
        Ok(Self {
            folder: archive::folder(&attached.prefix, cluster)?,
            attached,
            is_draining: false,
            is_listed: false,
            files: BTreeMap::new(),
            targets: Vec::new(),
        })
    }

    pub(super) fn copy(&self, size: u64) -> FileCopy {
        FileCopy {
            backend: Arc::clone(&self.attached.backend),
            folder: self.folder.clone(),
            size,
        }
    }

    pub(super) async fn list(&mut self) -> Result<(), Error> {
        self.targets.clear();
        for listing in [Listing::Objects, Listing::Versions, Listing::Incomplete] {
            for (name, size, target) in archive::list(&*self.attached.backend, &self.folder, listing).await? {
                if listing != Listing::Objects {
                    self.targets.push((name, size, target));
                } else if name != Name::HEAD {
                    self.files.insert(name, size);
                }
            }
        }
        Ok(())
    }

    pub(super) fn bytes(&self) -> u64 {
        self.targets.iter().map(|(_, size, _)| size).sum()
    }

    /// Returns the bytes freed.
    pub(super) async fn delete(&self, is_unneeded: impl Fn(&Name) -> bool) -> u64 {
        let mut unneeded = self.targets.clone();
        unneeded.retain(|(name, ..)| is_unneeded(name));
        delete_files(&self.attached, &unneeded).await
    }

    /// Deletes the listed versions of the head file, except the one that is current now.
    pub(super) async fn delete_old_heads(&self) {
        let mut heads = self.targets.clone();
        heads
            .retain(|(name, _, target)| *name == Name::HEAD && matches!(target.kind, TargetKind::Version(_)));
        let Some((.., target)) = heads.first() else {
            return;
        };
        let head = self.attached.backend.head(&target.key).await;
        if let Some(version) = head.ok().and_then(|head| head.version) {
            let current = TargetKind::Version(version);
            heads.retain(|(.., target)| target.kind != current);
            delete_files(&self.attached, &heads).await;
        }
    }
}

/// Returns the bytes freed. Deletions that fail or must wait are left for the next survey.
pub(super) async fn delete_files(attached: &AttachedBackend, files: &[(Name, u64, Target)]) -> u64 {
    if attached.delays_deletions() {
        return 0;
    }
    let mut freed = 0;
    for batch in files.chunks(MAX_DELETE_BATCH) {
        let targets: Vec<_> = batch.iter().map(|(.., target)| target.clone()).collect();
        match attached.backend.delete(&targets).await {
            Ok(results) => {
                let deleted = batch.iter().zip(results).filter(|(_, result)| result.is_ok());
                freed += deleted.map(|((_, size, _), _)| size).sum::<u64>();
            }
            Err(error) => tracing::warn!(error = chain(&error), "cannot delete old backup files"),
        }
    }
    freed
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use node_backend::{Body, PutMode, PutOptions};
    use node_storage::testing::{Options, World};

    use super::*;

    #[tokio::test]
    async fn only_the_current_head_stays() {
        for versioned in [true, false] {
            let options = Options {
                versioned,
                ..Options::default()
            };
            let world = Box::pin(World::with(options)).await;
            let attached = world.attached.get(world.backends[0].id).unwrap();
            let mut holder = Holder::new(Arc::clone(&attached), world.identity.cluster).unwrap();
            let key = Name::HEAD.key(&holder.folder).unwrap();
            for text in ["old", "newer", "current"] {
                let options = PutOptions {
                    mode: PutMode::Replace,
                    checksum: None,
                };
                let body = Body::from_bytes(Bytes::from(text));
                attached.backend.put(&key, body, options).await.unwrap();
            }
            holder.list().await.unwrap();
            holder.delete_old_heads().await;
            holder.list().await.unwrap();
            assert_eq!(holder.bytes(), "current".len() as u64);
            holder.delete(|_| true).await;
            Box::pin(world.finish()).await;
        }
    }
}
