//! GET and HEAD: find a version, then open a range of that same version.

use std::sync::Arc;

use api_s3::documents::Permission;
use api_s3::port::{ByteRange, Caller, Error, FindObject, Found, Intent, ObjectDetails, VersionId};
use raft_types::records::{BlobRecord, ObjectRecord};
use raft_types::{BlobId, BucketId, ObjectKey};

use super::body::{ObjectBody, decoding_memory, source_memory};
use super::find::{AuthorizedVersion, VersionLookup, VersionQuery};
use super::source::ContentSource;
use crate::metadata::RequestView;
use crate::objects::encryption::customer_key::{self, ContentKey, Decryptor};
use crate::objects::encryption::rewrite::StoredBody;
use crate::objects::errors::state_fault;
use crate::objects::gateway::Gateway;
use crate::objects::transfers::external::External;

/// A version that was found, with the view on which it was.
#[derive(Debug)]
pub struct ObjectHandle {
    view: RequestView,
    source: ContentSource,
    record: ObjectRecord,
    external: Option<Box<External>>,
    /// Without it, SSE-C content is read as ciphertext.
    key: Option<ContentKey>,
    pub(crate) replication: Option<&'static str>,
    /// Why its named key cannot be used. As on AWS, only the content needs the key.
    refusal: Option<Box<Error>>,
    pub(crate) details: ObjectDetails,
}

impl ObjectHandle {
    pub(crate) fn check_key(&self) -> Result<(), Error> {
        self.refusal.as_deref().cloned().map_or(Ok(()), Err)
    }

    pub(crate) fn mark_open_ended(&mut self) {
        self.source.is_open_ended = true;
    }

    /// Whether another version of the bucket can refer to the same content.
    pub(crate) fn is_shareable(&self) -> bool {
        self.external.is_none() && self.key.is_none()
    }

    /// Whether some of its bytes are known to be unreadable.
    pub(crate) async fn is_lost(&self, view: &RequestView) -> Result<bool, Error> {
        let checked = view.query(self.record.clone(), |view, record| {
            crate::objects::transfers::lost_copies::is_lost(view.tables(), record).map_err(state_fault)
        });
        Ok(checked.await?.1)
    }

    /// Returns the memory for reading `range`. The caller reserves it, and then opens exactly that range.
    pub(crate) async fn prepay(&mut self, range: ByteRange) -> Result<u64, Error> {
        self.source.budget.is_prepaid = true;
        let mut memory = source_memory(range.length);
        if self.external.is_none() && range.length > 0 {
            let bytes = range.offset..range.offset + range.length;
            let (pieces, end) = self.source.look_up(&self.view, bytes).await?;
            memory += decoding_memory(&pieces);
            self.source.first = Some((pieces, end));
        }
        Ok(memory)
    }

    pub(crate) fn record(&self) -> &ObjectRecord {
        &self.record
    }

    pub(crate) fn into_record(self) -> ObjectRecord {
        self.record
    }

    /// The second half of a GET: streams a range from the blobs, or from the store that still holds the bytes.
    pub(crate) async fn open(self, range: ByteRange) -> Result<ObjectBody, Error> {
        self.check_key()?;
        let Self {
            view,
            source,
            external,
            key,
            record,
            ..
        } = self;
        let end = range.offset.checked_add(range.length).ok_or(Error::Internal)?;
        if end > source.size {
            return Err(Error::Internal);
        }
        if let Some(external) = external {
            return Box::pin(external.open(&source.budget, range)).await;
        }
        let backends = source
            .is_for_client()
            .then(|| Arc::clone(&source.reader.backends));
        let note_refusal = move |error: &Error| {
            if let (Error::BudgetSpent, Some(backends)) = (error, backends) {
                backends.usage().note_refused_read();
            }
        };
        let Some(key) = key else {
            let opened = ObjectBody::open(source, &view, range.offset..end).await;
            return opened.inspect_err(note_refusal);
        };
        // With SSE-C, each uploaded part has its own keystream.
        let bodies = view.query_on_disk(record, |view, record| {
            StoredBody::all_of(view.tables(), record).map_err(state_fault)
        });
        let mut decryptor = Decryptor::new(key, &bodies.await?.1, range.offset);
        Ok(ObjectBody::open(source, &view, range.offset..end)
            .await
            .inspect_err(note_refusal)?
            .transformed(move |piece| decryptor.decrypt(piece)))
    }
}

