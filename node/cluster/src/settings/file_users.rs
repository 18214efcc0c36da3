//! Decides which of a file's changes of users apply.
//!
//! Each entry is decided on its own, so one that cannot apply blocks no other entry and no removal. Such an entry is held
//! back: the node reports it as drift, and each reload of the file retries it, until the settings' user changes in
//! another way.

use std::collections::{BTreeMap, BTreeSet};

use node_config::{ClusterSettings, FileEdit, access_keys};
use node_crypto::Purpose;
use node_identity::grants::names;
use raft::View;
use raft_machine::{Fault, pair, queries, secrets};
use raft_types::pair::catalog::{Entry, UserEntry};
use raft_types::records::{FormerNameRecord, NameKind, UserRecord};
use raft_types::{Command, Digest, PrincipalName, Record};
use serde_json::{Value as Json, json};

use super::agreement::{Agreement, Load, SettingsError};
use super::users::{all_declared, copy_user, declared_users, has_entity, is_settings_copy, items, put_user};

/// The held-back entries by user name. Secret. Each has these fields:
///
/// - `base`: a document with the user's entry from before the change, if there was one.
/// - `id`: the access key id of the held-back entry.
/// - `against`: a fingerprint of the user that the settings have kept.
/// - `clash`: whether a managed user had the entry's name.
pub(super) type HeldUsers = BTreeMap<String, Json>;

type Users = BTreeMap<String, UserRecord>;

const NAME_CLASH: &str =
    "a different managed user has its name; rename it in the file, or delete the managed user and reload";
const OTHER_VERSION: &str = "the primary has sent another version; use the same file at both sites";

/// An edit of a file, as whole settings.
pub(super) struct FileVersions<'a> {
    pub(super) old: &'a ClusterSettings,
    pub(super) new: &'a ClusterSettings,
    /// The settings in effect.
    pub(super) current: &'a ClusterSettings,
    /// What the last load of the file has held back.
    pub(super) held: &'a HeldUsers,
    pub(super) load: Load,
    /// The settings that this node last saw, if nothing else shows that its changes of users are up to date.
    pub(super) last_seen: Option<&'a ClusterSettings>,
}

/// The settings that result from a file's edit, without the entries that are held back.
pub(super) struct AdmittedUsers {
    pub(super) settings: ClusterSettings,
    /// `settings` without the entries that replace managed users. Those are no new users, so their names need no check.
    pub(super) to_prepare: ClusterSettings,
    /// Deletes the replaced and removed managed users. Commit it with the settings, in a batch.
    pub(super) deletions: Vec<Command>,
    pub(super) held: HeldUsers,
    pub(super) warnings: Vec<String>,
}

/// The decisions so far.
#[derive(Default)]
struct Decisions {
    /// The entries that the edit adds or changes, or that are retried.
    edited: BTreeSet<String>,
    /// Why each entry is held back.
    held: BTreeMap<String, String>,
    /// The changes that may be older than the settings. They are never retried.
    late: BTreeSet<String>,
    /// The managed users to delete.
    deleted: BTreeMap<String, Command>,
}

impl Decisions {
    fn is_ignored(&self, name: &str) -> bool {
        self.held.contains_key(name) || self.late.contains(name)
    }

    /// Holds back each entry with a key id that another user keeps. That entry's user then keeps its own id too.
    fn hold_taken_ids(
        &mut self,
        new: &Users,
        current: &Users,
        managed: &Users,
        unchanged: &BTreeSet<&String>,
    ) {
        loop {
            let declared = current
                .iter()
                .filter(|(name, _)| self.is_ignored(name) || unchanged.contains(name));
            let staying = managed
                .iter()
                .filter(|(name, _)| !self.deleted.contains_key(*name));
            let mut owners = BTreeMap::new();
            for (name, user) in staying.chain(declared) {
                owners.extend(user.keys.iter().map(|key| (key.id.as_str(), name)));
            }
            let taken = self
                .edited
                .iter()
                .filter(|name| !self.is_ignored(name))
                .find_map(|name| {
                    let id = key_id(new.get(name))?;
                    let owner = *owners.get(id)?;
                    let is_taken = owner != name && key_id(current.get(name)) != Some(id);
                    is_taken.then(|| {
                        (
                            name.clone(),
                            format!("user {owner} has its access key id; give it another id"),
                        )
                    })
                });
            let Some((name, why)) = taken else {
                return;
            };
            self.deleted.remove(&name);
            self.held.insert(name, why);
        }
    }
}

