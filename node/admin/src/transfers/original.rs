//! `object verify` for an imported object that has no replica yet.

use api_admin::port::Error;
use api_admin::proto::ReplicaVerification;
use node_backend::ByteRange;
use node_backend::plain::PlainStore;
use node_server::lifecycle::chain;
use raft_machine::{ReadTables, queries};
use raft_types::records::{Content, ObjectRecord, TransferSpec};
use raft_types::{BucketId, ObjectKey};

use crate::service::{AdminService, fault};

/// Bytes read per response: the size of the largest blob.
const BYTES_PER_RESPONSE: u64 = 1 << 30;

/// The part of an original that one response covers.
pub(crate) struct OriginalPart {
    spec: TransferSpec,
    store_key: String,
    /// `None` if the original was overwritten after this version became noncurrent.
    tag: Option<String>,
    range: Option<ByteRange>,
    /// Where the next part begins, unless this is the last.
    pub(crate) next: Option<u64>,
}

impl OriginalPart {
    /// `None` unless the object's bytes are at the store of a transfer.
    pub(crate) fn of(
        tables: &impl ReadTables,
        bucket: BucketId,
        key: &ObjectKey,
        object: &ObjectRecord,
        from: u64,
    ) -> Result<Option<Self>, Error> {
        let Content::External(transfer) = object.content else {
            return Ok(None);
        };
        let row = queries::transfer(tables, bucket, transfer).map_err(fault)?;
        let row = row.ok_or_else(|| Error::Internal("the object's transfer has no row".to_owned()))?;
        let origin = queries::origin(tables, bucket, key.as_str()).map_err(fault)?;
        let original = origin.as_ref().and_then(|origin| origin.of(transfer));
        let start = from.min(object.size);
        let end = object.size.min(start.saturating_add(BYTES_PER_RESPONSE));
        Ok(Some(Self {
            store_key: row.spec.store_key(key.as_str()),
            spec: row.spec,
            tag: original
                .filter(|original| original.is_adopted)
                .map(|original| original.tag.clone()),
            range: ByteRange::new(start, end - start),
            next: (end < object.size).then_some(end),
        }))
    }

    /// Reads the part if the original is unchanged. Returns whether it is.
    async fn read(&self, store: &dyn PlainStore) -> node_backend::Result<bool> {
        let head = store.head_readable(&self.store_key).await?;
        if self.tag.as_ref() != Some(&head.tag) {
            return Ok(false);
        }
        if let Some(range) = self.range {
            let mut body = store.get(&self.store_key, &head.tag, range).await?;
            while body.next().await.transpose()?.is_some() {}
        }
        Ok(true)
    }
}

impl AdminService {
    pub(crate) async fn verify_original(&self, part: &OriginalPart) -> ReplicaVerification {
        let (result, detail) = match self.transfer_store(&part.spec).await {
            Err(error) => ("unreadable", error.to_string()),
            Ok(store) => match part.read(&*store).await {
                Ok(true) => ("sound", String::new()),
                Ok(false) => ("damaged", "it has changed since it was imported".to_owned()),
                Err(error) if error.is_not_found() => (
                    "damaged",
                    "it is missing; put it back, or upload or delete the object".to_owned(),
                ),
                Err(error) => ("unreadable", chain(&error)),
            },
        };
        ReplicaVerification {
            blob: "original".to_owned(),
            backend: part.spec.store.to_string(),
            result: result.to_owned(),
            detail,
        }
    }
}
