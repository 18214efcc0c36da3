//! Users, groups and named policies keep the Allows that both states give them, and the Denies of either.

use std::collections::BTreeSet;

use api_s3::documents::Policy;
use raft_machine::apply::Revocation;
use raft_machine::queries;
use raft_machine::teams::{self, Entities};
use raft_types::current::Feature;
use raft_types::teams::{EntityKey, EntityKind, EntityRecord, NamedText};
use serde_json::{Value, json};

use super::Comparison;
use crate::rebuild::RebuildError;

/// The inline policy for the Denies that a user or group would otherwise lose.
const RESTORED_DENIES: &str = "restored-denies";

impl Comparison<'_> {
    pub(super) fn entities(&mut self) -> Result<(), RebuildError> {
        let mut ours = teams::all(&self.draft.view())?;
        let mut theirs = teams::all(&self.later)?;
        for (entities, view) in [(&mut ours, &self.draft.view()), (&mut theirs, &self.later)] {
            for (name, _) in queries::users(view)? {
                entities.entry(EntityKind::User.key(name.as_str())).or_default();
            }
        }
        // Roles are those of the later state, so they need its groups.
        let later_groups = theirs.keys().filter(|key| key.kind == EntityKind::Group);
        // Holders sort before what they link to.
        let mut linked = BTreeSet::<EntityKey>::new();
        for key in BTreeSet::from_iter(ours.keys().chain(later_groups)) {
            let own = ours.get(key);
            let later = theirs.get(key);
            let is_only_ours = own.is_some_and(|own| match later {
                Some(later) => self.fork.is_only_ours(own.revision, later.revision),
                None => own.revision >= self.fork.index && own.created > self.fork.time,
            });
            let is_kept = later.is_some() || key.kind == EntityKind::User || linked.contains(key);
            let merged = if is_only_ours {
                own.cloned()
            } else {
                is_kept.then(|| merge(key, &ours, &theirs))
            };
            linked.extend(merged.iter().flat_map(|entity| entity.links()));
            if merged.as_ref() != own {
                self.draft.enable(Feature::Teams)?;
                self.report
                    .revoked
                    .insert(format!("{} that either state lacks or denies", rights_of(key)));
                self.report.warnings.insert(format!(
                    "users, groups and policies keep the Denies of both states, which needs feature level 8; check them, \
                     and any inline policy {RESTORED_DENIES}"
                ));
                self.revoke(Revocation::Entity(key.clone(), merged))?;
            }
        }
        Ok(())
    }
}

pub(super) fn rights_of(key: &EntityKey) -> String {
    format!("the permissions of {} {}", key.kind.name(), key.name)
}

fn statements(entity: &EntityRecord) -> Vec<Value> {
    let texts = entity.active_documents().map(|document| document.text.as_str());
    texts.flat_map(Policy::json_statements).collect()
}

fn is_deny(statement: &Value) -> bool {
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

fn merge(key: &EntityKey, ours: &Entities, theirs: &Entities) -> EntityRecord {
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
