//! What the stored keys depend on, and which of them a set of master keys leaves unusable.

use std::collections::{BTreeMap, BTreeSet};

use node_crypto::keys::{KeyState, Keyring, KeyringContents, MasterEntry};
use raft_types::named_key::{KeyName, NamedKeyRecord, NamedKeyState};

use super::named_entries::named_keys_of;

/// Read by readiness, reloads, kits, recoveries and `keys inventory`. It needs no running node.
#[derive(Debug, Default)]
pub struct KeyInventory {
    /// The master keys that are in use, but not held.
    pub missing_masters: Vec<MasterEntry>,
    /// The keys that those wrap, by bucket id and version. A node is not ready while there are any.
    pub locked: BTreeSet<(u64, u32)>,
    /// The keys that their master key fails to unwrap.
    pub damaged: BTreeSet<(u64, u32)>,
    /// The named keys that are in use, but cannot be unwrapped.
    pub unusable_named: Vec<String>,
    /// The keys that their named key does not unwrap, by bucket id and version, with the `base` of that key.
    pub locked_by_named: BTreeMap<(u64, u32), u32>,
    /// The named keys that need Vault.
    pub transit: Vec<(KeyName, NamedKeyRecord)>,
}

impl KeyInventory {
    /// `keyring` must have been unlocked from `contents`.
    pub fn of(contents: &KeyringContents, keyring: &Keyring) -> Self {
        let mut inventory = Self::default();
        let mut missing = BTreeSet::new();
        for entry in &contents.keys {
            let id = (entry.bucket.0, entry.key.version.0);
            let state = keyring.state(entry.key);
            if entry.master.is_named() && matches!(state, Some(KeyState::Locked(_) | KeyState::Damaged)) {
                inventory.locked_by_named.insert(id, entry.master.0);
            }
            match state {
                Some(KeyState::Locked(parent)) => {
                    missing.insert(parent);
                    inventory.locked.extend((!parent.is_named()).then_some(id));
                }
                Some(KeyState::Damaged) if !entry.master.is_named() => {
                    inventory.damaged.insert(id);
                }
                _ => {}
            }
        }
        for entry in contents
            .masters
            .iter()
            .filter(|entry| missing.contains(&entry.version))
        {
            if entry.version.is_named() {
                inventory.unusable_named.push(entry.provider.clone());
            } else {
                inventory.missing_masters.push(entry.clone());
            }
        }
        let mut transit = named_keys_of(contents).unwrap_or_default();
        transit.retain(|(_, key)| key.state != NamedKeyState::Destroyed && !key.transit_key.is_empty());
        Self { transit, ..inventory }
    }
}
