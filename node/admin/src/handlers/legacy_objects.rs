//! Finds objects that s3-orchestrator stored, under `BUCKET/` on a backend. Holdfast does not know them.

use std::time::Duration;

use node_backend::{KeyPrefix, ListRequest, Listing};
use node_common::findings::{Code, Finding};
use tokio::time::{Instant, timeout};

use crate::base::census::Caller;
use crate::base::service::AdminService;

/// Each check costs one listing per backend and configured bucket, so its result is reused.
const REUSE: Duration = Duration::from_secs(10 * 60);
const LIST_TIMEOUT: Duration = Duration::from_secs(2);

impl AdminService {
    pub(crate) async fn legacy_object_problems(&self, caller: Caller) -> Vec<Finding> {
        let Some(cache) = &self.legacy_objects else {
            return Vec::new();
        };
        let mut cache = cache.lock().await;
        // The monitor makes no billed requests.
        if caller == Caller::Monitor {
            return cache.as_ref().map(|(found, _)| found.clone()).unwrap_or_default();
        }
        if let Some((found, _)) = cache
            .as_ref()
            .filter(|(_, again)| again.is_none_or(|at| Instant::now() < at))
        {
            return found.clone();
        }
        let Ok((_, settings)) = self.agreement.present() else {
            return Vec::new();
        };
        let transfers = raft_machine::queries::transfers(&self.metadata.local()).unwrap_or_default();
        let attached = self.backends.all();
        let mut found = Vec::new();
        let mut is_complete = attached.len() >= settings.backends.len();
        for attached in attached {
            for bucket in &settings.buckets {
                let Ok(prefix) = KeyPrefix::parse(bucket.name.as_str()) else {
                    continue;
                };
                let covers = |spec: &raft_types::records::TransferSpec| {
                    spec.backend == Some(attached.id) && prefix.as_str().starts_with(&spec.prefix)
                };
                if transfers
                    .iter()
                    .any(|(_, row)| covers(&row.spec) && !row.is_cancelled)
                {
                    continue;
                }
                // The backend's own prefix can have the name of a bucket.
                if attached.prefix.as_str().starts_with(prefix.as_str()) {
                    continue;
                }
                let request = ListRequest {
                    limit: 1,
                    ..ListRequest::first(Listing::Objects, prefix)
                };
                let Ok(Ok(page)) = timeout(LIST_TIMEOUT, attached.backend.list(&request)).await else {
                    is_complete = false;
                    break;
                };
                found.extend(page.entries.first().map(|_| {
                    let what = format!(
                        "backend {} holds objects under {}/ that Holdfast does not know. It uses no database: objects \
                         that s3-orchestrator stored must be adopted with `holdfast admin transfers import` or `migrate`",
                        attached.backend.name(),
                        bucket.name
                    );
                    Finding::new(Code::UnknownObjects, what).about(attached.backend.name().as_str())
                }));
            }
        }
        *cache = Some((
            found.clone(),
            (!is_complete || !found.is_empty()).then(|| Instant::now() + REUSE),
        ));
        found
    }
}
