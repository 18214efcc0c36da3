//! `object verify` for an imported object that has no replica yet.

use api_admin::proto::ReplicaVerification;
use node_backend::ByteRange;
use node_backend::plain::PlainStore;
use node_common::chain;
use node_storage::objects::OriginalLocation;
use raft_machine::ReadTables;
use raft_types::records::{ObjectRecord, TransferSpec};
use raft_types::{BucketId, ObjectKey};

use crate::base::error::Error;
use crate::base::service::AdminService;

/// Bytes read per response: the size of the largest blob.
const BYTES_PER_RESPONSE: u64 = 1 << 30;

/// The part of an original that one response covers.
pub(crate) struct OriginalPart {
    spec: TransferSpec,
    store_key: String,
    tag: String,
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
        let Some(original) = OriginalLocation::of(tables, bucket, key, object)? else {
            return Ok(None);
        };
        let start = from.min(object.size);
        let end = object.size.min(start.saturating_add(BYTES_PER_RESPONSE));
        Ok(Some(Self {
            store_key: original.spec.store_key(key.as_str()),
            spec: original.spec,
            tag: original.tag,
            range: ByteRange::new(start, end - start),
            next: (end < object.size).then_some(end),
        }))
    }

    /// Reads the part if the original is unchanged. Returns whether it is.
    async fn read(&self, store: &dyn PlainStore) -> node_backend::Result<bool> {
        let head = store.head_readable(&self.store_key).await?;
        if self.tag != head.tag {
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
                Err(error) if error.is_not_found() => match self.confirm_store(&part.spec, &*store).await {
                    Ok(()) => (
                        "damaged",
                        "it is missing; put it back, or upload or delete the object".to_owned(),
                    ),
                    Err(why) => ("unreadable", why),
                },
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

    /// An unmounted disk lacks every original, too. Only a backend has an identity to check.
    async fn confirm_store(&self, spec: &TransferSpec, store: &dyn PlainStore) -> Result<(), String> {
        let Some(backend) = spec.backend else {
            return Ok(());
        };
        let backend = self
            .backends
            .get(backend)
            .ok_or("this node cannot use the backend")?;
        backend.confirm_store(store).await.map_err(|error| chain(&error))
    }
}
