//! The console's only path to buckets and objects.
//!
//! The gateway is private to this module, so a page or action cannot reach an object without an access log line.

mod attributes;
pub(crate) mod buckets;
mod expiry;
mod notifications;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use api_s3::documents::Permission;
use api_s3::port::{
    BucketList, BucketName, BucketSettings, ByteRange, Caller, CopyObject, Credential, DeleteVersion,
    EarlyKms, Error, FindObject, Found, ListBuckets, ListObjects, ListPage, ListUploads, ListVersions,
    ObjectDescription, ObjectDetails, ObjectGateway, ObjectInfo, ObjectKey, Operation, RequestInfo, Resource,
    SecretKey, VersionId, VersionPage, Versioning,
};
use api_s3::s3::{ObservedCall, RequestIds, S3Service};
use bytes::Bytes;
pub(crate) use expiry::ExpiryPreview;
use futures_util::TryStreamExt;
use http::{Method, Request};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use node_identity::grants::CONSOLE_ADMIN;
use node_storage::metadata::RequestView;
use node_storage::objects::{BucketRights, Gateway, GatewayParts, Taken};
use raft_trace::requester::Requester;
use raft_types::records::AclGrant;

use crate::reply::Reply;

/// Entries per listing page and per batch of deletions.
pub(crate) const BATCH: usize = 1_000;

/// Opens a [`Store`] for each authenticated request.
#[derive(Debug, Clone)]
pub(crate) struct StoreFactory {
    s3: S3Service<Gateway>,
    ids: Arc<RequestIds>,
}

impl StoreFactory {
    pub(crate) fn new(s3: S3Service<Gateway>) -> Self {
        Self {
            s3,
            ids: Arc::default(),
        }
    }

    /// For the metadata and the permissions.
    pub(crate) fn parts(&self) -> &GatewayParts {
        &self.s3.gateway().parts
    }

    pub(crate) fn open(&self, caller: Caller, credential: Arc<Credential>) -> Store {
        Store {
            shared: self.clone(),
            caller,
            credential,
        }
    }
}

/// The current version of an object, or a specific one.
#[derive(Clone)]
pub(crate) struct ObjectRef {
    pub(crate) bucket: BucketName,
    pub(crate) key: ObjectKey,
    pub(crate) version: Option<VersionId>,
}

/// Buckets and objects, with the permissions of one login.
#[derive(Clone)]
pub(crate) struct Store {
    shared: StoreFactory,
    caller: Caller,
    /// What the session or link was verified with.
    credential: Arc<Credential>,
}

impl Store {
    fn gateway(&self) -> &Gateway {
        self.shared.s3.gateway()
    }

    /// A view for one gateway call. Fails once the key or role is revoked or the secret changes, also within a long action.
    async fn view(&self) -> Result<RequestView, Error> {
        let login = &**self.caller.access_key();
        let barrier = self.shared.parts().metadata.barrier();
        let (view, current) = self.gateway().identify(barrier, login).await?;
        if self.caller.session().is_some() {
            let confirmed = self.gateway().confirm_session(&view, &self.caller);
            return confirmed.map(|()| view).map_err(|_| Error::AccessDenied);
        }
        let is_unchanged = current.is_some_and(|current| {
            current.user == self.credential.user && current.secret.is(&self.credential.secret)
        });
        if is_unchanged || login == CONSOLE_ADMIN {
            Ok(view)
        } else {
            Err(Error::AccessDenied)
        }
    }

    /// Like [`view`](Self::view), but a failure finishes `call`.
    async fn view_for(&self, call: &mut ObservedCall) -> Result<RequestView, Error> {
        self.view().await.or_else(|error| call.finish(Err(error)))
    }

