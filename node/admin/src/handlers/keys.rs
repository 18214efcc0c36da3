//! The `Keys` service of `api/proto/keys.proto`.

use std::cmp::Ordering;
use std::sync::Arc;

use api_admin::proto::keys_server::Keys;
use api_admin::proto::{
    BucketKey, CheckVaultRequest, CheckVaultResponse, Conversion, GetConversionRequest, KeyList,
    ListKeysRequest, MasterKey, RotateBucketKeyRequest,
};
use node_cluster::backup::position::Position;
use node_cluster::replacement::dropped;
use node_common::{audit, chain};
use node_config::BackupConfig;
use node_storage::jobs::{JobId, Progress};
use node_storage::keys::{BucketKeyState, BucketKeys, KeysError, Rotation};
use node_storage::node_report::{About, LIVE_WITHIN};
use raft_machine::{ReadTables, history, queries, secrets};
use raft_types::commands::JobChange;
use raft_types::records::BucketRecord;
use raft_types::secrets::Credential;
use raft_types::{BucketId, BucketName, Feature};
use tonic::{Request, Response, Status};

use crate::base::administrator::Administrator;
use crate::base::error::Error;
use crate::base::service::{AdminService, name_of, require};

const PAGE: usize = 1000;

#[tonic::async_trait]
impl Keys for Administrator {
    async fn list_keys(&self, request: Request<ListKeysRequest>) -> Result<Response<KeyList>, Status> {
        let service = self.service()?;
        let after = request
            .into_inner()
            .after
            .as_deref()
            .map(bucket_name)
            .transpose()?;
        Ok(Response::new(service.key_list(after).await?))
    }

    async fn rotate_bucket_key(
        &self,
        request: Request<RotateBucketKeyRequest>,
    ) -> Result<Response<BucketKey>, Status> {
        let service = self.service()?;
        let admin = api_admin::authenticated_caller(&request)?;
        let name = bucket_name(&request.into_inner().bucket)?;
        let find = async |name: BucketName| {
            let found = service.query(move |tables| {
                require(tables, Feature::KeyRotation)?;
                let found = queries::bucket_by_name(tables, &name)?;
                let (id, record) =
                    found.ok_or_else(|| Error::NotFound(format!("there is no bucket {name}")))?;
                let no_key = || {
                    Error::Refused(format!(
                        "bucket {name} has no key: it gets one with its first encrypted write"
                    ))
                };
                Ok((id, bucket_key(tables, id, &record)?.ok_or_else(no_key)?))
            });
            found.await
        };
        let keys = Arc::clone(&service.keys);
        let (bucket, _) = find(name.clone()).await?;
        // A separate task, so that a client disconnect cannot interrupt it.
        let rotated = tokio::spawn(async move { keys.rotate(bucket).await }).await;
        rotated.unwrap_or(Err(KeysError::Ended)).map_err(failed)?;
        audit!(INFO, "admin.key.rotate", %admin, bucket = %name, "admin rotated a bucket key");
        // The caller cannot request a run of a paused job, which would then rest until its next periodic check.
        if queries::job(&service.metadata.local(), JobId::Rewrap.name()).is_ok_and(|job| job.paused) {
            let run = service.metadata.execute(JobId::Rewrap.control(JobChange::Run));
            if let Err(error) = Box::pin(run).await {
                tracing::warn!(
                    error = chain(&error),
                    "cannot request a run of the paused job rewrap"
                );
            }
        }
        Ok(Response::new(find(name).await?.1))
    }

    async fn check_vault(
        &self,
        _: Request<CheckVaultRequest>,
    ) -> Result<Response<CheckVaultResponse>, Status> {
        self.service()?
            .keys
            .masters
            .maintain_service()
            .await
            .map_err(failed)?;
        Ok(Response::new(CheckVaultResponse {}))
    }

    async fn get_conversion(
        &self,
        request: Request<GetConversionRequest>,
    ) -> Result<Response<Conversion>, Status> {
        let service = self.service()?;
        let job = if request.get_ref().decrypt {
            &[JobId::DecryptExisting]
        } else {
            &[JobId::EncryptExisting]
        };
        let holds = service.held_by(job).await?;
        let conversion = service.query(move |tables| {
            let record = queries::job(tables, job[0].name())?;
            let mut total = 0;
            for (bucket, _) in queries::buckets_after(tables, None, usize::MAX)? {
                let counters = queries::bucket_counters(tables, bucket)?;
                total += counters.objects + counters.versions;
                total += history::record(tables, bucket)?.versions;
            }
            let progress = Progress::of(&record);
            let running = progress.is_active(&record);
            // A run that is requested but has not started must not show the figures of the last one.
            let progress = if running && !progress.running {
                Progress::default()
            } else {
                progress
            };
            Ok(Conversion {
                running,
                paused: record.paused,
                objects: progress.replicas,
                bytes: progress.bytes,
                failed: progress.walk.failed,
                checked: progress.walk.checked,
                total,
                waits_for: holds
                    .into_iter()
                    .filter(|_| running)
                    .map(|hold| hold.reason)
                    .collect(),
            })
        });
        Ok(Response::new(conversion.await?))
    }
}

