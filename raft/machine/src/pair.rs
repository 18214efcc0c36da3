//! Queries over the site pair. See [`raft_types::pair`].

use raft_types::keys::{KeyRange, Table};
use raft_types::pair::catalog::{MirroredKey, MirroredRecord};
use raft_types::pair::removals::{Removal, RemovalOrder, UnsentRemovalKey};
use raft_types::pair::{PairKey, PairRecord};
use raft_types::replication::{PendingKey, SiteKey};
use raft_types::rules::{InPair, JobRow};
use raft_types::{BucketId, ClusterId, Command, Feature, Record};

use crate::fault::Fault;
use crate::port::ReadTables;
use crate::{job_rows, queries, rows};

/// This cluster's side of its pair.
pub fn get(tables: &impl ReadTables) -> Result<Option<PairRecord>, Fault> {
    rows::get(tables, &PairKey {})
}

/// The pair, if it covers the bucket.
pub fn covering(tables: &impl ReadTables, bucket: BucketId) -> Result<Option<PairRecord>, Fault> {
    match rows::get(tables, &SiteKey { bucket })? {
        Some(site) if site.is_covered() => get(tables),
        _ => Ok(None),
    }
}

/// Whether the pair covers a bucket and this site sends nothing. The bucket keeps its queue until a promotion.
/// A bucket pair differs: it drains after its demotion.
pub fn is_passive(tables: &impl ReadTables, bucket: BucketId) -> Result<bool, Fault> {
    Ok(covering(tables, bucket)?.is_some_and(|pair| !pair.state.sends()))
}

/// The name of the catalog row which records that a site has confirmed feature level 9. No entry has such a name.
#[must_use]
pub fn level_9_row(site: ClusterId) -> String {
    format!("level-9/{site}")
}

/// Whether new policies and rules may use the syntax of feature level 9. A primary also needs the other site at that
/// level: it could not send the entry otherwise, nor any later revocation in it.
pub fn accepts_level_9(tables: &impl ReadTables) -> Result<bool, Fault> {
    if !queries::has_feature(tables, Feature::ClientCompatibility)? {
        return Ok(false);
    }
    let sending = get(tables)?.filter(|pair| pair.state.sends());
    match sending.and_then(|pair| pair.peer) {
        Some(peer) => Ok(entry_row(tables, level_9_row(peer.cluster))?.revision > 0),
        None => Ok(true),
    }
}

/// Every catalog entry that was sent or received.
pub fn mirrored(tables: &impl ReadTables) -> Result<Vec<(MirroredKey, MirroredRecord)>, Fault> {
    rows::page(tables, &KeyRange::of_table(Table::Mirrored), None, usize::MAX)
}

/// Rises when the pair, a catalog entry or its row changes.
pub fn catalog_revision(tables: &impl ReadTables) -> Result<u64, Fault> {
    let mut latest = queries::revision(tables, Table::Mirrored)?;
    for &table in Table::ALL
        .iter()
        .filter(|table| table.in_pair() == InPair::Catalog)
    {
        latest = latest.max(queries::revision(tables, table)?);
    }
    Ok(latest)
}

/// The row of a catalog entry, which is empty until the entry is sent or received.
pub fn entry_row(tables: &impl ReadTables, name: String) -> Result<MirroredRecord, Fault> {
    Ok(rows::get(tables, &MirroredKey { name })?.unwrap_or_default())
}

/// Whether the other site has this bucket with its present policy. Until then, a version could arrive under a wider one.
pub fn is_announced(tables: &impl ReadTables, bucket: BucketId) -> Result<bool, Fault> {
    let Some(record) = queries::bucket(tables, bucket)? else {
        return Ok(false);
    };
    let row = rows::get(tables, &MirroredKey::of_bucket(&record.name))?.unwrap_or_default();
    Ok(row.bucket == Some(bucket) && row.documents_revision == record.documents_revision)
}

/// Whether a bucket's versions wait until it [`is_announced`].
pub fn awaits_catalog(tables: &impl ReadTables, bucket: BucketId) -> Result<bool, Fault> {
    Ok(covering(tables, bucket)?.is_some_and(|pair| pair.state.sends()) && !is_announced(tables, bucket)?)
}

/// At most `limit` unsent removals, by bucket and then oldest first.
pub fn removals(
    tables: &impl ReadTables,
    after: Option<&UnsentRemovalKey>,
    limit: usize,
) -> Result<Vec<(UnsentRemovalKey, Removal)>, Fault> {
    rows::page(tables, &KeyRange::of_table(Table::UnsentRemovals), after, limit)
}

/// Like [`removals`], for the oldest of one bucket.
pub fn removals_of(
    tables: &impl ReadTables,
    bucket: BucketId,
    limit: usize,
) -> Result<Vec<(UnsentRemovalKey, Removal)>, Fault> {
    let range = KeyRange::under(Table::UnsentRemovals, &bucket);
    rows::page(tables, &range, None, limit)
}

/// The exceptions to the order of a bucket's removals. A refusal counts while its version is being tried.
pub fn removal_order(tables: &impl ReadTables, bucket: BucketId) -> Result<RemovalOrder, Fault> {
    let stored = job_rows::read(tables, JobRow::RemovalOrder(bucket), RemovalOrder::decode)?;
    let mut order = stored.unwrap_or_default();
    if let Some(version) = order.refused
        && rows::get(tables, &PendingKey { bucket, version })?.is_none_or(|row| row.failure.is_some())
    {
        order.refused = None;
    }
    Ok(order)
}

/// The command that stores them. `None` if they are unchanged, and below feature level 9.
pub fn set_removal_order(
    tables: &impl ReadTables,
    bucket: BucketId,
    order: RemovalOrder,
) -> Result<Option<Command>, Fault> {
    if order == removal_order(tables, bucket)? || !queries::has_feature(tables, Feature::OrderedRemovals)? {
        return Ok(None);
    }
    job_rows::replace(tables, JobRow::RemovalOrder(bucket), order.encode()).map(Some)
}
