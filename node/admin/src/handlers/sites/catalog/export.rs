//! Reads a site's state as catalog entries. Equal states give equal entries at both sites.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use node_cluster::settings::agreement::Agreement;
use node_cluster::settings::users::declared_users;
use node_config::ClusterSettings;
use node_crypto::{ClusterSecret, Purpose};
use raft::View;
use raft_machine::{Fault, named_keys, pair, queries, secrets, teams};
use raft_types::named_key::{KeyName, NamedKeyRecord, NamedKeyState};
use raft_types::pair::catalog::{BucketEntry, Document, Entry, Indexed, KeyEntry, MirroredRecord, UserEntry};
use raft_types::records::{AccessKeyRecord, BucketRecord, DocumentKind, NameKind, UserRecord};
use raft_types::teams::{EntityKey, EntityKind, EntityRecord};
use raft_types::{BucketId, BucketName, Digest, Feature, PrincipalName, Record};
use serde_json::{Value as Json, json};

use super::super::channel::{internal, secret_of};
use super::baseline;
use crate::base::error::Error;

/// Each kind sorts after those that it refers to.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Subject {
    Policy(EntityKey),
    Group(EntityKey),
    User(PrincipalName),
    Role(String),
    FormerName(NameKind, String),
    Key(KeyName),
    Bucket(BucketName),
}

impl Subject {
    pub(super) fn parse(name: &str) -> Option<Self> {
        let (kind, name) = name.split_once('/')?;
        Some(match kind {
            "policy" => Self::Policy(EntityKind::Policy.key(name)),
            "group" => Self::Group(EntityKind::Group.key(name)),
            "user" => Self::User(name.parse().ok()?),
            "role" => Self::Role(name.to_owned()),
            "former-user" => Self::FormerName(NameKind::User, name.to_owned()),
            "former-bucket" => Self::FormerName(NameKind::Bucket, name.to_owned()),
            "key" => Self::Key(name.parse().ok()?),
            "bucket" => Self::Bucket(name.parse().ok()?),
            _ => return None,
        })
    }
}

/// What this site has under a name.
pub(super) struct Item {
    pub(super) name: String,
    pub(super) subject: Subject,
    pub(super) row: MirroredRecord,
    pub(super) baseline: Box<MirroredRecord>,
    pub(super) entry: Option<Entry>,
    pub(super) digest: Option<Digest>,
    /// Whether the entry is this site's own, and so is neither sent nor overwritten.
    pub(super) is_local: bool,
    pub(super) bucket: Option<BucketId>,
    pub(super) documents_revision: u64,
}

impl Item {
    pub(super) fn stamp(&self) -> Option<u64> {
        self.row.stamps.last().copied().filter(|_| !self.is_local)
    }

    /// Identifies the entry's content. A `Put` with a ticket has it in `replaces`, because local edits get no stamp.
    pub(super) fn content_id(&self) -> u64 {
        let prefix = self
            .digest
            .and_then(|digest| digest.0.first_chunk::<8>().copied());
        prefix.map_or(0, u64::from_le_bytes)
    }

    /// Whether it was recognized at pairing, and the primary has yet to replace it.
    pub(super) fn is_rejoining(&self) -> bool {
        self.row.stamps.is_empty() && self.row.digest.is_some()
    }

    /// Whether an entry with these stamps derives from the last state that this site has sent or received.
    pub(super) fn is_known_to(&self, stamps: &[u64]) -> bool {
        let earlier = self.baseline.stamps.first().filter(|_| self.is_rejoining());
        self.stamp()
            .or(earlier.copied())
            .is_none_or(|stamp| stamps.contains(&stamp))
    }

    /// The entry as a response has it, without secrets.
    pub(super) fn into_shown(mut self) -> Option<Entry> {
        if let Some(Entry::User(entry)) = &mut self.entry {
            entry.user.keys.iter_mut().for_each(|key| key.secret.clear());
        }
        self.entry
    }

    pub(super) fn is_announced(&self) -> bool {
        self.row.bucket == self.bucket && self.row.documents_revision == self.documents_revision
    }

    pub(super) fn is_unsent_bucket(&self) -> bool {
        self.bucket.is_some() && self.row.documents_revision == u64::MAX
    }

