//! Applies the other site's change to a user that this site's settings or file declare.
//!
//! It edits the settings as an admin would, so an unchanged configuration file does not undo it.

use std::collections::BTreeSet;
use std::sync::Arc;

use node_cluster::settings::users::{copy_user, declared_users, declares, is_settings_copy};
use node_common::audit;
use node_config::{ClusterSettings, access_keys};
use node_identity::grants::names;
use raft_machine::queries;
use raft_types::pair::catalog::{Entry, Indexed, Put, UserEntry};
use raft_types::records::{AccessKeyRecord, FormerNameRecord, NameKind, UserRecord};
use raft_types::teams::EntityKind;
use raft_types::{Command, Outcome, PrincipalName};
use serde_json::{Value as Json, json};

use super::super::channel::internal;
use super::export::{Catalog, Item, Subject, keys};
use super::store::{Site, invalid, managed_user, put_user};
use crate::base::error::Error;
use crate::handlers::users::validate::ensure;

pub(super) const DECLARED: &str = "a site's settings declare it; change it there too";

impl Site<'_> {
    /// The commands that store a user's record. A declared user stays in the settings if they can express `new`.
    /// Otherwise it becomes a managed user in the same batch, so that its keys never look deleted. Any other user is
    /// managed, unless this node's file has exactly `new`.
    pub(super) fn user(
        self,
        catalog: &Catalog,
        name: &PrincipalName,
        new: Option<&UserEntry>,
    ) -> Result<Vec<Command>, Error> {
        let managed = managed_user(catalog, name, new.map(|new| new.user.clone()))?;
        let declared = catalog.declared.get(name.as_str());
        // A managed user hides a declared one whose keys are revoked.
        let has_key = declared.is_some_and(|declared| !declared.keys.is_empty());
        if !catalog.has_level_9 {
            ensure(declared.is_none() || !has_key && new.is_some(), DECLARED)?;
            return Ok(vec![managed]);
        }
        let replaced = queries::user(&catalog.view, name)?;
        let replaced = replaced.filter(|_| !has_key);
        // Deleting a managed user also deletes its admin role and its entity.
        let entity = catalog.entity(&EntityKind::User.key(name.as_str()));
        let has_entity = entity?.is_some();
        let stays_managed = replaced
            .as_ref()
            .is_some_and(|user| user.role.is_some() || has_entity);
        let file = Arc::clone(&self.service.config.lock().cluster.file);
        if let Some(new) = new.filter(|new| new.entity.is_none() && !stays_managed)
            && let Some(settings) = with_user(catalog, &file.cluster_keys, name.as_str(), &new.user)
        {
            let allowed = self.check_pass_through(declared.unwrap_or(&UserRecord::default()), &new.user);
            if declared.is_some() || allowed.is_ok() {
                allowed?;
                let mut commands = vec![self.replace_settings(catalog, &settings)?];
                commands.extend(replaced.map(|user| put_user(name, user.revision, None)));
                return Ok(commands);
            }
        }
        if declared.is_none() {
            return Ok(vec![managed]);
        }
        let without = catalog
            .settings
            .edited(|all| copy_user(all, name.as_str(), &Json::Null));
        Ok(vec![
            self.replace_settings(catalog, &without.map_err(invalid)?)?,
            managed,
        ])
    }

    /// At the primary, deletes a user that only the standby's settings declared, once they have dropped it. No file of
    /// this site could remove it.
    pub(super) async fn follow_removal(self, theirs: &Indexed) -> Result<(), Error> {
        if theirs.exists || !theirs.is_edited || theirs.stamp.is_none() {
            return Ok(());
        }
        let (catalog, item) = self.read(&theirs.name).await?;
        let Subject::User(name) = &item.subject else {
            return Ok(());
        };
        let Some(user) = queries::user(&catalog.view, name)? else {
            return Ok(());
        };
        let is_unchanged = item.row.stamps.last() == theirs.stamp.as_ref() && item.digest == item.row.digest;
        if !is_unchanged
            || catalog.declared.contains_key(name.as_str())
            || !is_settings_copy(&catalog.view, name.as_str(), &user)?
        {
            return Ok(());
        }
        let metadata = &self.service.metadata;
        for key in &user.keys {
            let former = FormerNameRecord::held_by(&key.id);
            let recorded = Box::pin(names::record(metadata, NameKind::User, name.as_str(), former)).await;
            recorded.map_err(internal)?;
        }
        let deleted = Box::pin(metadata.execute(put_user(name, user.revision, None))).await;
        let outcome = deleted?;
        ensure(outcome == Outcome::Done, "it has just changed")?;
        audit!(
            WARN,
            "site.catalog",
            entry = item.name,
            "deleted a user that the other site's settings have removed"
        );
        Ok(())
    }

    /// Pass-through buckets use this site's provider account, so the other site must not choose who reaches them.
    fn check_pass_through(self, old: &UserRecord, new: &UserRecord) -> Result<(), Error> {
        let passed = self.service.config.lock().node.pass_through.clone();
        for bucket in passed.and_then(|passed| passed.buckets).unwrap_or_default() {
            let before = pass_through_keys(old, &bucket);
            let after = pass_through_keys(new, &bucket);
            let rule = format!("its change gives access to the pass-through bucket {bucket}, and {DECLARED}");
            ensure(after.iter().all(|key| before.contains(key)), rule)?;
        }
        Ok(())
    }

    fn replace_settings(self, catalog: &Catalog, new: &ClusterSettings) -> Result<Command, Error> {
        let agreement = &self.service.agreement;
        agreement.validate(new).map_err(invalid)?;
        let seen = queries::settings(&catalog.view)?;
        let seen = seen.ok_or_else(|| internal("the cluster has no settings"))?;
        agreement.replace_command(&seen, new).map_err(invalid)
    }
}

