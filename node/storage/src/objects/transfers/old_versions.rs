//! The last pages of a verification: a search for noncurrent versions that a migration without `--versions` left behind.

use api_s3::port::Error;
use node_backend::plain::{History, ScanQuery};
use node_common::chain;
use raft_machine::{Fault, ReadTables};
use raft_types::records::VersionEntry;
use raft_types::{BucketId, ObjectKey};

use super::verify::{Comparison, Verifier, all_versions, has_same_tag, retried};
use crate::objects::encryption::rewrite::RewriteError;

/// Precedes the store's cursor on these pages.
pub(crate) const CURSOR: &str = "\0versions:";

enum Search {
    /// This key of the source has such a version.
    Found(String),
    /// The page has none. With the store's next cursor.
    Clean(Option<String>),
}

impl Verifier {
    /// Adds the result of one page to `comparison`. The search ends at the first such version.
    pub(crate) async fn find_old_versions(&self, cursor: &str, mut comparison: Comparison) -> Comparison {
        match self.search(cursor).await {
            Ok(Search::Clean(next)) => comparison.next = next.map(|next| format!("{CURSOR}{next}")),
            Ok(Search::Found(key)) => {
                comparison.old_versions = Some(format!(
                    "the source has noncurrent versions that were not copied, for example of {key:?}; migrate with \
                     --versions into a new bucket, or delete them at the source if you do not need them"
                ));
            }
            Err(error) => {
                comparison.old_versions = Some(format!(
                    "cannot check the source for noncurrent versions, which needs s3:ListBucketVersions: {}",
                    chain(&error)
                ));
            }
        }
        comparison
    }

    async fn search(&self, cursor: &str) -> Result<Search, RewriteError> {
        let query = ScanQuery::new(self.spec.prefix.as_str(), cursor, 1000);
        let page = retried(|| self.store.scan_versions(&query)).await?;
        let view = self.gateway.parts.metadata.local();
        let bucket = self.transfer.bucket;
        let stripped = self.spec.prefixes().1.to_owned();
        let search = raft_time::spawn_blocking(move || -> Result<Search, RewriteError> {
            for history in page.entries {
                if lacks_old_version(&view, bucket, &stripped, &history)? {
                    return Ok(Search::Found(history.key));
                }
            }
            Ok(Search::Clean(page.next))
        });
        search.await.map_err(|_| Error::Internal)?
    }
}

/// An earlier run may have copied a version while it was current.
fn lacks_old_version(
    tables: &impl ReadTables,
    bucket: BucketId,
    stripped: &str,
    history: &History,
) -> Result<bool, Fault> {
    if history.versions.len() < 2 {
        return Ok(false);
    }
    let name = history.key.strip_prefix(stripped).unwrap_or_default();
    let mut held = match name.parse::<ObjectKey>() {
        Ok(key) => all_versions(tables, bucket, &key)?,
        Err(_) => Vec::new(),
    };
    held.retain(|entry| matches!(entry, VersionEntry::Object(_)));
    let mut noncurrent = history.versions.iter().rev().skip(1);
    Ok(noncurrent
        .any(|old| !old.is_delete_marker && !held.iter().any(|entry| has_same_tag(old, entry, None))))
}
