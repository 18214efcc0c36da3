//! Lets a site that has left its pair, as for a rehearsal, follow the same primary again.
//!
//! `unpair` deletes the entries' rows, so that a key deleted afterwards is not revoked. It keeps their baselines, by
//! whose stamps the primary's entries are recognized.

use std::collections::BTreeSet;

use bytes::Bytes;
use raft_machine::{Fault, pair};
use raft_types::Command;
use raft_types::commands::{Batch, Mirror};
use raft_types::pair::catalog::{Index, Indexed, MirroredRecord};
use raft_types::pair::{PairChange, PairRecord};
use tokio::time::{Duration, Instant, sleep};

use super::super::channel::decode;
use super::exchange::was_replica;
use super::export::{Catalog, Item};
use super::store::execute;
use super::{baseline, by_name, problem, refuse_any, survey};
use crate::LOOK_EVERY;
use crate::base::error::Error;
use crate::base::service::AdminService;

/// The stamps of each entry in an offer. A primary makes none while it cannot reach its standby.
const OFFERED_STAMPS: usize = 8;
const ROWS_PER_COMMAND: usize = 200;
const LONGEST_REJOIN: Duration = Duration::from_secs(20);

/// Deletes the rows of a pair that has ended. An entry with an unresolved revocation also loses its baseline, so that
/// pairing again does not undo the revocation.
pub(crate) async fn forget(service: &AdminService) -> Result<(), Error> {
    let (catalog, items) = survey(service).await?;
    let mut names = Vec::new();
    for item in &items {
        let has_row = item.row.revision > 0 && !item.is_rejoining();
        let is_settled =
            item.baseline.stamps.first() == item.row.stamps.last() && catalog.matches_baseline(item);
        if item.baseline.revision > 0 && has_row && (item.row.is_local || !is_settled) {
            names.push(baseline::row_name(&item.name));
        }
    }
    let prefix = baseline::row_name("");
    for (key, _) in service.query(|view| Ok(pair::mirrored(view)?)).await? {
        if !key.name.starts_with(&prefix) {
            names.push(key.name);
        }
    }
    for name in names {
        let mirror = Mirror {
            pair_revision: 0,
            name,
            record: None,
            command: None,
        };
        execute(service, mirror).await?;
    }
    Ok(())
}

/// The recent stamps of all entries, also of deleted ones. They have no name, so an earlier release ignores them.
pub(super) fn offered_stamps(items: &[Item]) -> Vec<Indexed> {
    let mut offered = Vec::new();
    for item in items.iter().filter(|item| !item.row.is_local) {
        for &stamp in item.row.stamps.iter().rev().take(OFFERED_STAMPS) {
            offered.push(Indexed {
                stamp: Some(stamp),
                ..Indexed::default()
            });
        }
    }
    offered
}

/// The names of the entries that came from the site that makes this offer.
pub(super) fn recognized(
    catalog: &Catalog,
    items: &[Item],
    offer: &Index,
) -> Result<BTreeSet<String>, Fault> {
    let known = BTreeSet::from_iter(offer.entries.iter().filter_map(|entry| entry.stamp));
    let mut names = BTreeSet::new();
    for item in items.iter().filter(|item| item.entry.is_some()) {
        let stamps = &item.baseline.stamps;
        let is_known = !stamps.is_empty() && stamps.iter().all(|stamp| known.contains(stamp));
        if is_known
            && item
                .bucket
                .map_or(Ok(true), |bucket| was_replica(catalog, bucket))?
        {
            names.insert(item.name.clone());
        }
    }
    Ok(names)
}

/// Marks the recognized entries as shared and unedited, but without a stamp. The primary then replaces each of them.
pub(crate) async fn rejoin(service: &AdminService, pair: &PairRecord, offer: Bytes) -> Result<(), Error> {
    let (catalog, mut items) = survey(service).await?;
    let offer = decode::<Index>(offer)?;
    let names = recognized(&catalog, &items, &offer)?;
    let offered = by_name(offer);
    items.retain(|item| names.contains(&item.name));
    for chunk in items.chunks(ROWS_PER_COMMAND) {
        let mark = |item: &Item| marked(pair, item, offered.contains_key(&item.name));
        let mut first = mark(&chunk[0]);
        let mut commands = Vec::from_iter(first.command.take());
        for item in &chunk[1..] {
            commands.push(Command::Mirror(Box::new(mark(item))));
        }
        first.command = Some(Command::Batch(Batch { commands }));
        execute(service, first).await?;
    }
    Ok(())
}

fn marked(pair: &PairRecord, item: &Item, is_offered: bool) -> Mirror {
    let mut row = MirroredRecord {
        digest: item.digest,
        revision: item.row.revision + 1,
        ..MirroredRecord::default()
    };
    // A bucket that the primary has deleted is shared as before, so that its removals and its deletion apply. Any other
    // is covered when its entry arrives.
    let deleted = item.bucket.filter(|_| !is_offered);
    if deleted.is_some() {
        row.stamps.extend(item.baseline.stamps.first());
        row.bucket = deleted;
        row.documents_revision = item.documents_revision;
    }
    Mirror {
        pair_revision: pair.revision,
        name: item.name.clone(),
        record: Some(row),
        command: deleted.map(|bucket| PairChange::Cover(bucket).command()),
    }
}

/// Waits until the pair covers the rejoining buckets. `resolve --versions` would otherwise pass over them.
pub(crate) async fn until_rejoined(service: &AdminService) -> Result<(), Error> {
    let deadline = Instant::now() + LONGEST_REJOIN;
    loop {
        let (_, mut items) = survey(service).await?;
        items.retain(|item| item.is_rejoining() && item.is_local);
        if items.is_empty() || Instant::now() >= deadline {
            let why = "it does not follow yet; see `holdfast admin cluster site status` at the primary, and repeat this";
            return refuse_any(&Vec::from_iter(items.iter().map(|item| problem(&item.name, why))));
        }
        sleep(LOOK_EVERY).await;
    }
}
