//! Erases a key from a bucket, its history and its snapshots.

use api_admin::AdminCaller;
use api_admin::proto::{PurgeKeyRequest, PurgeReport};
use bytes::Bytes;
use node_common::audit;
use node_common::human::{bytes, counted, span};
use node_storage::metadata::AgreedTime;
use node_storage::objects::history::KeyVersions;
use node_storage::replicas::KeptReplicas;
use raft::View;
use raft_machine::public_ids;
use raft_machine::queries::{self, UploadEntry, UploadStart, UploadsQuery};
use raft_types::history::{HistoryChange, MAX_TARGETS, VersionTarget, VersionTargets};
use raft_types::{BucketId, ObjectKey, VersionId};

use super::shared::{execute, gateway_failed, loggable, parse};
use super::{lookup, restore_log};
use crate::base::error::Error;
use crate::base::service::AdminService;
use crate::handlers::sites::record_purge;

/// The versions to erase in each bucket, oldest first.
type Targets = Vec<(BucketId, Vec<VersionId>)>;

pub(super) async fn purge(
    service: &AdminService,
    admin: &AdminCaller,
    request: PurgeKeyRequest,
) -> Result<PurgeReport, Error> {
    let key: ObjectKey = parse(&request.key)?;
    let only = request
        .version_id
        .as_deref()
        .map(parse::<VersionId>)
        .transpose()?;
    service.gateway.prepare_purge().await.map_err(gateway_failed)?;
    let name = request.bucket.clone();
    let wanted = key.clone();
    let agreed = service.metadata.agreed_time();
    let (mut report, targets) = service
        .query(move |tables| find(tables, &name, &wanted, only, agreed))
        .await?;
    if let Some(version) = only.filter(|_| report.versions == 0) {
        return Err(Error::NotFound(format!(
            "the history of this key has no version {version}; if it is live, delete it with an S3 client first"
        )));
    }
    report.remains.extend(remains(service));
    if let Some(peer) = service.local_pair().and_then(|pair| pair.peer) {
        let copy = format!("The site {} keeps its copy. Purge there too.", peer.endpoint);
        report.remains.push(copy);
    }
    if request.dry_run {
        return Ok(report);
    }
    let snapshots = report.snapshots.join(", ");
    if !snapshots.is_empty() && !request.from_snapshots {
        return Err(Error::Refused(format!(
            "nothing was erased, because snapshots hold this key: {snapshots}; add --from-snapshots to erase it there too"
        )));
    }
    // Logged first, because a purge that fails or is cancelled may have erased some versions.
    audit!(WARN, "admin.history.purge", %admin, bucket = %request.bucket, key = loggable(service, &request.key), version_id = request.version_id.as_deref(), versions = report.versions, %snapshots, "admin is purging a key");
    for (bucket, versions) in targets {
        for chunk in versions.chunks(MAX_TARGETS) {
            if only.is_none() {
                record_purge(service, bucket, key.clone()).await?;
            }
            let targets = chunk
                .iter()
                .map(|&version| VersionTarget {
                    key: key.clone(),
                    version,
                })
                .collect();
            execute(service, bucket, HistoryChange::Purge(VersionTargets { targets })).await?;
        }
        if only.is_none() {
            Box::pin(restore_log::purge(service, bucket, key.clone())).await?;
        }
    }
    Ok(report)
}

fn find(
    tables: &View,
    name: &str,
    key: &ObjectKey,
    only: Option<VersionId>,
    agreed: AgreedTime,
) -> Result<(PurgeReport, Targets), Error> {
    let mut report = PurgeReport::default();
    let mut targets = Vec::new();
    let mut has_external = false;
    let mut has_uploads = false;
    for bucket in lookup::all_named(tables, name)? {
        let found = match only {
            Some(id) => match public_ids::removed(tables, bucket.id, key, id)? {
                Some(version) => KeyVersions::removed(tables, bucket.id, key, version),
                None => Ok(KeyVersions::default()),
            },
            None => KeyVersions::read(tables, bucket.id, key, agreed),
        }?;
        if let Some(version) = found.locked {
            let version = public_ids::of(tables, bucket.id, version)?;
            return Err(Error::Refused(format!(
                "nothing was erased, because Object Lock protects version {version}; `aws s3api head-object \
                 --version-id` shows the retention to wait for, or the legal hold to lift"
            )));
        }
        report.versions += found.versions.len() as u64;
        report.bytes = report.bytes.saturating_add(found.bytes);
        report
            .snapshots
            .extend(found.snapshots.iter().map(ToString::to_string));
        has_external |= found.has_external || bucket.record.transfers > 0;
        has_uploads |= has_upload(tables, bucket.id, key)?;
        targets.push((bucket.id, found.versions));
    }
    if has_external {
        report
            .remains
            .push("The other store of an import, migration or export may still have the object.".to_owned());
    }
    if has_uploads {
        report.remains.push(
            "The key has open multipart uploads, whose parts stay. Abort them with an S3 client.".to_owned(),
        );
    }
    let kept = KeptReplicas::in_cluster(tables)?;
    if kept.replicas > 0 {
        report.remains.push(format!(
            "The backends keep {} ({}) that no metadata refers to, which may hold this key's content. `holdfast admin \
             jobs run sweep` deletes them.",
            counted(kept.replicas, "replica"),
            bytes(kept.bytes)
        ));
    }
    Ok((report, targets))
}

fn has_upload(tables: &View, bucket: BucketId, wanted: &ObjectKey) -> Result<bool, Error> {
    let query = UploadsQuery {
        bucket,
        prefix: Bytes::copy_from_slice(wanted.as_str().as_bytes()),
        delimiter: Bytes::new(),
        start: UploadStart::Beginning,
        limit: 1,
    };
    let page = queries::list_uploads(tables, &query)?;
    Ok(matches!(page.entries.first(), Some(UploadEntry::Upload(key, ..)) if key == wanted))
}

fn remains(service: &AdminService) -> [String; 3] {
    let backup = service.backup_config();
    let window = span(if backup.enabled {
        backup.restore_window.as_millis() as u64
    } else {
        0
    });
    let retention = span(backup.retention.max(backup.restore_window).as_millis() as u64);
    [
        format!(
            "The bytes stay on the backends until garbage.min_age, garbage.backup_hold and backup.restore_window \
             ({window}) allow their deletion. `holdfast admin backends garbage` shows what delays it."
        ),
        format!(
            "Automatic backups keep the key and its metadata for at least {retention}, and backup files until you \
             delete them. Purge again after restoring an earlier backup."
        ),
        "Copies under other keys or in other buckets keep their content.".to_owned(),
    ]
}
