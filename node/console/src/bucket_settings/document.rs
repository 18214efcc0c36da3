//! Reads and writes a bucket's documents with the permissions and limits of their S3 operations.

use api_s3::documents::{MAX_CORS_BYTES, MAX_LIFECYCLE_BYTES, MAX_POLICY_BYTES, Permission};
use api_s3::port::{BucketChange, BucketName, BucketSettings, Operation, Resource};
use raft_types::records::{BucketDocument, BucketDocumentKind};

use crate::context::ConsoleContext;
use crate::problem::Problem;

pub(super) struct Document {
    pub(super) kind: BucketDocumentKind,
    get: Permission,
    pub(super) put: Call,
    delete: Call,
    max_bytes: u64,
}

pub(super) struct Call {
    operation: Operation,
    pub(super) permission: Permission,
}

const fn call(operation: Operation, permission: Permission) -> Call {
    Call {
        operation,
        permission,
    }
}

pub(super) const POLICY: Document = Document {
    kind: BucketDocumentKind::Policy,
    get: Permission::GetBucketPolicy,
    put: call(Operation::PutBucketPolicy, Permission::PutBucketPolicy),
    delete: call(Operation::DeleteBucketPolicy, Permission::DeleteBucketPolicy),
    max_bytes: MAX_POLICY_BYTES,
};

pub(super) const LIFECYCLE: Document = Document {
    kind: BucketDocumentKind::Lifecycle,
    get: Permission::GetLifecycleConfiguration,
    put: call(
        Operation::PutBucketLifecycleConfiguration,
        Permission::PutLifecycleConfiguration,
    ),
    delete: call(
        Operation::DeleteBucketLifecycle,
        Permission::PutLifecycleConfiguration,
    ),
    max_bytes: MAX_LIFECYCLE_BYTES,
};

pub(super) const CORS: Document = Document {
    kind: BucketDocumentKind::Cors,
    get: Permission::GetBucketCORS,
    put: call(Operation::PutBucketCors, Permission::PutBucketCORS),
    delete: call(Operation::DeleteBucketCors, Permission::PutBucketCORS),
    max_bytes: MAX_CORS_BYTES,
};

pub(super) const TAGS: Document = Document {
    kind: BucketDocumentKind::Tagging,
    get: Permission::GetBucketTagging,
    put: call(Operation::PutBucketTagging, Permission::PutBucketTagging),
    delete: call(Operation::DeleteBucketTagging, Permission::PutBucketTagging),
    max_bytes: 64 << 10,
};

pub(super) const BLOCK: Document = Document {
    kind: BucketDocumentKind::PublicAccessBlock,
    get: Permission::GetBucketPublicAccessBlock,
    put: call(
        Operation::PutPublicAccessBlock,
        Permission::PutBucketPublicAccessBlock,
    ),
    delete: call(
        Operation::DeletePublicAccessBlock,
        Permission::PutBucketPublicAccessBlock,
    ),
    max_bytes: 1 << 10,
};

impl Document {
    /// Empty if the bucket has no such document.
    pub(super) fn text<'a>(&self, settings: &'a BucketSettings) -> &'a str {
        settings.documents.text(self.kind).unwrap_or_default()
    }

    /// The stored text, unless it has changed since the form was shown.
    pub(super) async fn load(
        &self,
        context: &ConsoleContext<'_>,
        bucket: &BucketName,
    ) -> Result<String, Problem> {
        let settings = Box::pin(context.store.settings(bucket, self.get)).await?;
        let text = self.text(&settings);
        context.params.seen().check(text)?;
        Ok(text.to_owned())
    }

    /// Replaces `old`, unless that has changed. An empty text deletes the document. The gateway validates any other.
    pub(super) async fn save(
        &self,
        context: &ConsoleContext<'_>,
        bucket: &BucketName,
        old: &str,
        text: String,
    ) -> Result<(), Problem> {
        if text.len() as u64 > self.max_bytes {
            return Err(Problem::invalid(format!(
                "This setting would have {} bytes, and the limit is {}. Shorten or remove some entries.",
                text.len(),
                self.max_bytes
            )));
        }
        let call = if text.is_empty() { &self.delete } else { &self.put };
        let resource = Resource::bucket(bucket.clone(), call.permission);
        let change = BucketChange {
            document: Some(BucketDocument {
                kind: self.kind,
                text,
            }),
            ..BucketChange::default()
        };
        Ok(Box::pin(
            context
                .store
                .configure(call.operation, resource, change, old.as_bytes()),
        )
        .await?)
    }
}
