//! The interface between the front ends and the node.
//!
//! It consists of the trait [`ObjectGateway`], its request and result types, and one exhaustive error enum, [`Error`].
//! The types are parsed and bounded, so the node never sees a header, a query string or XML. The node decides
//! everything that depends on state: who owns an access key, what it may do, and whether a condition holds.
//!
//! # Request flow
//!
//! 1. [`ObjectGateway::begin`] starts the read barrier and returns immediately.
//! 2. Meanwhile the signature is verified with the secret from [`ObjectGateway::candidate`], which may be stale.
//! 3. [`ObjectGateway::identify`] waits for the barrier and looks up the access key in the snapshot after it. Only
//!    then is an unknown key rejected. If the secret differs from the candidate, the signature is verified again.
//! 4. The operation is called with the [`View`](ObjectGateway::View) and the [`Caller`]. The node authorizes on that
//!    view, then acts.
//!
//! The admin interface is separate, in the crate `api-admin`.

mod body;
mod bucket;
mod checksum;
mod conditions;
mod configuration;
mod copy;
mod denial;
mod error;
pub mod feed;
mod identity;
mod intent;
mod list;
mod multipart;
mod name;
mod object;
mod operation;
mod session;
mod versions;

use std::future::{Future, ready};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::Stream;
use raft_types::commands::ObjectChange;
use raft_types::records::DocumentKind;
use raft_types::replication::{PeerRequest, PeerResponse};

use crate::documents::BucketDocuments;
use crate::documents::website::Website;

pub use crate::context::{
    AuthType, BucketChange, Client, Connection, CustomerKey, RequestContext, TlsVersion,
};
pub use crate::context::{KmsEncryption, KmsReport};
pub use crate::time::UnixMillis;
pub use body::{BodyError, Digests, VerifiedBody};
pub use bucket::{BucketInfo, BucketList, CreateBucket, ListBuckets};
pub use checksum::{Checksum, ChecksumAlgorithm, ChecksumType, ObjectChecksum};
pub use conditions::{ETagMatch, ReadConditions, ReadVerdict, WriteConditions};
pub use configuration::{ObjectDescription, ObjectDetails, Resource, StorageClasses};
pub use copy::{Copied, CopyObject, CopyPart, CopySource};
pub use denial::Denial;
pub use error::{Condition, Error};
pub use identity::{Caller, Credential, Owner, RequestId, RequestInfo, SecretKey};
pub use intent::Intent;
pub use list::{ListCursor, ListEntry, ListObjects, ListPage};
pub use multipart::{
    CompleteUpload, CompletedObject, CompletedPart, CreateUpload, ListParts, ListUploads, PartInfo, PartPage,
    StoredPart, UploadCursor, UploadInfo, UploadPage, UploadPart, UploadRef,
};
pub use name::{BucketName, ETag, InvalidName, ObjectKey, PartNumber, UploadId, VersionId};
pub use object::{
    ByteRange, CreatedUpload, DeleteObject, DeletedObject, Encryption, FindObject, Found, ObjectInfo,
    ObjectMetadata, PartSpan, PutObject, StoredObject,
};
pub use operation::Operation;
pub use session::{MAX_SESSION_TOKEN_BYTES, SESSION_KEY_PREFIX, Session, SessionError, SessionParent};
pub use versions::{
    BucketSettings, DeleteVersion, ListVersions, ListedVersion, VersionContent, VersionPage, Versioning,
};

