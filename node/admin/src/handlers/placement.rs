//! The `Placement` service of `api/proto/placement.proto`.

use std::sync::Arc;

use api_admin::proto::placement_server::Placement;
use api_admin::proto::{
    CordonRequest, CordonResponse, GetRebalanceRequest, Rebalance, RebalanceFlow, ReplicaVerification,
    StatObjectRequest, VerifyObjectRequest, VerifyObjectResponse,
};
use futures_util::future::join_all;
use node_common::audit;
use node_common::findings::{Code, Finding};
use node_storage::jobs::{JobId, Progress, RebalancePlan};
use node_storage::replicas::{Backends, Depth, Verification};
use raft::View;
use raft_machine::queries::{self, PieceSpan};
use raft_machine::{ReadTables, public_ids};
use raft_types::commands::CordonBackend;
use raft_types::records::{BackendRecord, BackendState, BlobRecord, ReplicaState, VersionName};
use raft_types::{BackendId, Command, Feature, Outcome};
use tonic::{Request, Response, Status};

use crate::base::administrator::Administrator;
use crate::base::error::Error;
use crate::base::service::{backend_named, require};
use crate::handlers::rebalance_flows;
use crate::handlers::transfers::OriginalPart;

/// Replicas that are verified at once. Each holds the buffers of one streamed read.
const CONCURRENT_REPLICAS: usize = 4;

#[tonic::async_trait]
impl Placement for Administrator {
    async fn get_rebalance(
        &self,
        request: Request<GetRebalanceRequest>,
    ) -> Result<Response<Rebalance>, Status> {
        let dry_run = request.get_ref().dry_run;
        let service = self.service()?;
        let backends = Arc::clone(&service.backends);
        Ok(Response::new(
            service
                .query(move |tables| rebalance(tables, &backends, dry_run))
                .await?,
        ))
    }

    async fn cordon(&self, request: Request<CordonRequest>) -> Result<Response<CordonResponse>, Status> {
        let admin = api_admin::authenticated_caller(&request)?;
        let service = self.service()?;
        let CordonRequest {
            backend: name,
            cordoned,
        } = request.into_inner();
        let found = service.query(move |tables| {
            require(tables, Feature::Placement)?;
            backend_named(tables, &name)
        });
        let (backend, row) = found.await?;
        let executed = service
            .metadata
            .execute(Command::CordonBackend(CordonBackend { backend, cordoned }))
            .await;
        if executed.map_err(Error::from)? != Outcome::Done {
            return Err(Error::Internal("the cordon command was rejected".to_owned()).into());
        }
        audit!(INFO, "admin.cordon", %admin, backend = %row.name, cordoned, "admin changed a cordon");
        Ok(Response::new(CordonResponse {
            backend: row.name.to_string(),
            cordoned,
        }))
    }

    async fn verify_object(
        &self,
        request: Request<VerifyObjectRequest>,
    ) -> Result<Response<VerifyObjectResponse>, Status> {
        let admin = api_admin::authenticated_caller(&request)?;
        let service = self.service()?;
        let VerifyObjectRequest {
            bucket,
            key,
            version,
            from,
        } = request.into_inner();
        let target = StatObjectRequest {
            bucket: bucket.clone(),
            key: key.clone(),
            version,
            from,
        };
        let found = service.query(move |tables| {
            let (bucket, key, object) = crate::handlers::objects::lookup(tables, &target)?;
            let original = OriginalPart::of(tables, bucket, &key, &object, from)?;
            let spans = queries::object_blobs(tables, &object, from, 1)?;
            let id = public_ids::of(tables, bucket, object.version)?;
            let response = VerifyObjectResponse {
                version: VersionName::of(id, object.is_null).to_string(),
                replicas: Vec::new(),
                next: spans.last().map(PieceSpan::end).filter(|end| *end < object.size),
            };
            let row = spans
                .first()
                .map(|span| queries::blob(tables, span.blob))
                .transpose()?;
            let blob = spans.first().map(|span| span.blob).zip(row.flatten());
            Ok((response, blob, original))
        });
        let (mut response, found, original) = found.await?;
        service.audit_object(&admin, "VerifyObject", &bucket, &key);
        if let Some(original) = original {
            response.replicas.push(service.verify_original(&original).await);
            response.next = original.next;
        }
        if let Some((blob, row)) = found
            && let Some(content) = &row.content
        {
            let replicas: Vec<_> = row
                .replicas
                .iter()
                .filter(|replica| replica.state != ReplicaState::Removing)
                .collect();
            let mut verifications = Vec::new();
            for group in replicas.chunks(CONCURRENT_REPLICAS) {
                let reads = group.iter().map(|replica| {
                    service
                        .reader
                        .verify(&service.keys, blob, content, replica, Depth::Full)
                });
                verifications.extend(join_all(reads).await);
            }
            for (replica, verification) in replicas.into_iter().zip(verifications) {
                let (result, detail) = match verification {
                    Verification::Sound => ("sound", String::new()),
                    Verification::Damaged(why) => ("damaged", why),
                    Verification::Unreadable(why) => ("unreadable", why),
                };
                let detail = match replica.shard {
                    Some(shard) if detail.is_empty() => format!("shard {} of {}", shard.index, shard.coding),
                    Some(shard) => format!("shard {} of {}: {detail}", shard.index, shard.coding),
                    None => detail,
                };
                let backend = record(&service.metadata.local(), replica.backend)?
                    .name
                    .to_string();
                response.replicas.push(ReplicaVerification {
                    blob: blob.to_string(),
                    backend,
                    result: result.to_owned(),
                    detail,
                });
            }
            for detail in missing_files(&row) {
                response.replicas.push(ReplicaVerification {
                    blob: blob.to_string(),
                    backend: String::new(),
                    result: "damaged".to_owned(),
                    detail,
                });
            }
        }
        Ok(Response::new(response))
    }
}

