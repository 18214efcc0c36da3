//! The calls behind the forms of a bucket.

use api_s3::documents::{BucketDocuments, Permission};
use api_s3::port::{
    BucketChange, BucketName, Caller, CreateBucket, Error, FindObject, ListParts, ListUploads, ObjectGateway,
    ObjectKey, Operation, PartPage, RequestContext, Resource, UploadPage, UploadRef,
};
use http::Method;
use raft_machine::queries;
use raft_types::records::BucketLock;

use super::Store;

pub(crate) struct WebsiteForm<'a> {
    pub(crate) index: &'a str,
    pub(crate) error: &'a str,
    pub(crate) make_public: bool,
}

impl Store {
    pub(crate) async fn create_bucket(
        &self,
        bucket: &BucketName,
        lock: Option<BucketLock>,
    ) -> Result<(), Error> {
        let mut call = self.observe(Operation::CreateBucket, Method::PUT, bucket, None);
        let view = self.view_for(&mut call).await?;
        let mut context = self.caller.context().clone();
        context.new_bucket.lock = lock;
        let caller = self.caller.clone().with_context(context);
        let request = CreateBucket { name: bucket.clone() };
        call.finish(Box::pin(self.gateway().create_bucket(view, caller, request)).await)
    }

    /// Publishes a website, or with `None` unpublishes it. Logged as a change of the policy.
    pub(crate) async fn publish(
        &self,
        bucket: &BucketName,
        website: Option<WebsiteForm<'_>>,
        seen: Option<raft_types::Digest>,
    ) -> Result<(), Error> {
        let mut call = self.observe(Operation::PutBucketPolicy, Method::PUT, bucket, None);
        let view = self.view_for(&mut call).await?;
        let gateway = self.gateway();
        let mut context = self.caller.context().clone();
        context.seen = seen;
        let caller = self.caller.clone().with_context(context);
        call.finish(match website {
            Some(form) => {
                let error = Some(form.error);
                let make_public = Some(form.make_public);
                Box::pin(gateway.publish(view, &caller, bucket, form.index, error, make_public))
                    .await
                    .map(drop)
            }
            None => Box::pin(gateway.unpublish(view, &caller, bucket)).await,
        })
    }

    /// Finds a page of a website as a visitor without a key would, from the address of this request.
    pub(crate) async fn visit(&self, bucket: &BucketName, key: ObjectKey) -> Result<(), Error> {
        let mut call = self.observe(Operation::HeadObject, Method::HEAD, bucket, Some(&key));
        let view = self.view_for(&mut call).await?;
        let mut context = RequestContext::of(self.caller.context().connection);
        context.client = self.caller.context().client.clone();
        let visitor = Caller::anonymous().with_context(context);
        let request = FindObject {
            bucket: bucket.clone(),
            key,
            part: None,
        };
        let found = Box::pin(self.gateway().find_page(&view, visitor, request)).await;
        call.finish(found.map(drop))
    }

    /// Fails unless the setting is still `old`.
    pub(crate) async fn configure(
        &self,
        operation: Operation,
        resource: Resource,
        change: BucketChange,
        old: &[u8],
    ) -> Result<(), Error> {
        let method = match &change.document {
            Some(document) if document.text.is_empty() => Method::DELETE,
            _ => Method::PUT,
        };
        let mut call = self.observe(operation, method, &resource.bucket, None);
        let view = self.view_for(&mut call).await?;
        let mut context = self.caller.context().clone();
        context.seen = Some(queries::revision_of(old));
        let configuring = self.gateway().configure_bucket(
            view,
            self.caller.clone().with_context(context),
            resource,
            change,
        );
        call.finish(Box::pin(configuring).await)
    }

    /// The buckets and prefixes that other users share with the caller, at most `limit` buckets.
    pub(crate) async fn shared(
        &self,
        search: &str,
        limit: usize,
    ) -> Result<Vec<(BucketName, Vec<String>)>, Error> {
        let view = self.view().await?;
        let all = view
            .tables()
            .clone()
            .query(|tables| queries::buckets_after(tables, None, usize::MAX))
            .await;
        let mut shared = Vec::new();
        for (_, record) in all.map_err(|_| Error::Internal)? {
            let is_candidate =
                record.documents_revision > 0 && record.owner.as_str() != &**self.caller.user();
            if is_candidate
                && shared.len() < limit
                && record.name.as_str().contains(search)
                && let Ok(name) = BucketName::new(record.name.as_str())
                && let Ok(rights) = self.gateway().bucket_rights(&view, &self.caller, &name).await
            {
                shared.extend(
                    Some((name, rights.shared_prefixes())).filter(|(_, prefixes)| !prefixes.is_empty()),
                );
            }
        }
        Ok(shared)
    }

    /// Those of the buckets that are public. Unless `sees_all`, each needs `s3:GetBucketPolicyStatus`.
    pub(crate) async fn public_buckets(
        &self,
        buckets: Vec<BucketName>,
        sees_all: bool,
    ) -> Result<Vec<BucketName>, Error> {
        let view = self.view().await?;
        let gateway = self.gateway();
        let mut public = Vec::new();
        for bucket in buckets {
            let documents = if sees_all {
                gateway.bucket_documents(&view, &bucket).await
            } else {
                let resource = Resource::bucket(bucket.clone(), Permission::GetBucketPolicyStatus);
                let settings = gateway
                    .bucket_settings(view.clone(), self.caller.clone(), resource)
                    .await;
                settings.map(|settings| settings.documents)
            };
            if documents.is_ok_and(|documents| is_public_despite_block(&documents)) {
                public.push(bucket);
            }
        }
        Ok(public)
    }

    pub(crate) async fn list_uploads(&self, request: ListUploads) -> Result<UploadPage, Error> {
        let mut call = self.observe(
            Operation::ListMultipartUploads,
            Method::GET,
            &request.bucket,
            None,
        );
        let view = self.view_for(&mut call).await?;
        call.finish(
            self.gateway()
                .list_uploads(view, self.caller.clone(), request)
                .await,
        )
    }

    pub(crate) async fn list_parts(&self, request: ListParts) -> Result<PartPage, Error> {
        let upload = &request.upload;
        let mut call = self.observe(
            Operation::ListParts,
            Method::GET,
            &upload.bucket,
            Some(&upload.key),
        );
        let view = self.view_for(&mut call).await?;
        call.finish(Box::pin(self.gateway().list_parts(view, self.caller.clone(), request)).await)
    }

    pub(crate) async fn abort_upload(&self, upload: UploadRef) -> Result<(), Error> {
        let mut call = self.observe(
            Operation::AbortMultipartUpload,
            Method::DELETE,
            &upload.bucket,
            Some(&upload.key),
        );
        let view = self.view_for(&mut call).await?;
        call.finish(Box::pin(self.gateway().abort_upload(view, self.caller.clone(), upload)).await)
    }
}

fn is_public_despite_block(documents: &BucketDocuments) -> bool {
    let by_policy = documents.policy.as_ref().is_some_and(|policy| policy.is_public());
    let by_acl = documents.uses_acls() && documents.grants.iter().any(|grant| grant.is_public());
    (by_policy && !documents.block.restrict_public_buckets) || (by_acl && !documents.block.ignore_public_acls)
}