/// The node's object operations, called by the front ends.
///
/// Every operation takes the view after the barrier and the verified caller. It authorizes on that view before doing or
/// revealing anything, and denies a request the same way whether or not the resource exists. A call may be dropped at
/// any point if its client disconnects; the node must then finish or undo its work, as after an unknown outcome. A call
/// that returns a 4xx kind of [`Error`] has had no effect; after [`Error::Unavailable`] or [`Error::Internal`] the
/// outcome is unknown and the call takes effect at most once.
///
/// A method with a default body is optional: an implementation that lacks it returns [`Error::NotImplemented`].
pub trait ObjectGateway: Clone + Send + Sync + 'static {
    /// A pending read barrier, started by [`begin`](Self::begin).
    type Barrier: Send + 'static;
    /// The snapshot after the barrier; every decision of one request is taken on it.
    type View: Send + 'static;
    /// What [`find_object`](Self::find_object) found, to be opened by
    /// [`read_object`](Self::read_object): pins the version, so that a reader gets metadata and bytes
    /// of exactly one.
    type Handle: Send + 'static;
    /// The plaintext of the range asked for, each piece verified before it is yielded. An error ends
    /// the stream and breaks the client's connection: a body is never silently short.
    type ReadBody: Stream<Item = Result<Bytes, Error>> + Send + Unpin + 'static;

    /// Starts the barrier of one request and returns without waiting. Never does IO inline.
    fn begin(&self, request: &RequestInfo) -> Self::Barrier;

    /// If the view was taken without a quorum, the period whose writes it may lack.
    fn staleness(&self, _view: &Self::View) -> Option<std::time::Duration> {
        None
    }

    /// The credential for `access_key` before the barrier. It may be stale: use it to compute the signature early,
    /// never to decide. Cheap and local.
    fn candidate(&self, access_key: &str) -> Option<Arc<Credential>>;

    /// Waits for the barrier, then looks `access_key` up in the snapshot after it. `None` when no
    /// such key is active there.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if the barrier does not complete in time.
    fn identify(
        &self,
        barrier: Self::Barrier,
        access_key: &str,
    ) -> impl Future<Output = Result<(Self::View, Option<Arc<Credential>>), Error>> + Send;

    /// Like [`identify`](Self::identify), for a request without a signature. A gateway that implements it gets
    /// [anonymous callers](Caller::anonymous).
    fn identify_anonymous(
        &self,
        _barrier: Self::Barrier,
    ) -> impl Future<Output = Result<Self::View, Error>> + Send {
        async { Err(Error::AccessDenied) }
    }

    /// Opens the token of a temporary access key. The view must come from [`identify`](Self::identify), so that every
    /// earlier revocation is known. The request's signature must still be verified with the session's secret.
    ///
    /// # Errors
    /// The token is not that of this key, has expired, or was revoked.
    fn open_session(
        &self,
        _view: &Self::View,
        _access_key: &str,
        _token: &str,
    ) -> Result<Arc<Session>, SessionError> {
        Err(SessionError::Invalid)
    }

    /// Checks on a later view that the caller's session, if it has one, is still valid.
    ///
    /// # Errors
    /// It has expired or was revoked.
    fn confirm_session(&self, view: &Self::View, caller: &Caller) -> Result<(), SessionError> {
        if let Some(session) = caller.session() {
            self.open_session(view, caller.access_key(), session.token.expose())?;
        }
        Ok(())
    }

    /// The documents of a bucket, without authorization; none if it does not exist.
    fn bucket_documents(
        &self,
        _view: &Self::View,
        _bucket: &BucketName,
    ) -> impl Future<Output = Result<Arc<BucketDocuments>, Error>> + Send {
        ready(Ok(Arc::default()))
    }

    /// Charges an authenticated request to its user's rate limit.
    ///
    /// # Errors
    /// [`Error::SlowDown`] if the limit is reached.
    fn admit(&self, _caller: &Caller) -> Result<(), Error> {
        Ok(())
    }

    /// The buckets that the caller owns or may use, by name.
    fn list_buckets(
        &self,
        view: Self::View,
        caller: Caller,
        request: ListBuckets,
    ) -> impl Future<Output = Result<BucketList, Error>> + Send;

    /// Creates a bucket owned by the caller.
    fn create_bucket(
        &self,
        view: Self::View,
        caller: Caller,
        request: CreateBucket,
    ) -> impl Future<Output = Result<(), Error>> + Send;

    /// Deletes an empty bucket; a bucket with incomplete uploads only counts as empty where the node
    /// ends them in the same commit.
    fn delete_bucket(
        &self,
        view: Self::View,
        caller: Caller,
        bucket: BucketName,
    ) -> impl Future<Output = Result<(), Error>> + Send;

    /// Whether the bucket exists and the caller may list it.
    fn head_bucket(
        &self,
        view: Self::View,
        caller: Caller,
        bucket: BucketName,
    ) -> impl Future<Output = Result<BucketInfo, Error>> + Send;

    /// As [`head_bucket`](Self::head_bucket), asked for the bucket's location.
    fn bucket_location(
        &self,
        view: Self::View,
        caller: Caller,
        bucket: BucketName,
    ) -> impl Future<Output = Result<BucketInfo, Error>> + Send;

    /// Stores one object. Authorizes, and refuses what the declared length already forbids, before
    /// the first byte of `body` is polled; commits only after [`VerifiedBody::finish`] succeeded.
    /// The conditions are decided where the write is applied.
    fn put_object<B: VerifiedBody>(
        &self,
        view: Self::View,
        caller: Caller,
        request: PutObject,
        body: B,
    ) -> impl Future<Output = Result<StoredObject, Error>> + Send;

    /// Looks an object up for GET or HEAD; costs no request to a backend.
    fn find_object(
        &self,
        view: Self::View,
        caller: Caller,
        request: FindObject,
    ) -> impl Future<Output = Result<Found<Self::Handle>, Error>> + Send;

    /// Opens `range` of a found object. The range is within the object, and is empty only if the object is. Returns
    /// once data starts to stream, so that failure of all replicas yields an error instead of a truncated body.
    fn read_object(
        &self,
        handle: Self::Handle,
        range: ByteRange,
    ) -> impl Future<Output = Result<Self::ReadBody, Error>> + Send;

    /// Deletes one object. Deleting a missing object succeeds.
    fn delete_object(
        &self,
        view: Self::View,
        caller: Caller,
        request: DeleteObject,
    ) -> impl Future<Output = Result<DeletedObject, Error>> + Send;

    /// Deletes up to 1,000 objects of one bucket, each with an outcome of its own, in the order
    /// given. The outer error stands for the whole request (no such bucket, no quorum).
    fn delete_objects(
        &self,
        view: Self::View,
        caller: Caller,
        bucket: BucketName,
        objects: Vec<DeleteObject>,
    ) -> impl Future<Output = Result<Vec<Result<DeletedObject, Error>>, Error>> + Send;

    /// One page of keys and common prefixes, from the view's snapshot.
    fn list_objects(
        &self,
        view: Self::View,
        caller: Caller,
        request: ListObjects,
    ) -> impl Future<Output = Result<ListPage, Error>> + Send;

    /// Begins a multipart upload.
    fn create_upload(
        &self,
        view: Self::View,
        caller: Caller,
        request: CreateUpload,
    ) -> impl Future<Output = Result<CreatedUpload, Error>> + Send;

    /// Stores one part, replacing an earlier one of that number. Rules for the body as in
    /// [`put_object`](Self::put_object).
    fn upload_part<B: VerifiedBody>(
        &self,
        view: Self::View,
        caller: Caller,
        request: UploadPart,
        body: B,
    ) -> impl Future<Output = Result<StoredPart, Error>> + Send;

    /// One page of the parts of an upload, by number.
    fn list_parts(
        &self,
        view: Self::View,
        caller: Caller,
        request: ListParts,
    ) -> impl Future<Output = Result<PartPage, Error>> + Send;

    /// One page of the incomplete uploads of a bucket, by key, then by upload id in order of
    /// creation.
    fn list_uploads(
        &self,
        view: Self::View,
        caller: Caller,
        request: ListUploads,
    ) -> impl Future<Output = Result<UploadPage, Error>> + Send;

    /// Atomically assembles the listed parts into an object. For at least a day, repeating a successful call returns
    /// the original result.
    fn complete_upload(
        &self,
        view: Self::View,
        caller: Caller,
        request: CompleteUpload,
    ) -> impl Future<Output = Result<CompletedObject, Error>> + Send;

    /// Aborts an upload. [`Error::NoSuchUpload`] once it was completed or aborted.
    fn abort_upload(
        &self,
        view: Self::View,
        caller: Caller,
        request: UploadRef,
    ) -> impl Future<Output = Result<(), Error>> + Send;

    /// Copies an object. The caller needs access to both buckets.
    fn copy_object(
        &self,
        _view: Self::View,
        _caller: Caller,
        _request: CopyObject,
    ) -> impl Future<Output = Result<Copied<StoredObject>, Error>> + Send {
        ready(Err(Error::NotImplemented))
    }

    /// Stores a part whose bytes are read from an object.
    fn copy_part(
        &self,
        _view: Self::View,
        _caller: Caller,
        _request: CopyPart,
    ) -> impl Future<Output = Result<Copied<StoredPart>, Error>> + Send {
        ready(Err(Error::NotImplemented))
    }

    /// Authorizes a request, and returns the settings of its bucket.
    fn bucket_settings(
        &self,
        _view: Self::View,
        _caller: Caller,
        _resource: Resource,
    ) -> impl Future<Output = Result<BucketSettings, Error>> + Send {
        ready(Err(Error::NotImplemented))
    }

    /// Enables or suspends versioning.
    fn set_versioning(
        &self,
        _view: Self::View,
        _caller: Caller,
        _bucket: BucketName,
        _versioning: Versioning,
    ) -> impl Future<Output = Result<(), Error>> + Send {
        ready(Err(Error::NotImplemented))
    }

    /// One page of versions and delete markers. In an unversioned bucket every object is the version `null`.
    fn list_versions(
        &self,
        _view: Self::View,
        _caller: Caller,
        _request: ListVersions,
    ) -> impl Future<Output = Result<VersionPage, Error>> + Send {
        ready(Err(Error::NotImplemented))
    }

    /// Changes the documents, ACL or Object Lock of a bucket.
    fn configure_bucket(
        &self,
        _view: Self::View,
        _caller: Caller,
        _resource: Resource,
        _change: BucketChange,
    ) -> impl Future<Output = Result<(), Error>> + Send {
        ready(Err(Error::NotImplemented))
    }

    /// The XML of a bucket's notification, replication or website configuration.
    fn bucket_rules(
        &self,
        view: Self::View,
        caller: Caller,
        resource: Resource,
        _kind: DocumentKind,
    ) -> impl Future<Output = Result<Option<String>, Error>> + Send {
        let authorized = self.bucket_settings(view, caller, resource);
        async move { authorized.await.map(|_| None) }
    }

    /// Validates and stores such a configuration. An empty text deletes it.
    fn put_bucket_rules(
        &self,
        _view: Self::View,
        _caller: Caller,
        _resource: Resource,
        _kind: DocumentKind,
        _text: String,
    ) -> impl Future<Output = Result<(), Error>> + Send {
        ready(Err(Error::NotImplemented))
    }

    /// Serves a request of another cluster that replicates to the bucket.
    fn replicate(
        &self,
        _view: Self::View,
        _caller: Caller,
        _bucket: BucketName,
        _request: PeerRequest,
    ) -> impl Future<Output = Result<PeerResponse, Error>> + Send {
        ready(Err(Error::NotImplemented))
    }

    /// Fails if the named key of a version that was found cannot be used.
    fn check_named_key(&self, _handle: &Self::Handle) -> Result<(), Error> {
        Ok(())
    }

    /// The `x-amz-replication-status` of a version that was found.
    fn replication_status(&self, _handle: &Self::Handle) -> Option<&'static str> {
        None
    }

    /// A version, which must exist, without its content.
    fn describe_object(
        &self,
        _view: Self::View,
        _caller: Caller,
        _resource: Resource,
    ) -> impl Future<Output = Result<ObjectDescription, Error>> + Send {
        ready(Err(Error::NotImplemented))
    }

    /// Changes an attribute of a version. Returns its id in a versioned bucket.
    fn change_object(
        &self,
        _view: Self::View,
        _caller: Caller,
        _resource: Resource,
        _change: ObjectChange,
    ) -> impl Future<Output = Result<Option<VersionId>, Error>> + Send {
        ready(Err(Error::NotImplemented))
    }

    /// The details of a version that was found.
    fn object_details(&self, _handle: &Self::Handle) -> ObjectDetails {
        ObjectDetails::default()
    }

    /// The website at a host name: that of the bucket it is assigned to, or else that of `subdomain`.
    fn website(
        &self,
        _view: &Self::View,
        _host: String,
        _subdomain: Option<BucketName>,
    ) -> impl Future<Output = Result<Option<(BucketName, Arc<Website>)>, Error>> + Send {
        ready(Ok(None))
    }

    /// Like [`find_object`](Self::find_object), for the anonymous visitor of a website.
    fn find_page(
        &self,
        _view: &Self::View,
        _caller: Caller,
        _request: FindObject,
    ) -> impl Future<Output = Result<Found<Self::Handle>, Error>> + Send {
        ready(Err(Error::AccessDenied))
    }

    /// Like [`list_objects`](Self::list_objects), with the storage classes.
    fn list_objects_with_classes(
        &self,
        view: Self::View,
        caller: Caller,
        request: ListObjects,
    ) -> impl Future<Output = Result<(ListPage, StorageClasses), Error>> + Send {
        async {
            Ok((
                self.list_objects(view, caller, request).await?,
                StorageClasses::new(),
            ))
        }
    }

    /// One page of a bucket's change feed; `None` if the changes after the cursor are not all available.
    fn read_changes(
        &self,
        _view: Self::View,
        _caller: Caller,
        _request: feed::ReadChanges,
    ) -> impl Future<Output = Result<Option<feed::ChangePage>, Error>> + Send {
        ready(Err(Error::NotImplemented))
    }

    /// Completes when a read after the cursor may have a new result.
    fn await_changes(
        &self,
        _bucket: raft_types::BucketId,
        _cursor: feed::FeedCursor,
    ) -> impl Future<Output = ()> + Send {
        std::future::pending()
    }

    /// Like [`list_parts`](Self::list_parts), with the upload's storage class unless that is `STANDARD`.
    fn list_parts_with_class(
        &self,
        view: Self::View,
        caller: Caller,
        request: ListParts,
    ) -> impl Future<Output = Result<(PartPage, Option<String>), Error>> + Send {
        async { Ok((self.list_parts(view, caller, request).await?, None)) }
    }

    /// Like [`list_uploads`](Self::list_uploads), with the storage classes by upload id.
    fn list_uploads_with_classes(
        &self,
        view: Self::View,
        caller: Caller,
        request: ListUploads,
    ) -> impl Future<Output = Result<(UploadPage, StorageClasses), Error>> + Send {
        async {
            let page = self.list_uploads(view, caller, request).await?;
            Ok((page, StorageClasses::new()))
        }
    }

    /// Like [`find_object`](Self::find_object), for one version.
    fn find_version(
        &self,
        _view: Self::View,
        _caller: Caller,
        _request: FindObject,
        _version: VersionId,
    ) -> impl Future<Output = Result<Found<Self::Handle>, Error>> + Send {
        async { Err(Error::NotImplemented) }
    }

    /// Like [`delete_objects`](Self::delete_objects), where entries may name a version. A result's `marker` is the
    /// delete marker that was created or removed.
    fn delete_versions(
        &self,
        _view: Self::View,
        _caller: Caller,
        _bucket: BucketName,
        _versions: Vec<DeleteVersion>,
    ) -> impl Future<Output = Result<Vec<Result<DeletedObject, Error>>, Error>> + Send {
        ready(Err(Error::NotImplemented))
    }
}