    pub(super) fn indexed(&self) -> Indexed {
        let is_disabled = matches!(&self.entry, Some(Entry::User(entry)) if entry.user.disabled);
        let all = keys(self.entry.as_ref()).iter();
        let disabled = all.filter(|key| is_disabled || key.disabled);
        Indexed {
            keys: disabled.map(|key| key.id.clone()).collect(),
            name: self.name.clone(),
            stamp: self.stamp(),
            is_edited: self.digest != self.row.digest || !self.is_announced(),
            exists: self.entry.is_some(),
            ..Indexed::default()
        }
    }
}

pub(super) fn keys(entry: Option<&Entry>) -> &[AccessKeyRecord] {
    match entry {
        Some(Entry::User(entry)) => &entry.user.keys,
        _ => &[],
    }
}

pub(super) fn key_ids(entry: Option<&Entry>) -> Vec<String> {
    keys(entry).iter().map(|key| key.id.clone()).collect()
}

/// The catalog in one view.
pub(super) struct Catalog {
    pub(super) view: View,
    pub(super) settings: ClusterSettings,
    /// The users of the settings, without their revoked keys.
    pub(super) declared: BTreeMap<String, UserRecord>,
    pub(super) revoked: BTreeSet<String>,
    pub(super) secret: Arc<ClusterSecret>,
    pub(super) has_level_9: bool,
    roles: Json,
    named_keys: BTreeMap<KeyName, NamedKeyRecord>,
    hosts: Vec<(String, BucketId)>,
    receives: bool,
}

impl Catalog {
    pub(super) fn read(view: &View, agreement: &Agreement) -> Result<Box<Self>, Error> {
        let (_, settings) = agreement.settings_in(view).map_err(internal)?;
        let revoked = secrets::revoked_access_keys(view)?;
        let pair = pair::get(view)?;
        Ok(Box::new(Self {
            view: view.clone(),
            declared: declared_users(&settings, &revoked),
            secret: Arc::clone(&agreement.secret),
            has_level_9: queries::has_feature(view, Feature::CatalogBaselines)?,
            roles: settings.to_json().map_err(internal)?["oidc"]["roles"].take(),
            named_keys: BTreeMap::from_iter(named_keys::all(view)?),
            hosts: queries::website_hosts(view)?,
            receives: pair.is_some_and(|pair| pair.state.receives()),
            revoked,
            settings,
        }))
    }

    /// Deletions come first, because they free key ids and host names.
    pub(super) fn items(&self) -> Result<Vec<Item>, Fault> {
        let view = &self.view;
        let mut names = BTreeSet::from_iter(pair::mirrored(view)?.into_iter().map(|(key, _)| key.name));
        for key in teams::all(view)?.keys() {
            names.insert(format!("{}/{}", key.kind.name(), key.name));
        }
        names.extend(self.declared.keys().map(|name| format!("user/{name}")));
        names.extend(self.named_keys.keys().map(|name| format!("key/{name}")));
        for (name, user) in queries::users(view)? {
            // Both sides of a bucket pair have its key, under different names.
            if !crate::handlers::users::site::is_site_user(&name, &user) {
                names.insert(format!("user/{name}"));
            }
        }
        for role in &self.settings.oidc.roles {
            names.insert(format!("role/{}", role.name));
        }
        for (key, _) in queries::former_names(view)? {
            names.insert(match key.kind {
                NameKind::User => format!("former-user/{}", key.name),
                NameKind::Bucket => format!("former-bucket/{}", key.name),
                _ => continue,
            });
        }
        for (_, bucket) in queries::buckets_after(view, None, usize::MAX)? {
            names.insert(format!("bucket/{}", bucket.name));
        }
        let mut items = Vec::new();
        for name in names {
            items.extend(self.item(name)?);
        }
        items.sort_by(|a, b| (a.entry.is_some(), &a.subject).cmp(&(b.entry.is_some(), &b.subject)));
        Ok(items)
    }