impl Agreement {
    /// Merges `edit` into the current settings, without the users that cannot apply.
    pub(super) async fn admit_users(
        &self,
        versions: &FileVersions<'_>,
        mut edit: FileEdit,
    ) -> Result<AdmittedUsers, SettingsError> {
        let view = self.metadata.local();
        let is_paired = pair::get(&view)?.is_some();
        let [old, new, current] = [versions.old, versions.new, versions.current].map(all_declared);
        let managed = queries::users(&view)?.into_iter();
        let managed = Users::from_iter(managed.map(|(name, user)| (name.to_string(), user)));
        let revoked = secrets::revoked_access_keys(&view)?;

        let removals = Box::pin(self.remove_copies(&edit, versions.held)).await?;

        // Repeat the held-back changes that nothing has superseded. A start repeats only those that the file has
        // changed again, because a node may restart with a file that is out of date.
        let mut retried = BTreeSet::new();
        let mut held = HeldUsers::new();
        for (name, record) in versions.held {
            let Some(id) = key_id(new.get(name)) else {
                continue;
            };
            if record["against"] != self.fingerprint_text(current.get(name)) {
                continue;
            }
            let is_requested = versions.load == Load::Reload || old.get(name) != new.get(name);
            if is_requested && !revoked.contains(id) {
                copy_user(&mut edit.old, name, &record["base"]);
                retried.insert(name);
            } else {
                held.insert(name.clone(), record.clone());
            }
        }
        let mut decisions = self.decide_entries(&view, versions, &retried, &managed)?;
        decisions.deleted.extend(removals);

        // Without a pair, a new entry that reuses a name or an admin's key id refuses the file.
        let added = decisions.edited.iter().filter(|name| {
            let is_new = !current.contains_key(*name) && !managed.contains_key(*name);
            is_new && (is_paired || retried.contains(name))
        });
        let added = added.map(|name| (name.clone(), key_id(new.get(name)).map(str::to_owned)));
        let added = BTreeMap::from_iter(added);
        let refused = Box::pin(names::refused_users(&self.metadata, added)).await?;
        decisions.held.extend(refused);
        let mut unchanged = BTreeSet::new();
        if is_paired {
            let key = |users: &Users, name: &str| {
                let key = users.get(name)?.keys.first()?;
                Some((key.id.clone(), key.secret.clone()))
            };
            unchanged.extend(
                current
                    .keys()
                    .filter(|name| !retried.contains(name) && key(&old, name) == key(&new, name)),
            );
        }
        decisions.hold_taken_ids(&new, &current, &managed, &unchanged);

        for (name, why) in &decisions.held {
            tracing::error!(
                user = name.as_str(),
                why = why.as_str(),
                "ignoring a user of this node's file"
            );
            let record = json!({
                "base": only_user(&edit.old, name),
                "id": key_id(new.get(name)),
                "against": self.fingerprint_text(current.get(name)),
                "clash": why == NAME_CLASH,
            });
            held.insert(name.clone(), record);
        }
        let ignored = Vec::from_iter(decisions.held.keys().chain(&decisions.late));
        let replacing = Vec::from_iter(decisions.deleted.keys().filter(|name| new.contains_key(*name)));
        for name in &ignored {
            copy_user(&mut edit.new, name, &edit.old);
        }
        let (merged, warnings) = if ignored.is_empty() && edit.old == versions.current.to_json()? {
            (versions.new.clone(), Vec::new())
        } else {
            let merged = edit.reconcile(versions.current);
            merged.map_err(|problems| SettingsError::from(problems).of_merge())?
        };
        let to_prepare = with_users_of(merged, &replacing, versions.current)?;
        Ok(AdmittedUsers {
            settings: with_users_of(to_prepare.clone(), &replacing, versions.new)?,
            to_prepare,
            deletions: decisions.deleted.into_values().collect(),
            held,
            warnings,
        })
    }

    /// Decides between each entry of the file and the user that has its name now.
    fn decide_entries(
        &self,
        view: &View,
        versions: &FileVersions<'_>,
        retried: &BTreeSet<&String>,
        managed: &Users,
    ) -> Result<Decisions, Fault> {
        let [old, new, current] = [versions.old, versions.new, versions.current].map(all_declared);
        let last_seen = versions.last_seen.map(all_declared);
        let revoked = secrets::revoked_access_keys(view)?;
        let usable = declared_users(versions.current, &revoked);
        let pair = pair::get(view)?;
        let is_primary = pair.as_ref().is_some_and(|pair| pair.state.sends());
        let is_standby = pair.as_ref().is_some_and(|pair| pair.state.receives());
        let mut decisions = Decisions::default();
        for (name, wanted) in &new {
            let is_edited = old.get(name) != Some(wanted) || retried.contains(name);
            if is_edited {
                decisions.edited.insert(name.clone());
            }
            let has_key = key_id(usable.get(name)).is_some();
            if let (Some(managed), false, Ok(principal)) =
                (managed.get(name), has_key, PrincipalName::new(name))
            {
                let is_equal = self.opened(managed) == *wanted && !has_entity(view, name)?;
                let is_usable = wanted.keys.iter().all(|key| !revoked.contains(&key.id));
                let is_namesake =
                    was_clash(versions.held, name) && key_id(Some(wanted)) != key_id(Some(managed));
                let may_replace = is_primary && is_edited && is_usable && !is_namesake;
                if is_equal || may_replace && is_settings_copy(view, name, managed)? {
                    decisions
                        .deleted
                        .insert(name.clone(), put_user(principal, managed.revision, None));
                } else if is_edited {
                    decisions.held.insert(name.clone(), NAME_CLASH.to_owned());
                }
            } else if is_edited
                && current.contains_key(name)
                && ![old.get(name), Some(wanted)].contains(&current.get(name))
            {
                // The file may be older than this third version, and would then bring back a replaced secret.
                let digest = usable.get(name).map(|user| self.user_digest(user));
                let is_exchanged = pair::entry_row(view, format!("user/{name}"))?.digest == digest;
                // Only a standby can tell that the other site sent it. At a primary, another node's file may have.
                let is_sent = is_standby && is_exchanged;
                // An admin's limits on a key that leaves the file must not keep its secret valid.
                let old_id = key_id(old.get(name));
                let drops_key = key_id(current.get(name)) == old_id && key_id(Some(wanted)) != old_id;
                let is_known = is_sent || is_exchanged && drops_key;
                let is_news = |seen: &Users| !is_known || seen.get(name) != current.get(name);
                let is_revoked =
                    pair.is_some() && key_id(Some(wanted)).is_some_and(|id| revoked.contains(id));
                if is_revoked || !retried.contains(name) && last_seen.as_ref().is_some_and(is_news) {
                    tracing::error!(
                        user = name.as_str(),
                        "ignoring this file's change of a user, because the settings have another version; update the \
                         file, or if it is right, run `holdfast admin cluster settings edit`"
                    );
                    decisions.late.insert(name.clone());
                } else if is_sent {
                    decisions.held.insert(name.clone(), OTHER_VERSION.to_owned());
                }
            }
        }
        Ok(decisions)
    }