impl AdminService {
    pub(crate) async fn key_list(&self, after: Option<BucketName>) -> Result<KeyList, Error> {
        let keys = Arc::clone(&self.keys);
        let mut reports = self.latest_reports().await?;
        reports.retain(|_, received| received.age < LIVE_WITHIN);
        let backups = self.backup_config();
        let expiry_ms = self.metadata.expiry_now().timestamp().0;
        let list = self.query(move |tables| {
            let names = reports
                .keys()
                .map(|node| name_of(tables, *node))
                .collect::<Result<Vec<_>, _>>()?;
            let nodes: Vec<_> = reports
                .into_values()
                .map(|received| received.report.about)
                .collect();
            let page = queries::buckets_after(tables, after.as_ref(), PAGE)?;
            let job = queries::job(tables, JobId::Rewrap.name())?;
            Ok(KeyList {
                master_keys: master_keys(tables, &keys, &names, &nodes, &backups, expiry_ms)?,
                rotation: describe(&keys.rotation(&nodes).map_err(failed)?).map(str::to_owned),
                buckets: page
                    .iter()
                    .filter_map(|(id, record)| bucket_key(tables, *id, record).transpose())
                    .collect::<Result<_, _>>()?,
                next: page
                    .last()
                    .filter(|_| page.len() == PAGE)
                    .map(|(_, record)| record.name.to_string()),
                rewrapping: Progress::of(&job).is_active(&job),
                rewrap_paused: job.paused,
            })
        });
        list.await
    }
}

fn bucket_name(name: &str) -> Result<BucketName, Error> {
    BucketName::new(name).map_err(|error| Error::Invalid(error.to_string()))
}

fn failed(error: KeysError) -> Error {
    Error::Unavailable(chain(&error))
}

fn describe(rotation: &Rotation) -> Option<&'static str> {
    Some(match rotation {
        Rotation::Complete => return None,
        Rotation::AwaitsConfiguration => {
            "waiting until every live node is configured with the same master key"
        }
        Rotation::AwaitsUpgrade => "waiting for feature level 5; see `holdfast admin cluster upgrade`",
        Rotation::Propose => "waiting for the leader to record the new key",
        Rotation::AwaitsHolders => "waiting until every live node holds the new key",
        Rotation::Rewrap => "rewrapping bucket keys",
        Rotation::AwaitsKeyring => "writing the keyring to the backends",
    })
}

fn bucket_key(
    tables: &impl ReadTables,
    bucket: BucketId,
    record: &BucketRecord,
) -> Result<Option<BucketKey>, Error> {
    Ok(
        BucketKeyState::read(tables, bucket, record)?.map(|key| BucketKey {
            bucket: record.name.to_string(),
            version: key.version.0,
            created_ms: key.created.0,
            data_keys: key.current,
            stale_data_keys: key.stale,
        }),
    )
}

fn master_keys(
    tables: &impl ReadTables,
    keys: &BucketKeys,
    names: &[String],
    nodes: &[About],
    backups: &BackupConfig,
    expiry_ms: u64,
) -> Result<Vec<MasterKey>, Error> {
    let versions = keys.masters.versions().map_err(|error| failed(error.into()))?;
    let active = versions
        .iter()
        .rposition(|known| known.bucket_keys > 0)
        .unwrap_or(versions.len().saturating_sub(1));
    let keyring = queries::keyring(tables)?.map_or(0, |keyring| keyring.revision);
    let backup = queries::backups(tables)?.completed;
    let not_backed_up = Position::read(tables)?.next;
    let window_start = expiry_ms.saturating_sub(backups.restore_window.as_millis() as u64);
    let ids: Vec<_> = versions
        .iter()
        .map(|known| keys.masters.id_of(known).unwrap_or_default())
        .collect();
    let state_of = |position: usize| {
        let known = &versions[position];
        let is_in_keyring = known
            .record
            .as_ref()
            .is_some_and(|record| record.replaced_index > keyring);
        match position.cmp(&active) {
            Ordering::Greater => "pending",
            Ordering::Equal => "active",
            Ordering::Less if known.bucket_keys > 0 || is_in_keyring => "replacing",
            Ordering::Less => "retired",
        }
    };
    let listed = versions
        .iter()
        .zip(&ids)
        .enumerate()
        .map(|(position, (known, id))| {
            // A key that was configured again has several versions, and the last one decides.
            let last = ids.iter().rposition(|other| other == id).unwrap_or(position);
            let record = versions[last].record.as_ref();
            let holders = names
                .iter()
                .zip(nodes)
                .filter(|(_, node)| node.master_keys.contains(id));
            let awaits_backup = backups.enabled
                && record.is_some_and(|record| {
                    record.replaced.is_some() && record.replaced_index >= not_backed_up
                });
            let is_in_window = backups.enabled
                && record
                    .and_then(|record| record.replaced)
                    .is_some_and(|at| at.0 > window_start);
            let is_unused = (0..=last).all(|other| ids[other] != *id || state_of(other) == "retired");
            let mark = Credential::Secret(dropped(&keys.masters.identity, id));
            let is_dropped = is_unused && secrets::is_revoked(tables, mark)?;
            Ok(MasterKey {
                version: known.entry.version.0,
                id: id.clone(),
                source: known.entry.provider.clone(),
                state: if is_dropped { "dropped" } else { state_of(position) }.to_owned(),
                bucket_keys: known.bucket_keys,
                held_by: holders.map(|(name, _)| name.clone()).collect(),
                replaced_ms: record.and_then(|record| Some(record.replaced?.0)),
                needed_by_last_backup: awaits_backup
                    || backup
                        .zip(record)
                        .is_some_and(|(backup, record)| backup.index < record.replaced_index),
                safe_to_drop: !awaits_backup && !is_in_window && is_unused,
            })
        });
    listed.collect()
}
