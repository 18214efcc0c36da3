//! The `Transfers` service of `api/proto/transfers.proto`.

use api::admin::proto::transfers_server::Transfers;
use api::admin::proto::{
    EstimateTransferRequest, ListSkippedRequest, ListTransfersRequest, SkippedList, SkippedObject, Transfer,
    TransferEstimate, TransferList, TransferName, TransferRequest,
};
use api::port::admin::Error;
use node_backend::meter::housekeeping;
use node_backend::plain::{ListQuery, Page};
use node_common::audit;
use raft_machine::{ReadTables, queries};
use raft_types::commands::{ChangeTransfer, TransferChange};
use raft_types::keys::TransferKey;
use raft_types::records::{BucketRecord, Tally, TransferPhase, TransferRecord, TransferSpec};
use raft_types::{
    BackendName, BucketId, BucketName, Command, Feature, Outcome, Rejection, TransferId, limits,
};
use tonic::{Request, Response, Status};

use super::gateway::Administrator;
use super::service::{AdminService, backend_named, fault, no_outcome, require};
use crate::jobs::JobId;
use crate::lifecycle::chain;

const LONGEST_PREFIX: usize = 512;
const PAGE: usize = 1000;
const PAGES_ESTIMATED: usize = 10;

#[tonic::async_trait]
impl Transfers for Administrator {
    async fn start_transfer(&self, request: Request<TransferRequest>) -> Result<Response<Transfer>, Status> {
        let (service, admin) = (self.service()?, api::admin::authenticated_admin(&request)?);
        let (key, spec) = service
            .query(move |tables| plan(tables, request.get_ref()))
            .await?;
        // A wrong name or access key is reported now, not by a job that waits.
        service.list_store(&spec, spec.prefix.clone(), 1).await?;
        let started = service.change_transfer(key, TransferChange::Start(spec)).await?;
        audit!(INFO, "admin.transfer.start", %admin, bucket = started.bucket, kind = started.kind, store = started.store, "admin started a transfer");
        Ok(Response::new(started))
    }

    async fn estimate_transfer(
        &self,
        request: Request<EstimateTransferRequest>,
    ) -> Result<Response<TransferEstimate>, Status> {
        let (service, EstimateTransferRequest { transfer, after }) = (self.service()?, request.into_inner());
        let planned = service.query(move |tables| {
            let (key, spec) = plan(tables, &transfer.unwrap_or_default())?;
            Ok((
                queries::bucket(tables, key.bucket).map_err(fault)?,
                queries::bucket_counters(tables, key.bucket).map_err(fault)?,
                spec,
            ))
        });
        let (bucket, counters, spec) = planned.await?;
        if spec.is_export {
            service.list_store(&spec, spec.prefix.clone(), 1).await?;
            let (objects, bytes) = (counters.objects, counters.bytes);
            return Ok(Response::new(TransferEstimate {
                objects,
                bytes,
                requests: 2 * objects + (bytes >> 23),
                copied_bytes: bytes,
                next: None,
            }));
        }
        let policy = service.backends.policy();
        let factor = bucket
            .and_then(|bucket| policy.buckets.get(&bucket.name)?.factor)
            .unwrap_or(policy.replication.factor);
        let copies = u64::from(spec.copies_all || factor > 1);
        let mut estimate = TransferEstimate {
            next: Some(after),
            ..Default::default()
        };
        for _ in 0..PAGES_ESTIMATED {
            let Some(after) = estimate.next else { break };
            let page = service.list_store(&spec, after, PAGE).await?;
            estimate.objects += page.entries.len() as u64;
            estimate.bytes += page.entries.iter().map(|entry| entry.size).sum::<u64>();
            // A HEAD each. A copy takes a GET, and a second HEAD for the size of parts.
            let in_parts = page
                .entries
                .iter()
                .filter(|entry| entry.tag.as_ref().is_some_and(|tag| tag.contains('-')));
            estimate.requests +=
                1 + (1 + copies) * page.entries.len() as u64 + copies * in_parts.count() as u64;
            estimate.next = page.next;
        }
        estimate.copied_bytes = copies * estimate.bytes;
        Ok(Response::new(estimate))
    }

    async fn list_transfers(
        &self,
        _: Request<ListTransfersRequest>,
    ) -> Result<Response<TransferList>, Status> {
        let service = self.service()?;
        let transfers = service.query(|tables| {
            queries::transfers(tables)
                .map_err(fault)?
                .iter()
                .map(|(key, row)| describe(tables, key, row))
                .collect()
        });
        Ok(Response::new(TransferList {
            transfers: transfers.await?,
        }))
    }

