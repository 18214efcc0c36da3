//! Translates a MinIO user's groups and policies into entities that give MinIO's responses.

use std::collections::BTreeSet;

use api_admin::proto::ImportUserRequest;
use api_s3::documents::SessionPolicy;
use raft_types::teams::{EntityKey, EntityKind, EntityRecord, NamedText};
use serde_json::json;

use super::iam::{self, ARN};
use crate::handlers::entities::{EntityState, label, new_entity};

/// Stands for the user's name while a policy is parsed. It is a Unicode noncharacter.
const ANY_USER: &str = "\u{fdd0}";

/// The entities that an import must write, each after those that it links to.
#[derive(Default)]
pub(crate) struct EntityPlan {
    /// Whether the user needs no bucket grants and no statements in bucket policies.
    pub(crate) has_all_rights: bool,
    pub(crate) missing: Vec<(EntityKey, EntityRecord)>,
    pub(crate) left_out: BTreeSet<String>,
}

impl EntityPlan {
    pub(crate) fn of(request: &ImportUserRequest, mut state: EntityState) -> Result<Self, String> {
        let mut plan = Self::default();
        // Some omissions depend on all of the user's policies.
        iam::parse(&request.policies, &request.name, &mut plan.left_out)?;
        let mut without_effect = Vec::new();
        for (name, text) in request.policy_names.iter().zip(&request.policies) {
            let Some(text) = plan.translate(text)? else {
                without_effect.push(name);
                continue;
            };
            let mut policy = new_entity();
            policy.last_version = 1;
            policy.default_version = String::from("v1");
            policy.documents.push(NamedText {
                name: policy.default_version.clone(),
                text,
                created: policy.created,
            });
            plan.add(&mut state, EntityKind::Policy.key(name), policy)?;
        }
        let holder_of = |policies: &[String]| {
            let mut holder = new_entity();
            holder.attached = policies.to_vec();
            holder.attached.retain(|name| !without_effect.contains(&name));
            holder
        };
        let mut user = holder_of(&request.attached);
        for group in &request.groups {
            plan.add(
                &mut state,
                EntityKind::Group.key(&group.name),
                holder_of(&group.policies),
            )?;
            user.groups.push(group.name.clone());
        }
        plan.add(&mut state, EntityKind::User.key(&request.name), user)?;
        plan.has_all_rights = true;
        Ok(plan)
    }

    fn add(&mut self, state: &mut EntityState, key: EntityKey, new: EntityRecord) -> Result<(), String> {
        match state.stored(&key) {
            Some(old) if has_same_rights(old, &new) => {}
            Some(_) => return Err(format!("{} exists with other rights", label(&key))),
            None => {
                state.put(&key, &new).map_err(|error| error.to_string())?;
                self.missing.push((key, new));
            }
        }
        Ok(())
    }

    /// Spells out what MinIO implies. `None` if no statement is left.
    fn translate(&mut self, text: &str) -> Result<Option<String>, String> {
        let document = |statements: &[serde_json::Value]| {
            let text = json!({"Version": "2012-10-17", "Statement": statements}).to_string();
            let text = text.replace(ANY_USER, "${aws:username}");
            SessionPolicy::check_identity(&text).map_err(|error| error.message)?;
            Ok::<_, String>(text)
        };
        let on_objects = iam::actions_on(Some("*"));
        let mut statements = Vec::new();
        for mut source in iam::parse(&[text.to_owned()], ANY_USER, &mut BTreeSet::new())? {
            if !source.is_deny {
                source.actions = &source.actions - &iam::reserved();
            }
            let paths = source.resources.iter().map(String::as_str);
            let buckets: BTreeSet<_> = paths.clone().filter_map(named_buckets).collect();
            let objects: BTreeSet<_> = paths.filter(|path| path.contains(['/', '*', '?'])).collect();
            for (actions, paths) in [
                (&source.actions - &on_objects, buckets),
                (&source.actions & &on_objects, objects),
            ] {
                if actions.is_empty() || paths.is_empty() {
                    continue;
                }
                let resources: Vec<_> = paths.iter().map(|path| format!("{ARN}{path}")).collect();
                // Only a Deny is reviewed for whether it can apply, so an Allow gets its effect afterwards.
                let mut statement = json!({"Effect": "Deny", "Action": actions, "Resource": resources});
                if let Some(condition) = &source.condition {
                    statement["Condition"] = condition.clone();
                }
                if !source.is_deny {
                    if let Err(why) = document(std::slice::from_ref(&statement)) {
                        self.left_out.insert(format!("an Allow: {why}"));
                        continue;
                    }
                    statement["Effect"] = json!("Allow");
                    statement["Sid"] = json!("MinioImport");
                }
                statements.push(statement);
            }
        }
        (!statements.is_empty())
            .then(|| document(&statements))
            .transpose()
    }
}

/// The buckets that a resource names. MinIO matches it against `BUCKET/`, so `BUCKET/*` names the bucket too.
fn named_buckets(path: &str) -> Option<&str> {
    match path.split_once('/') {
        Some((buckets, keys)) => keys.trim_start_matches('*').is_empty().then_some(buckets),
        None => (path.ends_with('*') || !path.contains(['*', '?'])).then_some(path),
    }
}

fn has_same_rights(old: &EntityRecord, new: &EntityRecord) -> bool {
    let texts = old.active_documents().map(|document| &document.text);
    texts.eq(new.active_documents().map(|document| &document.text))
        && old.grants == new.grants
        && BTreeSet::from_iter(old.links()) == BTreeSet::from_iter(new.links())
}
