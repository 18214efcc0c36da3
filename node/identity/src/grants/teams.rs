//! Compiles the grants and policies of users, groups and roles.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use api_s3::documents::{Invalid, Permission, SessionPolicy};
use node_config::{OidcSettings, RoleSettings, split_scope};
use node_storage::objects::AttachedPolicy;
use parking_lot::Mutex;
use raft_machine::teams::{self, Entities};
use raft_machine::{Fault, ReadTables, StorageFault};
use raft_types::BucketName;
use raft_types::teams::{EntityKey, EntityKind, PlaceGrant};
use serde_json::{Value, json};

const READ: &[Permission] = &[
    Permission::GetObject,
    Permission::GetObjectVersion,
    Permission::GetObjectTagging,
    Permission::GetObjectVersionTagging,
    Permission::GetBucketLocation,
    Permission::GetBucketVersioning,
    Permission::GetBucketObjectLockConfiguration,
    Permission::ListBucket,
    Permission::ListBucketVersions,
];
const WRITE: &[Permission] = &[
    Permission::GetObjectAcl,
    Permission::PutObject,
    Permission::PutObjectTagging,
    Permission::DeleteObjectTagging,
    Permission::DeleteObject,
    Permission::AbortMultipartUpload,
    Permission::ListMultipartUploadParts,
    Permission::ListBucketMultipartUploads,
];
/// Replaces what is missing or invalid, because that may have had a Deny.
const DENY_ALL: &str = r#"{"Statement": {"Effect": "Deny", "Action": "*", "Resource": "*"}}"#;

/// The policies in use, by source and text. Every change of a user reloads them all.
static CACHE: Mutex<BTreeMap<(String, String), Weak<AttachedPolicy>>> = Mutex::new(BTreeMap::new());

pub(super) type Policies = Arc<[Arc<AttachedPolicy>]>;

/// The compiled entities.
#[derive(Debug, Default)]
pub(super) struct Teams {
    /// What each entity has itself.
    own: BTreeMap<EntityKey, Vec<Arc<AttachedPolicy>>>,
    links: BTreeMap<EntityKey, Vec<EntityKey>>,
}

impl Teams {
    pub(super) fn load(tables: &impl ReadTables, oidc: &OidcSettings) -> Result<Self, Fault> {
        let compiled = Self::of(&teams::all(tables)?, oidc);
        Ok(compiled.map_err(|error| StorageFault::new("entities", error))?)
    }

    fn of(entities: &Entities, oidc: &OidcSettings) -> Result<Self, Invalid> {
        CACHE.lock().retain(|_, policy| policy.strong_count() > 0);
        let mut teams = Self::default();
        for (key, entity) in entities {
            let own = teams.own.entry(key.clone()).or_default();
            for document in entity.active_documents() {
                let source = document_source(key, &document.name);
                own.push(compile(source, &document.text)?);
            }
            if !entity.grants.is_empty() {
                let statements = Vec::from_iter(entity.grants.iter().flat_map(grant_statements));
                let text = json!({"Statement": statements}).to_string();
                own.push(compile(grants_source(key), &text)?);
            }
            teams.links.insert(key.clone(), entity.links().collect());
        }
        let linked = teams.links.values().flatten().cloned();
        for key in linked.chain(oidc.roles.iter().flat_map(groups_of)) {
            if !entities.contains_key(&key) {
                let denial = deny_all(&label(&key), "It does not exist.")?;
                teams.own.insert(key, vec![denial]);
            }
        }
        Ok(teams)
    }

    /// The groups and named policies.
    pub(super) fn shared(&self) -> impl Iterator<Item = (&EntityKey, &Vec<Arc<AttachedPolicy>>)> {
        self.own.iter().filter(|(key, _)| key.kind != EntityKind::User)
    }

    /// Whether `key` is a named policy that no user or group has.
    pub(super) fn is_unattached(&self, key: &EntityKey) -> bool {
        key.kind == EntityKind::Policy && !self.links.values().any(|links| links.contains(key))
    }

    pub(super) fn tests_object_tags(&self) -> bool {
        self.own
            .values()
            .flatten()
            .any(|found| found.policy.as_policy().tests_object_tags())
    }

    /// The policies of `roots` and of all that they link to, each once.
    pub(super) fn policies(&self, roots: Vec<EntityKey>) -> Policies {
        let reached = self.reach(roots);
        let own = reached.iter().filter_map(|key| self.own.get(key));
        own.flatten().cloned().collect()
    }

    fn reach(&self, mut pending: Vec<EntityKey>) -> BTreeSet<EntityKey> {
        let mut reached = BTreeSet::new();
        while let Some(key) = pending.pop() {
            let links = self.links.get(&key);
            if reached.insert(key) {
                pending.extend(links.into_iter().flatten().cloned());
            }
        }
        reached
    }

    fn check_cost(&self, holder: &str, roots: Vec<EntityKey>) -> Result<(), String> {
        SessionPolicy::check_total_cost(holder, self.policies(roots).iter().map(|found| &found.policy))
    }

