//! Detects bucket versioning without writing.

use std::sync::atomic::Ordering;

use super::S3Backend;
use super::failure::Refusal;
use crate::error::{ErrorKind, Operation, Result};
use crate::findings::Versioning;
use crate::listing::{ListRequest, Listing, ProviderVersion};

/// The version id of objects stored while versioning was off.
pub(super) const NULL: &str = "null";
/// The response header that carries the version id.
pub(super) const VERSION_ID: &str = "x-amz-version-id";

impl S3Backend {
    /// The cached versioning state. Queries the provider if it is unknown.
    pub(super) async fn versioning(&self) -> Result<Versioning> {
        let known = *self.versioning.lock();
        match known {
            Some(known) => Ok(known),
            None => Box::pin(self.ask_versioning()).await,
        }
    }

    pub(super) async fn ask_versioning(&self) -> Result<Versioning> {
        let one = ListRequest {
            limit: 1,
            ..ListRequest::first(Listing::Versions, self.options.prefix.home())
        };
        let found = match self.page_of_versions(&one, Versioning::Off).await {
            Ok(page) if page.entries.iter().any(|entry| entry.position().id.is_some()) => Versioning::On,
            Ok(_) => self.bucket_versioning().await?,
            Err(error) => {
                let found = match (Refusal::of(&error), error.kind()) {
                    (Some(refusal), _) if refusal.is_unsupported() => Versioning::Unsupported,
                    // It has overlooked the parameter, and listed objects.
                    (Some(refusal), _) if refusal.status == 200 && refusal.code.is_empty() => {
                        Versioning::Unsupported
                    }
                    (_, ErrorKind::Denied) => Versioning::Undisclosed,
                    _ => return Err(error),
                };
                // Who refuses everything has said nothing about versions.
                self.page_of_objects(&one).await?;
                found
            }
        };
        if found == Versioning::Undisclosed {
            tracing::warn!(
                backend = %self.name,
                "the access key is not allowed to list versions; if the bucket is versioned, sweeps \
                 cannot delete old versions"
            );
        }
        *self.versioning.lock() = Some(found);
        Ok(found)
    }

    async fn bucket_versioning(&self) -> Result<Versioning> {
        let request = self.client.get_bucket_versioning().bucket(&self.options.bucket);
        match self.answer(Operation::List, request.send()).await {
            Ok(answer) if answer.status.is_some() => Ok(Versioning::On),
            Err(error) if !matches!(error.kind(), ErrorKind::Denied) => Err(error),
            // If this is wrong, the first version that an answer names corrects it.
            _ => Ok(Versioning::Off),
        }
    }

    /// Whether the bucket is known to be versioned, from its listing or, if the access key cannot list versions, from
    /// response headers.
    pub(super) fn keeps_versions(&self, versioning: Versioning) -> bool {
        match versioning {
            Versioning::On => true,
            Versioning::Undisclosed => self.names_versions.load(Ordering::Relaxed),
            Versioning::Off | Versioning::Unsupported => false,
        }
    }

    /// Records that a delete returned a delete marker, which only a versioned bucket creates.
    pub(super) fn note_marker(&self) {
        self.names_versions.store(true, Ordering::Relaxed);
        let mut versioning = self.versioning.lock();
        if *versioning == Some(Versioning::Off) {
            *versioning = Some(Versioning::On);
        }
    }

    /// The version id from a response, if a delete can use it.
    pub(super) fn version(&self, id: Option<&str>) -> Option<ProviderVersion> {
        let id = id.filter(|id| !id.is_empty() && *id != NULL)?;
        self.names_versions.store(true, Ordering::Relaxed);
        let mut versioning = self.versioning.lock();
        match (*versioning)? {
            Versioning::Unsupported => return None,
            // It was switched on since we asked.
            Versioning::Off => *versioning = Some(Versioning::On),
            Versioning::Undisclosed | Versioning::On => {}
        }
        Some(ProviderVersion::new(id))
    }
}
