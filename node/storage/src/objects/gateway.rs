//! The node's `ObjectGateway`. Each method delegates to the module of its operation.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use api_s3::documents::BucketDocuments;
use api_s3::documents::website::Website;
use api_s3::port::feed::{ChangePage, FeedCursor, ReadChanges};
use api_s3::port::{
    BucketChange, BucketInfo, BucketList, BucketName, BucketSettings, ByteRange, Caller, CompleteUpload,
    CompletedObject, Copied, CopyObject, CopyPart, CreateBucket, CreateUpload, CreatedUpload, Credential,
    DeleteVersion, DeletedObject, EarlyKms, Error, FindObject, Found, Intent, ListBuckets, ListObjects,
    ListPage, ListParts, ListUploads, ListVersions, ObjectDescription, ObjectDetails, ObjectGateway,
    Operation, PartPage, PutObject, RequestInfo, Resource, Session, SessionError, StoredObject, StoredPart,
    UploadPage, UploadPart, UploadRef, VerifiedBody, VersionId, VersionPage, Versioning,
};
use api_s3::s3::body::BodyResources;
use raft_types::IncarnationCounter;
use raft_types::commands::ObjectChange;
use raft_types::records::DocumentKind;
use raft_types::replication::{PeerRequest, PeerResponse};

use super::bucket::configuration::DocumentCache;
use super::bucket::rule_cache::RuleCache;
use super::memory::BodyBudget;
use super::permissions::access::AccessPolicy;
use super::permissions::granted::Access;
use super::permissions::owners::Owners;
use super::reads::body::ObjectBody;
use super::reads::read::ObjectHandle;
use super::reads::read_ahead::ReadAheadTable;
use super::writes::lock_clock::LockClock;
use crate::keys::BucketKeys;
use crate::metadata::{Barrier, Metadata, RequestView};
use crate::objects::extra_slots::ExtraSlots;
use crate::replicas::{Backends, BlobReader, BlobWriter};
use crate::targets::Targets;

/// Bounds of requests, from the settings.
#[derive(Debug, Clone)]
pub struct ObjectLimits {
    /// Bytes of one PUT or part at most.
    pub max_object_size: u64,
    /// How long the result of a completed upload is kept for repetitions.
    pub completed_retention: Duration,
    /// Names that no bucket may bear, because the listener answers such paths itself.
    pub reserved_buckets: Vec<String>,
    /// Buckets that another front end serves. ListBuckets shows them too.
    pub pass_through_buckets: Vec<String>,
    /// For how long reads are served without a quorum; `None` if they are not.
    pub max_staleness: Option<Duration>,
}

/// What the use cases are made of.
#[derive(Debug)]
pub struct GatewayParts {
    pub metadata: Metadata,
    pub access: Arc<Access>,
    pub backends: Arc<Backends>,
    pub writer: BlobWriter,
    pub reader: Arc<BlobReader>,
    pub keys: Arc<BucketKeys>,
    pub stores: Arc<dyn super::Stores>,
    pub budget: BodyBudget,
    /// Hashes the bytes of streamed copies.
    pub bodies: BodyResources,
    pub cluster: raft_types::ClusterId,
    pub incarnation: IncarnationCounter,
    pub limits: ObjectLimits,
    /// Whether the state was seen to take writes.
    pub is_writable: AtomicBool,
}

/// The use cases of this node. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Gateway {
    pub parts: Arc<GatewayParts>,
    pub targets: Arc<Targets>,
    /// Set once the admin service runs.
    pub site_handler: Arc<OnceLock<Weak<dyn super::sites::site_handler::SiteHandler>>>,
    pub(super) owners: Arc<Owners>,
    pub(super) documents: Arc<DocumentCache>,
    pub(crate) rules: Arc<RuleCache>,
    pub(crate) lock_clock: Arc<LockClock>,
    pub(super) read_ahead: Arc<ReadAheadTable>,
    pub(crate) extra_slots: Arc<ExtraSlots>,
}

impl Gateway {
    pub fn new(parts: GatewayParts) -> Self {
        Self {
            targets: Arc::new(Targets::new(Arc::clone(&parts.backends))),
            parts: Arc::new(parts),
            site_handler: Arc::default(),
            owners: Arc::default(),
            documents: Arc::default(),
            rules: Arc::default(),
            lock_clock: Arc::default(),
            read_ahead: Arc::default(),
            extra_slots: Arc::default(),
        }
    }