    /// Checks the groups that a role has gained since the settings `old`.
    pub(super) fn check_role(&self, role: &RoleSettings, old: &OidcSettings) -> Result<(), String> {
        let old = old.roles.iter().find(|old| old.name == role.name);
        let is_new = |group: &&String| old.is_none_or(|old| !old.groups.contains(group));
        let holder = format!("role {}", role.name);
        for group in role.groups.iter().filter(is_new) {
            if !self.links.contains_key(&EntityKind::Group.key(group)) {
                return Err(format!(
                    "{holder} names the missing group {group:?}; run `holdfast admin access groups create` first"
                ));
            }
            self.check_cost(&holder, groups_of(role))?;
        }
        Ok(())
    }
}

pub(super) fn label(key: &EntityKey) -> String {
    format!("{} {}", key.kind.name(), key.name)
}

/// The `source` of the policy that is compiled from a document of an entity.
pub fn document_source(key: &EntityKey, document: &str) -> String {
    match key.kind {
        EntityKind::Policy => label(key),
        _ => format!("inline policy {document} of {}", label(key)),
    }
}

/// The `source` of the policy that is compiled from the grants of an entity.
pub fn grants_source(key: &EntityKey) -> String {
    format!("the grants of {}", label(key))
}

pub(super) fn groups_of(role: &RoleSettings) -> Vec<EntityKey> {
    Vec::from_iter(role.groups.iter().map(|name| EntityKind::Group.key(name)))
}

fn compile(source: String, text: &str) -> Result<Arc<AttachedPolicy>, Invalid> {
    let key = (source.clone(), text.to_owned());
    if let Some(cached) = CACHE.lock().get(&key).and_then(Weak::upgrade) {
        return Ok(cached);
    }
    let policy = match SessionPolicy::parse_identity(text) {
        Err(error) if text != DENY_ALL => return deny_all(&source, &error.message),
        parsed => parsed?,
    };
    let text = text.to_owned();
    let compiled = Arc::new(AttachedPolicy { source, text, policy });
    CACHE.lock().insert(key, Arc::downgrade(&compiled));
    Ok(compiled)
}

fn deny_all(source: &str, why: &str) -> Result<Arc<AttachedPolicy>, Invalid> {
    tracing::warn!(
        source,
        why,
        "its holders are denied all access; create or replace it"
    );
    compile(
        format!("the substitute for the missing or invalid {source}"),
        DENY_ALL,
    )
}

/// One statement for listings, and one for all else.
pub(crate) fn grant_statements(grant: &PlaceGrant) -> [Value; 2] {
    let (bucket, prefix) = split_scope(&grant.place);
    let actions = |is_listing: bool| {
        let all = READ.iter().chain(WRITE.iter().filter(|_| grant.write));
        let selected = all.filter(|permission| permission.is_listing() == is_listing);
        Vec::from_iter(selected.map(|permission| permission.name()))
    };
    let mut resources = vec![format!("arn:aws:s3:::{bucket}")];
    let mut listing = json!({"Effect": "Allow", "Action": actions(true), "Resource": resources});
    if !prefix.is_empty() {
        listing["Condition"] = json!({"StringLike": {"s3:prefix": format!("{prefix}*")}});
    }
    if !bucket.ends_with('*') {
        resources.push(format!("arn:aws:s3:::{bucket}/{prefix}*"));
    }
    let other = json!({"Effect": "Allow", "Action": actions(false), "Resource": resources});
    [other, listing]
}

/// A policy's `*` also matches `/`, so a place with text after one would cover more than it says.
pub fn check_place(place: &str) -> Result<(), String> {
    let (bucket, prefix) = split_scope(place);
    let name = place.strip_suffix('*').unwrap_or(bucket);
    let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b".-_".contains(&byte);
    let is_bucket = name.bytes().all(is_plain) && (place.ends_with('*') || BucketName::new(name).is_ok());
    if is_bucket && place.len() <= 1024 && !prefix.contains(['*', '?']) && !prefix.contains("${") {
        return Ok(());
    }
    Err(format!(
        "{place:?} must be BUCKET, START* or BUCKET/PREFIX, in at most 1,024 bytes; a prefix cannot have `*`, `?` or `${{`"
    ))
}

/// Checks the cost of `changed`, and of every user, group and role that reaches it in `after`.
pub fn check_cost(after: &Entities, oidc: &OidcSettings, changed: &EntityKey) -> Result<(), String> {
    let teams = Teams::of(after, oidc).map_err(|error| error.message)?;
    let entities = after.keys().map(|key| (label(key), vec![key.clone()]));
    let roles = oidc.roles.iter();
    entities
        .chain(roles.map(|role| (format!("role {}", role.name), groups_of(role))))
        .filter(|(_, roots)| teams.reach(roots.clone()).contains(changed))
        .try_for_each(|(holder, roots)| teams.check_cost(&holder, roots))
}

#[cfg(test)]
mod tests {
    use super::check_place;

    #[test]
    fn a_wildcard_only_ends_a_bucket_name() {
        for place in ["*", "team-*", "photos", "photos/", "photos/a b/"] {
            check_place(place).unwrap();
        }
        for place in [
            "",
            "/a",
            "*-logs",
            "team-*/logs/",
            "photos/*",
            "photos/?",
            "photos/${aws:username}",
        ] {
            assert!(check_place(place).is_err(), "{place}");
        }
    }
}
