//! Writes one object or version to a store under its plain key, for exports and bucket replication.

use std::sync::Arc;

use api_s3::port::{ByteRange, ChecksumType, Encryption, Error};
use base64::prelude::{BASE64_STANDARD, Engine};
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt};
use node_backend::plain::{self, Details, Head, NewVersion, Part, Reread, VersionedStore};
use node_backend::{BackendKey, Class, ReadBody};
use raft_machine::queries;
use raft_types::records::{ObjectRecord, Retention, RetentionMode};
use raft_types::{BackendName, BucketId, MillisUtc, ObjectKey, reserved};

use super::external::Source;
use crate::metadata::RequestView;
use crate::objects::encryption::rewrite::{RewriteError, StoredBody, USER};
use crate::objects::encryption::sealed;
use crate::objects::errors::state_fault;
use crate::objects::gateway::Gateway;
use crate::objects::translate;
use crate::objects::writes::copy_source::{ReadFailure, copy_source};
use crate::pace::Throttle;

/// Replication stores and decodes this text. Never reword it.
pub(crate) const CUSTOMER_KEY: &str = "it is encrypted with a key that only its client has (SSE-C)";
/// S3's limit for a PUT or a part.
const LARGEST_PART: u64 = 5 << 30;
/// The user metadata that holds an object's ETag at a provider that computes another one.
const ETAG_METADATA: &str = "holdfast-etag";
/// A larger object is uploaded in parts, which changes its ETag.
const LARGEST_SINGLE_PUT: u64 = 32 << 20;
/// S3's limit for the names and values of user metadata.
const METADATA_BYTES: usize = 2048;

