//! Describes a holder's access, and the command that ends it.

use api_admin::proto::AccessEntry;
use api_s3::documents::{KeyPattern, Permission};
use node_config::split_scope;
use node_identity::grants::teams::{document_source, grants_source};
use node_storage::objects::{AccessSource, Reach};
use raft_machine::teams::{Entities, reachable};
use raft_types::teams::{EntityKey, EntityKind, EntityRecord};

use super::state::{Holder, HolderKind};

pub(super) fn entry(entities: &Entities, holder: &Holder, bucket: &str, reach: &Reach) -> AccessEntry {
    let mut entry = AccessEntry {
        holder: label(holder),
        place: if reach.keys == KeyPattern::all() {
            bucket.to_owned()
        } else {
            format!("{bucket}/{}", reach.keys.as_str())
        },
        actions: Vec::from_iter(
            reach
                .permissions
                .iter()
                .map(|permission| permission.name().to_owned()),
        ),
        summary: summary(&reach.permissions),
        source: source(&reach.source).to_owned(),
        ..AccessEntry::default()
    };
    if holder.is_disabled {
        entry.limits.push("the user is disabled".to_owned());
    } else if holder.lacks_key {
        entry.limits.push("no active access key".to_owned());
    }
    if reach.is_conditional {
        entry.limits.push("conditional".to_owned());
    }
    entry.limits.extend(
        reach
            .limited_by
            .iter()
            .map(|policy| format!("a Deny of {} may apply", source(policy))),
    );
    entry.remedy = remedy(entities, holder, bucket, &reach.source);
    entry
}

pub(super) fn label(holder: &Holder) -> String {
    let name = &holder.name;
    match holder.kind {
        HolderKind::Anonymous => "everyone (public)".to_owned(),
        HolderKind::EveryUser => "every user".to_owned(),
        HolderKind::Managed | HolderKind::Person => format!("user {name}"),
        HolderKind::Configured | HolderKind::LimitedKey => {
            format!("user {name} (key {})", holder.caller.access_key())
        }
        HolderKind::Role => format!("role {name}"),
    }
}

pub(super) fn source(source: &AccessSource) -> &str {
    match source {
        AccessSource::Owner => "ownership",
        AccessSource::Member => "membership",
        AccessSource::Admin => "the admin role",
        AccessSource::Attached(policy) => policy,
        AccessSource::BucketPolicy => "the bucket policy",
        AccessSource::Acl => "the bucket's ACL",
        AccessSource::ObjectAcl => "the object's ACL",
    }
}

fn summary(permissions: &[Permission]) -> String {
    let mut words = vec!["list", "read", "write", "delete", "share", "configure"];
    words.retain(|word| {
        permissions
            .iter()
            .any(|permission| word_for(*permission) == Some(*word))
    });
    if words.is_empty() {
        if permissions
            .iter()
            .all(|permission| permission.is_on_configuration())
        {
            return "view settings".to_owned();
        }
        words.extend(permissions.iter().map(|permission| permission.name()));
    }
    words.join(", ")
}

fn word_for(permission: Permission) -> Option<&'static str> {
    match permission {
        Permission::ListBucket | Permission::ListBucketVersions => Some("list"),
        Permission::GetObject | Permission::GetObjectVersion => Some("read"),
        Permission::PutObject => Some("write"),
        Permission::DeleteObject | Permission::DeleteObjectVersion => Some("delete"),
        Permission::PutObjectAcl
        | Permission::PutObjectVersionAcl
        | Permission::PutBucketAcl
        | Permission::PutBucketPolicy => Some("share"),
        _ if permission.is_on_configuration() && !permission.key_actions().is_empty() => Some("configure"),
        _ => None,
    }
}

/// How to end the access, as an instruction.
pub(super) fn remedy(entities: &Entities, holder: &Holder, bucket: &str, source: &AccessSource) -> String {
    let name = &holder.name;
    let command = match (source, holder.kind) {
        (AccessSource::Owner, _) => format!("buckets set-owner {bucket} NEW_OWNER"),
        (AccessSource::BucketPolicy, _) => {
            return "remove the statement in the console, or with `aws s3api put-bucket-policy`".to_owned();
        }
        (AccessSource::Acl, _) => {
            return "remove the grant with `aws s3api put-bucket-acl`".to_owned();
        }
        (AccessSource::ObjectAcl, _) => {
            return "remove the grant with `aws s3api put-object-acl`".to_owned();
        }
        (_, HolderKind::Configured) => "cluster settings edit".to_owned(),
        (_, HolderKind::Person) => {
            return "change their roles at the issuer, or run `holdfast admin access roles set`".to_owned();
        }
        (AccessSource::Member, HolderKind::Role) => format!("access roles set {name} --buckets=OTHERS"),
        (AccessSource::Admin, HolderKind::Role) => format!("access roles set {name} --unset admin_role"),
        (AccessSource::Attached(_), HolderKind::Role) => format!("access roles set {name} --groups=OTHERS"),
        (AccessSource::Member, _) => format!(
            "access users update {name} --buckets={}",
            other_buckets(holder, bucket)
        ),
        (AccessSource::Admin, _) => format!("access users update {name} --role none"),
        (AccessSource::Attached(policy), _) => {
            let commands = detachments(entities, name, bucket, policy);
            let quoted = Vec::from_iter(
                commands
                    .iter()
                    .map(|command| format!("`holdfast admin access {command}`")),
            );
            return format!("run {}", quoted.join(" and "));
        }
    };
    format!("run `holdfast admin {command}`")
}

fn other_buckets(holder: &Holder, bucket: &str) -> String {
    let mut others = holder.buckets.clone();
    others.retain(|name| !name.eq_ignore_ascii_case(bucket));
    argument_or(&others.join(","), "OTHERS").to_owned()
}

/// `text`, if it is short and a shell passes it on unchanged.
fn argument_or<'a>(text: &'a str, placeholder: &'a str) -> &'a str {
    let is_plain = text
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"/,._-".contains(&byte));
    if is_plain && text.len() <= 100 {
        text
    } else {
        placeholder
    }
}

/// One command for each way in which a managed user has an attached policy.
fn detachments(entities: &Entities, user: &str, bucket: &str, source: &str) -> Vec<String> {
    let key = EntityKind::User.key(user);
    let mut commands = Vec::new();
    let Some(entity) = entities.get(&key) else {
        return commands;
    };
    if grants_source(&key) == source {
        let grants = entity
            .grants
            .iter()
            .filter(|grant| match grant.place.strip_suffix('*') {
                Some(start) => bucket.starts_with(start),
                None => split_scope(&grant.place).0 == bucket,
            });
        let places = Vec::from_iter(grants.map(|grant| argument_or(&grant.place, "PLACE")));
        commands.push(format!("revoke --user {user} {}", places.join(" ")));
    }
    for document in &entity.documents {
        if document_source(&key, &document.name) == source {
            commands.push(format!(
                "policies detach {} --user {user} --inline",
                document.name
            ));
        }
    }
    for link in entity.links() {
        let linked = reachable(entities, vec![link.clone()]);
        if linked.iter().any(|(key, entity)| has_source(key, entity, source)) {
            commands.push(match link.kind {
                EntityKind::Group => format!("groups remove {} {user}", link.name),
                _ => format!("policies detach {} --user {user}", link.name),
            });
        }
    }
    commands
}

fn has_source(key: &EntityKey, entity: &EntityRecord, source: &str) -> bool {
    let mut documents = entity.active_documents();
    grants_source(key) == source || documents.any(|document| document_source(key, &document.name) == source)
}
