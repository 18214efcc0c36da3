//! The `Transfers` and `TransferRuns` services of `api/proto/transfers.proto` and `transfer_runs.proto`.

mod describe;
mod original;
mod plan;
mod preview;
mod private_tmp;
mod runs;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use api_admin::AdminCaller;
use api_admin::proto::transfers_server::Transfers;
use api_admin::proto::{
    EstimateTransferRequest, ListSkippedRequest, ListTransfersRequest, SkippedList, SkippedObject, Transfer,
    TransferEstimate, TransferList, TransferName, TransferOptions, TransferRequest, TransferStatus,
};
pub(crate) use describe::problem;
use describe::{describe, status};
use node_backend::meter::housekeeping;
use node_backend::plain::PlainStore;
use node_common::{audit, chain};
pub(crate) use original::OriginalPart;
use raft_machine::{ReadTables, queries};
use raft_types::commands::{ChangeTransfer, TransferChange};
use raft_types::keys::TransferKey;
use raft_types::records::{BucketRecord, TransferRecord, TransferSpec};
use raft_types::{BucketId, BucketName, Command, Feature, Outcome, Rejection, TransferId};
use tonic::{Request, Response, Status};

use crate::base::administrator::Administrator;
use crate::base::error::Error;
use crate::base::service::{AdminService, require};

const PAGE: usize = 1000;
const LONGEST_CURSOR: usize = 16 << 10;

#[tonic::async_trait]
impl Transfers for Administrator {
    async fn start_transfer(&self, request: Request<TransferRequest>) -> Result<Response<Transfer>, Status> {
        let service = self.service()?;
        let admin = api_admin::authenticated_caller(&request)?;
        let started = service
            .begin_transfer(&admin, request.into_inner(), TransferOptions::default())
            .await?;
        Ok(Response::new(started.transfer.unwrap_or_default()))
    }

    async fn estimate_transfer(
        &self,
        request: Request<EstimateTransferRequest>,
    ) -> Result<Response<TransferEstimate>, Status> {
        let service = self.service()?;
        let EstimateTransferRequest { transfer, after } = request.into_inner();
        let plan = service
            .plan_transfer(transfer.unwrap_or_default(), TransferOptions::default())
            .await?;
        Ok(Response::new(plan.estimate(service, after).await?))
    }

    async fn list_transfers(
        &self,
        _: Request<ListTransfersRequest>,
    ) -> Result<Response<TransferList>, Status> {
        let service = self.service()?;
        let transfers = service.query(|tables| {
            queries::transfers(tables)?
                .iter()
                .map(|(key, row)| describe(tables, key, row))
                .collect()
        });
        Ok(Response::new(TransferList {
            transfers: transfers.await?,
        }))
    }

    async fn commit_import(&self, request: Request<TransferName>) -> Result<Response<Transfer>, Status> {
        let service = self.service()?;
        let admin = api_admin::authenticated_caller(&request)?;
        let (key, row) = service
            .query(move |tables| named(tables, &request.get_ref().bucket, request.get_ref().id))
            .await?;
        if row
            .spec
            .backend
            .and_then(|backend| service.backends.get(backend))
            .is_none()
            || row.is_cancelled
        {
            return Err(Error::Refused(
                "only an import that is not cancelled, from a backend that is attached, can be committed"
                    .to_owned(),
            )
            .into());
        }
        let committed = service.change_transfer(key, None, TransferChange::Commit).await?;
        let committed = committed.transfer.unwrap_or_default();
        audit!(WARN, "admin.transfer.commit", %admin, bucket = committed.bucket, store = committed.store, "admin committed an import");
        Ok(Response::new(committed))
    }

    async fn cancel_transfer(&self, request: Request<TransferName>) -> Result<Response<Transfer>, Status> {
        let service = self.service()?;
        let admin = api_admin::authenticated_caller(&request)?;
        let (key, _) = service
            .query(move |tables| named(tables, &request.get_ref().bucket, request.get_ref().id))
            .await?;
        let cancelled = service.change_transfer(key, None, TransferChange::Cancel).await?;
        let cancelled = cancelled.transfer.unwrap_or_default();
        audit!(WARN, "admin.transfer.cancel", %admin, bucket = cancelled.bucket, store = cancelled.store, "admin cancelled a transfer");
        Ok(Response::new(cancelled))
    }