impl Gateway {
    /// The first half of a GET, and all of a HEAD. The handle keeps the view, so the content belongs to these headers
    /// even if the key is overwritten before it is opened.
    pub(crate) async fn do_find_object(
        &self,
        view: RequestView,
        caller: Caller,
        request: FindObject,
        version: Option<VersionId>,
    ) -> Result<Found<ObjectHandle>, Error> {
        let caller = caller.intending(Intent::Read(version.as_ref()));
        let permission = Permission::GetObject.of_version(version.is_some());
        let (view, seen) = self
            .seek(view, caller.clone(), request, version, permission)
            .await?;
        // With SSE-C, even the headers need the client's key.
        let key = customer_key::unlock(seen.record.attributes(), &caller)?;
        let source = self.content_source(&view, caller.user(), &seen.record, seen.known);
        Ok(Found {
            info: seen.info,
            handle: ObjectHandle {
                view,
                source,
                record: seen.record,
                external: seen.external,
                key,
                details: seen.details,
                replication: seen.replication,
                refusal: seen.refusal,
            },
        })
    }

    /// Finds a version on which the caller has a permission. Returns the view on which it was found.
    pub(crate) async fn seek(
        &self,
        mut view: RequestView,
        caller: Caller,
        request: FindObject,
        version: Option<VersionId>,
        permission: Permission,
    ) -> Result<(RequestView, AuthorizedVersion), Error> {
        let mut find = VersionQuery {
            gateway: self.clone(),
            caller,
            request,
            version,
            permission,
        };
        loop {
            let sought;
            (find, sought) = view.query(find, |view, find| find.run(view.tables())).await?;
            match sought {
                VersionLookup::Seen(seen) => return Ok((view, seen)),
                VersionLookup::Unlisted(bucket, _)
                    if Box::pin(self.read_through(&view, &bucket, &find.request.key)).await? =>
                {
                    // A transfer's store had the key, so a newer view has a row for it.
                    view = self.parts.metadata.view(self.parts.metadata.barrier()).await?;
                }
                VersionLookup::Unlisted(_, error) => return Err(error),
            }
        }
    }

    /// Opens a version for a job.
    pub(crate) fn handle_of(
        &self,
        view: RequestView,
        user: &Arc<str>,
        (bucket, key, record): (BucketId, &ObjectKey, ObjectRecord),
    ) -> Result<ObjectHandle, Error> {
        self.check_read_key(view.tables(), None, bucket, &record)?;
        let external = External::of(self, view.tables(), (bucket, key, &record)).map_err(state_fault)?;
        let source = ContentSource {
            may_cache: false,
            ..self.content_source(&view, user, &record, None)
        };
        Ok(ObjectHandle {
            view,
            source,
            record,
            external,
            key: None,
            refusal: None,
            details: ObjectDetails::default(),
            replication: None,
        })
    }

    fn content_source(
        &self,
        view: &RequestView,
        user: &Arc<str>,
        record: &ObjectRecord,
        known: Option<(BlobId, BlobRecord)>,
    ) -> ContentSource {
        ContentSource {
            metadata: self.parts.metadata.clone(),
            reader: Arc::clone(&self.parts.reader),
            keys: Arc::clone(&self.parts.keys),
            budget: self.parts.budget.of(user),
            guard: view.guard(),
            content: record.content.clone(),
            known,
            first: None,
            size: record.size,
            may_cache: true,
            is_open_ended: false,
            user: Arc::clone(user),
            read_ahead: Arc::clone(&self.read_ahead),
        }
    }
}
