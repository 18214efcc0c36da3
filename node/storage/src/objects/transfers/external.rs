//! Versions with external content, whose bytes are at the store of an import or migration.

use std::fmt::Debug;
use std::sync::Arc;

use api_s3::port::{ByteRange, Error};
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};
use md5::{Digest, Md5};
use node_backend::plain::{Head, PlainStore};
use node_backend::{ErrorKind, Operation, Reply};
use raft_machine::{Fault, ReadTables, queries};
use raft_types::commands::{ChangeTransfer, FoundOriginal, FoundOriginals, NewObject, TransferChange};
use raft_types::keys::Table;
use raft_types::records::{Content, MetadataPair, ObjectRecord, StorageClass, TransferSpec};
use raft_types::{
    BackendName, BucketId, Command, ETag, Feature, MillisUtc, ObjectKey, Outcome, Record, Rejection,
    TransferId, limits, reserved,
};

use crate::objects::encryption::rewrite::RewriteError;
use crate::objects::errors::{execute_failed, state_fault, store_failed, unexpected};
use crate::objects::gateway::Gateway;
use crate::objects::memory::UserBudget;
use crate::objects::reads::body::{ObjectBody, plain_source_memory};
use crate::objects::writes::footer::headers_of_footer;

/// Opens backends and remotes as stores of plain objects.
pub trait Stores: Debug + Send + Sync {
    fn open<'a>(&'a self, name: &'a BackendName, is_backend: bool) -> Reply<'a, Arc<dyn PlainStore>>;
}

/// A transfer, with the means to reach its store.
#[derive(Debug, Clone)]
pub(crate) struct Source {
    pub(crate) gateway: Gateway,
    pub(crate) bucket: BucketId,
    pub(crate) transfer: TransferId,
    pub(crate) spec: TransferSpec,
}

impl Source {
    pub(crate) async fn store(&self) -> node_backend::Result<Arc<dyn PlainStore>> {
        let stores = &self.gateway.parts.stores;
        let store = stores.open(&self.spec.store, self.spec.backend.is_some()).await?;
        let Some(bucket) = &self.spec.source_bucket else {
            return Ok(store);
        };
        let sibling = store.sibling(bucket).await?;
        sibling.ok_or_else(|| {
            let kind = ErrorKind::invalid("a directory has no buckets; omit --source-bucket");
            node_backend::Error::new(kind, Operation::Open, &Arc::new(self.spec.store.clone()))
        })
    }

    /// What the store holds under a key of the bucket.
    pub(crate) async fn look_up(&self, key: &ObjectKey) -> Result<Option<FoundOriginal>, RewriteError> {
        let head = match self
            .store()
            .await?
            .head_readable(&self.spec.store_key(key.as_str()))
            .await
        {
            Err(error) if error.is_not_found() => return Ok(None),
            head => head?,
        };
        self.adapted(found_original(key, head)?).map(Some)
    }

    /// Gives an original the bucket's default storage class, and only metadata that every node knows.
    pub(crate) fn adapted(&self, mut found: FoundOriginal) -> Result<FoundOriginal, RewriteError> {
        let parts = &self.gateway.parts;
        drop_unsupported(&parts.metadata.local(), &mut found.object.metadata)?;
        let policy = parts.backends.policy();
        if !policy.classes.defined.is_empty()
            && let Some(bucket) = queries::bucket(&parts.metadata.local(), self.bucket)?
        {
            found.object.placement = policy.classes.default_of(&bucket.name);
            found.object.storage_class = found.object.placement.label();
        }
        Ok(found)
    }

    pub(crate) fn command(&self, revision: Option<u64>, change: TransferChange) -> Command {
        Command::ChangeTransfer(Box::new(ChangeTransfer {
            bucket: self.bucket,
            transfer: self.transfer,
            revision,
            change,
        }))
    }

    /// Returns `false` if the transfer has changed or is gone.
    pub(crate) async fn change(
        &self,
        revision: Option<u64>,
        mut change: TransferChange,
    ) -> Result<bool, Error> {
        let metadata = &self.gateway.parts.metadata;
        if let TransferChange::Save(save) = &mut change
            && !queries::has_live_transfers(&metadata.local()).map_err(state_fault)?
        {
            save.progress = save.progress.for_level_5();
        }
        let command = self.command(revision, change);
        match metadata.execute(command).await.map_err(execute_failed)? {
            Outcome::Done => Ok(true),
            Outcome::Rejected(Rejection::Changed | Rejection::NoSuchBucket) => Ok(false),
            other => Err(unexpected("ChangeTransfer", &other)),
        }
    }

    /// Records the original under a key as it is now. Returns whether there is one.
    pub(crate) async fn import(&self, key: &ObjectKey) -> Result<bool, RewriteError> {
        let Some(found) = self.look_up(key).await? else {
            return Ok(false);
        };
        Ok(self
            .change(
                None,
                TransferChange::Import(FoundOriginals { found: vec![found] }),
            )
            .await?)
    }
}

/// An earlier release would take a website redirect for user metadata.
fn drop_unsupported(tables: &impl ReadTables, metadata: &mut Vec<MetadataPair>) -> Result<(), Fault> {
    if !queries::has_feature(tables, Feature::Websites)? {
        metadata.retain(|pair| pair.name != reserved::WEBSITE_REDIRECT);
    }
    Ok(())
}