    pub(crate) fn policy(&self) -> Arc<dyn AccessPolicy> {
        self.parts.access.policy()
    }
}

impl ObjectGateway for Gateway {
    type Barrier = Barrier;
    type View = RequestView;
    type Handle = ObjectHandle;
    type ReadBody = ObjectBody;

    fn begin(&self, request: &RequestInfo) -> Barrier {
        let may_be_stale = request.operation.may_be_stale();
        let max_staleness = self.parts.limits.max_staleness.filter(|_| may_be_stale);
        self.parts
            .metadata
            .barrier()
            .or_stale(max_staleness.zip(Some(request.operation)))
    }

    fn staleness(&self, view: &RequestView) -> Option<Duration> {
        view.staleness
    }

    fn candidate(&self, access_key: &str) -> Option<Arc<Credential>> {
        self.policy().credential(access_key)
    }

    async fn identify(
        &self,
        barrier: Barrier,
        access_key: &str,
    ) -> Result<(RequestView, Option<Arc<Credential>>), Error> {
        let view = self.parts.metadata.view(barrier).await?;
        let policy = self.parts.access.as_of(&view).await?;
        Ok((view, policy.credential(access_key)))
    }

    async fn identify_anonymous(&self, barrier: Barrier) -> Result<RequestView, Error> {
        Ok(self.identify(barrier, "").await?.0)
    }

    fn open_session(
        &self,
        _view: &RequestView,
        access_key: &str,
        token: &str,
    ) -> Result<Arc<Session>, SessionError> {
        // `identify` has made the policy at least as new as the view.
        self.policy().open_session(access_key, token)
    }

    async fn bucket_documents(
        &self,
        view: &RequestView,
        bucket: &BucketName,
    ) -> Result<Arc<BucketDocuments>, Error> {
        self.do_bucket_documents(view, bucket).await
    }

    async fn website(
        &self,
        view: &RequestView,
        host: String,
        subdomain: Option<BucketName>,
    ) -> Result<Option<(BucketName, Arc<Website>)>, Error> {
        let context = (self.clone(), host, subdomain);
        let found = view.query(context, |view, (gateway, host, subdomain)| {
            gateway.website_at(view.tables(), host, subdomain.as_ref())
        });
        Ok(found.await?.1)
    }

    async fn find_page(
        &self,
        view: &RequestView,
        caller: Caller,
        request: FindObject,
    ) -> Result<Found<ObjectHandle>, Error> {
        Box::pin(self.do_find_page(view, caller, request)).await
    }

    fn admit(&self, caller: &Caller) -> Result<(), Error> {
        let policy = self.policy();
        caller.grant_ids().try_for_each(|id| policy.admit(id))
    }

    async fn list_buckets(
        &self,
        view: RequestView,
        caller: Caller,
        request: ListBuckets,
    ) -> Result<BucketList, Error> {
        let context = (self.clone(), caller, request);
        let query = |view: &RequestView, (gateway, caller, request): &(Self, Caller, ListBuckets)| {
            super::sites::standby::check_not_fenced(&*gateway.policy(), view.tables(), caller, None)?;
            gateway.do_list_buckets(view, caller, request)
        };
        Ok(view.query_on_disk(context, query).await?.1)
    }

    async fn create_bucket(
        &self,
        view: RequestView,
        caller: Caller,
        request: CreateBucket,
    ) -> Result<(), Error> {
        self.check_writable(&view).await?;
        self.do_create_bucket(view, caller, request).await
    }

    async fn delete_bucket(
        &self,
        view: RequestView,
        caller: Caller,
        bucket: BucketName,
    ) -> Result<(), Error> {
        self.check_writable(&view).await?;
        self.do_delete_bucket(view, caller, bucket).await
    }

    async fn head_bucket(
        &self,
        view: RequestView,
        caller: Caller,
        bucket: BucketName,
    ) -> Result<BucketInfo, Error> {
        self.do_head_bucket(view, caller, bucket, Operation::HeadBucket)
            .await
    }

