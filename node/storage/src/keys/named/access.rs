//! Resolves the key id of a request, and checks that the request may use the key.

use raft_machine::{ReadTables, named_keys, queries};
use raft_types::named_key::{DEFAULT_KEY, KeyName, NamedKeyRecord, NamedKeyState};
use raft_types::{BucketId, Feature};

use super::error::NamedKeyError;

/// Accepts a name, `alias/NAME`, and the ARNs of AWS and MinIO. No id means the default key.
pub(crate) fn parse_key_id(id: Option<&str>) -> Result<KeyName, NamedKeyError> {
    let id = id.filter(|id| !id.is_empty()).unwrap_or(DEFAULT_KEY);
    let fields: Vec<_> = id.splitn(6, ':').collect();
    let resource = match fields[..] {
        [resource] | ["arn", _, "kms", resource] | ["arn", _, "kms", _, _, resource] => resource,
        _ => return Err(NamedKeyError::InvalidName),
    };
    let name = match resource.split_once('/') {
        Some(("alias", "aws/s3")) => DEFAULT_KEY,
        Some(("alias" | "key", name)) => name,
        _ => resource,
    };
    KeyName::new(name).map_err(|_| NamedKeyError::InvalidName)
}

/// Checks the grant before the state, which other tenants must not learn. Returns the key's record, which the default
/// key lacks before its first use.
pub fn authorize(
    tables: &impl ReadTables,
    name: &KeyName,
    user: Option<&str>,
    bucket: BucketId,
) -> Result<Option<NamedKeyRecord>, NamedKeyError> {
    let is_default = name.as_str() == DEFAULT_KEY;
    let Some(record) = named_keys::get(tables, name)? else {
        require_level(tables)?;
        return if is_default {
            Ok(None)
        } else {
            Err(NamedKeyError::NotFound(name.clone()))
        };
    };
    let has_user = record.users.iter().any(|granted| Some(granted.as_str()) == user);
    if !is_default && !has_user && !record.buckets.contains(&bucket) {
        return Err(NamedKeyError::NotGranted(name.clone()));
    }
    match record.state {
        NamedKeyState::Enabled => Ok(Some(record)),
        state => Err(NamedKeyError::State(name.clone(), state)),
    }
}

pub(super) fn require_level(tables: &impl ReadTables) -> Result<(), NamedKeyError> {
    queries::has_feature(tables, Feature::NamedKeys)?
        .then_some(())
        .ok_or(NamedKeyError::LevelTooLow)
}
