//! Changes this cluster's side of a site pair.

use raft_types::keys::Table;
use raft_types::pair::{PairChange, PairKey, PairRecord};
use raft_types::{Feature, Outcome, Rejection};

use super::context::Context;
use super::replication::covered;
use super::stop::Stop;
use crate::port::ReadTables;

pub(super) fn change<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    change: PairChange,
) -> Result<Outcome, Stop> {
    context.require(Feature::SitePairs)?;
    if matches!(change, PairChange::Cover(_) | PairChange::Uncover(_)) {
        context.changed(Table::Mirrored);
    }
    match change {
        PairChange::Set(set) => {
            if context.get(&PairKey {})?.map_or(0, |pair| pair.revision) != set.revision {
                return Err(Rejection::Changed.into());
            }
            let revision = context.index;
            let pair = set.pair.map(|pair| PairRecord { revision, ..*pair });
            store(context, pair.as_ref());
        }
        PairChange::Cover(bucket) => covered::cover(context, bucket)?,
        PairChange::Uncover(bucket) => covered::uncover(context, bucket)?,
        PairChange::Remove(batch) => return covered::remove_all(context, &batch),
        PairChange::EditQueue(queue) => covered::edit_queue(context, queue.edits)?,
    }
    Ok(Outcome::Done)
}

pub(super) fn store<T: ReadTables>(context: &mut Context<'_, '_, T>, pair: Option<&PairRecord>) {
    match pair {
        Some(pair) => context.put(&PairKey {}, pair),
        None => context.delete(&PairKey {}),
    }
    // Nodes reload all access keys, including the link's, when this revision changes.
    context.changed(Table::Principals);
}
