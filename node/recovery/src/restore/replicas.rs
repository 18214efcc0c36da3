//! Finds each blob's replicas by its id and length in the listings of the backends.

use futures_util::future::join_all;
use node_backend::Entry;
use node_storage::rows;
use raft_machine::apply::RecoveryStep;
use raft_machine::queries;
use raft_types::BackendId;
use raft_types::commands::{AddReplica, Adopt};
use raft_types::records::ReplicaState;

use super::Report;
use super::left_out::LeftOutWrites;
use super::shards::{has_shard_length, identify};
use crate::rebuild::backup::{AttemptInBackup, Backup, later_shards, listed_replica};
use crate::rebuild::catalog::Catalog;
use crate::rebuild::draft::Draft;
use crate::rebuild::source::Pages;
use crate::rebuild::{RebuildError, Source, shards};

#[derive(Default)]
pub(super) struct Listing {
    /// The backends that were listed to the end.
    pub(super) backends: Vec<BackendId>,
    /// Replicas of writes that came after the backup.
    pub(super) later: u64,
}

/// A backend whose listing has not ended.
struct Cursor<'a> {
    source: &'a Source,
    pages: Pages<'a>,
    /// Its share of [`Listing::later`] so far.
    later: u64,
}

/// Lists the backends side by side. Each round requests the next page of all that have one.
pub(super) async fn list(
    sources: &[Source],
    backup: &Backup,
    catalog: &Catalog,
    left_out: Option<&LeftOutWrites>,
    draft: &mut Draft,
    report: &Report<'_>,
) -> Result<Listing, RebuildError> {
    let mut listing = Listing::default();
    let mut cursors = Vec::from_iter(sources.iter().map(|source| Cursor {
        source,
        pages: source.list(source.prefix.home()),
        later: 0,
    }));
    while !cursors.is_empty() {
        let pages = join_all(cursors.iter_mut().map(|cursor| cursor.pages.next())).await;
        for (mut cursor, page) in std::mem::take(&mut cursors).into_iter().zip(pages) {
            let added = match page {
                Ok(Some(page)) => {
                    add_page(cursor.source, &page, backup, catalog, left_out, draft, report).await
                }
                Ok(None) => {
                    listing.backends.push(cursor.source.identity.backend);
                    listing.later += cursor.later;
                    continue;
                }
                Err(error) => Err(error),
            };
            match added {
                Ok(later) => {
                    cursor.later += later;
                    cursors.push(cursor);
                }
                Err(RebuildError::Backend { backend, why }) => {
                    (report.warn)(format!("replicas on backend {backend} do not count: {why}"));
                }
                Err(error) => return Err(error),
            }
        }
    }
    Ok(listing)
}

/// Adds the replicas of one page to the catalog. Returns how many are of writes that came after the backup.
async fn add_page(
    source: &Source,
    page: &[Entry],
    backup: &Backup,
    catalog: &Catalog,
    left_out: Option<&LeftOutWrites>,
    draft: &mut Draft,
    report: &Report<'_>,
) -> Result<u64, RebuildError> {
    let mut replicas = Vec::new();
    let mut unidentified = Vec::new();
    let mut unknown = Vec::new();
    // Keys sort by incarnation, so most have that of their predecessor.
    let mut adopted = None;
    for listed in page.iter().filter_map(|entry| source.attempt(entry)) {
        let record = queries::blob(&backup.view, listed.key.blob)?;
        let Some(content) = record.as_ref().and_then(|record| record.content.as_ref()) else {
            if backup.standing(&listed)? == AttemptInBackup::Unknown {
                unknown.push(listed);
            }
            continue;
        };
        let known = record
            .as_ref()
            .and_then(|record| record.replica(&listed.address()));
        let expected = known.map_or(content.stored, |replica| replica.stored(content));
        let may_be_new_shard = known.is_none() && has_shard_length(&listed, content);
        let is_plausible = may_be_new_shard || listed.size == expected;
        let incarnation = listed.key.incarnation;
        if !is_plausible || (adopted != Some(incarnation) && !draft.adopt_incarnation(incarnation)?) {
            continue;
        }
        adopted = Some(incarnation);
        if may_be_new_shard {
            unidentified.push((listed, content.clone()));
        } else {
            replicas.push(listed);
        }
    }
    catalog.add_all_listed(&replicas)?;
    identify(source, &unidentified, catalog, report).await?;
    if let Some(left_out) = left_out {
        left_out.add(source, &unknown, backup, catalog).await?;
    }
    Ok(unknown.len() as u64)
}

/// Makes the rows match the listings. Returns how many replicas and shards it has added.
///
/// A replica that is gone is dropped and not marked suspect: it was most likely deleted on purpose, and many suspects
/// would stop repair.
pub(super) fn update(
    listed_backends: &[BackendId],
    catalog: &Catalog,
    draft: &mut Draft,
) -> Result<u64, RebuildError> {
    let has_later_shards = catalog.has_shards()?;
    let mut added = 0;
    for row in rows::live_blobs(&draft.view()) {
        let (blob, record) = row?;
        let mut found = catalog.listed(blob)?;
        for replica in record
            .replicas
            .iter()
            .filter(|replica| replica.state != ReplicaState::Removing)
        {
            if listed_backends.contains(&replica.backend) && !found.contains(&replica.address()) {
                draft.apply(RecoveryStep::ForgetReplica(blob, replica.address()), blob)?;
            }
        }
        if has_later_shards {
            added += shards::add(draft, blob, later_shards(catalog, blob, &record)?)?;
        }
        found.retain(|address| record.replica(address).is_none());
        // A backend holds one replica, and a later attempt may have replaced a damaged one.
        found.sort_by_key(|address| (address.incarnation, address.epoch, address.attempt));
        let stored = record.content.map_or(0, |content| content.stored);
        for replica in found.into_iter().rev().map(listed_replica) {
            added += u64::from(
                draft
                    .offer(Adopt::Replica(AddReplica {
                        blob,
                        replica,
                        stored,
                    }))?
                    .is_ok(),
            );
        }
    }
    Ok(added)
}
