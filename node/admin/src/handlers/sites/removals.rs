//! Covers buckets, and passes their removals on to the standby.

use std::collections::{BTreeMap, BTreeSet};

use api_s3::documents::replication::ReplicationRules;
use bytes::Bytes;
use futures_util::FutureExt;
use node_common::human::counted;
use node_storage::replication::{LIFT_HOLD, Link, wake_command};
use raft::View;
use raft_machine::{Fault, history, pair, queries, replication};
use raft_types::pair::control::ControlRequest;
use raft_types::pair::peer::SiteRequest;
use raft_types::pair::removals::{MAX_REMOVALS, QueueEdit, QueueEdits, Removal, Removals, UnsentRemovalKey};
use raft_types::pair::{PairChange, PairRecord};
use raft_types::records::{BucketRecord, DocumentKind, TransferPhase, TransferRecord};
use raft_types::replication::Role;
use raft_types::{BucketId, Command, DeleteResult, ObjectKey, Outcome, Record, Rejection, VersionId};

use super::channel::Channel;
use super::removal_order::{self, STEP};
use super::{catalog, completeness, control, frontier};
use crate::base::error::Error;
use crate::base::service::AdminService;

/// The reason for each bucket that the pair will not cover.
pub(super) fn uncovered(
    service: &AdminService,
    view: &View,
    pair: &PairRecord,
) -> Result<BTreeMap<String, String>, Error> {
    let mut found = BTreeMap::new();
    for (id, record) in queries::buckets_after(view, None, usize::MAX)? {
        let reason = obstacle(view, pair, id, &record)?;
        found.extend(reason.map(|reason| (record.name.to_string(), reason.to_owned())));
    }
    if let Some(passed) = &service.config.lock().node.pass_through {
        for name in passed.buckets.iter().flatten() {
            found.insert(name.clone(), "it passes through".to_owned());
        }
    }
    Ok(found)
}

fn obstacle(
    view: &View,
    pair: &PairRecord,
    id: BucketId,
    record: &BucketRecord,
) -> Result<Option<&'static str>, Fault> {
    let site = replication::site(view, id)?.unwrap_or_default();
    if site.is_covered() {
        return Ok(None);
    }
    let name = record.name.as_str();
    let excludes = |pattern: &String| match pattern.strip_suffix('*') {
        Some(prefix) => name.starts_with(prefix),
        None => pattern == name,
    };
    if pair.excluded.iter().any(excludes) {
        return Ok(Some("it is excluded"));
    }
    let document = queries::document(view, id, DocumentKind::Replication)?;
    let rules = document.and_then(|document| ReplicationRules::parse(&document.text).ok());
    let instance = site.compared.and_then(|last| last.instance).unwrap_or_default();
    let cluster = pair.peer.as_ref().map(|peer| peer.cluster.to_string());
    let is_convertible = site.role == Some(Role::Primary)
        && rules.is_some_and(|rules| rules.destination() == name)
        && cluster.is_some_and(|cluster| instance.starts_with(&cluster));
    if (site.has_rule || site.role.is_some()) && !is_convertible {
        return Ok(Some("it has its own replication"));
    }
    if !pair.state.sends() {
        return Ok(Some("it is this site's own"));
    }
    let transfers = queries::transfers_of(view, id, record)?;
    let has_import = transfers.iter().any(|(_, row)| is_live_import(row));
    Ok(has_import.then_some("it serves from an import"))
}

fn is_live_import(row: &TransferRecord) -> bool {
    let is_running = row.progress.phase != TransferPhase::Done || row.spec.follow_ms > 0;
    row.external.objects > 0 || (is_running && !row.spec.is_export && !row.is_cancelled)
}

/// A sender covers its new buckets, and a receiver protects the history of the covered ones.
pub(super) async fn cover(service: &AdminService, pair: &PairRecord) -> Result<(), Error> {
    let view = service.metadata.local();
    let left_out = uncovered(service, &view, pair)?;
    for (id, record) in queries::buckets_after(&view, None, usize::MAX)? {
        let is_due = match replication::site(&view, id)? {
            Some(site) if site.is_covered() => {
                pair.state.receives() && history::needs_site_window(&view, id, &site)?
            }
            _ => pair.state.sends() && !left_out.contains_key(record.name.as_str()),
        };
        if is_due {
            execute(service, PairChange::Cover(id)).await?;
        }
    }
    Ok(())
}

