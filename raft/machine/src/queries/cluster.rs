//! Cluster identity, nodes and other cluster-wide records.

use raft_types::keys::{
    BackupsKey, CountersKey, IdentityKey, IncarnationKey, IncidentKey, KeyRange, NodeKey, NodeNameKey,
    RevisionKey, SettingsKey, Table, TokenKey,
};
use raft_types::records::{
    BackupsRecord, CountersRecord, Identity, IncarnationRecord, IncidentRecord, NodeRecord, SettingsRecord,
    TokenRecord,
};
use raft_types::{Feature, IncarnationCounter, NodeId, NodeName, RowId, TokenId};

use crate::fault::Fault;
use crate::port::ReadTables;
use crate::rows;

/// Who the cluster is; `None` before its first entry.
pub fn identity(tables: &impl ReadTables) -> Result<Option<Identity>, Fault> {
    rows::get(tables, &IdentityKey)
}

/// The ids that were given out last.
pub fn counters(tables: &impl ReadTables) -> Result<CountersRecord, Fault> {
    Ok(rows::get(tables, &CountersKey)?.unwrap_or_default())
}

/// The newest backups.
pub fn backups(tables: &impl ReadTables) -> Result<BackupsRecord, Fault> {
    Ok(rows::get(tables, &BackupsKey)?.unwrap_or_default())
}

/// An incarnation of the cluster.
pub fn incarnation(
    tables: &impl ReadTables,
    counter: IncarnationCounter,
) -> Result<Option<IncarnationRecord>, Fault> {
    rows::get(tables, &IncarnationKey { counter })
}

/// All incarnations known to the state, the current one last. There may have been others between them.
pub fn incarnations(tables: &impl ReadTables) -> Result<Vec<(IncarnationCounter, IncarnationRecord)>, Fault> {
    let range = KeyRange::of_table(Table::Incarnations);
    let rows = rows::page::<IncarnationKey>(tables, &range, None, usize::MAX)?;
    Ok(rows
        .into_iter()
        .map(|(key, record)| (key.counter, record))
        .collect())
}

/// Index of the last entry that changed a small table; 0 if none did. Kept for `buckets`, `backends`,
/// `settings`, `keys`, `principals` and `nodes`.
pub fn revision(tables: &impl ReadTables, table: Table) -> Result<u64, Fault> {
    Ok(rows::get(tables, &RevisionKey { table })?.map_or(0, |revision| revision.index))
}

/// The cluster-wide settings; `None` before any were taken.
pub fn settings(tables: &impl ReadTables) -> Result<Option<SettingsRecord>, Fault> {
    rows::get(tables, &SettingsKey)
}

/// A node.
pub fn node(tables: &impl ReadTables, node: NodeId) -> Result<Option<NodeRecord>, Fault> {
    rows::get(tables, &NodeKey { node })
}

/// The node of a name.
pub fn node_by_name(
    tables: &impl ReadTables,
    name: &NodeName,
) -> Result<Option<(NodeId, NodeRecord)>, Fault> {
    let Some(found) = rows::get(tables, &NodeNameKey { name: name.clone() })? else {
        return Ok(None);
    };
    Ok(node(tables, found.node)?.map(|record| (found.node, record)))
}

/// All nodes, in the order of their ids.
pub fn nodes(tables: &impl ReadTables) -> Result<Vec<(NodeId, NodeRecord)>, Fault> {
    let rows = rows::page::<NodeKey>(tables, &KeyRange::of_table(Table::Nodes), None, usize::MAX)?;
    Ok(rows.into_iter().map(|(key, record)| (key.node, record)).collect())
}

/// The tokens with which instances may join, expired and used ones included. Few.
pub fn tokens(tables: &impl ReadTables) -> Result<Vec<(TokenId, TokenRecord)>, Fault> {
    let rows = rows::page::<TokenKey>(tables, &KeyRange::of_table(Table::Tokens), None, usize::MAX)?;
    Ok(rows
        .into_iter()
        .map(|(key, record)| (key.token, record))
        .collect())
}

/// Incidents after a row, oldest first.
pub fn incidents(
    tables: &impl ReadTables,
    after: Option<RowId>,
    limit: usize,
) -> Result<Vec<(RowId, IncidentRecord)>, Fault> {
    let after = after.map(|row| IncidentKey { row });
    let rows = rows::page(
        tables,
        &KeyRange::of_table(Table::Incidents),
        after.as_ref(),
        limit,
    )?;
    Ok(rows.into_iter().map(|(key, record)| (key.row, record)).collect())
}

/// Whether the feature level has switched something on.
pub fn has_feature(tables: &impl ReadTables, feature: Feature) -> Result<bool, Fault> {
    Ok(identity(tables)?.is_some_and(|identity| identity.feature_level.has(feature)))
}
