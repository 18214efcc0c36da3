//! Records the catalog entries of a site pair.

use raft_types::current::{Feature, Mirror, Rejection};
use raft_types::pair::PairKey;
use raft_types::pair::catalog::MirroredKey;

use super::context::Context;
use super::stop::Stop;
use crate::port::ReadTables;

/// Stores the entry's row. A rejection of the inner command takes that back.
pub(super) fn record<T: ReadTables>(context: &mut Context<'_, '_, T>, mirror: &Mirror) -> Result<(), Stop> {
    context.require(Feature::SitePairs)?;
    if context.get(&PairKey {})?.map_or(0, |pair| pair.revision) != mirror.pair_revision {
        return Err(Rejection::Changed.into());
    }
    let key = MirroredKey {
        name: mirror.name.clone(),
    };
    match &mirror.record {
        Some(record) => context.put(&key, record),
        None => context.delete(&key),
    }
    Ok(())
}
