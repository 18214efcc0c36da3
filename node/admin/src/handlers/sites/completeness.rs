//! Stores at a standby how far each bucket is complete. See [`raft_types::pair::completeness`].

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::try_join_all;
use node_common::human::{self, moment};
use raft::View;
use raft_machine::{Fault, history, job_rows, pair, queries, replication};
use raft_types::pair::PairRecord;
use raft_types::pair::completeness::{Completeness, Frontier, Frontiers};
use raft_types::rules::JobRow;
use raft_types::{BucketId, Command, Feature, MillisUtc, ObjectKey, Record};

use super::channel::decode;
use super::control::refused;
use super::removals::{covered, require_standby};
use super::terms;
use crate::base::error::Error;
use crate::base::service::{AdminService, require};

/// Rows that are written at once, so that they share log entries.
const CONCURRENCY: usize = 64;
const TRIES: usize = 5;

/// `None` unless this site has followed without a break since the record was written.
pub(super) fn read(view: &View, pair: &PairRecord, bucket: BucketId) -> Result<Option<Completeness>, Fault> {
    let stored = job_rows::read(view, JobRow::Completeness(bucket), Completeness::decode)?;
    let instance = replication::instance(view, bucket)?;
    Ok(stored.filter(|stored| stored.pair_revision == pair.revision && stored.instance == instance))
}

/// The time up to which the bucket is complete, if that is known.
pub(super) fn claim(view: &View, pair: &PairRecord, bucket: BucketId) -> Result<Option<MillisUtc>, Fault> {
    if terms::conflict(view, pair)?.is_some() {
        return Ok(None);
    }
    Ok(read(view, pair, bucket)?.and_then(|record| record.until()))
}

pub(super) async fn serve(service: &AdminService, pair: &PairRecord, request: Bytes) -> Result<Bytes, Error> {
    require_standby(pair)?;
    require(&service.metadata.local(), Feature::OrderedRemovals)?;
    let frontiers: Frontiers = decode(request)?;
    if frontiers.period != pair.period {
        return Err(refused("one site has yet to learn of a promotion; try again"));
    }
    for chunk in frontiers.buckets.chunks(CONCURRENCY) {
        let mut updates = Vec::new();
        for frontier in chunk {
            let pair = pair.clone();
            let frontier = frontier.clone();
            updates.push(update(service, move |view| follow(view, &pair, frontier)).boxed());
        }
        try_join_all(updates).await?;
    }
    let read = service.query(move |view| Ok(outdated(view, frontiers)?));
    Ok(read.await?.encode())
}

/// The frontiers of buckets that were restored or deleted here since the primary compared them.
fn outdated(view: &View, mut frontiers: Frontiers) -> Result<Frontiers, Fault> {
    for frontier in std::mem::take(&mut frontiers.buckets) {
        let found = queries::bucket_by_name(view, &frontier.bucket)?;
        let instance = found.map(|(id, _)| replication::instance(view, id)).transpose()?;
        if frontier.instance.is_some() && frontier.instance != instance {
            frontiers.buckets.push(frontier);
        }
    }
    Ok(frontiers)
}

fn follow(view: &View, pair: &PairRecord, mut frontier: Frontier) -> Result<Option<Command>, Fault> {
    let Some((bucket, _)) = queries::bucket_by_name(view, &frontier.bucket)? else {
        return Ok(None);
    };
    let instance = replication::instance(view, bucket)?;
    // The primary has yet to notice a restore of this site.
    if frontier.instance.as_ref() != Some(&instance) {
        frontier.sent_before = None;
    }
    let mut record = match read(view, pair, bucket)? {
        Some(record) => record,
        // Not every change of the pair's row starts a comparison.
        None if is_purged(view, bucket)? => Completeness::purged(pair.revision, instance),
        None => Completeness::new(pair.revision, instance, &frontier),
    };
    record.follow(&frontier);
    job_rows::replace(view, JobRow::Completeness(bucket), record.encode()).map(Some)
}

