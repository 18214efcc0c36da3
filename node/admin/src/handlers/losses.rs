//! `backends lost`, and the replication problems reported by `status`.

use std::collections::BTreeSet;

use api_admin::proto::{ListLossesRequest, Loss, LossPage, VersionLocks};
use node_common::findings::{Code, Finding};
use node_storage::jobs::is_lost_original;
use raft_machine::queries::{self, Lookup, LostContent};
use raft_machine::{Fault, ReadTables, history, public_ids};
use raft_types::records::{BackendRecord, BackendState, VersionName, WorkKind};
use raft_types::{BackendId, BucketId, ObjectKey};

use crate::base::error::Error;
use crate::base::service::{AdminService, backend_named, by_node, no_leader};
use crate::handlers::holders::Holders;

/// Rows read per response. An object takes two, so a response stays below 4 MiB even with the longest keys.
const ROWS_PER_RESPONSE: usize = 5_000;
/// Begins the continuation tokens of the last part of the list, and is followed by an offset.
const ORIGINALS_TOKEN: &str = "originals-";
/// Work rows to scan: about a millisecond of reading, and more than the uploads in flight on a busy cluster.
const WORK_LOOKED_AT: usize = 1_000;

impl AdminService {
    pub(crate) async fn losses(&self, request: ListLossesRequest) -> Result<LossPage, Error> {
        let mut unreachable = Vec::new();
        if request.without.is_some() {
            let overview = self.settled_overview().await.ok_or_else(no_leader)?;
            let view = self.metadata.local();
            let nodes = queries::nodes(&view)?;
            let rows = queries::backends(&view)?;
            let holders = Holders::of(self, &rows, &nodes, &by_node(&nodes, &overview.reports));
            unreachable.extend(
                rows.iter()
                    .map(|(id, _)| *id)
                    .filter(|id| !holders.is_reachable(*id)),
            );
        }
        self.query(move |tables| page(&tables.for_scan(), &request, &unreachable))
            .await
    }
}

pub(crate) fn locks(tables: &impl ReadTables, request: VersionLocks) -> Result<VersionLocks, Error> {
    if request.versions.len() > 1_000 {
        return Err(Error::Invalid(
            "name at most 1,000 versions in one request".to_owned(),
        ));
    }
    let mut found = VersionLocks::default();
    for mut named in request.versions {
        // See `describe_version`. No lock protects a removed version.
        if named.version.ends_with(')') {
            continue;
        }
        let (Ok(bucket), Ok(key), Ok(version)) =
            (named.bucket.parse(), named.key.parse(), named.version.parse())
        else {
            return Err(Error::Invalid(
                "a bucket name, key or version id is not valid".to_owned(),
            ));
        };
        if let Some((bucket, _)) = queries::bucket_by_name(tables, &bucket)?
            && let version = public_ids::resolve(tables, bucket, &key, version)?
            && let Lookup::Object(object) = queries::lookup(tables, bucket, &key, Some(&version))?
            && let Some(lock) = node_storage::lock_text::lock_of(&object)
        {
            named.lock = lock;
            found.versions.push(named);
        }
    }
    Ok(found)
}

/// Problems reported by `status` while data is lost or under-replicated.
pub(crate) fn problems(tables: &impl ReadTables) -> Result<Vec<Finding>, Error> {
    let mut found = Vec::new();
    for &kind in WorkKind::ALL {
        let (code, what) = match kind {
            WorkKind::Missing => (
                Code::RepairPending,
                "objects are under-replicated: `holdfast admin jobs` shows what repair is waiting for",
            ),
            WorkKind::Suspect => (
                Code::ReplicasDamaged,
                "replicas are missing or damaged: `holdfast admin backends lost` lists objects with no healthy \
                 replica",
            ),
            WorkKind::Lost => (
                Code::ObjectsLost,
                "objects were lost with a backend or in a restore: `holdfast admin backends lost` lists them",
            ),
        };
        let applies = has_work(tables, kind)?
            || (kind == WorkKind::Lost && !removed_with_originals(tables)?.is_empty());
        found.extend(applies.then(|| Finding::new(code, what)));
    }
    Ok(found)
}

/// Reports that too few backends remain to meet the replication factor. No work row records this condition.
pub(crate) fn too_few_backends(backends: &[(BackendId, BackendRecord)], factor: u32) -> Option<Finding> {
    let stays = |row: &BackendRecord| matches!(row.state, BackendState::Attaching | BackendState::Active);
    let staying = backends.iter().filter(|(_, row)| stays(row)).count();
    (staying < backends.len() && staying < factor as usize).then(|| {
        let what = format!(
            "objects are under-replicated: replication.factor is {factor}, but only {staying} of the backends \
             remain; add one, or lower the factor"
        );
        Finding::new(Code::TooFewBackends, what)
    })
}

/// The removed backends that held the only copy of imported objects.
fn removed_with_originals(tables: &impl ReadTables) -> Result<Vec<BackendId>, Error> {
    let mut found = Vec::new();
    for (id, row) in queries::backends(tables)? {
        if row.state == BackendState::Removed && queries::external_on(tables, id)? > 0 {
            found.push(id);
        }
    }
    Ok(found)
}

