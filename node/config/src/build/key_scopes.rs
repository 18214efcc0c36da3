//! The limits of the configured access keys.

use std::collections::BTreeMap;

use super::Diagnostics;
use crate::KeyScope;
use crate::schema::RootKeys;

/// The limits by access key, for the keys that have any.
pub(super) fn build(root: &RootKeys, findings: &mut Diagnostics) -> BTreeMap<String, KeyScope> {
    let mut parsed = Vec::new();
    for user in root.users.iter() {
        let actions = user.actions.value().unwrap_or_default();
        let scopes = user.scopes.value().unwrap_or_default();
        parsed.push((
            user.path(),
            user.access_key_id.value(),
            KeyScope::parse(&actions, scopes),
        ));
    }
    for bucket in root.buckets.iter() {
        let name = bucket.name.as_deref().unwrap_or_default();
        for key in bucket.credentials.iter() {
            let actions = key.actions.value().unwrap_or_default();
            let scopes = key
                .prefix
                .iter()
                .map(|prefix| format!("{name}/{prefix}"))
                .collect();
            parsed.push((
                key.path(),
                key.access_key_id.value(),
                KeyScope::parse(&actions, scopes),
            ));
        }
    }
    let mut built = BTreeMap::new();
    for (path, access_key, scope) in parsed {
        match scope {
            Err(rule) => findings.problem(path, rule),
            Ok(scope) if scope == KeyScope::default() => {}
            Ok(_) if root.passes_everything_through() => {
                findings.problem(
                    path,
                    "a key with limits cannot use pass-through buckets; remove the limits",
                );
            }
            Ok(scope) => built.extend(access_key.map(|key| (key, scope))),
        }
    }
    built
}