fn is_purged(view: &View, bucket: BucketId) -> Result<bool, Fault> {
    let stored = job_rows::read(view, JobRow::Completeness(bucket), Completeness::decode)?;
    Ok(stored.is_some_and(|stored| stored.is_purged))
}

/// Withdraws a standby's claim before it purges the live versions of a key. This requests no comparison, which would
/// send the key again before the admin has purged it at the primary.
pub(crate) async fn record_purge(
    service: &AdminService,
    bucket: BucketId,
    key: ObjectKey,
) -> Result<(), Error> {
    update(service, move |view| mark_purged(view, bucket, &key))
        .boxed()
        .await
}

fn mark_purged(view: &View, bucket: BucketId, key: &ObjectKey) -> Result<Option<Command>, Fault> {
    if let Some(pair) = pair::covering(view, bucket)?.filter(|pair| pair.state.receives())
        && queries::has_feature(view, Feature::OrderedRemovals)?
        && replication::named_entry(view, bucket, key, None)?.is_some()
    {
        let record = Completeness::purged(pair.revision, replication::instance(view, bucket)?);
        return job_rows::replace(view, JobRow::Completeness(bucket), record.encode()).map(Some);
    }
    Ok(None)
}

/// Withdraws all claims, for a removal that the primary did not send.
pub(super) async fn forget(service: &AdminService) -> Result<(), Error> {
    for bucket in service.query(covered).await? {
        update(service, move |view| clear(view, bucket)).boxed().await?;
    }
    Ok(())
}

fn clear(view: &View, bucket: BucketId) -> Result<Option<Command>, Fault> {
    let row = JobRow::Completeness(bucket);
    let stored = job_rows::record(view, row)?.cursor;
    let may_claim = !stored.is_empty() && !is_purged(view, bucket)?;
    Ok(may_claim.then(|| row.compare_and_set(stored, Bytes::new())))
}

/// Repeats a compare-and-set that has lost against a concurrent one.
pub(super) async fn update<F>(service: &AdminService, command_for: F) -> Result<(), Error>
where
    F: FnOnce(&View) -> Result<Option<Command>, Fault> + Clone + Send + 'static,
{
    for _ in 0..TRIES {
        let command_for = command_for.clone();
        let Some(command) = service.query(move |view| Ok(command_for(view)?)).await? else {
            return Ok(());
        };
        match service.change_bucket(command).boxed().await {
            Err(Error::Changed(_)) => {}
            other => return other.map(drop),
        }
    }
    Err(refused("the standby's progress keeps changing; try again"))
}

/// The problem of a standby that refuses uploads for lack of space.
pub(super) fn space_problem(view: &View, pair: &PairRecord) -> Result<Option<String>, Fault> {
    for (bucket, _) in replication::sites(view)? {
        if read(view, pair, bucket)?.is_some_and(|record| record.is_full) {
            let history = largest_protected_history(view)?.unwrap_or_default();
            return Ok(Some(format!(
                "the standby is full; add storage, or delete objects at the primary{history}"
            )));
        }
    }
    Ok(None)
}

/// A sentence to append, which says when that history starts to free space.
fn largest_protected_history(view: &View) -> Result<Option<String>, Fault> {
    let mut all = history::records_after(view, None, usize::MAX)?;
    all.retain(|(_, kept)| kept.is_protected && kept.window_millis > 0 && kept.bytes > 0);
    all.sort_by_key(|(_, kept)| kept.bytes);
    for (bucket, kept) in all.into_iter().rev() {
        let oldest = history::pending_removals(view, bucket, &kept, MillisUtc(u64::MAX), 1)?.pop();
        if let Some(((oldest, _), record)) = oldest.zip(history::live_or_deleted_bucket(view, bucket)?) {
            let name = record.name;
            let size = human::bytes(kept.bytes);
            let end = moment(oldest.time.plus_millis(kept.window_millis).0);
            return Ok(Some(format!(
                ". The protected history of bucket {name} holds {size} and frees nothing before {end}; \
                 `holdfast admin buckets history set {name} --window DURATION` at the standby shortens it"
            )));
        }
    }
    Ok(None)
}