    async fn bucket_location(
        &self,
        view: RequestView,
        caller: Caller,
        bucket: BucketName,
    ) -> Result<BucketInfo, Error> {
        self.do_head_bucket(view, caller, bucket, Operation::GetBucketLocation)
            .await
    }

    async fn put_object<B: VerifiedBody>(
        &self,
        view: RequestView,
        caller: Caller,
        request: PutObject,
        body: B,
    ) -> Result<StoredObject, Error> {
        self.check_writable(&view).await?;
        let caller = caller.intending(Intent::Put(&request.conditions));
        Ok(self.do_put_object(view, caller, request, body, None).await?.0)
    }

    async fn find_object(
        &self,
        view: RequestView,
        caller: Caller,
        request: FindObject,
    ) -> Result<Found<ObjectHandle>, Error> {
        self.do_find_object(view, caller, request, None).await
    }

    fn mark_open_ended(&self, handle: &mut ObjectHandle) {
        handle.mark_open_ended();
    }

    async fn read_object(&self, handle: ObjectHandle, range: ByteRange) -> Result<ObjectBody, Error> {
        handle.open(range).await
    }

    async fn list_objects(
        &self,
        view: RequestView,
        caller: Caller,
        request: ListObjects,
    ) -> Result<ListPage, Error> {
        self.do_list_objects(view, caller, request).await
    }

    async fn read_changes(
        &self,
        view: RequestView,
        caller: Caller,
        request: ReadChanges,
    ) -> Result<Option<ChangePage>, Error> {
        self.do_read_changes(view, caller, request).await
    }

    async fn await_changes(&self, bucket: raft_types::BucketId, cursor: FeedCursor) {
        self.do_await_changes(bucket, cursor).await;
    }

    async fn create_upload(
        &self,
        view: RequestView,
        caller: Caller,
        request: CreateUpload,
    ) -> Result<CreatedUpload, Error> {
        self.check_writable(&view).await?;
        let caller = caller.intending(Intent::CreateUpload);
        self.do_create_upload(view, caller, request).await
    }

    async fn upload_part<B: VerifiedBody>(
        &self,
        view: RequestView,
        caller: Caller,
        request: UploadPart,
        body: B,
    ) -> Result<StoredPart, Error> {
        self.check_writable(&view).await?;
        let caller = caller.intending(Intent::UploadPart(None));
        self.do_upload_part(view, caller, request, body, None, None).await
    }

    async fn list_parts(
        &self,
        view: RequestView,
        caller: Caller,
        request: ListParts,
    ) -> Result<PartPage, Error> {
        let context = (self.clone(), caller, request);
        let query = |view: &RequestView, (gateway, caller, request): &(Self, Caller, ListParts)| {
            gateway.do_list_parts(view, caller, request)
        };
        Ok(view.query_on_disk(context, query).await?.1)
    }

    async fn list_uploads(
        &self,
        view: RequestView,
        caller: Caller,
        request: ListUploads,
    ) -> Result<UploadPage, Error> {
        let caller = caller.intending(Intent::List(request.delimiter.as_deref(), request.limit));
        let context = (self.clone(), caller, request);
        let query = |view: &RequestView, (gateway, caller, request): &(Self, Caller, ListUploads)| {
            gateway.do_list_uploads(view, caller, request)
        };
        Ok(view.query_on_disk(context, query).await?.1)
    }

    async fn complete_upload(
        &self,
        view: RequestView,
        caller: Caller,
        request: CompleteUpload,
        early_kms: EarlyKms,
    ) -> Result<CompletedObject, Error> {
        self.check_writable(&view).await?;
        let caller = caller.intending(Intent::CompleteUpload(&request.conditions));
        self.do_complete_upload(view, caller, request, early_kms).await
    }

    async fn abort_upload(&self, view: RequestView, caller: Caller, request: UploadRef) -> Result<(), Error> {
        self.check_writable(&view).await?;
        self.do_abort_upload(view, caller, request).await
    }

    async fn copy_object(
        &self,
        view: RequestView,
        caller: Caller,
        request: CopyObject,
        early_kms: EarlyKms,
    ) -> Result<Copied<StoredObject>, Error> {
        self.check_writable(&view).await?;
        let caller = caller.intending(Intent::Copy(&request));
        self.do_copy_object(view, caller, request, &early_kms).await
    }

