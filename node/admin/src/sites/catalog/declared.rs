//! Applies the other site's change to a user that this site's settings declare.
//!
//! It edits the settings as an admin would, so an unchanged configuration file does not undo it.

use api_admin::port::Error;
use node_config::ClusterSettings;
use raft_machine::queries;
use raft_types::PrincipalName;
use raft_types::current::Command;
use raft_types::pair::catalog::{Entry, UserEntry};
use raft_types::records::{AccessKeyRecord, UserRecord};
use serde_json::{Value as Json, json};

use super::super::channel::internal;
use super::export::{Catalog, Item, Subject, declared_users, keys};
use super::store::{Site, invalid, managed_user};
use crate::service::fault;
use crate::users::validate::ensure;

pub(super) const DECLARED: &str = "a site's settings declare it; change it there too";

impl Site<'_> {
    /// The commands that store a user's record. A declared user stays in the settings if they can express `new`.
    /// Otherwise it becomes a managed user in the same batch, so that its keys never look deleted.
    pub(super) fn user(
        self,
        catalog: &Catalog,
        name: &PrincipalName,
        new: Option<&UserEntry>,
    ) -> Result<Vec<Command>, Error> {
        let managed = managed_user(catalog, name, new.map(|new| new.user.clone()))?;
        // A managed user hides a declared one whose keys are revoked.
        let declared = catalog.declared.get(name.as_str());
        if declared.is_none_or(|declared| declared.keys.is_empty() && new.is_some()) {
            return Ok(vec![managed]);
        }
        ensure(catalog.has_level_9, DECLARED)?;
        Ok(match new.and_then(|new| with_user(catalog, name, new)) {
            Some(settings) => {
                if let (Some(old), Some(new)) = (declared, new) {
                    self.check_pass_through(old, &new.user)?;
                }
                vec![self.replace_settings(catalog, &settings)?]
            }
            None => {
                let settings = without_user(&catalog.settings, name)?;
                vec![self.replace_settings(catalog, &settings)?, managed]
            }
        })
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
        let seen = queries::settings(&catalog.view).map_err(fault)?;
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

/// `None` unless the edited settings give exactly this user.
fn with_user(catalog: &Catalog, name: &PrincipalName, new: &UserEntry) -> Option<ClusterSettings> {
    let ([key], None) = (new.user.keys.as_slice(), &new.entity) else {
        return None;
    };
    let escaped = |text: &str| text.replace('$', "$$");
    let actions = Vec::from_iter(key.actions.iter().map(|action| action.name()));
    let scopes = Vec::from_iter(key.scopes.iter().map(|scope| escaped(scope)));
    let prefix = scopes.first().and_then(|scope| Some(scope.split_once('/')?.1));
    let secret = escaped(std::str::from_utf8(&key.secret).ok()?);
    let edited = catalog.settings.edited(|all| {
        edit_key_lists(all, |list, is_of_users| {
            for one in list.iter_mut().filter(|one| one["access_key_id"] == key.id) {
                one["secret_access_key"] = json!(secret);
                one["actions"] = json!(actions);
                if is_of_users {
                    one["scopes"] = json!(scopes);
                    one["allowed_buckets"] = json!(new.user.buckets);
                    one["create_buckets"] = new.user.create_buckets.into();
                } else {
                    one["prefix"] = json!(prefix);
                }
                if let Some(fields) = one.as_object_mut() {
                    fields.retain(|_, value| !value.is_null() && *value != json!([]));
                }
            }
        });
    });
    let settings = edited.ok()?;
    let users = declared_users(&settings, &catalog.revoked);
    (users.get(name.as_str()) == Some(&new.user)).then_some(settings)
}

fn without_user(settings: &ClusterSettings, name: &PrincipalName) -> Result<ClusterSettings, Error> {
    let name = name.as_str().replace('$', "$$");
    let edited = settings.edited(|all| {
        edit_key_lists(all, |list, _| {
            // A key without a name is a user of its own.
            list.retain(|one| one["name"].as_str().or(one["access_key_id"].as_str()) != Some(name.as_str()));
        });
    });
    edited.map_err(invalid)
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