    async fn commit_import(&self, request: Request<TransferName>) -> Result<Response<Transfer>, Status> {
        let (service, admin) = (self.service()?, api::admin::authenticated_admin(&request)?);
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
        let committed = service.change_transfer(key, TransferChange::Commit).await?;
        audit!(WARN, "admin.transfer.commit", %admin, bucket = committed.bucket, store = committed.store, "admin committed an import");
        Ok(Response::new(committed))
    }

    async fn cancel_transfer(&self, request: Request<TransferName>) -> Result<Response<Transfer>, Status> {
        let (service, admin) = (self.service()?, api::admin::authenticated_admin(&request)?);
        let (key, _) = service
            .query(move |tables| named(tables, &request.get_ref().bucket, request.get_ref().id))
            .await?;
        let cancelled = service.change_transfer(key, TransferChange::Cancel).await?;
        audit!(WARN, "admin.transfer.cancel", %admin, bucket = cancelled.bucket, store = cancelled.store, "admin cancelled a transfer");
        Ok(Response::new(cancelled))
    }

    async fn list_skipped(
        &self,
        request: Request<ListSkippedRequest>,
    ) -> Result<Response<SkippedList>, Status> {
        let (service, ListSkippedRequest { bucket, id, from }) = (self.service()?, request.into_inner());
        let rows = service.query(move |tables| {
            let (key, _) = named(tables, &bucket, id)?;
            queries::skipped(tables, key.bucket, key.transfer, from, PAGE).map_err(fault)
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
    async fn list_store(&self, spec: &TransferSpec, after: String, limit: usize) -> Result<Page, Error> {
        let query = ListQuery {
            prefix: spec.prefix.clone(),
            after,
            limit,
            ..Default::default()
        };
        let listed = async {
            self.stores
                .open(&spec.store, spec.backend.is_some())
                .await?
                .list(&query)
                .await
        };
        housekeeping(listed)
            .await
            .map_err(|error| Error::Refused(chain(&error)))
    }

    async fn change_transfer(&self, key: TransferKey, change: TransferChange) -> Result<Transfer, Error> {
        // Two new transfers that start at once must not share a number.
        let is_new = queries::transfer(&self.metadata.local(), key.bucket, key.transfer)
            .map_err(fault)?
            .is_none();
        let command = ChangeTransfer {
            bucket: key.bucket,
            transfer: key.transfer,
            revision: is_new.then_some(0),
            change,
        };
        let changed = || Error::Changed("the bucket or its transfers have changed; try again".to_owned());
        match self
            .metadata
            .execute(Command::ChangeTransfer(Box::new(command)))
            .await
            .map_err(|error| no_outcome(&error))?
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
            describe(
                tables,
                &key,
                &queries::transfer(tables, key.bucket, key.transfer)
                    .map_err(fault)?
                    .ok_or_else(changed)?,
            )
        })
        .await
    }
}

fn bucket_named(tables: &impl ReadTables, name: &str) -> Result<(BucketId, BucketRecord), Error> {
    require(tables, Feature::Transfers)?;
    let name = BucketName::new(name).map_err(|error| Error::Invalid(error.to_string()))?;
    queries::bucket_by_name(tables, &name)
        .map_err(fault)?
        .ok_or_else(|| Error::NotFound(format!("there is no bucket {name}")))
}

fn named(tables: &impl ReadTables, name: &str, id: u32) -> Result<(TransferKey, TransferRecord), Error> {
    let (bucket, transfer) = (bucket_named(tables, name)?.0, TransferId(id));
    let row = queries::transfer(tables, bucket, transfer).map_err(fault)?;
    let missing = || {
        Error::NotFound(format!(
            "bucket {name} has no transfer {id}; see `holdfast admin transfers`"
        ))
    };
    Ok((TransferKey { bucket, transfer }, row.ok_or_else(missing)?))
}

/// Checks a request, and finds the row that it creates or reuses.
fn plan(tables: &impl ReadTables, request: &TransferRequest) -> Result<(TransferKey, TransferSpec), Error> {
    let (bucket, record) = bucket_named(tables, &request.bucket)?;
    let (is_export, backend) = match request.kind.as_str() {
        "import" => (false, Some(backend_named(tables, &request.store)?.0)),
        "migrate" => (false, None),
        "export" => (true, None),
        _ => {
            return Err(Error::Invalid(
                "the kind must be import, migrate or export".to_owned(),
            ));
        }
    };
    if request.prefix.len() > LONGEST_PREFIX {
        return Err(Error::Invalid(format!(
            "the prefix is longer than {LONGEST_PREFIX} bytes"
        )));
    }
    let spec = TransferSpec {
        is_export,
        store: BackendName::new(request.store.as_str()).map_err(|error| Error::Invalid(error.to_string()))?,
        backend,
        prefix: request.prefix.clone(),
        strips_prefix: is_export || request.strip_prefix,
        has_opaque_etags: request.opaque_etags,
        copies_all: request.copy || backend.is_none(),
    };
    let mut transfer = TransferId(record.transfers + 1);
    for (
        key,
        TransferRecord {
            spec: other,
            progress,
            originals,
            external,
            is_cancelled,
            ..
        },
    ) in queries::transfers(tables).map_err(fault)?
    {
        let refuse = |why: &str| {
            let bucket = queries::bucket(tables, key.bucket)
                .map_err(fault)?
                .map(|record| record.name.to_string());
            Err(Error::Refused(format!(
                "transfer {} of bucket {} {why}",
                key.transfer,
                bucket.unwrap_or_default()
            )))
        };
        let (is_running, is_same_store) = (
            progress.phase != TransferPhase::Done,
            (&other.store, other.backend) == (&spec.store, backend),
        );
        let overlaps = is_same_store
            && (other.prefix.starts_with(&spec.prefix) || spec.prefix.starts_with(&other.prefix));
        if key.bucket == bucket
            && is_same_store
            && (other.is_export, &other.prefix) == (is_export, &spec.prefix)
        {
            if originals.objects > 0 && other.strips_prefix != spec.strips_prefix {
                return refuse("has the same prefix and differs in --strip-prefix; cancel it first");
            }
            transfer = key.transfer;
        } else if overlaps && backend.is_some() && (is_running || !is_cancelled) {
            return refuse(
                "has imported from an overlapping prefix, and an original can have only one owner; cancel it first",
            );
        } else if overlaps && is_export != other.is_export && (is_running || external.objects > 0) {
            return refuse("still uses these keys of the remote; wait for it or cancel it");
        } else if is_export && key.bucket == bucket && progress.reads_through {
            return refuse("has not listed all objects yet; wait for it");
        }
    }
    if transfer.0 > limits::TRANSFERS {
        return Err(Error::Refused(format!(
            "a bucket can have {} transfers; reuse the store and prefix of one",
            limits::TRANSFERS
        )));
    }
    Ok((TransferKey { bucket, transfer }, spec))
}

fn describe(tables: &impl ReadTables, key: &TransferKey, row: &TransferRecord) -> Result<Transfer, Error> {
    let TransferRecord {
        spec,
        progress,
        originals,
        ..
    } = row;
    let (mut done, mut left) = (progress.copied, row.external);
    if spec.is_export && progress.phase != TransferPhase::Done {
        let all = queries::bucket_counters(tables, key.bucket).map_err(fault)?;
        done = progress.listed;
        left = Tally {
            objects: all.objects.saturating_sub(done.objects),
            bytes: all.bytes.saturating_sub(done.bytes),
        };
    }
    // Small objects cost requests and large ones bandwidth, so the longer estimate counts.
    let elapsed = u128::from(progress.saved.0.saturating_sub(progress.began.0));
    // The requests for one object take about as long as moving 1 MiB.
    let work = |objects: u64, bytes: u64| objects.saturating_mul(1 << 20).saturating_add(bytes);
    let estimate =
        |done: u64, left: u64| u64::try_from((elapsed * u128::from(left)).checked_div(done.into())?).ok();
    let is_paused = progress.phase != TransferPhase::Done
        && queries::job(tables, JobId::Transfer.name())
            .map_err(fault)?
            .paused;
    Ok(Transfer {
        bucket: queries::bucket(tables, key.bucket)
            .map_err(fault)?
            .map(|record| record.name.to_string())
            .unwrap_or_default(),
        id: key.transfer.0,
        kind: match (spec.is_export, spec.backend) {
            (true, _) => "export",
            (false, Some(_)) => "import",
            (false, None) => "migrate",
        }
        .to_owned(),
        store: spec.store.to_string(),
        prefix: spec.prefix.clone(),
        state: match (progress.phase, row.is_cancelled) {
            (TransferPhase::Done, true) => "cancelled",
            (_, true) => "cancelling",
            (TransferPhase::Listing, _) => "listing",
            (TransferPhase::Copying, _) => "copying",
            (TransferPhase::Done, _) => "done",
        }
        .to_owned(),
        committed: row.is_committed,
        listed_objects: progress.listed.objects,
        listed_bytes: progress.listed.bytes,
        copied_objects: progress.copied.objects,
        copied_bytes: progress.copied.bytes,
        left_objects: left.objects,
        left_bytes: left.bytes,
        superseded: progress.superseded,
        skipped: progress.skipped,
        original_objects: originals.objects,
        original_bytes: originals.bytes,
        remaining_ms: estimate(work(done.objects, done.bytes), work(left.objects, left.bytes))
            .filter(|_| progress.phase == TransferPhase::Copying),
        waits_for: match &progress.waits_for {
            _ if is_paused => Some("paused; `holdfast admin jobs resume transfer` continues it".to_owned()),
            reason => Some(reason.clone()).filter(|reason| !reason.is_empty()),
        },
        node: progress.node.clone(),
    })
}
