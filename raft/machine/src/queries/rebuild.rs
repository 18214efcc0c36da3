//! The last rebuild and its report entries.

use raft_types::keys::{FindingKey, KeyRange, RebuildKey, Table};
use raft_types::records::{FindingKind, FindingRecord, RebuildRecord};

use crate::fault::Fault;
use crate::port::ReadTables;
use crate::rows;

/// The last rebuild; `None` where there was none, or it is forgotten.
pub fn rebuild(tables: &impl ReadTables) -> Result<Option<RebuildRecord>, Fault> {
    rows::get(tables, &RebuildKey)
}

/// Whether a rebuild awaits acceptance; until then clients cannot write and jobs delete nothing. Once false, it stays
/// false for this incarnation.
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
