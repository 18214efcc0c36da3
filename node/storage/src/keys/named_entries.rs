//! Named keys in the keyring: each is a master key entry that holds its name and its record.

use node_crypto::MasterVersion;
use node_crypto::keys::{KeyCheck, KeyringContents, MasterEntry, WrappedKey};
use raft_types::Record;
use raft_types::named_key::{KeyName, NamedKeyRecord};

pub(super) fn entry(name: &KeyName, record: &NamedKeyRecord) -> MasterEntry {
    // A lock changes the index without a new revision of the keyring.
    let stable = NamedKeyRecord {
        index: 0,
        ..record.clone()
    };
    MasterEntry {
        version: MasterVersion(record.base),
        check: check_of(record),
        provider: name.to_string(),
        sealed: stable.encode().to_vec(),
    }
}

pub(super) fn check_of(record: &NamedKeyRecord) -> KeyCheck {
    record.check[..]
        .try_into()
        .map_or(KeyCheck::NONE, |check| KeyCheck(WrappedKey(check)))
}

/// The named keys of a keyring; `None` if this release cannot decode one.
pub fn named_keys_of(keyring: &KeyringContents) -> Option<Vec<(KeyName, NamedKeyRecord)>> {
    let decode = |entry: &MasterEntry| {
        let name = KeyName::new(entry.provider.as_str()).ok()?;
        Some((name, NamedKeyRecord::decode(entry.sealed.clone().into()).ok()?))
    };
    keyring
        .masters
        .iter()
        .filter(|entry| entry.version.is_named())
        .map(decode)
        .collect()
}
