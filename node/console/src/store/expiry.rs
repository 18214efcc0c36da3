//! Runs the lifecycle job's scan on rules that need not be stored, and deletes nothing.

use api_s3::documents::Lifecycle;
use api_s3::port::{BucketName, Error, ObjectGateway, Operation};
use bytes::Bytes;
use http::Method;
use node_common::AutomationSettings;
use node_storage::jobs::{Expired, ExpiredItem, ExpiryScan};
use node_storage::metadata::ExpiryTime;
use raft_machine::{Fault, ReadTables, queries};

use super::{Store, all_uploads, all_versions};
use crate::problem::Problem;

/// Pages of 1,000 entries that one preview reads.
const MAX_PAGES: usize = 100;
const EXAMPLES: usize = 10;

#[derive(Default)]
pub(crate) struct ExpiryPreview {
    pub(crate) count: u64,
    pub(crate) bytes: u64,
    pub(crate) examples: Vec<Expired>,
    /// Whether the scan stopped at its limit.
    pub(crate) is_partial: bool,
}

impl ExpiryPreview {
    fn add(&mut self, expired: Expired) {
        self.count += 1;
        self.bytes = self.bytes.saturating_add(expired.size);
        if self.examples.len() < EXAMPLES {
            self.examples.push(expired);
        }
    }
}

struct Query {
    bucket: raft_types::BucketName,
    lifecycle: Option<Lifecycle>,
    time: u64,
    shows_uploads: bool,
}

impl Store {
    /// What has expired by `time`. The result names keys, so it is authorized as a listing of the same snapshot.
    pub(crate) async fn preview_expiry(
        &self,
        bucket: &BucketName,
        lifecycle: Option<Lifecycle>,
        time: u64,
    ) -> Result<ExpiryPreview, Problem> {
        let mut call = self.observe(Operation::ListObjectVersions, Method::GET, bucket, None);
        let view = self.view_for(&mut call).await?;
        let gateway = self.gateway();
        let versions = gateway.list_versions(view.clone(), self.caller.clone(), all_versions(bucket));
        call.finish(Box::pin(versions).await)?;
        let uploads = gateway.list_uploads(view.clone(), self.caller.clone(), all_uploads(bucket));
        let shows_uploads = match Box::pin(uploads).await {
            Ok(_) => true,
            Err(Error::AccessDenied) => false,
            Err(error) => return Err(error.into()),
        };
        let query = Query {
            bucket: raft_types::BucketName::new(bucket.as_str()).map_err(Problem::invalid)?,
            lifecycle,
            time,
            shows_uploads,
        };
        let policy = self.shared.parts().backends.policy();
        let scan = raft_time::spawn_blocking(move || query.run(&policy.automation, view.tables()));
        Ok(scan.await.map_err(Problem::internal)??)
    }
}

impl Query {
    fn run(&self, settings: &AutomationSettings, tables: &impl ReadTables) -> Result<ExpiryPreview, Fault> {
        let mut preview = ExpiryPreview::default();
        let scan = queries::bucket_by_name(tables, &self.bucket)?.and_then(|(id, record)| {
            ExpiryScan::with_rules(
                settings,
                self.lifecycle.as_ref(),
                (id, &record),
                Bytes::new(),
                ExpiryTime::assumed(self.time),
            )
        });
        let Some(mut scan) = scan else {
            return Ok(preview);
        };
        for _ in 0..MAX_PAGES {
            let Some(page) = scan.next_page(tables)? else {
                return Ok(preview);
            };
            for expired in page {
                if self.shows_uploads || !matches!(expired.what, ExpiredItem::Upload(_)) {
                    preview.add(expired);
                }
            }
        }
        preview.is_partial = true;
        Ok(preview)
    }
}
