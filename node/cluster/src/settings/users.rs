//! The users that the settings declare, next to the managed users that a site pair brings.
//!
//! A name belongs to a declared user or to a managed one. A managed user beside a declared one would outlive the file's
//! entry, with a secret that the file may have replaced. `file_users` decides which of the two a file's edit keeps.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use node_common::audit;
use node_config::{AllowedBuckets, BucketCreation, ClusterSettings, CredentialSettings};
use node_crypto::Purpose;
use node_identity::grants::end_disabled_sessions;
use raft::View;
use raft_machine::{Fault, queries, secrets, teams};
use raft_types::commands::{Batch, PutUser};
use raft_types::records::{AccessKeyRecord, UserRecord};
use raft_types::teams::EntityKind;
use raft_types::{Command, Feature, MillisUtc, Outcome, PrincipalName, Rejection};
use serde_json::Value as Json;

use super::agreement::{Agreement, SettingsError};

/// The users of the settings by name, with their secrets in clear and without the keys in `revoked`.
pub fn declared_users(
    settings: &ClusterSettings,
    revoked: &BTreeSet<String>,
) -> BTreeMap<String, UserRecord> {
    let mut users = BTreeMap::<String, UserRecord>::new();
    let mut add = |name: &str, key: &CredentialSettings, buckets: Vec<String>, creation: BucketCreation| {
        let id = key.access_key_id.clone();
        let scope = settings.key_scopes.get(&id).cloned().unwrap_or_default();
        let user = users.entry(name.to_owned()).or_default();
        user.buckets = buckets;
        user.create_buckets = matches!(creation, BucketCreation::Allowed);
        if !revoked.contains(&id) {
            user.keys.push(AccessKeyRecord {
                id,
                secret: key.secret_access_key.expose().to_owned().into(),
                actions: scope.actions,
                scopes: scope.scopes,
                ..AccessKeyRecord::default()
            });
        }
    };
    for user in &settings.users {
        let buckets = match &user.allowed {
            AllowedBuckets::All => vec!["*".to_owned()],
            AllowedBuckets::Named(names) => names.iter().map(ToString::to_string).collect(),
        };
        add(user.name.as_str(), &user.credential, buckets, user.creation);
    }
    for bucket in &settings.buckets {
        for key in &bucket.credentials {
            let buckets = vec![bucket.name.to_string()];
            add(&key.access_key_id, key, buckets, BucketCreation::Denied);
        }
    }
    users
}

pub(super) fn all_declared(settings: &ClusterSettings) -> BTreeMap<String, UserRecord> {
    declared_users(settings, &BTreeSet::new())
}

/// Whether an entry of `users` or `credentials` declares this user. A key without a name is a user of its own.
pub fn declares(entry: &Json, name: &str) -> bool {
    let written = entry["name"].as_str().or(entry["access_key_id"].as_str());
    written.is_some_and(|written| written.replace("$$", "$") == name)
}

/// Gives a document of settings the entry that `source` has for this user, or none if it has none.
pub fn copy_user(document: &mut Json, name: &str, source: &Json) {
    copy_entry(document, "users", name, source);
    let buckets = document.get_mut("buckets").and_then(Json::as_array_mut);
    for bucket in buckets.into_iter().flatten() {
        let same = items(&source["buckets"])
            .iter()
            .find(|other| other["name"] == bucket["name"]);
        copy_entry(bucket, "credentials", name, same.unwrap_or(&Json::Null));
    }
}

fn copy_entry(section: &mut Json, key: &str, name: &str, source: &Json) {
    let mut wanted = items(&source[key])
        .iter()
        .skip_while(|entry| !declares(entry, name));
    let entry = wanted.next().cloned();
    if entry.is_some() && !section[key].is_array() {
        section[key] = Json::Array(Vec::new());
    }
    let Some(list) = section.get_mut(key).and_then(Json::as_array_mut) else {
        return;
    };
    let position = list.iter().position(|own| declares(own, name));
    match (position, entry) {
        (Some(at), Some(entry)) => list[at] = entry,
        (Some(at), None) => drop(list.remove(at)),
        // Another order would count as drift.
        (None, Some(entry)) => {
            let id = "access_key_id";
            let successor = wanted.find_map(|later| list.iter().position(|own| own[id] == later[id]));
            list.insert(successor.unwrap_or(list.len()), entry);
        }
        (None, None) => {}
    }
}

pub(super) fn items(list: &Json) -> &[Json] {
    list.as_array().map(Vec::as_slice).unwrap_or_default()
}

/// Whether a managed key is an outdated copy of the key that the settings declare for its user. Only a key that came
/// from another site's settings has no creation time.
pub fn is_stale_key(key: &AccessKeyRecord, declared: &UserRecord) -> bool {
    let is_copy = key.created == MillisUtc(0) || declared.keys.iter().any(|own| own.id == key.id);
    is_copy && !declared.keys.is_empty()
}