/// Uncovers every bucket, and drops the unsent removals.
pub(super) async fn release(service: &AdminService) -> Result<(), Error> {
    for id in service.query(covered).await? {
        execute(service, PairChange::Uncover(id)).await?;
    }
    loop {
        let read = |view: &View| Ok(pair::removals(view, None, STEP)?);
        let rows = service.query(read).await?;
        if rows.is_empty() {
            return Ok(());
        }
        dequeue(service, &rows).await?;
    }
}

/// Starts a comparison of every covered bucket.
pub(super) async fn compare(service: &AdminService) -> Result<(), Error> {
    for id in service.query(covered).await? {
        service.change_bucket(wake_command(id)).boxed().await?;
    }
    Ok(())
}

pub(super) fn covered(view: &View) -> Result<Vec<BucketId>, Error> {
    let mut sites = replication::sites(view)?;
    sites.retain(|(_, site)| site.is_covered());
    Ok(sites.into_iter().map(|(id, _)| id).collect())
}

async fn execute(service: &AdminService, change: PairChange) -> Result<Outcome, Error> {
    service.change_bucket(change.command()).boxed().await
}

async fn dequeue(service: &AdminService, rows: &[(UnsentRemovalKey, Removal)]) -> Result<(), Error> {
    for rows in rows.chunks(MAX_REMOVALS) {
        let edits = Vec::from_iter(rows.iter().map(|(row, _)| QueueEdit {
            bucket: row.bucket,
            position: row.position,
            version: row.version,
            removal: None,
        }));
        execute(service, PairChange::EditQueue(QueueEdits { edits })).await?;
    }
    Ok(())
}

/// Sends the removals that are due, and returns a problem for each bucket in which some fail.
pub(super) async fn send(service: &AdminService, channel: &Channel) -> Result<Vec<String>, Error> {
    let mut problems = Vec::new();
    let mut after = None;
    loop {
        let next = pair::removals(&service.metadata.local(), after.as_ref(), 1)?;
        let Some((row, first)) = next.first() else {
            return Ok(problems);
        };
        let bucket = row.bucket;
        if let Err(error) = send_bucket(service, channel, bucket).boxed().await {
            if matches!(error, Error::Unavailable(_)) {
                // A broken link must not cost a timeout for each bucket.
                control::call(channel, ControlRequest::Hello).await?;
            }
            problems.push(format!("bucket {}: {error}", first.bucket));
        }
        let position = VersionId::from_bytes([0xff; 16]);
        after = Some(UnsentRemovalKey {
            bucket,
            position,
            version: position,
        });
    }
}

async fn send_bucket(service: &AdminService, channel: &Channel, bucket: BucketId) -> Result<(), Error> {
    let now = service.metadata.agreed_now();
    let read = move |view: &View| Ok(removal_order::plan(view, bucket, now)?);
    let plan = service.query(read).await?;
    dequeue(service, &plan.obsolete).await?;
    store_order(service, plan.new_order).await?;
    frontier::send(channel, &plan.frontiers).await?;
    let mut locked = BTreeSet::<ObjectKey>::new();
    for rows in plan.due.chunks(MAX_REMOVALS) {
        let mut rows = rows.to_vec();
        rows.retain(|(_, removal)| !locked.contains(&removal.key));
        let request = Removals {
            removals: rows.iter().map(|(_, removal)| removal.clone()).collect(),
            ..Removals::default()
        };
        let request = SiteRequest::Removals(request.encode());
        let refused = channel.call::<Removals>(request).boxed().await?.removals;
        rows.retain(|(_, removal)| !refused.contains(removal));
        locked.extend(refused.into_iter().map(|removal| removal.key));
        dequeue(service, &rows).await?;
    }
    match locked.first() {
        Some(key) => Err(Error::Refused(format!(
            "the standby keeps deleted versions until their locks end, such as one of {:?}. {LIFT_HOLD}",
            key.as_str()
        ))),
        None => Ok(()),
    }
}

/// Lets the queued removals follow their earlier uploads, because a busy bucket may never close its gaps.
pub(super) async fn stop_waiting_for_gaps(service: &AdminService) -> Result<(), Error> {
    for id in service.query(covered).await? {
        let read = move |view: &View| Ok(removal_order::release(view, id)?);
        store_order(service, service.query(read).await?).await?;
    }
    Ok(())
}

