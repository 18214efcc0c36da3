//! The `Buckets` service of `api/proto/buckets.proto`.

use api_admin::proto;
use api_admin::proto::buckets_server::Buckets;
use api_admin::proto::{
    Bucket, LifecyclePreview, ListBucketsRequest, ListBucketsResponse, PreviewLifecycleRequest,
};
use node_common::AutomationSettings;
use node_storage::jobs::{Expired, ExpiredItem, ExpiryScan};
use node_storage::metadata::ExpiryTime;
use raft_machine::{ReadTables, queries};
use raft_time::{Clock, SystemClock};
use raft_types::records::{BucketRecord, Versioning};
use raft_types::{BucketId, BucketName};
use tonic::{Request, Response, Status};

use crate::base::administrator::Administrator;
use crate::base::error::Error;

/// Default and maximum page size; far below the message size limit.
const MAX_PAGE: usize = 1_000;

#[tonic::async_trait]
impl Buckets for Administrator {
    async fn list_buckets(
        &self,
        request: Request<ListBucketsRequest>,
    ) -> Result<Response<ListBucketsResponse>, Status> {
        let request = request.into_inner();
        let page = self
            .service()?
            .query(move |tables| list(tables, &request))
            .await?;
        Ok(Response::new(page))
    }

    async fn preview_lifecycle(
        &self,
        request: Request<PreviewLifecycleRequest>,
    ) -> Result<Response<LifecyclePreview>, Status> {
        let service = self.service()?;
        let request = request.into_inner();
        let policy = service.backends.policy();
        Ok(Response::new(
            service
                .query(move |tables| preview(&policy.automation, tables, &request))
                .await?,
        ))
    }
}

fn preview(
    settings: &AutomationSettings,
    tables: &impl ReadTables,
    request: &PreviewLifecycleRequest,
) -> Result<LifecyclePreview, Error> {
    let name = BucketName::new(&*request.bucket).map_err(|error| Error::Invalid(error.to_string()))?;
    let (id, record) = queries::bucket_by_name(tables, &name)?
        .ok_or_else(|| Error::NotFound(format!("there is no bucket {name}")))?;
    let time = ExpiryTime::assumed(SystemClock.now().0.saturating_add(request.ahead_ms));
    let Some(mut scan) = ExpiryScan::new(settings, tables, (id, &record), Default::default(), time)? else {
        return Ok(LifecyclePreview::default());
    };
    let mut preview = LifecyclePreview {
        has_rules: true,
        ..LifecyclePreview::default()
    };
    while let Some(page) = scan.next_page(tables)? {
        for Expired {
            key,
            rule,
            size,
            what,
        } in page
        {
            let (kind, id) = match what {
                ExpiredItem::Current(version, _) => ("current", version.to_string()),
                ExpiredItem::Noncurrent(version, _) => ("noncurrent", version.to_string()),
                ExpiredItem::Marker(version, _) => ("delete marker", version.to_string()),
                ExpiredItem::Upload(upload) => ("upload", upload.to_string()),
            };
            (preview.count, preview.bytes) = (preview.count + 1, preview.bytes.saturating_add(size));
            if preview.items.len() < MAX_PAGE {
                preview.items.push(proto::ExpiredItem {
                    key: key.as_str().to_owned(),
                    kind: kind.to_owned(),
                    id,
                    size,
                    rule,
                });
            }
        }
    }
    Ok(preview)
}

fn list(tables: &impl ReadTables, request: &ListBucketsRequest) -> Result<ListBucketsResponse, Error> {
    let after = request.after.as_deref().map(BucketName::new).transpose();
    let after = after.map_err(|error| Error::Invalid(error.to_string()))?;
    let limit = match request.limit {
        0 => MAX_PAGE,
        limit => MAX_PAGE.min(limit as usize),
    };
    // One extra row shows whether another page follows.
    let rows = queries::buckets_after(tables, after.as_ref(), limit + 1)?;
    let mut page = ListBucketsResponse::default();
    for (id, record) in rows.iter().take(limit) {
        page.buckets.push(describe(tables, *id, record)?);
    }
    if rows.len() > limit {
        page.next = page.buckets.last().map(|bucket| bucket.name.clone());
    }
    Ok(page)
}

/// Those of the named buckets that exist.
pub fn by_names(tables: &impl ReadTables, names: &[String]) -> Result<Vec<Bucket>, Error> {
    let mut buckets = Vec::new();
    for name in names.iter().flat_map(BucketName::new) {
        if let Some((id, record)) = queries::bucket_by_name(tables, &name)? {
            buckets.push(describe(tables, id, &record)?);
        }
    }
    Ok(buckets)
}

fn describe(tables: &impl ReadTables, id: BucketId, record: &BucketRecord) -> Result<Bucket, Error> {
    let counters = queries::bucket_counters(tables, id)?;
    let versioning = match record.versioning {
        Versioning::Off => "off",
        Versioning::Enabled => "enabled",
        Versioning::Suspended => "suspended",
    };
    Ok(Bucket {
        name: record.name.to_string(),
        owner: record.owner.to_string(),
        objects: counters.objects,
        versions: counters.versions,
        bytes: counters.bytes,
        versioning: versioning.to_owned(),
        created_ms: record.created.0,
    })
}
