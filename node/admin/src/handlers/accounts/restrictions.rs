//! Copies the public access block and the ownership controls in the migration of a single bucket.
//!
//! The admin has created and configured that bucket, so its own settings stay, and nothing else is copied.

use api_s3::documents::{BucketDocuments, Ownership, PublicAccessBlock};
use node_backend::plain::{BucketDocument as Document, PlainStore};
use node_common::chain;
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
    /// Gives a bucket the restrictions of its source that it lacks. One that cannot be read is taken to be the
    /// strictest, so that a key that may read only objects is enough, and nothing is exposed. Returns a warning for each.
    pub(crate) async fn copy_restrictions(
        &self,
        store: &dyn PlainStore,
        bucket: BucketId,
        name: &str,
    ) -> Result<Vec<String>, Error> {
        let view = self.metadata.local();
        let stored = queries::bucket_documents(&view, bucket)?;
        let here = parse(name, stored)?;
        let counters = queries::bucket_counters(&view, bucket)?;
        let is_in_use =
            counters.objects > 0 || counters.versions > 0 || here.is_public() || !here.grants.is_empty();
        let mut source = SourceBucket::new(name);
        let mut warnings = Vec::new();
        for (document, kind) in RESTRICTIONS {
            if here.text(kind).is_some() {
                continue;
            }
            let setting = document.sub_resource();
            let text = match retried(|| store.document(document)).await {
                Ok(None) => continue,
                Ok(Some(text)) => String::from_utf8_lossy(&text).into_owned(),
                Err(error) => {
                    let unread = format!("cannot read the source's {setting} ({})", chain(&error));
                    if is_in_use {
                        return Err(Error::Refused(format!(
                            "{unread}. Allow its key to read that, or {}",
                            remedy(setting, name)
                        )));
                    }
                    warnings.push(format!("{unread}, so bucket {name} gets the strictest one; change it with an S3 client if you need to"));
                    strictest(kind)
                }
            };
            source
                .add(document, &text)
                .map_err(|why| not_copied(setting, name, &why))?;
        }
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

/// The settings of a new bucket at AWS.
fn strictest(kind: BucketDocumentKind) -> String {
    if kind == BucketDocumentKind::Ownership {
        Ownership::BucketOwnerEnforced.document()
    } else {
        PublicAccessBlock::ALL.document()
    }
}

fn not_copied(setting: &str, bucket: &str, why: &str) -> Error {
    Error::Refused(format!(
        "the source's {setting} cannot be copied: {why}; {}",
        remedy(setting, bucket)
    ))
}

fn remedy(setting: &str, bucket: &str) -> String {
    format!(
        "put the {setting} that you want on bucket {bucket} with an S3 client, even one that allows everything, and run \
         this again"
    )
}
