//! Deletes objects, and in a versioned bucket the version itself.

use super::headers;
use crate::error::{Error, Operation, Result};
use crate::plain::ScanQuery;
use crate::s3::S3Backend;
use crate::s3::failure::Refusal;
use crate::s3::versions::NULL;

impl S3Backend {
    /// The id of the current version, which must have this tag. MinIO ignores `If-Match` on a delete.
    async fn current_version(&self, key: &str, tag: &str) -> Result<String> {
        let head = self.fetch_headers(key, &[]).await?;
        if headers::tag(&head).as_deref() != Some(tag) {
            return Err(self.changed(Operation::Delete));
        }
        Ok(headers::version(&head).unwrap_or(NULL).to_owned())
    }

    pub(super) async fn delete_permanently(&self, key: &str, tag: &str) -> Result<()> {
        let version = self.current_version(key, tag).await?;
        if version != NULL && self.is_only_version(key, &version).await {
            return self.delete_by_id(key, &version).await;
        }
        // The marker comes first, so that an older version never becomes current.
        let Some(marker) = self
            .delete_by_key(key, tag)
            .await?
            .filter(|marker| *marker != version)
        else {
            return Ok(());
        };
        if self.has_newer_version(key, &version).await {
            self.delete_by_id(key, &marker).await?;
            return Err(self.changed(Operation::Delete));
        }
        let deleted = self.delete_by_id(key, &version).await;
        if deleted.as_ref().is_err_and(had_no_effect) {
            // Makes the version visible to the next try. The first error is the one to report.
            let _ = self.delete_by_id(key, &marker).await;
        }
        deleted
    }

    /// `false` also if the versions cannot be listed.
    async fn is_only_version(&self, key: &str, version: &str) -> bool {
        let query = ScanQuery::new(key, "", 10);
        let Ok(Some(listing)) = self.fetch_versions(&query, "").await else {
            return false;
        };
        let may_continue = listing.is_truncated && listing.items.last().is_some_and(|last| last.key == key);
        let versions = listing.items.iter().filter(|item| item.key == key);
        !may_continue
            && versions
                .map(|item| item.version.id.as_deref())
                .eq([Some(version)])
    }

    /// Whether a write has arrived between the check and the marker. `false` also if the versions cannot be listed.
    async fn has_newer_version(&self, key: &str, version: &str) -> bool {
        let query = ScanQuery::new(key, "", 100);
        let Ok(Some(listing)) = self.fetch_versions(&query, "").await else {
            return false;
        };
        let mut objects = listing.items;
        objects.retain(|item| item.key == key && !item.version.is_delete_marker);
        let checked = objects
            .iter()
            .find(|item| item.version.id.as_deref() == Some(version));
        checked.is_some_and(|checked| {
            objects
                .iter()
                .any(|item| item.version.modified_ms > checked.version.modified_ms)
        })
    }

    /// Returns the id of the delete marker, if the bucket is versioned.
    async fn delete_by_key(&self, key: &str, tag: &str) -> Result<Option<String>> {
        let request = self.client.delete_object().bucket(&self.options.bucket).key(key);
        let conditional = request.clone().if_match(format!("\"{tag}\""));
        let response = match self.charged(Operation::Delete, conditional.send()).await {
            Err(error) if Refusal::of(&error).is_some_and(Refusal::is_unsupported) => {
                self.current_version(key, tag).await?;
                self.charged(Operation::Delete, request.send()).await?
            }
            response => response?,
        };
        let is_marker = response.delete_marker == Some(true);
        Ok(is_marker.then(|| response.version_id().unwrap_or(NULL).to_owned()))
    }

    async fn delete_by_id(&self, key: &str, version: &str) -> Result<()> {
        let request = self.client.delete_object().bucket(&self.options.bucket).key(key);
        self.charged(Operation::Delete, request.version_id(version).send())
            .await
            .map(drop)
    }
}

/// Whether the version certainly still exists after a failed delete.
fn had_no_effect(error: &Error) -> bool {
    use crate::error::ErrorKind::{Denied, Throttled};
    error.is_unsent() || matches!(error.kind(), Denied | Throttled { .. })
}
