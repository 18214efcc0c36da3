//! Reads the buckets of a remote and their configuration.

use std::collections::BTreeSet;
use std::sync::Arc;

use api_admin::proto::ListRemoteBucketsRequest;
use api_s3::documents::{BucketDocuments, Lifecycle, PublicAccessBlock, parse_lock, tags_document};
use node_backend::plain::{BucketDocument as Document, PlainStore};
use node_common::chain;
use node_storage::objects::{Stores, retried};
use raft_types::records::{BucketDocument, BucketDocumentKind, BucketLock, StorageClass, Versioning};
use raft_types::{BackendName, limits};

use crate::base::error::Error;

const MAX_BUCKETS: usize = 10_000;

/// The configuration of a remote's bucket.
pub(crate) struct SourceBucket {
    name: String,
    /// The storage classes that the bucket can use in this cluster.
    classes: Vec<StorageClass>,
    pub(super) versioning: Versioning,
    pub(super) lock: Option<BucketLock>,
    /// Validated, each with the name of its sub-resource.
    pub(super) documents: Vec<(&'static str, BucketDocument)>,
    pub(super) is_encrypted: bool,
    pub(super) left_out: Vec<String>,
}

impl SourceBucket {
    pub(crate) fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            classes: Vec::new(),
            versioning: Versioning::Off,
            lock: None,
            documents: Vec::new(),
            is_encrypted: false,
            left_out: Vec::new(),
        }
    }

    /// Takes a document, or returns why it cannot be copied.
    pub(crate) fn add(&mut self, document: Document, text: &str) -> Result<(), String> {
        if text.len() > limits::BUCKET_DOCUMENT {
            return Err(format!("it is larger than {} bytes", limits::BUCKET_DOCUMENT));
        }
        let name = document.sub_resource();
        match document {
            Document::Versioning => self.add_versioning(text),
            Document::ObjectLock if text.contains("Enabled<") => {
                self.lock = Some(parse_lock(text).map_err(|error| error.message)?);
            }
            Document::Lifecycle if !text.is_empty() => self.add_lifecycle(name, text)?,
            Document::Cors => self.add_stored(name, BucketDocumentKind::Cors, text)?,
            Document::Tagging => self.add_stored(name, BucketDocumentKind::Tagging, text)?,
            Document::Policy => self.add_stored(name, BucketDocumentKind::Policy, text)?,
            Document::PublicAccessBlock => {
                self.add_stored(name, BucketDocumentKind::PublicAccessBlock, text)?;
            }
            // SeaweedFS responds with an empty value if the bucket has none.
            Document::OwnershipControls if text.contains("<ObjectOwnership></") => {}
            Document::OwnershipControls => self.add_stored(name, BucketDocumentKind::Ownership, text)?,
            Document::Website if text.contains("<IndexDocument>") || text.contains("<RedirectAll") => {
                return Err("it is not copied; put the website configuration again".to_owned());
            }
            // MinIO always responds with an example in a comment.
            Document::Logging
                if text.contains("<TargetBucket>") && !text.contains("<!--<LoggingEnabled>") =>
            {
                return Err("it is not copied; set up this cluster's access log instead".to_owned());
            }
            Document::Acl if has_foreign_grants(text) => {
                return Err("its grants are not copied; give that access with a bucket policy".to_owned());
            }
            Document::Encryption => {
                self.is_encrypted = text.contains("<SSEAlgorithm>");
                if text.contains("<SSEAlgorithm>aws:kms") {
                    return Err(
                        "its default KMS key is not copied; create a named key, then put the rule again"
                            .to_owned(),
                    );
                }
            }
            Document::Replication if text.contains("<Rule>") => {
                return Err(
                    "add the destination with `holdfast admin cluster settings targets add`, then put the rules again"
                        .to_owned(),
                );
            }
            Document::Notification if text.contains("<Event>") => {
                return Err(
                    "add the targets with `holdfast admin cluster settings targets add`, then put the rules again"
                        .to_owned(),
                );
            }
            _ => {}
        }
        Ok(())
    }

    fn add_versioning(&mut self, text: &str) {
        let status = text
            .split_once("<Status>")
            .map_or("", |(_, rest)| rest.trim_start());
        if status.starts_with("Enabled") {
            self.versioning = Versioning::Enabled;
        } else if status.starts_with("Suspended") {
            self.versioning = Versioning::Suspended;
        }
        if text.contains("<ExcludedPrefixes>") || text.contains("<ExcludeFolders>true") {
            self.left_out
                .push("versioning: exclusions are not supported, so all keys are versioned".to_owned());
        }
        if text.contains("<MfaDelete>Enabled") {
            self.left_out
                .push("versioning: MFA delete is not supported; use Object Lock".to_owned());
        }
    }

    fn add_lifecycle(&mut self, name: &'static str, text: &str) -> Result<(), String> {
        let (kept, dropped) = Lifecycle::limited_to(text, &self.classes).map_err(|error| error.message)?;
        if !kept.is_empty() {
            self.add_stored(name, BucketDocumentKind::Lifecycle, &kept)?;
        }
        if !dropped.is_empty() {
            self.left_out.push(format!(
                "{name}: transitions to {:?}, which the bucket cannot use here; define storage classes, then put the rules again",
                Vec::from_iter(dropped)
            ));
        }
        Ok(())
    }

    fn add_stored(&mut self, name: &'static str, kind: BucketDocumentKind, text: &str) -> Result<(), String> {
        let mut document = BucketDocument {
            kind,
            text: text.to_owned(),
        };
        let parsed =
            BucketDocuments::parse(&self.name, vec![document.clone()]).map_err(|error| error.message)?;
        // Stores the canonical text, so that a repeated run finds the same one.
        match (kind, parsed.ownership) {
            (BucketDocumentKind::Tagging, _) => document.text = tags_document(&parsed.tags),
            (BucketDocumentKind::PublicAccessBlock, _) if parsed.block == PublicAccessBlock::default() => {
                return Ok(());
            }
            (BucketDocumentKind::PublicAccessBlock, _) => document.text = parsed.block.document(),
            (_, Some(ownership)) => document.text = ownership.document(),
            _ => {}
        }
        if !text.is_empty() {
            self.documents.push((name, document));
        }
        Ok(())
    }
}

