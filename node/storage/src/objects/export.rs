//! Writes one object to a store under its plain key.

use std::sync::{Arc, OnceLock};

use api::port::ByteRange;
use futures_util::{StreamExt, TryStreamExt};
use node_backend::plain::Head;
use node_backend::{BackendKey, ErrorKind, Operation, ReadBody};
use raft_machine::queries;
use raft_types::ObjectKey;

use super::external::Source;
use super::rewrite::{RewriteError, Throttle, USER};
use super::translate;

impl Source {
    /// Returns the size of what was written; `None` if the object is gone or the store has it already.
    pub(crate) async fn export(
        &self,
        key: &ObjectKey,
        throttle: Throttle,
    ) -> Result<Option<u64>, RewriteError> {
        let (metadata, store) = (&self.gateway.parts.metadata, self.store().await?);
        let view = metadata.view(metadata.barrier()).await?;
        let Some(object) = queries::current(view.tables(), self.bucket, key)? else {
            return Ok(None);
        };
        if object
            .attributes()
            .is_some_and(|attributes| attributes.customer_key.is_some())
        {
            return Err(RewriteError::Impossible(
                "it is encrypted with a key that only its client has (SSE-C)",
            ));
        }
        let shown = translate::port_metadata(object.headers.clone(), &object.metadata);
        let head = Head {
            size: object.size,
            tag: String::new(),
            etag: Some(object.etag.to_string()),
            modified_ms: object.modified.0,
            headers: super::footer::http_headers(object.headers.clone().unwrap_or_default()).collect(),
            metadata: shown.user.into_iter().collect(),
        };
        let target = self.spec.store_key(key.as_str());
        // A store may add a default content type. Without permission to read, everything is written.
        if store.head(&target).await.is_ok_and(|there| {
            (there.size, &there.etag, &there.metadata) == (head.size, &head.etag, &head.metadata)
                && head
                    .headers
                    .iter()
                    .all(|(name, value)| there.headers.get(name) == Some(value))
        }) {
            return Ok(None);
        }
        let handle = self
            .gateway
            .handle_of(view, &USER.into(), (self.bucket, key, object))?;
        let (name, failure) = (Arc::new(self.spec.store.clone()), Arc::new(OnceLock::new()));
        let (store_name, failed) = (Arc::clone(&name), Arc::clone(&failure));
        let pieces = handle
            .open(ByteRange {
                offset: 0,
                length: head.size,
            })
            .await?
            .map_err(move |error| {
                failed.get_or_init(|| error);
                node_backend::Error::new(ErrorKind::Unavailable, Operation::Put, &store_name)
            });
        let pieces = pieces.then(move |piece| {
            let turn = throttle(piece.as_ref().map_or(0, bytes::Bytes::len));
            async move {
                turn.await;
                piece
            }
        });
        let body = ReadBody::from_stream(head.size, Box::pin(pieces), &name, &BackendKey::anonymous());
        let written = store.put(&target, &head, body).await;
        written.map_err(|error| {
            failure
                .get()
                .cloned()
                .map_or(RewriteError::Store(error), RewriteError::Failed)
        })?;
        Ok(Some(head.size))
    }
}