    /// `None` if the name is invalid.
    pub(super) fn item(&self, name: String) -> Result<Option<Item>, Fault> {
        let Some(subject) = Subject::parse(&name) else {
            return Ok(None);
        };
        let view = &self.view;
        let row = pair::entry_row(view, name.clone())?;
        let mut is_local = row.is_local || self.receives && row.digest.is_none();
        let mut bucket = None;
        let mut documents_revision = 0;
        let entry = match &subject {
            Subject::Policy(key) | Subject::Group(key) => self.entity(key)?.map(Box::new).map(Entry::Entity),
            Subject::User(name) => self.user(name)?,
            Subject::Role(name) => self.role(name),
            Subject::FormerName(kind, name) => {
                queries::former_name(view, *kind, name)?.map(Entry::FormerName)
            }
            Subject::Key(name) => self.named_keys.get(name).map(named_key),
            Subject::Bucket(name) => match queries::bucket_by_name(view, name)? {
                // A recreated bucket counts as deleted until the other site has deleted the earlier one.
                Some((id, record)) if row.bucket.is_none_or(|shared| shared == id) => {
                    is_local = pair::covering(view, id)?.is_none();
                    bucket = Some(id);
                    documents_revision = record.documents_revision;
                    Some(Entry::Bucket(Box::new(self.bucket(id, record)?)))
                }
                _ => None,
            },
        };
        Ok(Some(Item {
            digest: self.digest(entry.as_ref()),
            is_local: is_local && entry.is_some(),
            baseline: Box::new(pair::entry_row(view, baseline::row_name(&name))?),
            name,
            subject,
            row,
            entry,
            bucket,
            documents_revision,
        }))
    }

    pub(super) fn digest(&self, entry: Option<&Entry>) -> Option<Digest> {
        entry.map(|entry| Digest(self.secret.mac(Purpose::Fingerprints, &entry.encode())))
    }

    pub(super) fn entity(&self, key: &EntityKey) -> Result<Option<EntityRecord>, Fault> {
        let mut entity = teams::get(&self.view, key)?;
        if let Some(entity) = &mut entity {
            entity.revision = 0;
        }
        Ok(entity)
    }

    fn user(&self, name: &PrincipalName) -> Result<Option<Entry>, Fault> {
        let mut managed = queries::user(&self.view, name)?;
        if let Some(user) = &mut managed {
            user.revision = 0;
            user.role = None;
            user.keys.retain(|key| !self.revoked.contains(&key.id));
            for key in &mut user.keys {
                key.secret = Bytes::copy_from_slice(&secret_of(&self.secret, key).unwrap_or_default());
            }
        }
        let user = match self.declared.get(name.as_str()) {
            Some(declared) if !declared.keys.is_empty() || managed.is_none() => Some(declared.clone()),
            _ => managed,
        };
        let entity = self.entity(&EntityKind::User.key(name.as_str()))?;
        Ok(user.map(|user| Entry::User(Box::new(UserEntry { user, entity }))))
    }

    fn role(&self, name: &str) -> Option<Entry> {
        let roles = self.roles.as_array()?;
        let mut role = roles.iter().find(|role| role["name"] == name)?.clone();
        role.as_object_mut()?.retain(|key, _| key != "admin_role");
        Some(Entry::Role(json!([role, self.issuer_url(&role)]).to_string()))
    }

    pub(super) fn issuer_url(&self, role: &Json) -> Option<&str> {
        let issuers = &self.settings.oidc.issuers;
        let issuer = issuers.iter().find(|issuer| role["issuer"] == issuer.name)?;
        Some(issuer.url.as_str())
    }

    pub(super) fn bucket(&self, id: BucketId, record: BucketRecord) -> Result<BucketEntry, Fault> {
        let stored = queries::bucket_documents(&self.view, id)?;
        let mut documents = Vec::new();
        for &kind in DocumentKind::ALL.iter().filter(|kind| kind.follows_primary()) {
            let text = match stored
                .iter()
                .find(|one| Some(one.kind) == kind.in_bucket_documents())
            {
                Some(document) => Some(document.text.clone()),
                None => queries::document(&self.view, id, kind)?.map(|row| row.text),
            };
            documents.extend(text.map(|text| Document { kind, text }));
        }
        let hosts = self.hosts.iter().filter(|(_, bucket)| *bucket == id);
        let is_granted =
            |key: &NamedKeyRecord| key.state != NamedKeyState::Destroyed && key.buckets.contains(&id);
        let keys = self.named_keys.iter().filter(|(_, key)| is_granted(key));
        Ok(BucketEntry {
            owner: record.owner,
            versioning: record.versioning,
            lock: record.lock,
            documents,
            hosts: hosts.map(|(host, _)| host.clone()).collect(),
            keys: keys.map(|(name, _)| name.clone()).collect(),
        })
    }
}

fn named_key(key: &NamedKeyRecord) -> Entry {
    let mut users = key.users.clone();
    users.retain(|_| key.state != NamedKeyState::Destroyed);
    users.sort();
    let is_enabled = key.state == NamedKeyState::Enabled;
    Entry::Key(KeyEntry { is_enabled, users })
}