pub(super) async fn buckets(
    stores: &dyn Stores,
    request: &ListRemoteBucketsRequest,
) -> Result<Vec<String>, Error> {
    let remote = request.remote.as_str();
    let store = open(stores, remote).await?;
    if request.only_if_account && !store.is_account() {
        return Ok(Vec::new());
    }
    let names = retried(|| store.buckets()).await.map_err(refused)?;
    let names = names.ok_or_else(|| no_buckets(remote))?;
    if names.len() > MAX_BUCKETS {
        return Err(Error::Refused(format!(
            "remote {remote} has more than {MAX_BUCKETS} buckets; migrate them one by one with --bucket"
        )));
    }
    Ok(names)
}

pub(super) async fn read(
    stores: &dyn Stores,
    remote: &str,
    bucket: &str,
    classes: Vec<StorageClass>,
) -> Result<SourceBucket, Error> {
    let account = open(stores, remote).await?;
    let store = account.sibling(bucket).await.map_err(refused)?;
    let store = store.ok_or_else(|| no_buckets(remote))?;
    let mut source = SourceBucket::new(bucket);
    source.classes = classes;
    for document in [
        Document::Versioning,
        Document::ObjectLock,
        // These are stored before the policy, which they may restrict.
        Document::PublicAccessBlock,
        Document::OwnershipControls,
        Document::Lifecycle,
        Document::Cors,
        Document::Tagging,
        Document::Policy,
        Document::Encryption,
        Document::Replication,
        Document::Notification,
        Document::Website,
        Document::Logging,
        Document::Acl,
    ] {
        let added = match retried(|| store.document(document)).await {
            Ok(None) => Ok(()),
            Ok(Some(bytes)) => std::str::from_utf8(&bytes)
                .map_err(|error| error.to_string())
                .and_then(|text| source.add(document, text)),
            Err(error) => Err(chain(&error)),
        };
        let Err(why) = added else { continue };
        let why = format!("{}: {why}", document.sub_resource());
        // Objects that were copied without these would lack their history or retention.
        if matches!(document, Document::Versioning | Document::ObjectLock) {
            return Err(Error::Refused(why));
        }
        source.left_out.push(why);
    }
    Ok(source)
}

/// Whether an ACL grants access to anyone but the bucket's owner.
fn has_foreign_grants(acl: &str) -> bool {
    let ids = acl
        .split("<ID>")
        .skip(1)
        .filter_map(|rest| rest.split('<').next());
    BTreeSet::from_iter(ids).len() > 1 || acl.contains("<URI>") || acl.contains("<EmailAddress>")
}

async fn open(stores: &dyn Stores, remote: &str) -> Result<Arc<dyn PlainStore>, Error> {
    let name = BackendName::new(remote).map_err(|error| Error::Invalid(error.to_string()))?;
    stores.open(&name, false).await.map_err(refused)
}

fn refused(error: node_backend::Error) -> Error {
    Error::Refused(chain(&error))
}

fn no_buckets(remote: &str) -> Error {
    Error::Refused(format!(
        "remote {remote} is a directory and has no buckets; use --bucket"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_key_is_left_out() {
        let mut source = SourceBucket::new("photos");
        let refusal = source.add(Document::Encryption, "<SSEAlgorithm>aws:kms</SSEAlgorithm>");
        assert!(refusal.unwrap_err().contains("KMS key"));
        assert!(source.is_encrypted);
    }

    #[test]
    fn only_settings_in_use_are_left_out() {
        for (document, used, unused) in [
            (Document::Website, "<IndexDocument>", ""),
            (Document::Acl, "<ID>a</ID><ID>b</ID>", "<ID>a</ID><ID>a</ID>"),
            (Document::Acl, "<Grant><URI>", ""),
            (Document::Logging, "<TargetBucket>", "<BucketLoggingStatus/>"),
            (
                Document::Logging,
                "<LoggingEnabled><TargetBucket>",
                "<!--<LoggingEnabled><TargetBucket>",
            ),
        ] {
            let mut source = SourceBucket::new("photos");
            assert!(source.add(document, used).is_err(), "{used}");
            assert_eq!(source.add(document, unused), Ok(()), "{unused}");
        }
    }

    #[test]
    fn only_unusable_transitions_are_left_out() {
        let rule = |class: &str, more: &str| {
            format!(
                "<Rule><Status>Enabled</Status><Transition><Days>1</Days><StorageClass>{class}</StorageClass>\
                 </Transition>{more}</Rule>"
            )
        };
        let expiry = "<Expiration><Days>9</Days></Expiration>";
        let rules = [rule("WARM", expiry), rule("SNOW", ""), rule("GLACIER", "")].concat();
        let mut source = SourceBucket::new("photos");
        source.classes = vec![StorageClass::Glacier];
        let text = format!("<LifecycleConfiguration>{rules}</LifecycleConfiguration>");
        source.add(Document::Lifecycle, &text).unwrap();
        let kept = Lifecycle::parse(&source.documents[0].1.text).unwrap();
        assert_eq!(kept.rules().len(), 2);
        assert!(kept.document().contains(expiry));
        assert_eq!(Vec::from_iter(kept.target_classes()), source.classes);
        assert!(source.left_out[0].contains(r#"["SNOW", "WARM"]"#));
    }
}