/// Whether the store's object has the content and metadata of `head`. A store may add a default content type.
pub(crate) fn is_current(there: &Head, head: &Head) -> bool {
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
pub(crate) fn note_etag(head: &mut Head) {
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

pub(crate) fn is_in_force(retention: &plain::Retention, now: MillisUtc) -> bool {
    retention.until_ms > now.0
}

pub(crate) fn retention_of(retention: Option<Retention>) -> Option<plain::Retention> {
    retention.map(|retention| plain::Retention {
        is_compliance: retention.mode == RetentionMode::Compliance,
        until_ms: retention.until.0,
    })
}

pub(crate) fn details_of(object: &ObjectRecord) -> Result<Details, RewriteError> {
    let attributes = object.attributes().cloned().unwrap_or_default();
    if attributes.customer_key.is_some() {
        return Err(RewriteError::Impossible(CUSTOMER_KEY));
    }
    let mut metadata = translate::port_metadata(None, &object.metadata).user;
    // An object that was migrated back from an export has a note of its own.
    metadata.retain(|(name, _)| reserved::is_portable(name) && name != ETAG_METADATA);
    let mut details = Details::from(Head {
        size: object.size,
        tag: String::new(),
        etag: Some(object.etag.to_string()),
        modified_ms: object.modified.0,
        headers: crate::objects::writes::footer::http_headers(object.headers.clone().unwrap_or_default())
            .collect(),
        metadata: metadata.into_iter().collect(),
    });
    details.tags = attributes
        .tags
        .into_iter()
        .map(|tag| (tag.name, tag.value))
        .collect();
    details.retention = retention_of(attributes.retention);
    details.legal_hold = attributes.legal_hold;
    Ok(details)
}

/// The parts that reproduce the ETag; none if a transfer has lost them.
pub(crate) async fn parts_of(view: &RequestView, object: &ObjectRecord) -> Result<Vec<Part>, Error> {
    let bodies = view.query(object.clone(), |view, object| {
        StoredBody::all_of(view.tables(), object).map_err(state_fault)
    });
    let (_, bodies) = bodies.await?;
    let parts = bodies.iter().map(|StoredBody { record, .. }| {
        let part = Part {
            size: record.size,
            md5: Some(record.etag.md5),
        };
        (record.etag.parts.is_none() && record.size <= LARGEST_PART).then_some(part)
    });
    Ok(parts.collect::<Option<Vec<_>>>().unwrap_or_default())
}

/// Whether clients see the object as encrypted with this cluster's keys.
pub(crate) fn is_encrypted(view: &RequestView, id: BucketId, object: &ObjectRecord) -> Result<bool, Error> {
    let Some(bucket) = queries::bucket(view.tables(), id).map_err(state_fault)? else {
        return Ok(false);
    };
    let shown = sealed::of_version(view.tables(), &bucket, object)?;
    Ok(matches!(shown.encryption, Encryption::ServerManaged))
}

/// Lets another Holdfast keep the object's checksum. It computes those of parts by itself.
pub(crate) fn add_checksum(version: &mut NewVersion, object: &ObjectRecord) {
    let stored = translate::object_checksum(&object.checksums, None);
    let Some(stored) = stored.filter(|_| !version.parts.is_empty()) else {
        return;
    };
    let algorithm = stored.checksum.algorithm();
    let headers = &mut version.object_headers;
    if object.etag.parts.is_none() {
        if version.parts.len() == 1 {
            headers.push((
                algorithm.header(),
                BASE64_STANDARD.encode(stored.checksum.bytes()),
            ));
        }
    } else if matches!(
        (stored.kind, algorithm.name()),
        (_, "CRC32" | "CRC32C")
            | (ChecksumType::FullObject, "CRC64NVME")
            | (ChecksumType::Composite, "SHA1" | "SHA256")
    ) {
        headers.push(("x-amz-checksum-algorithm", algorithm.name().to_owned()));
        headers.push(("x-amz-checksum-type", stored.kind.name().to_owned()));
    }
}

/// A failed read reaches the store only as a short body.
fn cause(error: node_backend::Error, failure: &ReadFailure<Error>) -> RewriteError {
    failure
        .take()
        .map_or(RewriteError::Store(error), RewriteError::Failed)
}

/// Reads an object from an offset to its end.
type BodyOpener = Box<dyn Fn(u64) -> BoxFuture<'static, Result<OpenedBody, Error>> + Send + Sync>;
type OpenedBody = (ReadBody, ReadFailure<Error>);

impl Gateway {
    /// Returns the version's id at the store. `guard` wraps the body, and can abort the upload by failing it.
    pub(crate) async fn export_version(
        &self,
        view: RequestView,
        source: (BucketId, &ObjectKey, ObjectRecord),
        store: &dyn VersionedStore,
        version: &NewVersion,
        throttle: Throttle,
        guard: impl Fn(ReadBody) -> ReadBody + Clone + Send + Sync + 'static,
    ) -> Result<Option<String>, RewriteError> {
        let key = source.1.as_str();
        let open = self.body_opener(view, source, store.store_name(), throttle);
        let (body, failure) = open(0).await?;
        let body = guard(body);
        let reread: Reread = Box::new(move |offset| {
            let guard = guard.clone();
            open(offset)
                .map(move |opened| Some(guard(opened.ok()?.0)))
                .boxed()
        });
        let written = store.put_version(key, version, body, Some(reread)).await;
        written.map_err(|error| cause(error, &failure))
    }

    fn body_opener(
        &self,
        view: RequestView,
        (bucket, key, object): (BucketId, &ObjectKey, ObjectRecord),
        store: &Arc<BackendName>,
        throttle: Throttle,
    ) -> BodyOpener {
        let gateway = self.clone();
        let key = key.clone();
        let store = Arc::clone(store);
        let throttle = Arc::new(throttle);
        Box::new(move |offset| {
            let length = object.size - offset;
            let handle = gateway.handle_of(view.clone(), &USER.into(), (bucket, &key, object.clone()));
            let store = Arc::clone(&store);
            let shared = Arc::clone(&throttle);
            let throttle: Throttle = Box::new(move |bytes| shared(bytes));
            Box::pin(async move {
                let rest = Box::pin(handle?.open(ByteRange { offset, length })).await?;
                let (pieces, failure) = copy_source(rest, Some(throttle));
                let pieces = Box::pin(pieces.map(Ok));
                let body = ReadBody::from_stream(length, pieces, &store, &BackendKey::anonymous());
                Ok((body, failure))
            })
        })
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
        let mut head = details_of(&object)?.head;
        let target = self.spec.store_key(key.as_str());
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
        let name = Arc::new(self.spec.store.clone());
        let source = (self.bucket, key, object);
        // The opener is dropped at once, so that the upload does not keep its view.
        let opening = self.gateway.body_opener(view, source, &name, throttle)(0);
        let (body, failure) = opening.await?;
        let written = store.put(&target, &head, body).await;
        written.map_err(|error| cause(error, &failure))?;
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