/// A replica that its upload is still writing does not count as work.
fn has_work(tables: &impl ReadTables, kind: WorkKind) -> Result<bool, Error> {
    let rows = queries::work(tables, kind, None, WORK_LOOKED_AT)?;
    Ok(rows.iter().any(|(_, work)| work.pending.is_empty()))
}

fn page(
    tables: &impl ReadTables,
    request: &ListLossesRequest,
    unreachable: &[BackendId],
) -> Result<LossPage, Error> {
    let rows = queries::backends(tables)?.into_iter();
    // Two backends that are being abandoned together must not count on each other's replicas.
    let is_gone = if request.without.is_some() {
        BackendRecord::is_fenced
    } else {
        BackendRecord::is_abandoned
    };
    let mut gone: Vec<_> = rows.filter_map(|(id, row)| is_gone(&row).then_some(id)).collect();
    // A preview must not count on a replica that cannot be read now.
    gone.extend(unreachable);
    gone.extend(removed_with_originals(tables)?);
    if let Some(name) = &request.without {
        gone.push(backend_named(tables, name)?.0);
    }
    if let Some(from) = request.from.strip_prefix(ORIGINALS_TOKEN) {
        return originals_page(tables, &gone, from.parse().map_err(|_| invalid_token())?);
    }
    let from = hex::decode(&request.from).map_err(|_| invalid_token())?;
    if gone.is_empty() && !has_work(tables, WorkKind::Lost)? && !has_work(tables, WorkKind::Suspect)? {
        return originals_page(tables, &gone, 0);
    }
    let page = queries::losses_with_history(tables, &gone, &from, ROWS_PER_RESPONSE)?;
    let mut losses = Vec::new();
    for loss in page.losses {
        // Skip uploads of buckets that are gone for good.
        let Some(bucket) = history::live_or_deleted_bucket(tables, loss.bucket)? else {
            continue;
        };
        losses.push(Loss {
            bucket: bucket.name.to_string(),
            key: String::from_utf8_lossy(loss.key.as_bytes()).into_owned(),
            version: match loss.content {
                LostContent::Version(version) => {
                    Some(describe_version(tables, loss.bucket, &loss.key, version)?)
                }
                LostContent::Upload(_) => None,
            },
            bytes: loss.bytes,
        });
    }
    let next = match page.next {
        Some(next) => Some(hex::encode(next)),
        None if lost_originals(tables, &gone)?.is_empty() => None,
        None => Some(format!("{ORIGINALS_TOKEN}0")),
    };
    Ok(LossPage { losses, next })
}

fn invalid_token() -> Error {
    Error::Invalid("invalid continuation token for the list of losses".to_owned())
}

fn originals_page(tables: &impl ReadTables, gone: &[BackendId], from: usize) -> Result<LossPage, Error> {
    let all = lost_originals(tables, gone)?;
    let end = from.saturating_add(ROWS_PER_RESPONSE / 2);
    Ok(LossPage {
        next: (end < all.len()).then(|| format!("{ORIGINALS_TOKEN}{end}")),
        losses: all.into_iter().take(end).skip(from).collect(),
    })
}

/// The uncopied objects that imports have skipped for a missing original. The main scan covers backends that are gone.
fn lost_originals(tables: &impl ReadTables, gone: &[BackendId]) -> Result<Vec<Loss>, Fault> {
    let mut losses = BTreeSet::new();
    for (transfer, row) in queries::transfers(tables)? {
        let is_attached = row.spec.backend.is_some_and(|backend| !gone.contains(&backend));
        let Some(bucket) = queries::bucket(tables, transfer.bucket)?.filter(|_| is_attached) else {
            continue;
        };
        for skipped in queries::skipped(tables, transfer.bucket, transfer.transfer, 0, usize::MAX)? {
            if is_lost_original(&skipped)
                && let Ok(key) = skipped.key.parse()
                && let Some(object) = queries::external_version(tables, transfer.bucket, &key)?
            {
                let id = public_ids::of(tables, transfer.bucket, object.version)?;
                losses.insert(Loss {
                    bucket: bucket.name.to_string(),
                    key: skipped.key,
                    version: Some(VersionName::of(id, object.is_null).to_string()),
                    bytes: object.size,
                });
            }
        }
    }
    Ok(losses.into_iter().collect())
}

/// The version id. That of a removed version is followed by what holds it, in parentheses.
fn describe_version(
    tables: &impl ReadTables,
    bucket: BucketId,
    key: &ObjectKey,
    version: VersionName,
) -> Result<String, Fault> {
    let VersionName::Id(id) = version else {
        return Ok(version.to_string());
    };
    let version = public_ids::of(tables, bucket, id)?;
    let Some(row) = history::removed_version(tables, bucket, key, id)? else {
        return Ok(version.to_string());
    };
    let snapshots = history::snapshots(tables, bucket)?;
    let holder = snapshots
        .iter()
        .find(|(_, snapshot)| snapshot.holds(id, row.removed.position));
    Ok(match holder {
        Some((name, _)) => format!("{version} (snapshot {name})"),
        None if queries::bucket(tables, bucket)?.is_none() => format!("{version} (deleted bucket)"),
        None => format!("{version} (history)"),
    })
}