/// Describes the files that a blob depends on and that its row does not list.
fn missing_files(row: &BlobRecord) -> Vec<String> {
    let files: Vec<_> = row
        .replicas
        .iter()
        .filter(|file| file.state != ReplicaState::Removing)
        .collect();
    if files.is_empty() {
        return vec!["no replica is left".to_owned()];
    }
    if !row.has_copy() {
        return vec!["too few shards are left".to_owned()];
    }
    // Beside a whole replica, shards are being written or removed.
    let Some(shards) = files.iter().map(|file| file.shard).collect::<Option<Vec<_>>>() else {
        return Vec::new();
    };
    let by_coding = shards.iter().map(|shard| shard.coding).map(|coding| {
        let is_missing = |index: &u8| {
            !shards
                .iter()
                .any(|shard| shard.coding == coding && shard.index == *index)
        };
        let missing = (0..coding.data + coding.parity).filter(is_missing);
        missing
            .map(|index| format!("shard {index} of {coding} is missing"))
            .collect()
    });
    by_coding.min_by_key(Vec::len).unwrap_or_default()
}

/// A forgotten cordon leaves capacity unused, so `status` reports it.
pub(crate) fn problems(backends: &[(BackendId, BackendRecord)]) -> impl Iterator<Item = Finding> {
    let cordoned = backends
        .iter()
        .filter(|(_, row)| row.cordoned && row.state == BackendState::Active);
    cordoned.map(|(_, BackendRecord { name, .. })| {
        let what = format!("backend {name} is cordoned and takes no new replicas; `holdfast admin backends uncordon {name}` ends that");
        Finding::new(Code::BackendCordoned, what).about(name.as_str())
    })
}

fn record(tables: &impl ReadTables, backend: BackendId) -> Result<BackendRecord, Error> {
    let row = queries::backend(tables, backend)?;
    row.ok_or_else(|| Error::Internal(format!("backend {backend} has no row")))
}

fn rebalance(tables: &View, backends: &Backends, dry_run: bool) -> Result<Rebalance, Error> {
    require(tables, Feature::Placement)?;
    let policy = backends.policy();
    let plan = RebalancePlan::new(backends, tables)?;
    let planned = if dry_run {
        rebalance_flows::simulate(tables, backends, &plan)?
    } else {
        rebalance_flows::estimate(&plan, plan.mean_bytes)
    };
    let mut flows = Vec::new();
    for flow in planned {
        let from = record(tables, flow.step.from)?.name;
        let to = record(tables, flow.step.to)?.name;
        let read = flow.reads();
        let write = flow.writes(backends);
        let costs = [(&from, &read), (&to, &write)]
            .map(|(name, traffic)| Some(policy.budgets.get(name)?.price?.of_traffic(traffic)));
        flows.push(RebalanceFlow {
            from: from.to_string(),
            to: to.to_string(),
            replicas: flow.replicas,
            bytes: flow.bytes,
            requests: (read + write).requests(),
            cost: costs.into_iter().flatten().reduce(|sum, cost| sum + cost),
        });
    }
    let job = queries::job(tables, JobId::Rebalance.name())?;
    let progress = Progress::of(&job);
    let settings = policy.maintenance.rebalance;
    let cordoned = queries::backends(tables)?
        .into_iter()
        .filter(|(_, row)| row.cordoned);
    Ok(Rebalance {
        currency: policy.cost.currency.clone(),
        strategy: settings.strategy.name().to_owned(),
        refusal: settings.refusal().unwrap_or_default().to_owned(),
        imbalance: plan.balance.imbalance,
        threshold: settings.threshold,
        flows,
        running: progress.is_active(&job),
        paused: job.paused || plan.is_held,
        moved_replicas: progress.replicas,
        moved_bytes: progress.bytes,
        cordoned: cordoned.map(|(_, row)| row.name.to_string()).collect(),
    })
}