    /// Comes before the gateway call, so that a call whose client leaves is logged too.
    fn observe(
        &self,
        operation: Operation,
        method: Method,
        bucket: &BucketName,
        key: Option<&ObjectKey>,
    ) -> ObservedCall {
        let info = RequestInfo {
            id: self.shared.ids.next(),
            operation,
        };
        ObservedCall::start(self.shared.s3.observer(), info, method, &self.caller, bucket, key)
    }

    /// Charges a page or action to the user's rate limit.
    pub(crate) fn admit(&self) -> Result<(), Error> {
        self.gateway().admit(&self.caller)
    }

    /// Charges a response of unknown length to the user's share of the connections, until the result is dropped.
    pub(crate) fn admit_transfer(&self) -> Result<Requester, Error> {
        let requester = Requester::current();
        requester.set_user(Arc::clone(self.caller.user()));
        if !requester.admit_body(u64::MAX) {
            let retry_after = Duration::from_secs(1);
            return Err(Error::SlowDown { retry_after });
        }
        Ok(requester)
    }

    /// Takes spare body memory from the user's share. It never waits.
    pub(crate) fn take_for_read_ahead(&self, bytes: u64) -> Option<Taken> {
        self.shared
            .parts()
            .budget
            .take_for_read_ahead(self.caller.user(), bytes)
    }

    /// Sends a request to the S3 service, which logs it.
    pub(crate) async fn send(&self, mut request: Request<Incoming>) -> Reply {
        request.extensions_mut().insert(Requester::current());
        Box::pin(self.shared.s3.handle_as(self.caller.clone(), request))
            .await
            .map(BodyExt::boxed_unsync)
    }

    /// Logs a download that the console itself refuses.
    pub(crate) fn log_denied_download(&self, object: &ObjectRef) {
        let mut call = self.observe(
            Operation::GetObject,
            Method::GET,
            &object.bucket,
            Some(&object.key),
        );
        let _ = call.finish::<()>(Err(Error::AccessDenied));
    }

    /// What the login may do in a bucket. Used to hide controls; the gateway decides each request.
    pub(crate) async fn rights(&self, bucket: &BucketName) -> Result<BucketRights, Error> {
        let view = self.view().await?;
        self.gateway().bucket_rights(&view, &self.caller, bucket).await
    }

    /// The rights in those of the buckets that the caller can reach, by name, after one read barrier.
    pub(crate) async fn rights_among(
        &self,
        buckets: &[BucketName],
    ) -> Result<HashMap<String, BucketRights>, Error> {
        let view = self.view().await?;
        let mut all = HashMap::new();
        for bucket in buckets {
            if let Ok(rights) = self.gateway().bucket_rights(&view, &self.caller, bucket).await {
                all.insert(bucket.to_string(), rights);
            }
        }
        Ok(all)
    }

    pub(crate) async fn list_buckets(&self, request: ListBuckets) -> Result<BucketList, Error> {
        self.gateway()
            .list_buckets(self.view().await?, self.caller.clone(), request)
            .await
    }

    pub(crate) async fn settings(
        &self,
        bucket: &BucketName,
        permission: Permission,
    ) -> Result<BucketSettings, Error> {
        let resource = Resource::bucket(bucket.clone(), permission);
        self.gateway()
            .bucket_settings(self.view().await?, self.caller.clone(), resource)
            .await
    }

    pub(crate) async fn delete_bucket(&self, bucket: &BucketName) -> Result<(), Error> {
        let mut caller = self.caller.clone();
        // The admin login acts as the bucket's owner.
        if &**caller.access_key() == CONSOLE_ADMIN {
            let user = self.settings(bucket, Permission::DeleteBucket).await?.owner.id;
            caller = Caller::verified(Arc::new(Credential {
                access_key: CONSOLE_ADMIN.into(),
                user,
                secret: SecretKey::new(String::new()),
            }));
        }
        let mut call = self.observe(Operation::DeleteBucket, Method::DELETE, bucket, None);
        let view = self.view_for(&mut call).await?;
        call.finish(self.gateway().delete_bucket(view, caller, bucket.clone()).await)
    }

