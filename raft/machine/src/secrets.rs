//! Queries about replaced and revoked secrets.

use std::collections::BTreeSet;

use raft_types::keys::{KeyRange, Table};
use raft_types::secrets::{
    Credential, Replacement, ReplacementKey, RevokedKey, RevokedRecord, SettingsFile, SettingsFileKey,
};

use crate::fault::Fault;
use crate::port::ReadTables;
use crate::{queries, rows};

/// The running or last replacement of this incarnation.
pub fn replacement(tables: &impl ReadTables) -> Result<Option<Replacement>, Fault> {
    rows::get(tables, &ReplacementKey {})
}

/// The last configuration file that was accepted, while a node has it. Otherwise no node could edit it.
pub fn settings_file(tables: &impl ReadTables) -> Result<Option<SettingsFile>, Fault> {
    let nodes = queries::nodes(tables)?;
    let file = last_settings_file(tables)?;
    Ok(file.filter(|file| nodes.iter().any(|(_, node)| node.seen == Some(file.fingerprint))))
}

/// The last accepted file, even if no node has it.
pub fn last_settings_file(tables: &impl ReadTables) -> Result<Option<SettingsFile>, Fault> {
    rows::get(tables, &SettingsFileKey {})
}

/// Whether a credential is revoked or exposed.
pub fn is_revoked(tables: &impl ReadTables, credential: Credential<'_>) -> Result<bool, Fault> {
    Ok(rows::get(tables, &RevokedKey { id: credential.id() })?.is_some())
}

/// The ids of the revoked admin names and secrets, which key files and kits record too. Reads no other rows.
pub fn marks(tables: &impl ReadTables) -> Result<Vec<String>, Fault> {
    let mut ids = Vec::new();
    let range = KeyRange::of_table(Table::Revoked);
    for prefix in ["admin/", "secret/"] {
        let mut after = RevokedKey {
            id: prefix.to_owned(),
        };
        while let Some((key, _)) = rows::page(tables, &range, Some(&after), 1)?.pop()
            && key.id.starts_with(prefix)
        {
            ids.push(key.id.clone());
            after = key;
        }
    }
    Ok(ids)
}

/// All revocations.
pub fn revoked(tables: &impl ReadTables) -> Result<Vec<(RevokedKey, RevokedRecord)>, Fault> {
    rows::page(tables, &KeyRange::of_table(Table::Revoked), None, usize::MAX)
}

/// The ids of the revoked access keys.
pub fn revoked_access_keys(tables: &impl ReadTables) -> Result<BTreeSet<String>, Fault> {
    let prefix = Credential::AccessKey("").id();
    let rows = revoked(tables)?;
    let ids = rows.iter().filter_map(|(key, _)| key.id.strip_prefix(&prefix));
    Ok(ids.map(str::to_owned).collect())
}
