//! Rights refer to names, so a name is not given to a new user or bucket while rights of an earlier one remain.
//!
//! Owners, policies and the ACLs of buckets are checked for every new user. The ACLs of objects are too many for that.
//! They are read only for a name with a row in `former_names`, and once to add the users deleted before level 6.

use std::collections::BTreeMap;

use api_s3::documents::BucketDocuments;
use node_config::{ClusterSettings, OPERATOR, OidcSettings};
use node_crypto::ClusterSecret;
use node_storage::metadata::Metadata;
use node_storage::objects::AccessPolicy;
use raft::{ExecuteError, View};
use raft_machine::{Fault, ReadTables, history, named_keys, queries};
use raft_types::commands::PutFormerName;
use raft_types::records::{BucketDocumentKind, BucketRecord, FormerNameRecord, Grantee, NameKind};
use raft_types::{BucketId, BucketName, Command, Feature, Outcome};

use super::{Grants, Teams, includes};

/// Why a name cannot be given to a new user or bucket.
#[allow(missing_docs, reason = "each message describes its variant")]
#[derive(Debug, thiserror::Error)]
pub enum NameError {
    #[error("{0}")]
    Taken(String),
    #[error(transparent)]
    Fault(#[from] Fault),
    #[error("cannot record a former name")]
    Execute(#[from] ExecuteError),
    #[error("recording a former name returned unexpected outcome {0:?}")]
    Rejected(Outcome),
    #[error("the search for a name's rights was aborted")]
    Aborted(#[from] tokio::task::JoinError),
}

/// User names with the access keys that the settings give them.
type FileUsers = BTreeMap<String, Option<String>>;

/// A bucket's policy and ACL. Documents that cannot be parsed grant nothing, because they fail every request.
pub fn access_documents(
    tables: &impl ReadTables,
    id: BucketId,
    bucket: &BucketRecord,
) -> Result<BucketDocuments, Fault> {
    let mut stored = queries::bucket_documents(tables, id)?;
    stored.retain(|document| {
        matches!(
            document.kind,
            BucketDocumentKind::Policy | BucketDocumentKind::Acl
        )
    });
    Ok(BucketDocuments::parse(bucket.name.as_str(), stored).unwrap_or_default())
}

/// Stores a row of `former_names`. Does nothing below level 6.
pub async fn record(
    metadata: &Metadata,
    kind: NameKind,
    name: &str,
    row: FormerNameRecord,
) -> Result<(), NameError> {
    if !queries::has_feature(&metadata.local(), Feature::Tenants)? {
        return Ok(());
    }
    match metadata
        .execute(Command::PutFormerName(PutFormerName::new(kind, name, row)))
        .await?
    {
        Outcome::Done => Ok(()),
        other => Err(NameError::Rejected(other)),
    }
}

/// Refuses a new managed user who would inherit rights.
pub async fn check_managed_user(metadata: &Metadata, name: &str) -> Result<(), NameError> {
    check_users(metadata, FileUsers::from([(name.to_owned(), None)])).await
}

/// The new users that would inherit rights, with the reasons. `users` maps their names to their access key ids.
pub async fn refused_users(
    metadata: &Metadata,
    users: BTreeMap<String, Option<String>>,
) -> Result<Vec<(String, String)>, NameError> {
    // One search is enough in the usual case.
    if check_users(metadata, users.clone()).await.is_ok() {
        return Ok(Vec::new());
    }
    let mut refused = Vec::new();
    for (name, access_key) in users {
        match check_users(metadata, FileUsers::from([(name.clone(), access_key)])).await {
            Err(NameError::Taken(why)) => refused.push((name, why)),
            result => result?,
        }
    }
    Ok(refused)
}

/// Refuses settings whose new users or buckets would inherit rights.
pub async fn check_settings(
    metadata: &Metadata,
    secret: &ClusterSecret,
    old: &ClusterSettings,
    new: &ClusterSettings,
) -> Result<(), NameError> {
    let view = metadata.local();
    let before = Grants::with_users(old, &view, secret)?;
    let after = Grants::with_users(new, &view, secret)?;
    for bucket in new
        .buckets
        .iter()
        .filter(|bucket| !before.is_configured(bucket.name.as_str()))
    {
        check_declared_bucket(&view, &bucket.name, &before, &after)?;
    }
    for scope in scopes(new).filter(|scope| !scopes(old).any(|kept| kept == *scope)) {
        node_config::KeyScope::check_literal(scope).map_err(NameError::Taken)?;
    }
    for role in &new.oidc.roles {
        after
            .teams
            .check_role(role, &old.oidc)
            .map_err(NameError::Taken)?;
    }
    let added = users_only_in(new, old);
    if let Some(name) = added.keys().find(|name| before.has_user(name)) {
        return Err(NameError::Taken(format!(
            "there is a managed user {name} already; give the user in the settings another name"
        )));
    }
    check_users(metadata, added).await
}

fn scopes(settings: &ClusterSettings) -> impl Iterator<Item = &String> {
    let of_roles = settings.oidc.roles.iter().map(|role| &role.scope);
    settings
        .key_scopes
        .values()
        .chain(of_roles)
        .flat_map(|scope| &scope.scopes)
}

/// Refuses a bucket that a migration creates, if it would inherit grants.
pub fn check_copied_bucket(
    view: &View,
    secret: &ClusterSecret,
    settings: &ClusterSettings,
    name: &BucketName,
) -> Result<(), NameError> {
    let grants = Grants::with_users(settings, view, secret)?;
    check_declared_bucket(view, name, &grants, &grants)
}

/// Records the users that new settings remove.
pub async fn record_removed_users(
    metadata: &Metadata,
    old: &ClusterSettings,
    new: &ClusterSettings,
) -> Result<(), NameError> {
    for (name, access_key) in users_only_in(old, new) {
        record(
            metadata,
            NameKind::User,
            &name,
            FormerNameRecord::held_by(&access_key.unwrap_or_default()),
        )
        .await?;
    }
    Ok(())
}

fn users_only_in(settings: &ClusterSettings, other: &ClusterSettings) -> FileUsers {
    let other = Grants::of(other);
    let keys = Grants::of(settings).by_key.into_iter();
    keys.map(|(key, grant)| (grant.credential.user.to_string(), Some(key)))
        .filter(|(name, _)| !other.has_user(name))
        .collect()
}

fn check_declared_bucket(
    view: &View,
    name: &BucketName,
    before: &Grants,
    after: &Grants,
) -> Result<(), NameError> {
    // Only membership confirms an owner's access, because a policy or grant may give far less.
    let is_granted = |user: &str| {
        after
            .by_user
            .get(user)
            .or_else(|| after.by_role.get(user))
            .is_some_and(|allowed| includes(allowed, name.as_str()))
    };
    if let Some((_, BucketRecord { owner, .. })) = queries::bucket_by_name(view, name)? {
        if !after.has_user(owner.as_str()) || is_granted(owner.as_str()) {
            return Ok(());
        }
        return Err(NameError::Taken(format!(
            "bucket {name} exists already and belongs to user {owner}, who would keep access to it. Choose another \
             name, make {owner} a member to confirm that access, or take it over with `holdfast admin buckets \
             set-owner {name} {OPERATOR}`"
        )));
    }
    let was_tenants = queries::former_name(view, NameKind::Bucket, name.as_str())?
        .is_some_and(|former| former.holder != OPERATOR);
    let grantees = after.grantees(name.as_str());
    match before
        .grantees(name.as_str())
        .into_iter()
        .filter(|user| is_granted(user) || grantees.contains(user))
        .min()
    {
        Some(user) if was_tenants => Err(NameError::Taken(format!(
            "{}{user} still has a grant on a deleted bucket named {name}; remove the grant first, or choose another name",
            if before.has_user(&user) { "user " } else { "" }
        ))),
        _ => Ok(()),
    }
}

async fn check_users(metadata: &Metadata, users: FileUsers) -> Result<(), NameError> {
    if users.is_empty() {
        return Ok(());
    }
    record_early_grantees(metadata).await?;
    let view = metadata.local();
    check_key_grants(&view, &users)?;
    match raft_time::spawn_blocking(move || inherited_right(&view, users)).await?? {
        None => Ok(()),
        Some((name, right)) => Err(NameError::Taken(format!(
            "a new user {name} would inherit the rights of an earlier user of that name: {right}. Choose another \
             name, remove those rights, or hand them over with `holdfast admin access users release {name}`. If the node \
             is stopped, start it without this user first"
        ))),
    }
}

/// Releasing a name does not hand over its grants on named keys.
fn check_key_grants(view: &View, users: &FileUsers) -> Result<(), NameError> {
    for (key, record) in named_keys::all(view)? {
        for (name, access_key) in record
            .users
            .iter()
            .filter_map(|user| users.get_key_value(user.as_str()))
        {
            let former = queries::former_name(view, NameKind::User, name)?;
            let holder = former.as_ref().map_or(name, |former| &former.holder);
            if access_key.as_ref() != Some(holder) {
                return Err(NameError::Taken(format!(
                    "an earlier user {name} has a grant on the named key {key}. Choose another name, or run `holdfast \
                     admin keys named revoke {key} --user {name}`. If the node is stopped, start it without this user first"
                )));
            }
        }
    }
    Ok(())
}

/// Once per cluster, records every name in an object's ACL, because users were deleted without a record before level 6.
async fn record_early_grantees(metadata: &Metadata) -> Result<(), NameError> {
    let view = metadata.local();
    if !queries::has_feature(&view, Feature::Tenants)? || are_grantees_recorded(&view)? {
        return Ok(());
    }
    for name in raft_time::spawn_blocking(move || queries::object_grantees(&view))
        .await??
        .keys()
    {
        if queries::former_name(&metadata.local(), NameKind::User, name)?.is_none() {
            record(metadata, NameKind::User, name, FormerNameRecord::default()).await?;
        }
    }
    record(metadata, NameKind::AclScan, "", FormerNameRecord::default()).await
}

fn are_grantees_recorded(view: &View) -> Result<bool, Fault> {
    Ok(queries::former_name(view, NameKind::AclScan, "")?.is_some())
}

/// One of the new users with a right that refers to its name, in words.
fn inherited_right(view: &View, users: FileUsers) -> Result<Option<(String, String)>, Fault> {
    let mut was_used = BTreeMap::new();
    for (name, access_key) in users {
        let former = queries::former_name(view, NameKind::User, &name)?;
        // The same access key makes it the same user.
        let is_entitled = match &former {
            Some(former) => former.is_released || access_key.as_ref() == Some(&former.holder),
            None => access_key.as_ref() == Some(&name),
        };
        if !is_entitled {
            was_used.insert(name, former.is_some());
        }
    }
    for (id, bucket) in queries::live_and_deleted_buckets(view)? {
        let documents = access_documents(view, id, &bucket)?;
        for (name, was_used) in &was_used {
            if let Some(right) = right_on_bucket(&bucket, &documents, name, *was_used) {
                let kind =
                    queries::bucket(view, id)?.map_or("the deleted but restorable bucket", |_| "bucket");
                return Ok(Some((name.clone(), format!("{right} {kind} {}", bucket.name))));
            }
        }
    }
    for (name, _) in was_used.iter().filter(|(_, was_used)| **was_used) {
        if let Some(source) = reserving_policy(view, name)? {
            let right = format!("access depends on aws:username in {source}");
            return Ok(Some((name.clone(), right)));
        }
    }
    let is_complete = are_grantees_recorded(view)?;
    if was_used.values().all(|was_used| is_complete && !was_used) {
        return Ok(None);
    }
    for (name, (bucket, key)) in queries::object_grantees(view)? {
        if was_used.contains_key(&name) {
            let has_history = history::record(view, bucket)?.versions > 0;
            let or_history = if has_history { " or its history" } else { "" };
            let bucket = history::live_or_deleted_bucket(view, bucket)?
                .map(|bucket| bucket.name.to_string())
                .unwrap_or_default();
            return Ok(Some((
                name,
                format!(
                    "it is named in the ACL of {:?} in bucket {bucket}{or_history}",
                    key.as_str()
                ),
            )));
        }
    }
    Ok(None)
}

/// A shared policy through which a new user could reach what an earlier one of this name has left.
fn reserving_policy(view: &View, name: &str) -> Result<Option<String>, Fault> {
    let teams = Teams::load(view, &OidcSettings::default())?;
    for (key, policies) in teams.shared() {
        for found in policies {
            let policy = found.policy.as_policy();
            if !policy.depends_on_user(name) {
                continue;
            }
            let is_unused = match policy.user_folders(name) {
                Some(folders) => teams.is_unattached(key) && are_empty(view, &folders)?,
                None => false,
            };
            if !is_unused {
                return Ok(Some(found.source.clone()));
            }
        }
    }
    Ok(None)
}

/// Each folder is the start of `BUCKET/KEY`, and may end within the bucket's name.
fn are_empty(view: &View, folders: &[String]) -> Result<bool, Fault> {
    for (id, bucket) in queries::live_and_deleted_buckets(view)? {
        let root = format!("{}/", bucket.name);
        for folder in folders {
            let whole_bucket = root.starts_with(folder.as_str()).then_some("");
            if let Some(prefix) = folder.strip_prefix(root.as_str()).or(whole_bucket)
                && queries::is_prefix_used(view, id, prefix.as_bytes())?
            {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

fn right_on_bucket(
    bucket: &BucketRecord,
    documents: &BucketDocuments,
    name: &str,
    was_used: bool,
) -> Option<&'static str> {
    let policy = documents.policy.as_ref();
    if bucket.owner.as_str() == name {
        Some("it owns")
    } else if documents
        .grants
        .iter()
        .any(|grant| matches!(&grant.grantee, Grantee::User(user) if user == name))
    {
        Some("it is named in the ACL of")
    } else if policy.is_some_and(|policy| policy.favors_user(name)) {
        Some("it is named in the policy of")
    } else if was_used && policy.is_some_and(|policy| policy.depends_on_user(name)) {
        Some("access depends on aws:username in the policy of")
    } else {
        None
    }
}