    pub(crate) async fn set_versioning(&self, bucket: &BucketName, state: Versioning) -> Result<(), Error> {
        let mut call = self.observe(Operation::PutBucketVersioning, Method::PUT, bucket, None);
        let view = self.view_for(&mut call).await?;
        call.finish(
            self.gateway()
                .set_versioning(view, self.caller.clone(), bucket.clone(), state)
                .await,
        )
    }

    pub(crate) async fn list(&self, request: ListObjects) -> Result<ListPage, Error> {
        let mut call = self.observe(Operation::ListObjectsV2, Method::GET, &request.bucket, None);
        let view = self.view_for(&mut call).await?;
        call.finish(
            self.gateway()
                .list_objects(view, self.caller.clone(), request)
                .await,
        )
    }

    pub(crate) async fn list_versions(&self, request: ListVersions) -> Result<VersionPage, Error> {
        let mut call = self.observe(
            Operation::ListObjectVersions,
            Method::GET,
            &request.keys.bucket,
            None,
        );
        let view = self.view_for(&mut call).await?;
        call.finish(
            self.gateway()
                .list_versions(view, self.caller.clone(), request)
                .await,
        )
    }

    async fn find(&self, object: &ObjectRef) -> Result<Found<<Gateway as ObjectGateway>::Handle>, Error> {
        let request = FindObject {
            bucket: object.bucket.clone(),
            key: object.key.clone(),
            part: None,
        };
        let view = self.view().await?;
        let caller = self.caller.clone();
        match object.version.clone() {
            Some(version) => Box::pin(self.gateway().find_version(view, caller, request, version)).await,
            None => Box::pin(self.gateway().find_object(view, caller, request)).await,
        }
    }

    pub(crate) async fn head(&self, object: &ObjectRef) -> Result<(ObjectInfo, ObjectDetails), Error> {
        let mut call = self.observe(
            Operation::HeadObject,
            Method::HEAD,
            &object.bucket,
            Some(&object.key),
        );
        let Found { info, handle } = call.finish(self.find(object).await)?;
        Ok((info, self.gateway().object_details(&handle)))
    }

    /// Reads the attribute that `operation` and `permission` stand for.
    pub(crate) async fn describe(
        &self,
        object: &ObjectRef,
        operation: Operation,
        permission: Permission,
    ) -> Result<ObjectDescription, Error> {
        let mut call = self.observe(operation, Method::GET, &object.bucket, Some(&object.key));
        let view = self.view_for(&mut call).await?;
        let resource = Resource {
            bucket: object.bucket.clone(),
            key: Some(object.key.clone()),
            version: object.version.clone(),
            permission: permission.of_version(object.version.is_some()),
        };
        call.finish(
            Box::pin(
                self.gateway()
                    .describe_object(view, self.caller.clone(), resource),
            )
            .await,
        )
    }

    /// Opens at most the first `limit` bytes of an object.
    pub(crate) async fn get(&self, object: &ObjectRef, limit: u64) -> Result<Download, Error> {
        let unopened = self.begin_get(object).await?;
        self.open(unopened, limit).await
    }

    /// The first half of [`get`](Self::get), which reserves no memory and sends nothing to a backend.
    pub(crate) async fn begin_get(&self, object: &ObjectRef) -> Result<UnopenedDownload, Error> {
        let mut call = self.observe(
            Operation::GetObject,
            Method::GET,
            &object.bucket,
            Some(&object.key),
        );
        let Found { info, handle } = self.find(object).await.or_else(|error| call.finish(Err(error)))?;
        Ok(UnopenedDownload { info, handle, call })
    }