    /// The commands that delete the managed copies of the users that leave the file, by user name.
    pub(super) async fn remove_copies(
        &self,
        edit: &FileEdit,
        held: &HeldUsers,
    ) -> Result<BTreeMap<String, Command>, SettingsError> {
        let view = self.metadata.local();
        let mut deleted = BTreeMap::new();
        let Some(pair) = pair::get(&view)? else {
            return Ok(deleted);
        };
        let [old, new] = [&edit.old, &edit.new].map(entries_by_user);
        for (principal, user) in queries::users(&view)? {
            let name = principal.to_string();
            let written = old
                .get(&name)
                .and_then(|entry| entry["access_key_id"].as_str().or(entry["access_key"].as_str()));
            let held_id = held.get(&name).and_then(|record| record["id"].as_str());
            let id = written.map(|id| id.replace("$$", "$"));
            let (Some(id), Some(own_id)) = (id.as_deref().or(held_id), key_id(Some(&user))) else {
                continue;
            };
            // At a standby or after a clash, an entry with another id may have been a namesake of the other site's user.
            let is_same_user = id == own_id || pair.state.sends() && !was_clash(held, &name);
            if !new.contains_key(&name) && is_same_user && is_settings_copy(&view, &name, &user)? {
                let former = FormerNameRecord::held_by(own_id);
                names::record(&self.metadata, NameKind::User, &name, former).await?;
                deleted.insert(name, put_user(principal, user.revision, None));
            }
        }
        Ok(deleted)
    }

    /// The digest that the catalog of a site pair has for a declared user.
    fn user_digest(&self, user: &UserRecord) -> Digest {
        let user = user.clone();
        let entry = Entry::User(Box::new(UserEntry { user, entity: None }));
        Digest(self.secret.mac(Purpose::Fingerprints, &entry.encode()))
    }

    fn fingerprint_text(&self, user: Option<&UserRecord>) -> Json {
        json!(user.map(|user| hex::encode(self.user_digest(user).0)))
    }
}

fn was_clash(held: &HeldUsers, name: &str) -> bool {
    held.get(name).is_some_and(|record| record["clash"] == true)
}

fn key_id(user: Option<&UserRecord>) -> Option<&str> {
    Some(user?.keys.first()?.id.as_str())
}

/// The entries of `users` and `credentials` in a document, by user name.
pub(super) fn entries_by_user(document: &Json) -> BTreeMap<String, &Json> {
    let named = access_keys(document).filter_map(|entry| {
        let written = entry["name"].as_str().or(entry["access_key_id"].as_str())?;
        Some((written.replace("$$", "$"), entry))
    });
    named.collect()
}

/// A document with only this user's entries.
fn only_user(document: &Json, name: &str) -> Json {
    let buckets = items(&document["buckets"]).iter();
    let buckets = Vec::from_iter(buckets.map(|bucket| json!({"name": bucket["name"]})));
    let mut only = json!({"buckets": buckets});
    copy_user(&mut only, name, document);
    only
}

fn with_users_of(
    settings: ClusterSettings,
    names: &[&String],
    source: &ClusterSettings,
) -> Result<ClusterSettings, SettingsError> {
    if names.is_empty() {
        return Ok(settings);
    }
    let source = source.to_json()?;
    let edited = settings.edited(|document| {
        for name in names {
            copy_user(document, name, &source);
        }
    });
    edited.map_err(|problems| SettingsError::from(problems).of_merge())
}
