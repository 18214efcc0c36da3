//! Reads groups, named policies, and what managed users have of them.

use std::collections::BTreeMap;

use raft_types::keys::{KeyRange, RevisionKey, Table};
use raft_types::teams::{EntityKey, EntityRecord};

use crate::{Fault, ReadTables, rows};

/// Entities in the order of their kinds and names.
pub type Entities = BTreeMap<EntityKey, EntityRecord>;

/// All entities.
pub fn all(tables: &impl ReadTables) -> Result<Entities, Fault> {
    let rows = rows::page::<EntityKey>(tables, &KeyRange::of_table(Table::Entities), None, usize::MAX)?;
    Ok(rows.into_iter().collect())
}

/// One entity.
pub fn get(tables: &impl ReadTables, key: &EntityKey) -> Result<Option<EntityRecord>, Fault> {
    rows::get(tables, key)
}

/// The index of the last entry that changed any entity, or 0.
pub fn revision(tables: &impl ReadTables) -> Result<u64, Fault> {
    let table = Table::Entities;
    Ok(rows::get(tables, &RevisionKey { table })?.map_or(0, |row| row.index))
}

/// `roots` and the entities that they link to, directly or through a group. Skips those without a row.
pub fn reachable(entities: &Entities, mut roots: Vec<EntityKey>) -> BTreeMap<EntityKey, &EntityRecord> {
    let mut found = BTreeMap::new();
    while let Some(key) = roots.pop() {
        if let Some(entity) = entities.get(&key)
            && found.insert(key, entity).is_none()
        {
            roots.extend(entity.links());
        }
    }
    found
}