    async fn list_skipped(
        &self,
        request: Request<ListSkippedRequest>,
    ) -> Result<Response<SkippedList>, Status> {
        let service = self.service()?;
        let ListSkippedRequest { bucket, id, from } = request.into_inner();
        let rows = service.query(move |tables| {
            let (key, _) = named(tables, &bucket, id)?;
            Ok(queries::skipped(tables, key.bucket, key.transfer, from, PAGE)?)
        });
        let objects = rows.await?.into_iter().map(|row| SkippedObject {
            key: row.key,
            reason: row.reason,
        });
        Ok(Response::new(SkippedList {
            objects: objects.collect(),
        }))
    }
}

impl AdminService {
    async fn begin_transfer(
        &self,
        admin: &AdminCaller,
        request: TransferRequest,
        options: TransferOptions,
    ) -> Result<TransferStatus, Error> {
        let plan = self.plan_transfer(request.clone(), options).await?;
        let mut warnings = plan.try_store(self).await?;
        let is_new = plan.key.transfer.0 > plan.bucket.transfers;
        if is_new && request.kind == "migrate" {
            let store = self.transfer_store(&plan.spec).await?;
            let copied = self.copy_restrictions(&*store, plan.key.bucket, &request.bucket);
            warnings.extend(housekeeping(Box::pin(copied)).await?);
        }
        // Two new transfers that start at once must not share a number.
        let revision = is_new.then_some(0);
        let mut started = self
            .change_transfer(plan.key, revision, TransferChange::Start(plan.spec))
            .await?;
        audit!(INFO, "admin.transfer.start", %admin, bucket = request.bucket, kind = request.kind, store = request.store, "admin started a transfer");
        started.warnings = warnings;
        Ok(started)
    }

    async fn transfer_store(&self, spec: &TransferSpec) -> Result<Arc<dyn PlainStore>, Error> {
        let opening = self.stores.open(&spec.store, spec.backend.is_some());
        let store = opening.await.map_err(store_failed)?;
        let Some(bucket) = &spec.source_bucket else {
            return Ok(store);
        };
        let sibling = store.sibling(bucket).await.map_err(store_failed)?;
        sibling.ok_or_else(|| {
            Error::Invalid(format!(
                "remote {} is a directory and has no buckets; use --prefix instead of --source-bucket",
                spec.store
            ))
        })
    }

    async fn change_transfer(
        &self,
        key: TransferKey,
        revision: Option<u64>,
        change: TransferChange,
    ) -> Result<TransferStatus, Error> {
        crate::handlers::safety::check_transfer(&self.metadata.local(), &key, &change)?;
        let command = ChangeTransfer {
            bucket: key.bucket,
            transfer: key.transfer,
            revision,
            change,
        };
        let changed = || Error::Changed("the bucket or its transfers have changed; try again".to_owned());
        match self
            .metadata
            .execute(Command::ChangeTransfer(Box::new(command)))
            .await?
        {
            Outcome::Done => {}
            Outcome::Rejected(Rejection::Changed | Rejection::NoSuchBucket) => return Err(changed()),
            outcome => {
                return Err(Error::Refused(format!(
                    "the cluster has rejected the change: {outcome:?}"
                )));
            }
        }
        self.query(move |tables| {
            status(
                tables,
                &key,
                &queries::transfer(tables, key.bucket, key.transfer)?.ok_or_else(changed)?,
            )
        })
        .await
    }
}

fn bucket_named(tables: &impl ReadTables, name: &str) -> Result<(BucketId, BucketRecord), Error> {
    require(tables, Feature::Transfers)?;
    let name = BucketName::new(name).map_err(|error| Error::Invalid(error.to_string()))?;
    queries::bucket_by_name(tables, &name)?
        .ok_or_else(|| Error::NotFound(format!("there is no bucket {name}")))
}

fn named(tables: &impl ReadTables, name: &str, id: u32) -> Result<(TransferKey, TransferRecord), Error> {
    let bucket = bucket_named(tables, name)?.0;
    let transfer = TransferId(id);
    let row = queries::transfer(tables, bucket, transfer)?;
    let missing = || {
        Error::NotFound(format!(
            "bucket {name} has no transfer {id}; see `holdfast admin transfers`"
        ))
    };
    Ok((TransferKey { bucket, transfer }, row.ok_or_else(missing)?))
}

fn store_failed(error: node_backend::Error) -> Error {
    Error::Refused(chain(&error))
}

fn check_cursor(cursor: &str) -> Result<(), Error> {
    if cursor.len() > LONGEST_CURSOR {
        return Err(Error::Invalid(format!(
            "`after` is longer than {LONGEST_CURSOR} bytes; pass the `next` of the previous response"
        )));
    }
    Ok(())
}
