//! The narrower of two states' rights, for restores and for sites that have diverged.

mod allows;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use allows::{Allow, common_grants, is_granted};
use api_s3::documents::{MAX_POLICY_BYTES, Policy, SessionPolicy};
use raft_machine::teams::{self, Entities};
use raft_types::records::UserRecord;
use raft_types::teams::{EntityKey, EntityKind, EntityRecord, MAX_ENTITY_BYTES, NamedText};
use raft_types::{MillisUtc, Record};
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

/// Whether a policy statement is anything but an Allow.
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
    let by_text = merge_with(key, ours, theirs, |_, _| Vec::new());
    let by_parts = merge_with(key, ours, theirs, common_parts);
    if is_within_limits(&by_parts, &by_text) {
        by_parts
    } else {
        by_text
    }
}

/// The Allows that both bucket policies give, and the Denies of either. `None` stands for no policy.
pub fn merge_bucket_policies(ours: Option<&str>, theirs: Option<&str>) -> Option<String> {
    let ours = ours.map(Policy::json_statements).unwrap_or_default();
    let theirs = theirs.map(Policy::json_statements).unwrap_or_default();
    let mut kept = Vec::new();
    let mut parts = Vec::new();
    for statement in ours {
        if is_deny(&statement) || theirs.contains(&statement) {
            kept.push(statement);
        } else {
            parts.extend(common_parts(&statement, &theirs));
        }
    }
    for deny in theirs.into_iter().filter(is_deny) {
        if !kept.contains(&deny) {
            kept.push(deny);
        }
    }
    let text = |all: &[Value]| {
        (!all.is_empty()).then(|| json!({"Version": "2012-10-17", "Statement": all}).to_string())
    };
    let by_text = text(&kept);
    kept.extend(parts);
    text(&kept)
        .filter(|by_parts| by_parts.len() as u64 <= MAX_POLICY_BYTES)
        .or(by_text)
}

fn common_parts(statement: &Value, others: &[Value]) -> Vec<Value> {
    Allow::parse(statement).map_or_else(Vec::new, |allow| allow.within(others))
}

/// An intersection can be larger than either policy. A document that `fallback` has too is no reason to prefer that.
fn is_within_limits(entity: &EntityRecord, fallback: &EntityRecord) -> bool {
    let is_accepted = |document: &NamedText| {
        fallback.documents.contains(document) || SessionPolicy::check_identity(&document.text).is_ok()
    };
    if entity.encoded_len() > MAX_ENTITY_BYTES || !entity.documents.iter().all(is_accepted) {
        return false;
    }
    let policies: Vec<_> = entity
        .active_documents()
        .filter_map(|document| SessionPolicy::parse_identity(&document.text).ok())
        .collect();
    SessionPolicy::check_total_cost("", policies.iter()).is_ok()
}

/// Describes the links, grants and Allows of `before` that `after` lacks, wholly or in part.
pub fn dropped_rights(before: &EntityRecord, after: &EntityRecord) -> Vec<String> {
    let links = before
        .links()
        .filter(|link| !after.links().any(|kept| kept == *link));
    let mut dropped = Vec::from_iter(links.map(|link| format!("{} {}", link.kind.name(), link.name)));
    for grant in before
        .grants
        .iter()
        .filter(|grant| !is_granted(grant, &after.grants))
    {
        let access = if grant.write { "write" } else { "read" };
        dropped.push(format!("the {access} grant on {}", grant.place));
    }
    let kept = statements(after);
    for statement in statements(before)
        .iter()
        .filter(|one| !is_deny(one) && !kept.contains(one))
    {
        let Some(allow) = Allow::parse(statement) else {
            dropped.push(format!("the statement {statement}"));
            continue;
        };
        for (action, resources) in allow.uncovered(&kept) {
            dropped.push(format!("{action} on {}", resources.join(", ")));
        }
    }
    dropped
}

/// `remainder` gives what stays of an Allow that the other state's statements do not contain.
fn merge_with(
    key: &EntityKey,
    ours: &Entities,
    theirs: &Entities,
    remainder: impl Fn(&Value, &[Value]) -> Vec<Value>,
) -> EntityRecord {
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
    merged.grants = common_grants(&merged.grants, &later.grants);
    merged.documents.retain_mut(|document| {
        let is_default = document.name == merged.default_version;
        if key.kind == EntityKind::Policy && !is_default {
            return later.documents.contains(document);
        }
        edit(document, |all| {
            for one in std::mem::take(all) {
                if is_deny(&one) || later_statements.contains(&one) {
                    all.push(one);
                } else {
                    all.extend(remainder(&one, &later_statements));
                }
            }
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