/// The next step repeats a command that has lost against a concurrent one.
async fn store_order(service: &AdminService, command: Option<Command>) -> Result<(), Error> {
    let Some(command) = command else { return Ok(()) };
    match service.change_bucket(command).boxed().await {
        Ok(_) | Err(Error::Changed(_)) => Ok(()),
        Err(error) => Err(error),
    }
}

/// Applies the primary's removals, and responds with those that a lock refuses.
pub(super) async fn serve(service: &AdminService, pair: &PairRecord, request: Bytes) -> Result<Bytes, Error> {
    require_standby(pair)?;
    let mut batch = Removals::decode(request).map_err(|error| Error::Invalid(error.to_string()))?;
    batch.now = service.metadata.agreed_now();
    let Outcome::Deleted(deletions) = execute(service, PairChange::Remove(batch.clone())).await? else {
        return Err(Error::Internal("the removals have no results".to_owned()));
    };
    if deletions
        .results
        .contains(&DeleteResult::Rejected(Rejection::Changed))
    {
        // An unsent version has left the queue. The primary must find it before it hands over.
        let (_, channel) = control::connect(service).await?;
        control::call(&channel, ControlRequest::Compare).await?;
    }
    let locked = DeleteResult::Rejected(Rejection::Locked);
    let mut results = deletions.results.iter();
    batch.removals.retain(|_| results.next() == Some(&locked));
    Ok(batch.encode())
}

pub(super) fn require_standby(pair: &PairRecord) -> Result<(), Error> {
    if !pair.state.receives() {
        let why = "only the standby does this; see `holdfast admin cluster site status`";
        return Err(Error::Refused(why.to_owned()));
    }
    Ok(())
}

/// What a discard would take from each bucket. Changes nothing.
pub(super) async fn preview_discard(service: &AdminService, pair: &PairRecord) -> Result<Vec<String>, Error> {
    require_standby(pair)?;
    let mut lines = Vec::from_iter(
        catalog::until_rejoined(service)
            .boxed()
            .await
            .err()
            .map(|error| error.to_string()),
    );
    for id in service.query(covered).await? {
        let extras = async {
            let link = Link::open(&service.gateway, id).boxed().await?;
            link.count_extras().boxed().await
        };
        let loss = match extras.await {
            Ok(None) => continue,
            Ok(Some((count, key))) => {
                format!("{}, starting at {:?}", counted(count, "version"), key.as_str())
            }
            Err(why) => {
                format!("an unknown number of versions, or all if the primary has deleted it ({why})")
            }
        };
        let record = queries::bucket(&service.metadata.local(), id)?;
        lines.extend(record.map(|record| format!("bucket {}: this site loses {loss}", record.name)));
    }
    Ok(lines)
}

/// Makes the versions that only this standby has its unsent writes, or moves them into history.
pub(super) async fn resolve(
    service: &AdminService,
    pair: &PairRecord,
    channel: &Channel,
    keeps: bool,
) -> Result<(), Error> {
    require_standby(pair)?;
    if !keeps {
        completeness::forget(service).boxed().await?;
    }
    let deleted = catalog::deleted::resolve(service, pair, channel, keeps)
        .boxed()
        .await?;
    let mut problems = deleted.problems;
    let mut remaining = service.query(covered).await?;
    remaining.retain(|id| !deleted.buckets.contains(id));
    for id in remaining {
        let resolved = async {
            let link = Link::open(&service.gateway, id).boxed().await?;
            link.resolve_extras(keeps).boxed().await
        };
        let Err(problem) = resolved.await else { continue };
        let record = queries::bucket(&service.metadata.local(), id)?;
        problems.extend(record.map(|record| format!("bucket {}: {problem}", record.name)));
    }
    let asked = control::call(channel, ControlRequest::Compare).await;
    problems.extend(asked.err().map(|error| error.to_string()));
    if !keeps {
        // Until that request, the primary may have counted on discarded versions.
        completeness::forget(service).boxed().await?;
    }
    if problems.is_empty() {
        return Ok(());
    }
    Err(Error::Refused(problems.join("; ")))
}
