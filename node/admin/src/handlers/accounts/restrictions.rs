//! Copies the public access block and the ownership controls in the migration of a single bucket.
//!
//! The admin has created and configured that bucket, so its own settings stay, and nothing else is copied.

use api_s3::documents::BucketDocuments;
use node_backend::plain::{BucketDocument as Document, PlainStore};
use node_server::lifecycle::chain;
use node_storage::objects::retried;
use raft_machine::queries;
use raft_types::BucketId;
use raft_types::records::{BucketDocument, BucketDocumentKind};

use super::source::SourceBucket;
use crate::base::error::Error;
use crate::base::service::AdminService;

const RESTRICTIONS: [(Document, BucketDocumentKind); 2] = [
    (Document::PublicAccessBlock, BucketDocumentKind::PublicAccessBlock),
    (Document::OwnershipControls, BucketDocumentKind::Ownership),
];

impl AdminService {
    /// Gives a bucket the restrictions of its source that it lacks. Returns a warning for each that cannot be read.
    pub(crate) async fn copy_restrictions(
        &self,
        store: &dyn PlainStore,
        bucket: BucketId,
        name: &str,
    ) -> Result<Vec<String>, Error> {
        let view = self.metadata.local();
        let stored = queries::bucket_documents(&view, bucket)?;
        let here = parse(name, stored)?;
        let mut source = SourceBucket::new(name);
        let mut warnings = Vec::new();
        for (document, kind) in RESTRICTIONS {
            if here.text(kind).is_some() {
                continue;
            }
            let setting = document.sub_resource();
            match retried(|| store.document(document)).await {
                Ok(None) => {}
                Ok(Some(text)) => source
                    .add(document, &String::from_utf8_lossy(&text))
                    .map_err(|why| not_copied(setting, name, &why))?,
                // A key that may read only objects is enough for such a migration.
                Err(error) => warnings.push(format!(
                    "cannot read the source's {setting} ({}); if it has one, put it on bucket {name}",
                    chain(&error)
                )),
            }
        }
        let counters = queries::bucket_counters(&view, bucket)?;
        let is_in_use =
            counters.objects > 0 || counters.versions > 0 || here.is_public() || !here.grants.is_empty();
        let mut missing = Vec::new();
        for (setting, document) in source.documents {
            if document.kind == BucketDocumentKind::Ownership
                && parse(name, vec![document.clone()])?.uses_acls()
            {
                continue;
            }
            if is_in_use {
                let why = "the bucket holds objects or grants access, and their readers could be locked out";
                return Err(not_copied(setting, name, why));
            }
            missing.push(document);
        }
        for document in missing {
            Box::pin(self.configure_bucket(&view, bucket, Some(document), None)).await?;
        }
        Ok(warnings)
    }
}

fn parse(bucket: &str, documents: Vec<BucketDocument>) -> Result<BucketDocuments, Error> {
    BucketDocuments::parse(bucket, documents).map_err(|error| Error::Internal(error.message))
}

fn not_copied(setting: &str, bucket: &str, why: &str) -> Error {
    Error::Refused(format!(
        "the source's {setting} cannot be copied: {why}. Put the {setting} that you want on bucket {bucket} with an S3 \
         client, even one that allows everything, and run this again"
    ))
}