/// The keys of a declared user that reach a pass-through bucket. A key with limits reaches none.
fn pass_through_keys(user: &UserRecord, bucket: &str) -> Vec<AccessKeyRecord> {
    let is_allowed = user
        .buckets
        .iter()
        .any(|name| name == "*" || name.eq_ignore_ascii_case(bucket));
    let mut reaching = user.keys.clone();
    reaching.retain(|key| is_allowed && key.actions.is_empty() && key.scopes.is_empty());
    reaching
}

/// Whether this site's settings have replaced a key that `other` still has. That revokes no id, so no merge is safe.
pub(super) fn has_replaced_key(catalog: &Catalog, item: &Item, other: Option<&Entry>) -> bool {
    let Subject::User(name) = &item.subject else {
        return false;
    };
    let Some(declared) = catalog.declared.get(name.as_str()) else {
        return false;
    };
    let is_replaced = |theirs: &AccessKeyRecord| match declared.keys.iter().find(|own| own.id == theirs.id) {
        Some(own) => !theirs.secret.is_empty() && theirs.secret != own.secret,
        None => item.row.keys.contains(&theirs.id),
    };
    !declared.keys.is_empty() && keys(other).iter().any(is_replaced)
}

/// Whether this site's settings have changed a user that the primary, which sends `put`, has left as both had it. The
/// same file may reach the standby first, and the primary has revoked nothing that narrowing would have to apply.
pub(super) fn is_ahead(catalog: &Catalog, item: &Item, put: &Put) -> bool {
    let Subject::User(name) = &item.subject else {
        return false;
    };
    let declared = catalog.declared.get(name.as_str());
    declared.is_some_and(|declared| !declared.keys.is_empty())
        && put.ticket.is_none()
        && put.stamps.last() == item.row.stamps.last()
        && catalog.digest(put.entry.as_ref()) == item.row.digest
}

/// `None` unless the edited settings give exactly this user. They keep to the wording of this node's `file`, because
/// any other counts as drift.
fn with_user(catalog: &Catalog, file: &Json, name: &str, new: &UserRecord) -> Option<ClusterSettings> {
    let attempt = |edit: &dyn Fn(&mut Json)| {
        let settings = catalog.settings.edited(edit).ok()?;
        let users = declared_users(&settings, &catalog.revoked);
        (users.get(name) == Some(new)).then_some(settings)
    };
    let in_file = access_keys(file).find(|entry| declares(entry, name));
    if in_file.is_some()
        && let Some(settings) = attempt(&|all| copy_user(all, name, file))
    {
        return Some(settings);
    }

    let old = declared_users(&catalog.settings, &BTreeSet::new()).remove(name)?;
    let ([old_key], [key]) = (old.keys.as_slice(), new.keys.as_slice()) else {
        return None;
    };
    let escaped = |text: &str| text.replace('$', "$$");
    let actions = Vec::from_iter(key.actions.iter().map(|action| action.name()));
    let scopes = Vec::from_iter(key.scopes.iter().map(|scope| escaped(scope)));
    let prefix = scopes.first().and_then(|scope| Some(scope.split_once('/')?.1));
    let secret = escaped(std::str::from_utf8(&key.secret).ok()?);
    let edit = |all: &mut Json, create_buckets: Option<&Json>| {
        edit_key_lists(all, |list, is_of_users| {
            for one in list.iter_mut().filter(|one| declares(one, name)) {
                one["access_key_id"] = json!(escaped(&key.id));
                one["secret_access_key"] = json!(secret);
                if key.actions != old_key.actions {
                    one["actions"] = json!(actions);
                }
                if key.scopes != old_key.scopes && is_of_users {
                    one["scopes"] = json!(scopes);
                } else if key.scopes != old_key.scopes {
                    one["prefix"] = json!(prefix);
                }
                if is_of_users && new.buckets != old.buckets {
                    one["allowed_buckets"] = json!(new.buckets);
                }
                if let Some(value) = create_buckets.filter(|_| is_of_users) {
                    one["create_buckets"] = value.clone();
                }
                if let Some(fields) = one.as_object_mut() {
                    fields.retain(|_, value| !value.is_null() && *value != json!([]));
                }
            }
        });
    };
    // Its default follows `allowed_buckets`, so a value that the file lacks would outlast the file's next change of those.
    let as_in_file = in_file.map(|entry| &entry["create_buckets"]);
    let explicit = Json::Bool(new.create_buckets);
    attempt(&|all| edit(all, as_in_file)).or_else(|| attempt(&|all| edit(all, Some(&explicit))))
}

/// Calls `edit` with `users` and `true`, and with each bucket's `credentials` and `false`.
fn edit_key_lists(document: &mut Json, edit: impl Fn(&mut Vec<Json>, bool)) {
    if let Some(Json::Array(users)) = document.get_mut("users") {
        edit(users, true);
    }
    if let Some(Json::Array(buckets)) = document.get_mut("buckets") {
        for bucket in buckets {
            if let Some(Json::Array(credentials)) = bucket.get_mut("credentials") {
                edit(credentials, false);
            }
        }
    }
}
