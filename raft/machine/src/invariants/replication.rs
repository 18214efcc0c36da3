//! The tables of bucket replication, which are not part of [`World`].

use std::collections::{BTreeMap, BTreeSet};

use raft_types::history::RemovalKey;
use raft_types::keys::BucketKey;
use raft_types::replication::{
    PendingKey, PublicIdKey, PublicIndexKey, ReceivedKey, ReceivedRecord, SiteKey, TrackedKey,
};

use super::world::{World, map};
use crate::fault::Fault;
use crate::port::ReadTables;
use crate::replication;

/// Every row belongs to a live version, a queued removal or a bucket, and the index and the counters match the rows.
pub(super) fn tables_agree(tables: &impl ReadTables, world: &World) -> Result<Vec<String>, Fault> {
    let sites = map::<SiteKey>(tables)?;
    let tracked = map::<TrackedKey>(tables)?;
    let pending = map::<PendingKey>(tables)?;
    let current = world
        .current
        .iter()
        .map(|(row, object)| ((row.bucket, object.version), &row.key));
    let noncurrent = world
        .versions
        .iter()
        .map(|(row, _)| ((row.bucket, row.version), &row.key));
    let mut kept: BTreeSet<_> = current
        .clone()
        .chain(noncurrent.clone())
        .map(|(place, _)| place)
        .collect();
    kept.extend(
        map::<RemovalKey>(tables)?
            .keys()
            .map(|row| (row.bucket, row.version)),
    );
    let live: BTreeMap<_, _> = current
        .chain(noncurrent)
        .filter(|&((bucket, _), _)| sites.contains_key(&SiteKey { bucket }))
        .collect();
    let mut found = Vec::new();
    let mut index = map::<PublicIndexKey>(tables)?;
    for (PublicIdKey { bucket, version }, row) in map::<PublicIdKey>(tables)? {
        let id = row.id;
        if index.remove(&PublicIndexKey { bucket, id, version }).is_none()
            || !kept.contains(&(bucket, version))
        {
            found.push(format!("bucket {bucket}: id {id} lacks its version or index"));
        }
    }
    found.extend(index.keys().map(|row| format!("{row:?} has no public id")));
    let mut received = Vec::new();
    for (&TrackedKey { bucket, version }, row) in &tracked {
        let own = replication::written_here(tables, version, row.origin.time)?;
        let is_removal = row.origin.hashed() != own.origin.hashed()
            && row.received.is_none()
            && pending.contains_key(&PendingKey { bucket, version })
            && sites.contains_key(&SiteKey { bucket });
        if !live.contains_key(&(bucket, version)) && !is_removal {
            found.push(format!("bucket {bucket} tracks the missing version {version}"));
        }
        if row.received.is_some() {
            received.push((
                ReceivedKey {
                    bucket,
                    origin: row.origin,
                },
                ReceivedRecord { version },
            ));
        }
    }
    received.sort_by(|a, b| a.0.cmp(&b.0));
    if !map::<ReceivedKey>(tables)?.into_iter().eq(received) {
        found.push("the index of origins does not match the received versions".to_owned());
    }
    for (&PendingKey { bucket, version }, row) in &pending {
        if live.get(&(bucket, version)).is_some_and(|key| **key != row.key)
            || !tracked.contains_key(&TrackedKey { bucket, version })
        {
            found.push(format!(
                "bucket {bucket}: pending version {version} is missing or not tracked"
            ));
        }
    }
    for (&SiteKey { bucket }, site) in &sites {
        let own = pending.iter().filter(|(key, _)| key.bucket == bucket);
        let failed = own.clone().filter(|(_, row)| row.failure.is_some());
        if site.pending != own.count() as u64
            || site.failed != failed.count() as u64
            || (!site.is_covered() && site.has_rule != replication::has_document(tables, bucket)?)
            || !world.buckets.contains_key(&BucketKey { bucket })
        {
            found.push(format!("bucket {bucket} does not match {site:?}"));
        }
    }
    Ok(found)
}
