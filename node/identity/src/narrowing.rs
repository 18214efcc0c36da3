//! The narrower of two states' rights, for restores and for sites that have diverged.

use std::collections::BTreeSet;

use api_s3::documents::Policy;
use raft_machine::teams::{self, Entities};
use raft_types::MillisUtc;
use raft_types::records::UserRecord;
use raft_types::teams::{EntityKey, EntityKind, EntityRecord, NamedText};
use serde_json::{Value, json};

/// The inline policy for the Denies that a user or group would otherwise lose.
pub const RESTORED_DENIES: &str = "restored-denies";

/// Keeps the rights that both records give. A key that `later` lacks stays only if it was created after `fork`, by the
/// clock of the node that created it.
pub fn narrow(mut user: UserRecord, later: &UserRecord, fork: MillisUtc) -> UserRecord {
    user.disabled |= later.disabled;
    user.create_buckets &= later.create_buckets;
    user.role = user.role.min(later.role);
    let has_all = |user: &UserRecord| user.buckets.iter().any(|bucket| bucket == "*");
    if has_all(&user) {
        user.buckets.clone_from(&later.buckets);
    } else if !has_all(later) {
        user.buckets.retain(|bucket| later.buckets.contains(bucket));
    }
    user.keys.retain_mut(|key| {
        let Some(later) = later.keys.iter().find(|later| later.id == key.id) else {
            return key.created > fork;
        };
        key.disabled |= later.disabled;
        key.expires = key.expires.into_iter().chain(later.expires).min();
        // Sessions are bound to the sealed secret, which changes when they are revoked.
        key.secret = later.secret.clone();
        key.actions.clone_from(&later.actions);
        key.scopes.clone_from(&later.scopes);
        true
    });
    user
}

fn statements(entity: &EntityRecord) -> Vec<Value> {
    let texts = entity.active_documents().map(|document| document.text.as_str());
    texts.flat_map(Policy::json_statements).collect()
}

pub fn is_deny(statement: &Value) -> bool {
    statement["Effect"] != "Allow"
}

/// Keeps the text unless the statements change.
fn edit(document: &mut NamedText, change: impl FnOnce(&mut Vec<Value>)) {
    let old = Policy::json_statements(&document.text);
    let mut new = old.clone();
    change(&mut new);
    if new != old {
        document.text = json!({"Version": "2012-10-17", "Statement": new}).to_string();
    }
}

/// Keeps the Allows that both states give an entity, and the Denies of either.
pub fn merge(key: &EntityKey, ours: &Entities, theirs: &Entities) -> EntityRecord {
    let later = theirs.get(key).cloned().unwrap_or_default();
    let mut merged = ours.get(key).cloned().unwrap_or_else(|| EntityRecord {
        created: later.created,
        ..EntityRecord::default()
    });
    let later_statements = statements(&later);
    let mut carried = later_statements.clone();
    for (state, holder, other) in [(ours, &merged, &later), (theirs, &later, &merged)] {
        let dropped = holder
            .links()
            .filter(|link| !other.links().any(|kept| kept == *link));
        let reached = teams::reachable(state, dropped.collect());
        carried.extend(reached.into_values().flat_map(statements));
    }
    merged.groups.retain(|name| later.groups.contains(name));
    merged.attached.retain(|name| later.attached.contains(name));
    merged.grants.retain_mut(|grant| {
        let same = later.grants.iter().find(|other| other.place == grant.place);
        grant.write &= same.is_some_and(|same| same.write);
        same.is_some()
    });
    merged.documents.retain_mut(|document| {
        let is_default = document.name == merged.default_version;
        if key.kind == EntityKind::Policy && !is_default {
            return later.documents.contains(document);
        }
        edit(document, |all| {
            all.retain(|one| is_deny(one) || later_statements.contains(one));
        });
        is_default || !Policy::json_statements(&document.text).is_empty()
    });
    let mut known: BTreeSet<_> = statements(&merged).iter().map(Value::to_string).collect();
    carried.retain(|statement| is_deny(statement) && known.insert(statement.to_string()));
    let name = match key.kind {
        EntityKind::Policy => merged.default_version.clone(),
        _ => RESTORED_DENIES.to_owned(),
    };
    if let Some(document) = merged.documents.iter_mut().find(|document| document.name == name) {
        edit(document, |all| all.extend(carried));
    } else if !carried.is_empty() {
        let text = json!({"Version": "2012-10-17", "Statement": carried}).to_string();
        let created = later.created;
        merged.documents.push(NamedText { name, text, created });
    }
    merged
}
