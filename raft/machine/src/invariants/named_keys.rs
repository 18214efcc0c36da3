//! The invariant of named keys.

use std::collections::{BTreeMap, BTreeSet};

use raft_types::named_key::{SECRETS, base_of};

use super::world::World;
use crate::{Fault, ReadTables, named_keys};

/// Exactly the versions of undestroyed keys have secrets, and bucket keys name the key that owns their number.
pub(super) fn keys_match_rows(tables: &impl ReadTables, world: &World) -> Result<Vec<String>, Fault> {
    let mut found = Vec::new();
    let mut names = BTreeMap::new();
    let mut secrets = BTreeSet::new();
    for (name, record) in named_keys::all(tables)? {
        secrets.extend(record.secrets());
        if let Some(other) = names.insert(Some(record.base), name.to_string()) {
            found.push(format!("keys {name} and {other} have the same base"));
        }
    }
    for (key, row) in &world.keys {
        let is_stray_secret = key.bucket == SECRETS && !secrets.remove(&key.version);
        if is_stray_secret
            || (named_keys::wraps(key) && names.get(&base_of(key.version)) != Some(&row.master))
        {
            found.push(format!("{key:?} belongs to no named key"));
        }
    }
    found.extend(
        secrets
            .iter()
            .map(|version| format!("secret {version} is missing")),
    );
    Ok(found)
}
