//! Describes managed and configured users.

use std::collections::BTreeSet;

use api_admin::proto::{User, UserAccessKey, UserList};
use node_config::{AllowedBuckets, BucketCreation, ClusterSettings};
use node_identity::grants::key_status;
use node_storage::objects::Owners;
use raft::View;
use raft_machine::{Fault, queries};
use raft_types::PrincipalName;
use raft_types::records::{AccessKeyRecord, AdminRole, UserRecord};

/// Keeps a page of the largest users below the message size limit.
const PAGE: usize = 100;

pub(super) fn page(tables: &View, mut users: Vec<User>, after: Option<&str>) -> Result<UserList, Fault> {
    users.extend(
        queries::users(tables)?
            .iter()
            .map(|(name, user)| describe(name, user)),
    );
    users.retain(|user| Some(user.name.as_str()) > after);
    users.sort_by(|one, other| one.name.cmp(&other.name));
    let last = users
        .get(PAGE - 1)
        .filter(|_| users.len() > PAGE)
        .map(|user| user.name.clone());
    users.retain(|user| last.as_ref().is_none_or(|last| user.name <= *last));
    let owners = Owners::default();
    for user in &mut users {
        if let Ok(name) = PrincipalName::new(&user.name) {
            user.used_bytes = owners.used_bytes(tables, &name)?;
        }
    }
    Ok(UserList { users, next: last })
}

/// One user for each key in the settings.
pub(super) fn configured(settings: &ClusterSettings, revoked: &BTreeSet<String>) -> Vec<User> {
    let user = |name: &str, key: &str, buckets, create_buckets| User {
        name: name.to_owned(),
        file_managed: true,
        role: "none".to_owned(),
        buckets,
        create_buckets,
        keys: vec![configured_key(settings, name, key, revoked.contains(key))],
        ..User::default()
    };
    let users = settings.users.iter().map(|own| {
        let buckets = match &own.allowed {
            AllowedBuckets::All => vec!["*".to_owned()],
            AllowedBuckets::Named(names) => names.iter().map(ToString::to_string).collect(),
        };
        user(
            own.name.as_str(),
            &own.credential.access_key_id,
            buckets,
            own.creation == BucketCreation::Allowed,
        )
    });
    let of_buckets = settings.buckets.iter().flat_map(|bucket| {
        let keys = bucket.credentials.iter().map(|key| &key.access_key_id);
        keys.map(|key| user(key, key, vec![bucket.name.to_string()], false))
    });
    users.chain(of_buckets).collect()
}

fn configured_key(settings: &ClusterSettings, user: &str, id: &str, is_revoked: bool) -> UserAccessKey {
    let scope = settings.key_scopes.get(id).cloned().unwrap_or_default();
    UserAccessKey {
        id: id.to_owned(),
        user: user.to_owned(),
        status: if is_revoked { "revoked" } else { "active" }.to_owned(),
        actions: scope
            .actions
            .iter()
            .map(|action| action.name().to_owned())
            .collect(),
        scopes: scope.scopes,
        file_managed: true,
        ..UserAccessKey::default()
    }
}

pub(super) fn describe(name: &PrincipalName, user: &UserRecord) -> User {
    User {
        name: name.to_string(),
        file_managed: false,
        disabled: user.disabled,
        role: user.role.map_or("none", AdminRole::name).to_owned(),
        buckets: user.buckets.clone(),
        create_buckets: user.create_buckets,
        request_rate: user.request_rate,
        quota_bytes: user.quota_bytes,
        used_bytes: 0,
        created_ms: user.created.0,
        keys: user
            .keys
            .iter()
            .map(|key| describe_key(name, user, key))
            .collect(),
    }
}

pub(super) fn describe_key(name: &PrincipalName, user: &UserRecord, key: &AccessKeyRecord) -> UserAccessKey {
    UserAccessKey {
        id: key.id.clone(),
        user: name.to_string(),
        status: key_status(user, key).to_owned(),
        actions: key
            .actions
            .iter()
            .map(|action| action.name().to_owned())
            .collect(),
        scopes: key.scopes.clone(),
        created_ms: key.created.0,
        expires_ms: key.expires.map(|expires| expires.0),
        description: key.description.clone(),
        file_managed: false,
    }
}
