//! Finds each blob's replicas by its id and length in the listings of the backends.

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
use crate::rebuild::{RebuildError, Source, shards};

#[derive(Default)]
pub(super) struct Listing {
    /// The backends that were listed to the end.
    pub(super) backends: Vec<BackendId>,
    /// Replicas of writes that came after the backup.
    pub(super) later: u64,
}

pub(super) async fn list(
    sources: &[Source],
    backup: &Backup,
    catalog: &Catalog,
    left_out: Option<&LeftOutWrites>,
    draft: &mut Draft,
    report: &Report<'_>,
) -> Result<Listing, RebuildError> {
    let mut listing = Listing::default();
    for source in sources {
        match list_backend(source, backup, catalog, left_out, draft, report).await {
            Ok(later) => {
                listing.backends.push(source.identity.backend);
                listing.later += later;
            }
            Err(RebuildError::Backend { backend, why }) => {
                (report.warn)(format!("replicas on backend {backend} do not count: {why}"));
            }
            Err(error) => return Err(error),
        }
    }
    Ok(listing)
}

async fn list_backend(
    source: &Source,
    backup: &Backup,
    catalog: &Catalog,
    left_out: Option<&LeftOutWrites>,
    draft: &mut Draft,
    report: &Report<'_>,
) -> Result<u64, RebuildError> {
    let mut later = 0;
    let mut pages = source.list(source.prefix.home());
    while let Some(page) = pages.next().await? {
        let mut unidentified = Vec::new();
        let mut unknown = Vec::new();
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
            if !is_plausible || !draft.adopt_incarnation(listed.key.incarnation)? {
                continue;
            }
            if may_be_new_shard {
                unidentified.push((listed, content.clone()));
            } else {
                catalog.add_listed(&listed)?;
            }
        }
        identify(source, &unidentified, catalog, report).await?;
        later += unknown.len() as u64;
        if let Some(left_out) = left_out {
            left_out.add(source, &unknown, backup, catalog).await?;
        }
    }
    Ok(later)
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
        added += shards::add(draft, blob, later_shards(catalog, blob, &record)?)?;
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