/// One command that runs `first` and then `last`. Unlike a command of its own, a `PutUser` in it revokes no key id.
pub(super) fn in_batch(mut first: Vec<Command>, last: Command) -> Command {
    if first.is_empty() {
        return last;
    }
    first.push(last);
    Command::Batch(Batch { commands: first })
}

pub(super) fn put_user(name: PrincipalName, revision: u64, user: Option<UserRecord>) -> Command {
    Command::PutUser(Box::new(PutUser { name, revision, user }))
}

/// Whether a managed user came from another site's settings, and has nothing that settings cannot express.
pub fn is_settings_copy(view: &View, name: &str, managed: &UserRecord) -> Result<bool, Fault> {
    let [key] = managed.keys.as_slice() else {
        return Ok(false);
    };
    let plain = UserRecord {
        revision: managed.revision,
        buckets: managed.buckets.clone(),
        create_buckets: managed.create_buckets,
        keys: vec![AccessKeyRecord {
            id: key.id.clone(),
            secret: key.secret.clone(),
            actions: key.actions.clone(),
            scopes: key.scopes.clone(),
            ..AccessKeyRecord::default()
        }],
        ..UserRecord::default()
    };
    Ok(*managed == plain && !has_entity(view, name)?)
}

impl Agreement {
    /// A managed user in the form of [`declared_users`]. A secret that cannot be opened is empty.
    pub(super) fn opened(&self, managed: &UserRecord) -> UserRecord {
        let mut user = managed.clone();
        user.revision = 0;
        for key in &mut user.keys {
            let secret = self
                .secret
                .open(Purpose::UserSecrets, key.id.as_bytes(), &key.secret);
            key.secret = Bytes::copy_from_slice(&secret.unwrap_or_default());
        }
        user
    }

    /// Handles each managed user that has the name of a declared one: deletes it if it adds nothing, and otherwise
    /// disables its stale keys. Release 0.6.0 stored such users, and so can an entry that arrives during a reload.
    pub async fn retire_duplicate_users(&self) -> Result<(), SettingsError> {
        loop {
            let Some((name, command)) = self.next_duplicate()? else {
                return Ok(());
            };
            // In a batch, dropping the declared key's id does not revoke it.
            let commands = vec![command];
            match self.metadata.execute(Command::Batch(Batch { commands })).await? {
                Outcome::Done => {
                    audit!(
                        WARN,
                        "site.catalog",
                        entry = format!("user/{name}"),
                        "deleted or disabled the managed copy of a declared user"
                    );
                }
                Outcome::Rejected(Rejection::Changed) => {}
                outcome => return Err(SettingsError::Refused(outcome)),
            }
        }
    }

    fn next_duplicate(&self) -> Result<Option<(PrincipalName, Command)>, SettingsError> {
        let view = self.metadata.local();
        if !queries::has_feature(&view, Feature::SitePairs)? {
            return Ok(None);
        }
        let (_, settings) = self.shared_in(&view)?;
        for (name, declared) in declared_users(&settings, &secrets::revoked_access_keys(&view)?) {
            let Ok(principal) = PrincipalName::new(&name) else {
                continue;
            };
            let Some(mut managed) = queries::user(&view, &principal)?.filter(|_| !declared.keys.is_empty())
            else {
                continue;
            };
            let revision = managed.revision;
            if adds_nothing(&self.opened(&managed), &declared) && !has_entity(&view, &name)? {
                return Ok(Some((principal.clone(), put_user(principal, revision, None))));
            }
            let mut is_changed = false;
            for key in &mut managed.keys {
                if !key.disabled && is_stale_key(key, &declared) {
                    key.disabled = true;
                    is_changed = true;
                }
            }
            if is_changed {
                end_disabled_sessions(&mut managed, &self.secret).map_err(SettingsError::Seal)?;
                let disable = put_user(principal.clone(), revision, Some(managed));
                return Ok(Some((principal, disable)));
            }
        }
        Ok(None)
    }
}

/// Whether a managed user has no secret, role or limit that its declared namesake lacks.
fn adds_nothing(managed: &UserRecord, declared: &UserRecord) -> bool {
    let is_declared = |key: &AccessKeyRecord| {
        let mut keys = declared.keys.iter();
        keys.any(|own| own.id == key.id && own.secret == key.secret)
    };
    managed.keys.iter().all(is_declared)
        && managed.role.is_none()
        && managed.quota_bytes == 0
        && managed.request_rate == 0
}

pub(super) fn has_entity(view: &View, name: &str) -> Result<bool, Fault> {
    Ok(teams::get(view, &EntityKind::User.key(name))?.is_some())
}