    async fn copy_part(
        &self,
        view: RequestView,
        caller: Caller,
        request: CopyPart,
        early_kms: EarlyKms,
    ) -> Result<Copied<StoredPart>, Error> {
        self.check_writable(&view).await?;
        let caller = caller.intending(Intent::UploadPart(Some(&request.source)));
        self.do_copy_part(view, caller, request, &early_kms).await
    }

    async fn bucket_settings(
        &self,
        view: RequestView,
        caller: Caller,
        resource: Resource,
    ) -> Result<BucketSettings, Error> {
        let key = resource.key.as_ref().map_or("", |key| key.as_str());
        Ok(self
            .authorized(&view, &caller, &resource.bucket, resource.permission, key)
            .await?
            .settings())
    }

    async fn set_versioning(
        &self,
        view: RequestView,
        caller: Caller,
        bucket: BucketName,
        versioning: Versioning,
    ) -> Result<(), Error> {
        self.check_writable(&view).await?;
        self.do_set_versioning(view, caller, bucket, versioning).await
    }

    async fn list_versions(
        &self,
        view: RequestView,
        caller: Caller,
        request: ListVersions,
    ) -> Result<VersionPage, Error> {
        let caller = caller.intending(Intent::List(
            request.keys.delimiter.as_deref(),
            request.keys.limit,
        ));
        let context = (self.clone(), caller, request);
        let query = |view: &RequestView, (gateway, caller, request): &(Self, Caller, ListVersions)| {
            gateway.do_list_versions(view, caller, request)
        };
        Ok(view.query_on_disk(context, query).await?.1)
    }

    async fn configure_bucket(
        &self,
        view: RequestView,
        caller: Caller,
        resource: Resource,
        change: BucketChange,
    ) -> Result<(), Error> {
        self.check_writable(&view).await?;
        let caller = caller.intending(Intent::Configure(&change));
        self.do_configure_bucket(view, caller, resource, change).await
    }

    async fn bucket_rules(
        &self,
        view: RequestView,
        caller: Caller,
        resource: Resource,
        kind: DocumentKind,
    ) -> Result<Option<String>, Error> {
        self.do_bucket_rules(view, caller, resource, kind).await
    }

    async fn put_bucket_rules(
        &self,
        view: RequestView,
        caller: Caller,
        resource: Resource,
        kind: DocumentKind,
        text: String,
    ) -> Result<(), Error> {
        self.check_writable(&view).await?;
        self.do_put_bucket_rules(view, caller, resource, kind, text).await
    }

    async fn describe_object(
        &self,
        view: RequestView,
        caller: Caller,
        resource: Resource,
    ) -> Result<ObjectDescription, Error> {
        self.do_describe_object(view, caller, resource).await
    }

    async fn replicate(
        &self,
        view: RequestView,
        caller: Caller,
        bucket: BucketName,
        request: PeerRequest,
    ) -> Result<PeerResponse, Error> {
        self.do_replicate(view, caller, bucket, request).await
    }

    fn check_named_key(&self, handle: &ObjectHandle) -> Result<(), Error> {
        handle.check_key()
    }

    fn replication_status(&self, handle: &ObjectHandle) -> Option<&'static str> {
        handle.replication
    }

    async fn change_object(
        &self,
        view: RequestView,
        caller: Caller,
        resource: Resource,
        change: ObjectChange,
    ) -> Result<Option<VersionId>, Error> {
        self.check_writable(&view).await?;
        self.do_change_object(view, caller, resource, change).await
    }

    fn object_details(&self, handle: &ObjectHandle) -> ObjectDetails {
        handle.details.clone()
    }

    async fn find_version(
        &self,
        view: RequestView,
        caller: Caller,
        request: FindObject,
        version: VersionId,
    ) -> Result<Found<ObjectHandle>, Error> {
        self.do_find_object(view, caller, request, Some(version)).await
    }

    async fn delete_versions(
        &self,
        view: RequestView,
        caller: Caller,
        bucket: BucketName,
        versions: Vec<DeleteVersion>,
    ) -> Result<Vec<Result<DeletedObject, Error>>, Error> {
        self.check_writable(&view).await?;
        self.do_delete_objects(view, caller, bucket, versions).await
    }
}
