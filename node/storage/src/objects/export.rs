//! Writes one object to a store under its plain key.

use std::sync::Arc;

use api_s3::port::ByteRange;
use futures_util::StreamExt;
use node_backend::plain::Head;
use node_backend::{BackendKey, Class, ReadBody};
use raft_machine::queries;
use raft_types::{ObjectKey, reserved};

use super::copy_source::copy_source;
use super::external::Source;
use super::rewrite::{RewriteError, USER};
use super::translate;
use crate::pace::Throttle;

/// The user metadata that holds an object's ETag at a provider that computes another one.
const ETAG_METADATA: &str = "holdfast-etag";
/// A larger object is uploaded in parts, which changes its ETag.
const LARGEST_SINGLE_PUT: u64 = 32 << 20;
/// S3's limit for the names and values of user metadata.
const METADATA_BYTES: usize = 2048;

/// Whether the store's object has the content and metadata of `head`. A store may add a default content type.
fn is_current(there: &Head, head: &Head) -> bool {
    let mut metadata = there.metadata.clone();
    let noted = metadata.remove(ETAG_METADATA);
    there.size == head.size
        && (there.etag == head.etag || noted == head.etag)
        && metadata == head.metadata
        && head
            .headers
            .iter()
            .all(|(name, value)| match there.headers.get(name) {
                Some(stored) => stored == value,
                // MinIO drops a value that is not a date, such as `0`.
                None => name == "expires" && !value.ends_with("GMT"),
            })
}

/// Adds the ETag to the user metadata if it fits.
fn note_etag(head: &mut Head) {
    let etag = head.etag.clone().unwrap_or_default();
    let used: usize = head
        .metadata
        .iter()
        .filter(|(name, _)| !reserved::is_reserved(name))
        .map(|(name, value)| name.len() + value.len())
        .sum();
    if used + ETAG_METADATA.len() + etag.len() <= METADATA_BYTES {
        head.metadata.insert(ETAG_METADATA.to_owned(), etag);
    }
}

impl Source {
    /// Returns the size of what was written; `None` if the object is gone or the store has it already.
    pub(crate) async fn export(
        &self,
        key: &ObjectKey,
        throttle: Throttle,
    ) -> Result<Option<u64>, RewriteError> {
        let metadata = &self.gateway.parts.metadata;
        let store = self.store().await?;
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
        let mut head = Head {
            size: object.size,
            tag: String::new(),
            etag: Some(object.etag.to_string()),
            modified_ms: object.modified.0,
            headers: super::footer::http_headers(object.headers.clone().unwrap_or_default()).collect(),
            metadata: shown
                .user
                .into_iter()
                .filter(|(name, _)| reserved::is_portable(name))
                .collect(),
        };
        let target = self.spec.store_key(key.as_str());
        // An object that was migrated back from an export has a note of its own.
        head.metadata.remove(ETAG_METADATA);
        let hides_etags = match store.head(&target).await {
            Ok(there) if is_current(&there, &head) => return Ok(None),
            Ok(there) => there.etag.is_none(),
            Err(error) if error.class() == Class::Retry => return Err(error.into()),
            // Without permission to read, everything is written.
            Err(_) => false,
        };
        if !store.is_local()
            && (hides_etags || object.etag.parts.is_some() || object.size > LARGEST_SINGLE_PUT)
        {
            note_etag(&mut head);
        }
        let handle = self
            .gateway
            .handle_of(view, &USER.into(), (self.bucket, key, object))?;
        let whole = ByteRange {
            offset: 0,
            length: head.size,
        };
        let (pieces, failure) = copy_source(handle.open(whole).await?, Some(throttle));
        let name = Arc::new(self.spec.store.clone());
        let body = ReadBody::from_stream(
            head.size,
            Box::pin(pieces.map(Ok)),
            &name,
            &BackendKey::anonymous(),
        );
        let written = store.put(&target, &head, body).await;
        written.map_err(|error| {
            failure
                .take()
                .map_or(RewriteError::Store(error), RewriteError::Failed)
        })?;
        Ok(Some(head.size))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_store_may_drop_an_invalid_expires() {
        for (value, expected) in [("0", true), ("Thu, 01 Jan 2026 00:00:00 GMT", false)] {
            let mut head = Head::default();
            head.headers.insert("expires".to_owned(), value.to_owned());
            assert_eq!(is_current(&Head::default(), &head), expected);
        }
    }

    #[test]
    fn noted_etag_identifies_an_export() {
        let with_etag = |etag: &str| Head {
            etag: Some(etag.to_owned()),
            ..Head::default()
        };
        let mut there = with_etag("ours-2");
        note_etag(&mut there);
        there.etag = Some("theirs-3".to_owned());
        assert!(is_current(&there, &with_etag("ours-2")));
        assert!(!is_current(&there, &with_etag("newer-2")));
    }
}