pub(crate) fn found_original(key: &ObjectKey, head: Head) -> Result<FoundOriginal, RewriteError> {
    let Head {
        size,
        tag,
        etag,
        modified_ms,
        headers,
        metadata,
    } = head;
    let object = NewObject {
        size,
        etag: shown_etag(etag.as_deref(), &tag),
        headers: Some(headers_of_footer(&Vec::from_iter(headers))),
        metadata: metadata
            .into_iter()
            .filter(|(name, _)| reserved::is_portable(name))
            .map(|(name, value)| MetadataPair { name, value })
            .collect(),
        checksums: Vec::new(),
        storage_class: None,
        owner: None,
        placement: StorageClass::Standard,
    };
    if object.encoded_len() + tag.len() > limits::OBJECT_RECORD / 2 {
        return Err(RewriteError::Impossible("its metadata exceeds 8 KiB"));
    }
    Ok(FoundOriginal {
        key: key.clone(),
        tag,
        object,
        modified: MillisUtc(modified_ms),
    })
}

/// The store's ETag or, if it has no usable one, one in the multipart form, which clients do not take for an MD5.
pub(crate) fn shown_etag(etag: Option<&str>, tag: &str) -> ETag {
    etag.and_then(|etag| etag.parse().ok())
        .unwrap_or_else(|| ETag::of_parts(Md5::digest(tag).into(), 1))
}

/// The store and the tag of an uncopied version's original.
#[derive(Debug)]
pub struct OriginalLocation {
    pub transfer: TransferId,
    pub spec: TransferSpec,
    /// Empty, which matches no tag, if the original was overwritten after this version became noncurrent.
    pub tag: String,
}

impl OriginalLocation {
    /// `None` unless the version's bytes are at the store of a transfer.
    pub fn of(
        tables: &impl ReadTables,
        bucket: BucketId,
        key: &ObjectKey,
        object: &ObjectRecord,
    ) -> Result<Option<Self>, Fault> {
        let Content::External(transfer) = object.content else {
            return Ok(None);
        };
        let row = queries::transfer(tables, bucket, transfer)?;
        let origin = queries::origin(tables, bucket, key.as_str())?;
        let dangling = || Fault::Dangling {
            table: Table::Origins,
            id: format!("bucket {bucket}, transfer {transfer}"),
        };
        let (row, original) = row
            .zip(origin.as_ref().and_then(|origin| origin.of(transfer)))
            .ok_or_else(dangling)?;
        let tag = if original.is_adopted {
            original.tag.clone()
        } else {
            String::new()
        };
        Ok(Some(Self {
            transfer,
            spec: row.spec,
            tag,
        }))
    }
}

/// Where the bytes of one version are.
#[derive(Debug)]
pub(crate) struct External {
    pub(crate) source: Source,
    pub(crate) key: ObjectKey,
    pub(crate) tag: String,
    /// False for a read of the past, which must not change the bucket.
    pub(crate) imports_changes: bool,
}

impl External {
    pub(crate) fn of(
        gateway: &Gateway,
        tables: &impl ReadTables,
        (bucket, key, object): (BucketId, &ObjectKey, &ObjectRecord),
    ) -> Result<Option<Box<Self>>, Fault> {
        let Some(OriginalLocation { transfer, spec, tag }) =
            OriginalLocation::of(tables, bucket, key, object)?
        else {
            return Ok(None);
        };
        Ok(Some(Box::new(Self {
            source: Source {
                gateway: gateway.clone(),
                bucket,
                transfer,
                spec,
            },
            key: key.clone(),
            tag,
            imports_changes: true,
        })))
    }

    /// Fails unless the original is unchanged. If it was overwritten, the version is updated for the next try.
    pub(crate) async fn read(
        &self,
        offset: u64,
        length: u64,
    ) -> node_backend::Result<BoxStream<'static, node_backend::Result<bytes::Bytes>>> {
        let Some(range) = node_backend::ByteRange::new(offset, length) else {
            return Ok(stream::empty().boxed());
        };
        let store = self.source.store().await?;
        let key = self.source.spec.store_key(self.key.as_str());
        let body = store.get(&key, &self.tag, range).await;
        if self.imports_changes
            && body
                .as_ref()
                .is_err_and(|error| matches!(error.kind(), ErrorKind::NotFound))
        {
            // The read's own error is the one to report.
            let _ = self.source.import(&self.key).await;
        }
        Ok(stream::try_unfold(body?, |mut body| async move {
            Ok(body.next().await.transpose()?.map(|bytes| (bytes, body)))
        })
        .boxed())
    }

    pub(crate) async fn open(&self, budget: &UserBudget, range: ByteRange) -> Result<ObjectBody, Error> {
        let memory = budget.take(plain_source_memory(range.length)).await?;
        let pieces = self
            .read(range.offset, range.length)
            .await
            .map_err(|error| store_failed(&error))?;
        Ok(ObjectBody::streamed(
            pieces.map_err(|error| store_failed(&error)).boxed(),
            range.length,
            memory,
        ))
    }
}

#[cfg(test)]
mod tests {
    use raft_machine::MemoryTables;

    use super::*;
    use crate::testing::World;

    #[tokio::test]
    async fn a_redirect_needs_its_feature() {
        let pairs = ["color", reserved::WEBSITE_REDIRECT].map(|name| MetadataPair {
            name: name.to_owned(),
            value: "/a".to_owned(),
        });
        let mut metadata = pairs.to_vec();
        let world = World::new().await;
        drop_unsupported(&world.metadata.local(), &mut metadata).unwrap();
        assert_eq!(metadata, pairs);
        drop_unsupported(&MemoryTables::default(), &mut metadata).unwrap();
        assert_eq!(metadata, pairs[..1]);
        world.finish().await;
    }
}
