//! The last rebuild, and what it has found.

use raft_types::keys::{FindingKey, KeyRange, RebuildKey, Table};
use raft_types::records::{FindingKind, FindingRecord, RebuildRecord};

use crate::fault::Fault;
use crate::port::ReadTables;
use crate::rows;

/// The last rebuild; `None` where there was none, or it is forgotten.
pub fn rebuild(tables: &impl ReadTables) -> Result<Option<RebuildRecord>, Fault> {
    rows::get(tables, &RebuildKey)
}

/// Whether a rebuild waits to be accepted: then clients write nothing and jobs delete nothing. Once false, it stays
/// so for the life of the cluster.
pub fn rebuild_pending(tables: &impl ReadTables) -> Result<bool, Fault> {
    Ok(rebuild(tables)?.is_some_and(|rebuild| rebuild.accepted.is_none()))
}

/// At most `limit` findings of a kind with their numbers, those after the number `after`.
pub fn findings(
    tables: &impl ReadTables,
    kind: FindingKind,
    after: Option<u64>,
    limit: usize,
) -> Result<Vec<(u64, FindingRecord)>, Fault> {
    let kind = kind.number();
    let after = after.map(|number| FindingKey { kind, number });
    let rows = rows::page(
        tables,
        &KeyRange::under(Table::Findings, &kind),
        after.as_ref(),
        limit,
    )?;
    Ok(rows
        .into_iter()
        .map(|(key, record)| (key.number, record))
        .collect())
}
