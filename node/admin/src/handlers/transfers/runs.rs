//! The `TransferRuns` service.

use api_admin::proto::transfer_runs_server::TransferRuns;
use api_admin::proto::{
    EstimateRunRequest, ListRunsRequest, RunEstimate, RunList, RunRequest, SkippedObject, TransferComparison,
    TransferName, TransferStatus, VerifyTransferRequest,
};
use node_backend::meter::housekeeping;
use node_common::audit;
use node_storage::objects::{Verifier, retried};
use raft_machine::queries;
use raft_types::commands::TransferChange;
use raft_types::records::{TransferPhase, TransferRecord, TransferSpec};
use tonic::{Request, Response, Status};

use super::describe::{is_following, status};
use super::{check_cursor, named, store_failed};
use crate::base::administrator::Administrator;
use crate::base::error::Error;

const MAX_HIDDEN_KEYS: usize = 100;

#[tonic::async_trait]
impl TransferRuns for Administrator {
    async fn start_run(&self, request: Request<RunRequest>) -> Result<Response<TransferStatus>, Status> {
        let service = self.service()?;
        let admin = api_admin::authenticated_caller(&request)?;
        let run = request.into_inner();
        let started = service.begin_transfer(
            &admin,
            run.transfer.unwrap_or_default(),
            run.options.unwrap_or_default(),
        );
        Ok(Response::new(started.await?))
    }

    async fn estimate_run(
        &self,
        request: Request<EstimateRunRequest>,
    ) -> Result<Response<RunEstimate>, Status> {
        let service = self.service()?;
        let request = request.into_inner();
        let run = request.run.unwrap_or_default();
        let plan = service
            .plan_transfer(run.transfer.unwrap_or_default(), run.options.unwrap_or_default())
            .await?;
        let mut response = RunEstimate::default();
        if request.after.is_empty() {
            response.warnings = plan.try_store(service).await?;
            response.warnings.extend(plan.locks(service)?);
        }
        response.estimate = Some(plan.estimate(service, request.after).await?);
        Ok(Response::new(response))
    }

    async fn list_runs(&self, _: Request<ListRunsRequest>) -> Result<Response<RunList>, Status> {
        let list = self.service()?.query(|tables| {
            let mut list = RunList::default();
            for (key, row) in queries::transfers(tables)? {
                list.transfers.push(status(tables, &key, &row)?);
            }
            Ok(list)
        });
        Ok(Response::new(list.await?))
    }

    async fn cut_over_transfer(
        &self,
        request: Request<TransferName>,
    ) -> Result<Response<TransferStatus>, Status> {
        let service = self.service()?;
        let admin = api_admin::authenticated_caller(&request)?;
        let TransferName { bucket, id } = request.into_inner();
        let name = bucket.clone();
        let (key, row) = service.query(move |tables| named(tables, &name, id)).await?;
        // A finished export is not repeated, because another transfer may read its target by now.
        let is_migration = !row.spec.is_export && row.spec.backend.is_none() && !row.is_cancelled;
        if !is_migration && !is_following(&row) {
            return Err(Error::Refused(format!(
                "transfer {id} of bucket {bucket} is cancelled, an import, or an export that does not follow; repeat \
                 its own command instead"
            ))
            .into());
        }
        let last = TransferSpec {
            follow_ms: 0,
            refreshes_attributes: row.spec.updates,
            ..row.spec
        };
        let started = service
            .change_transfer(key, None, TransferChange::Start(last))
            .await?;
        audit!(INFO, "admin.transfer.cutover", %admin, bucket, id, "admin started the last run of a transfer");
        Ok(Response::new(started))
    }

    async fn verify_transfer(
        &self,
        request: Request<VerifyTransferRequest>,
    ) -> Result<Response<TransferComparison>, Status> {
        let service = self.service()?;
        let VerifyTransferRequest {
            bucket,
            id,
            bytes,
            after,
            hidden_keys,
            ..
        } = request.into_inner();
        let cursor = after.unwrap_or_default();
        check_cursor(&cursor)?;
        if hidden_keys.len() > MAX_HIDDEN_KEYS {
            let why = format!("`hidden_keys` has more than {MAX_HIDDEN_KEYS} entries; send several requests");
            return Err(Error::Invalid(why).into());
        }
        let (key, row) = service.query(move |tables| named(tables, &bucket, id)).await?;
        if row.spec.is_export {
            let why = "only imports and migrations can be verified; an export compares each object whenever it runs";
            return Err(Error::Refused(why.to_owned()).into());
        }
        let verifier = Verifier {
            store: service.transfer_store(&row.spec).await?,
            gateway: service.gateway.clone(),
            transfer: key,
            spec: row.spec.clone(),
            reads_bytes: bytes,
        };
        let page = if hidden_keys.is_empty() {
            housekeeping(Box::pin(verifier.page(&cursor)))
                .await
                .map_err(store_failed)?
        } else {
            housekeeping(Box::pin(verifier.hidden(&hidden_keys))).await
        };

        let mut response = TransferComparison::default();
        if page.next.is_none() && hidden_keys.is_empty() {
            let probe = retried(|| verifier.store.hides_nested_keys(&row.spec.prefix));
            response.may_hide_keys = housekeeping(probe).await.map_err(store_failed)?;
            let entries = page.matching.objects + page.superseded + page.differences.len() as u64;
            response
                .obstacles
                .extend(obstacle(&row, cursor.is_empty() && entries == 0));
        }
        response.obstacles.extend(page.old_versions);
        response.matching_objects = page.matching.objects;
        response.matching_bytes = page.matching.bytes;
        response.unproven = page.unproven;
        response.superseded = page.superseded;
        for difference in page.differences {
            response.differences.push(SkippedObject {
                key: difference.key,
                reason: difference.reason,
            });
        }
        response.next = page.next;
        Ok(Response::new(response))
    }
}

/// Why the source is needed even if all that it lists is in the bucket.
fn obstacle(row: &TransferRecord, is_source_empty: bool) -> Option<String> {
    let progress = &row.progress;
    Some(if row.is_cancelled {
        "the transfer was cancelled; run it again".to_owned()
    } else if is_following(row) {
        "the migration still follows the source; stop its writers and run `holdfast admin transfers cutover`"
            .to_owned()
    } else if progress.phase != TransferPhase::Done {
        "the transfer is still running; wait for it".to_owned()
    } else if row.external.objects > 0 {
        format!(
            "{} versions are read from the source; migrate again, or import with --copy",
            row.external.objects
        )
    } else if progress.skipped > 0 {
        format!(
            "the last run has skipped {} objects; see `holdfast admin transfers skipped`",
            progress.skipped
        )
    } else if is_source_empty && progress.listed.objects > 0 && !row.is_committed {
        "the source is empty, unlike in the last run; check that it is mounted on this node".to_owned()
    } else {
        return None;
    })
}
