//! Detects backends that still hold data but are missing from the settings.
//!
//! With such settings a node would return 503 for data stored there and never collect its garbage, while the
//! operator may believe that the backend is gone.

use std::fmt;

use node_config::ClusterSettings;
use raft_machine::{Fault, ReadTables, queries};
use raft_types::records::BackendState;
use raft_types::{BackendName, Feature};

/// The backends that hold data but are missing from the settings. Never empty.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnnamedBackends(Vec<Unnamed>);

#[derive(Debug, Clone, PartialEq, Eq)]
struct Unnamed {
    name: BackendName,
    replicas: u64,
    garbage: u64,
    /// It holds the keyring, and no configured backend does.
    keyring: bool,
}

/// The backends that hold data but are missing from `settings`.
pub(crate) fn unnamed(
    tables: &impl ReadTables,
    settings: &ClusterSettings,
) -> Result<Option<UnnamedBackends>, Fault> {
    let mut found = Vec::new();
    let mut rows = queries::backends(tables)?;
    rows.retain(|(_, row)| {
        row.state != BackendState::Removed && settings.backends.iter().all(|backend| backend.name != row.name)
    });
    let holders = queries::keyring(tables)?
        .map(|keyring| keyring.backends)
        .unwrap_or_default();
    let loses_keyring = holders
        .iter()
        .all(|holder| rows.iter().any(|(id, _)| id == holder));
    for (id, row) in rows {
        let keyring = loses_keyring && holders.contains(&id);
        let counters = queries::backend_counters(tables, id)?;
        if counters.replicas > 0 || counters.garbage > 0 || keyring {
            found.push(Unnamed {
                name: row.name,
                replicas: counters.replicas,
                garbage: counters.garbage,
                keyring,
            });
        }
    }
    Ok((!found.is_empty()).then_some(UnnamedBackends(found)))
}

/// A backend that `new` takes out of the settings before its removal. However empty, it has to be swept for every
/// epoch that ends in a crash, and counts as a target of drains.
///
/// An attaching backend may be dropped, since it may be mistyped. So may any backend while the feature level does not
/// support removal.
pub(crate) fn dropped_early(
    tables: &impl ReadTables,
    present: &ClusterSettings,
    new: &ClusterSettings,
) -> Result<Option<BackendName>, Fault> {
    if !queries::has_feature(tables, Feature::Drains)? {
        return Ok(None);
    }
    let names = |settings: &ClusterSettings, name: &BackendName| {
        settings.backends.iter().any(|backend| backend.name == *name)
    };
    Ok(queries::backends(tables)?
        .into_iter()
        .filter(|(_, row)| row.state.takes_replicas() && !row.is_abandoned())
        .map(|(_, row)| row.name)
        .find(|name| names(present, name) && !names(new, name)))
}

impl fmt::Display for UnnamedBackends {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for Unnamed {
            name,
            replicas,
            garbage,
            keyring,
        } in &self.0
        {
            let keyring = if *keyring { ", and the keyring" } else { "" };
            write!(
                f,
                "backend {name} holds {replicas} replicas and {garbage} attempts pending deletion{keyring}; "
            )?;
        }
        f.write_str(
            "it is missing from the configuration: add it back under backends unchanged, and delete it \
             only after `holdfast admin backends drain --remove`",
        )
    }
}

impl std::error::Error for UnnamedBackends {}
