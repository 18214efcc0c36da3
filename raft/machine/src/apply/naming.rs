//! Gives versions their [public ids](crate::public_ids), and puts these into a command's outcome and events.

use std::collections::BTreeMap;

use raft_types::keys::{EventsKey, VersionKey};
use raft_types::records::VersionName;
use raft_types::replication::{PublicId, PublicIdKey, PublicIndexKey, TrackedKey};
use raft_types::{BucketId, DeleteResult, Feature, Outcome, VersionId};

use super::changes::{Change, ChangeKind};
use super::context::Context;
use crate::fault::Fault;
use crate::port::ReadTables;
use crate::{history, public_ids, queries, replication};

/// Names the new versions among a command's changes to one bucket. Their origins are already stored.
pub(super) fn assign<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    changes: &[Change],
) -> Result<(), Fault> {
    let Some(site) = replication::site(&*context.tx, bucket)? else {
        return Ok(());
    };
    if !queries::has_feature(&*context.tx, Feature::PublicVersionIds)? {
        return Ok(());
    }
    for change in changes {
        let version = change.version;
        let is_new = match change.kind {
            ChangeKind::Created => version >= context.point()?.position,
            kind => kind == ChangeKind::Returned && context.is_replicated,
        };
        if !is_new {
            continue;
        }
        let mut tracked = replication::tracked(&*context.tx, bucket, version, context.now)?;
        let row = TrackedKey { bucket, version };
        if site.role.is_some() && !context.is_replicated && context.get(&row)?.is_some() {
            tracked.origin = tracked.origin.hashed();
            context.put(&row, &tracked);
        }
        let mut id = tracked.origin.public_id();
        if public_ids::live(&*context.tx, bucket, &change.key, id)?.is_some_and(|other| other != version) {
            id = tracked.origin.hashed().public_id();
        }
        if !change.is_null {
            store(context, bucket, version, id);
        }
    }
    Ok(())
}

pub(super) fn store<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    version: VersionId,
    id: VersionId,
) {
    if id != version {
        context.put(&PublicIdKey { bucket, version }, &PublicId { id });
        context.put(&PublicIndexKey { bucket, id, version }, &PublicId { id });
    }
}

/// Replaces the positions of changed versions. A gateway cannot, because by then the version may be gone.
pub(super) fn publish<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    changes: &[Change],
    event_rows: &[EventsKey],
    outcome: &mut Outcome,
) -> Result<(), Fault> {
    let mut ids = BTreeMap::new();
    for &Change { bucket, version, .. } in changes.iter().filter(|change| !change.is_null) {
        ids.extend(
            context
                .get(&PublicIdKey { bucket, version })?
                .map(|row| (version, row.id)),
        );
    }
    if ids.is_empty() {
        return Ok(());
    }
    let public = |version: VersionId| ids.get(&version).copied().unwrap_or(version);
    let rename = |name: &mut Option<VersionName>| {
        if let Some(VersionName::Id(version)) = name {
            *version = public(*version);
        }
    };
    for key in event_rows {
        if let Some(mut row) = context.get(key)? {
            for event in &mut row.events {
                rename(&mut event.version);
            }
            context.put(key, &row);
        }
    }
    match outcome {
        Outcome::Committed(stored) if !context.is_replicated => stored.version = public(stored.version),
        Outcome::Deleted(deletions) => {
            for result in &mut deletions.results {
                if let DeleteResult::Gone(gone) = result {
                    rename(&mut gone.removed);
                    rename(&mut gone.marker);
                }
            }
        }
        _ => {}
    }
    Ok(())
}

/// Deletes the ids of dropped versions, unless the command has put them back.
pub(super) fn forget<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    dropped: Vec<VersionKey>,
) -> Result<(), Fault> {
    for VersionKey { bucket, key, version } in dropped {
        if let Some(PublicId { id }) = context.get(&PublicIdKey { bucket, version })?
            && replication::entry(&*context.tx, bucket, &key, version)?.is_none()
            && history::removed_version(&*context.tx, bucket, &key, version)?.is_none()
        {
            context.delete(&PublicIdKey { bucket, version });
            context.delete(&PublicIndexKey { bucket, id, version });
        }
    }
    Ok(())
}