    /// The second half of [`get`](Self::get).
    pub(crate) async fn open(&self, unopened: UnopenedDownload, limit: u64) -> Result<Download, Error> {
        let UnopenedDownload {
            info,
            handle,
            mut call,
        } = unopened;
        let range = ByteRange {
            offset: 0,
            length: info.size.min(limit),
        };
        let mut body = None;
        if range.length > 0 {
            let opened = Box::pin(self.gateway().read_object(handle, range)).await;
            body = Some(opened.or_else(|error| call.finish(Err(error)))?);
        }
        Ok(Download { info, body, call })
    }

    /// The new object gets `storage_class` and the ACL `grants`.
    pub(crate) async fn copy(
        &self,
        request: CopyObject,
        storage_class: Option<String>,
        grants: Vec<AclGrant>,
    ) -> Result<(), Error> {
        let mut call = self.observe(
            Operation::CopyObject,
            Method::PUT,
            &request.bucket,
            Some(&request.key),
        );
        let view = self.view_for(&mut call).await?;
        let mut context = self.caller.context().clone();
        context.source = Some(Box::new(context.clone()));
        context.storage_class = storage_class;
        context.keeps_kms_key = true;
        // Policy conditions can see a stated class, so state it only if the bucket may have another default.
        if !self.gateway().parts.backends.policy().classes.defined.is_empty() {
            context.state_storage_class();
        }
        context.attributes.grants = grants;
        let caller = self.caller.clone().with_context(context);
        let copied = Box::pin(
            self.gateway()
                .copy_object(view, caller, request, EarlyKms::default()),
        )
        .await;
        call.finish(copied.map(drop))
    }

    /// Deletes in one batch. Each target gets its own result and log line.
    pub(crate) async fn delete(
        &self,
        bucket: &BucketName,
        targets: Vec<DeleteVersion>,
    ) -> Vec<Result<(), Error>> {
        let mut calls = Vec::new();
        for target in &targets {
            calls.push(self.observe(
                Operation::DeleteObject,
                Method::DELETE,
                bucket,
                Some(&target.object.key),
            ));
        }
        let deleting = async {
            let view = self.view().await?;
            self.gateway()
                .delete_versions(view, self.caller.clone(), bucket.clone(), targets)
                .await
        };
        let results = Box::pin(deleting)
            .await
            .unwrap_or_else(|error| vec![Err(error); calls.len()]);
        calls
            .into_iter()
            .zip(results)
            .map(|(mut call, result)| call.finish(result.map(drop)))
            .collect()
    }
}

/// An object that was found for a download. It is logged when dropped.
pub(crate) struct UnopenedDownload {
    pub(crate) info: ObjectInfo,
    handle: <Gateway as ObjectGateway>::Handle,
    call: ObservedCall,
}

/// An object that is being read. It is logged when dropped.
pub(crate) struct Download {
    pub(crate) info: ObjectInfo,
    /// `None` for an empty object.
    body: Option<<Gateway as ObjectGateway>::ReadBody>,
    call: ObservedCall,
}

impl Download {
    /// The next piece of the content; `None` at its end.
    pub(crate) async fn piece(&mut self) -> Result<Option<Bytes>, Error> {
        let next = match &mut self.body {
            Some(body) => body.try_next().await,
            None => Ok(None),
        };
        match next {
            Ok(Some(piece)) => {
                self.call.sent(piece.len());
                Ok(Some(piece))
            }
            end => self.call.finish(end),
        }
    }
}

/// The request for the first page of a bucket's versions.
pub(crate) fn all_versions(bucket: &BucketName) -> ListVersions {
    let keys = ListObjects {
        bucket: bucket.clone(),
        prefix: String::new(),
        delimiter: None,
        after: None,
        limit: BATCH as u32,
    };
    ListVersions {
        keys,
        after_version: None,
    }
}

/// The request for the first page of a bucket's incomplete uploads.
pub(crate) fn all_uploads(bucket: &BucketName) -> ListUploads {
    ListUploads {
        bucket: bucket.clone(),
        prefix: String::new(),
        delimiter: None,
        after: None,
        limit: BATCH as u32,
    }
}
