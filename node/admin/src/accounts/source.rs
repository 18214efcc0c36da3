//! Reads the buckets of a remote and their configuration.

use std::sync::Arc;

use api_admin::port::Error;
use api_admin::proto::ListRemoteBucketsRequest;
use api_s3::documents::{BucketDocuments, Lifecycle, parse_lock, tags_document};
use node_backend::plain::{BucketDocument as Document, PlainStore};
use node_cluster::warnings;
use node_server::lifecycle::chain;
use node_storage::objects::{Stores, retried};
use raft_types::records::{BucketDocument, BucketLock, DocumentKind, StorageClass, Versioning};
use raft_types::{BackendName, limits};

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
            Document::Cors => self.add_stored(name, DocumentKind::Cors, text)?,
            Document::Tagging => self.add_stored(name, DocumentKind::Tagging, text)?,
            Document::Policy => self.add_stored(name, DocumentKind::Policy, text)?,
            Document::Encryption => {
                self.is_encrypted = text.contains("<SSEAlgorithm>");
                if text.contains("<SSEAlgorithm>aws:kms") {
                    self.warn(document, "it has a default KMS key");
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

    /// Reports a setting that is never copied. Every new bucket at AWS has some, so they fail no migration.
    fn warn(&self, document: Document, why: &str) {
        let setting = document.sub_resource();
        warnings::add([format!(
            "{}: {setting} is not copied ({why}); set it up here if you need it",
            self.name
        )]);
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
            self.add_stored(name, DocumentKind::Lifecycle, &kept)?;
        }
        if !dropped.is_empty() {
            self.left_out.push(format!(
                "{name}: transitions to {:?}, which the bucket cannot use here; define storage classes, then put the rules again",
                Vec::from_iter(dropped)
            ));
        }
        Ok(())
    }

    fn add_stored(&mut self, name: &'static str, kind: DocumentKind, text: &str) -> Result<(), String> {
        let mut document = BucketDocument {
            kind,
            text: text.to_owned(),
        };
        let parsed =
            BucketDocuments::parse(&self.name, vec![document.clone()]).map_err(|error| error.message)?;
        if kind == DocumentKind::Tagging {
            // Sorts the tags, so that a repeated run finds the same text.
            document.text = tags_document(&parsed.tags);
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
        Document::Lifecycle,
        Document::Cors,
        Document::Tagging,
        Document::Policy,
        Document::Encryption,
        Document::Replication,
        Document::Notification,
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
    for document in [
        Document::Website,
        Document::PublicAccessBlock,
        Document::OwnershipControls,
        Document::Logging,
        Document::Acl,
    ] {
        let body = retried(|| store.document(document)).await;
        match body.map(Option::unwrap_or_default) {
            Ok(bytes) if is_in_use(document, &String::from_utf8_lossy(&bytes)) => {
                source.warn(document, "the source uses it");
            }
            Ok(_) => {}
            Err(error) => source.warn(document, &format!("cannot read it: {}", chain(&error))),
        }
    }
    Ok(source)
}

fn is_in_use(document: Document, text: &str) -> bool {
    match document {
        Document::Website => text.contains("<IndexDocument>") || text.contains("<RedirectAll"),
        Document::PublicAccessBlock => text.contains(">true<"),
        Document::OwnershipControls => text.contains("BucketOwnerEnforced"),
        // MinIO always responds with an example in a comment.
        Document::Logging => text.contains("<TargetBucket>") && !text.contains("<!--<LoggingEnabled>"),
        Document::Acl => text.matches("<Grant>").count() > 1 || text.contains("<URI>"),
        _ => false,
    }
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

    #[tokio::test]
    async fn default_key_is_only_a_warning() {
        let mut source = SourceBucket::new("photos");
        let text = "<SSEAlgorithm>aws:kms</SSEAlgorithm>";
        let (added, warned) = warnings::collect(async { source.add(Document::Encryption, text) }).await;
        added.unwrap();
        assert!(warned[0].starts_with("photos: encryption is not copied"));
    }

    #[test]
    fn defaults_are_not_reported() {
        for (document, used, unused) in [
            (Document::Website, "<IndexDocument>", ""),
            (Document::PublicAccessBlock, "<A>true</A>", "<A>false</A>"),
            (Document::Acl, "<Grant><Grant>", "<Grant>"),
            (Document::Acl, "<Grant><URI>", ""),
            (Document::Logging, "<TargetBucket>", "<BucketLoggingStatus/>"),
            (
                Document::Logging,
                "<LoggingEnabled><TargetBucket>",
                "<!--<LoggingEnabled><TargetBucket>",
            ),
        ] {
            assert!(is_in_use(document, used), "{used}");
            assert!(!is_in_use(document, unused), "{unused}");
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
