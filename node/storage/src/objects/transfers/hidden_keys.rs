//! Verifies objects that the source does not list, and that an operator has therefore copied by hand.

use node_backend::plain::{BucketDocument, Details, Entry, History};
use node_common::chain;
use raft_machine::queries;
use raft_types::ObjectKey;
use raft_types::records::{SkippedRecord, VersionEntry};

use super::lost_copies::is_lost;
use super::source_metadata::check_attributes;
use super::verify::{
    CHANGED, Comparison, MISSING, OTHER_BYTES, Pair, Verdict, Verifier, has_same_tag, retried,
};
use crate::objects::encryption::rewrite::RewriteError::{self, Impossible};

const HIDDEN: &str = "the source does not list it, so it was not copied; copy it by name with an S3 client";
const HIDDEN_VERSIONS: &str = "the source does not list it, so its noncurrent versions cannot be found; if you do not \
    need them, remove it from the hidden keys";
const OTHER_CONTENT: &str = "the bucket holds other content; copy it by name with an S3 client, or remove it from the \
    hidden keys if it was overwritten on purpose";
const LOST: &str = "its copy in the bucket has no good replica; copy it by name with an S3 client";
const NO_BUCKET: &str = "this line of the hidden keys names no bucket of the source; write it as BUCKET/KEY";

impl Verifier {
    /// Compares objects that the source does not list, named `BUCKET/KEY`. Ignores those outside the transfer, if the
    /// source has their bucket.
    pub async fn hidden(&self, names: &[String]) -> Comparison {
        let mut comparison = Comparison::default();
        let mut others = Vec::new();
        for name in names {
            let (bucket, key) = name.split_once('/').unwrap_or_default();
            if self.store.bucket_name() != Some(bucket) {
                others.push((bucket, name));
            } else if key.starts_with(&self.spec.prefix) {
                let verdict = Box::pin(self.check_hidden(key)).await;
                comparison.count(key.to_owned(), verdict);
            }
        }
        if others.is_empty() {
            return comparison;
        }
        let listed = retried(|| self.store.buckets()).await;
        for (bucket, name) in others {
            let reason = match &listed {
                Ok(Some(buckets)) if buckets.iter().any(|known| known == bucket) => continue,
                Ok(_) => NO_BUCKET.to_owned(),
                Err(error) => format!(
                    "cannot check that the source has its bucket; allow s3:ListAllMyBuckets, or pass only this \
                     bucket's hidden keys: {}",
                    chain(error)
                ),
            };
            comparison.differences.push(SkippedRecord {
                key: name.clone(),
                reason,
            });
        }
        comparison
    }

    async fn check_hidden(&self, key: &str) -> Result<Verdict, RewriteError> {
        let details = match retried(|| self.store.describe(key, None)).await {
            Err(error) if error.is_not_found() => return Err(Impossible(HIDDEN_VERSIONS)),
            details => details?,
        };
        let history = History::from(Entry {
            key: key.to_owned(),
            size: details.head.size,
            tag: Some(details.head.tag.clone()),
            modified_ms: details.head.modified_ms,
        });
        let mut result = self.check(&history, true).await;
        if result.as_ref().is_ok_and(|verdict| verdict.is_superseded) {
            result = self.check_manual_copy(history, &details).await;
        }
        let verdict = match result {
            Err(Impossible(MISSING | CHANGED)) => return Err(Impossible(HIDDEN)),
            Err(Impossible(OTHER_BYTES)) => return Err(Impossible(OTHER_CONTENT)),
            result => result?,
        };
        if self.spec.copies_versions || self.is_source_versioned().await? {
            return Err(Impossible(HIDDEN_VERSIONS));
        }
        Ok(verdict)
    }

    /// A client's write is the copy here, so it supersedes nothing. Headers are not compared: clients add their own.
    async fn check_manual_copy(
        &self,
        mut history: History,
        details: &Details,
    ) -> Result<Verdict, RewriteError> {
        let source = history.versions.pop().ok_or(Impossible(MISSING))?;
        let name = history
            .key
            .strip_prefix(self.spec.prefixes().1)
            .unwrap_or_default();
        let key: ObjectKey = name.parse().map_err(|_| Impossible(MISSING))?;
        let mut pair = {
            let view = self.gateway.parts.metadata.local();
            let current = queries::current(&view, self.transfer.bucket, &key)?;
            let copy = Box::new(current.ok_or(Impossible(MISSING))?);
            Pair {
                is_proven: has_same_tag(&source, &VersionEntry::Object(copy.clone()), None),
                is_lost: is_lost(&view, &copy)?,
                copy,
                source,
            }
        };
        if pair.is_lost {
            return Err(Impossible(LOST));
        }
        if pair.copy.size != pair.source.size {
            return Err(Impossible(OTHER_BYTES));
        }
        // Equal bytes have different ETags if they were uploaded in different parts.
        if self.reads_bytes || !pair.is_proven {
            self.check_bytes(&key, &pair, true).await?;
            pair.is_proven = true;
        }
        check_attributes(details, &pair.copy, self.gateway.parts.metadata.expiry_now())?;
        Ok(Verdict {
            pairs: vec![pair],
            is_superseded: false,
        })
    }

    async fn is_source_versioned(&self) -> node_backend::Result<bool> {
        let document = retried(|| self.store.document(BucketDocument::Versioning)).await?;
        let text = String::from_utf8_lossy(document.as_deref().unwrap_or_default());
        Ok(text.contains("Enabled") || text.contains("Suspended"))
    }
}
