//! Compares a version with an object at a store, byte by byte.

use api_s3::port::ByteRange;
use bytes::Bytes;
use futures_util::TryStreamExt;
use node_backend::ReadBody;
use raft_machine::queries::{self, Lookup};
use raft_types::ObjectKey;
use raft_types::records::{ObjectRecord, VersionName};

use super::external::Source;
use crate::objects::encryption::rewrite::{RewriteError, USER};
use crate::objects::errors::unavailable;
use crate::objects::reads::body::ObjectBody;
use crate::pace::Throttle;

impl Source {
    /// Reads both sides. The caller has checked that the store's object with this tag has the size of `object`.
    pub(crate) async fn has_same_bytes(
        &self,
        key: &ObjectKey,
        object: &ObjectRecord,
        tag: &str,
        throttle: Throttle,
    ) -> Result<bool, RewriteError> {
        let length = object.size;
        let Some(range) = node_backend::ByteRange::new(0, length) else {
            return Ok(true);
        };
        let metadata = &self.gateway.parts.metadata;
        let view = metadata.view(metadata.barrier()).await?;
        let name = VersionName::of(object.version, object.is_null);
        // The view protects only the blobs that its own record names.
        let record = match queries::lookup(view.tables(), self.bucket, key, Some(&name))? {
            Lookup::Object(record) if record.version == object.version => *record,
            _ => return Err(unavailable().into()),
        };
        let handle = self
            .gateway
            .handle_of(view, &USER.into(), (self.bucket, key, record))?;
        let ours = handle.open(ByteRange { offset: 0, length }).await?;
        let store = self.store().await?;
        let theirs = store.get(&self.spec.store_key(key.as_str()), tag, range).await?;
        have_same_bytes(theirs, ours, Some(throttle)).await
    }
}

/// Compares two bodies of the same length.
pub(crate) async fn have_same_bytes(
    mut theirs: ReadBody,
    mut ours: ObjectBody,
    throttle: Option<Throttle>,
) -> Result<bool, RewriteError> {
    let mut unmatched = Bytes::new();
    while let Some(mut piece) = theirs.try_next().await? {
        let pause = throttle.as_ref().map(|throttle| throttle(piece.len()));
        if let Some(pause) = pause {
            pause.await;
        }
        while !piece.is_empty() {
            if unmatched.is_empty() {
                unmatched = ours.try_next().await?.ok_or_else(unavailable)?;
            }
            let common = piece.len().min(unmatched.len());
            if piece.split_to(common) != unmatched.split_to(common) {
                return Ok(false);
            }
        }
    }
    Ok(true)
}
