//! Validates an entry, and stores it together with its row.

use std::collections::BTreeMap;

use api_s3::documents::BucketDocuments;
use api_s3::documents::notification::NotificationRules;
use api_s3::documents::website::Website;
use node_config::OPERATOR;
use node_crypto::Purpose;
use node_identity::grants::end_disabled_sessions;
use raft_machine::{queries, teams};
use raft_types::commands::{
    Batch, BucketTarget, ConfigureBucket, CreateBucket, DeleteBucket, Edit, IfUnchanged, Mirror,
    PutFormerName, PutUser, SetBucketOwner, SetVersioning,
};
use raft_types::document::PutDocument;
use raft_types::named_key::{Grantee, KeyName, NamedKeyChange};
use raft_types::pair::catalog::{BucketEntry, Entry, KeyEntry};
use raft_types::pair::{PairChange, PairRecord, SITE_USER};
use raft_types::records::{AccessKeyRecord, BucketDocument, DocumentKind, UserRecord, Versioning};
use raft_types::teams::{EntityKey, EntityKind, EntityRecord, PutEntity};
use raft_types::website::AssignHost;
use raft_types::{BucketId, BucketName, Command, Feature, Outcome, PrincipalName, Rejection};
use serde_json::Value as Json;

use super::super::channel::{internal, secret_of};
use super::export::{Catalog, Item, Subject};
use super::levels::bucket_needs_level_9;
use crate::base::error::Error;
use crate::base::service::{AdminService, require};
use crate::handlers::users::validate::ensure;

/// This site. Its commands are rejected once `pair` is outdated.
#[derive(Clone, Copy)]
pub(super) struct Site<'a> {
    pub(super) service: &'a AdminService,
    pub(super) pair: &'a PairRecord,
}

pub(super) fn invalid(error: impl std::fmt::Display) -> Error {
    Error::Invalid(error.to_string())
}

pub(super) async fn execute(service: &AdminService, mirror: Mirror) -> Result<Outcome, Error> {
    let outcome = Box::pin(service.metadata.execute(Command::Mirror(Box::new(mirror)))).await;
    match outcome? {
        Outcome::Rejected(Rejection::Changed) => {
            let why = "it has just changed, or conflicts with the site's settings or host names";
            Err(Error::Changed(why.to_owned()))
        }
        Outcome::Rejected(Rejection::BucketNotEmpty) => {
            Err(invalid("its deletion waits for its versions and snapshots"))
        }
        Outcome::Rejected(why) => Err(invalid(format!("the site has rejected it ({why:?})"))),
        outcome => Ok(outcome),
    }
}

impl Site<'_> {
    /// Stores the item's row and runs the commands, unless the row has changed since it was read.
    pub(super) async fn commit(self, item: &mut Item, commands: Vec<Command>) -> Result<Outcome, Error> {
        item.row.revision += 1;
        let mirror = Mirror {
            pair_revision: self.pair.revision,
            name: item.name.clone(),
            record: Some(item.row.clone()),
            command: (!commands.is_empty()).then_some(Command::Batch(Batch { commands })),
        };
        execute(self.service, mirror).await
    }

    /// The commands that turn the item into `new`. A new bucket, a new named key and a role are stored at once.
    pub(super) async fn prepare(
        self,
        catalog: &Catalog,
        item: &mut Item,
        new: Option<&Entry>,
    ) -> Result<Vec<Command>, Error> {
        Ok(match (&item.subject, new) {
            (Subject::Bucket(name), Some(Entry::Bucket(new))) => {
                let name = name.clone();
                let bucket = self.cover(item, name, new).await?;
                self.bucket(catalog, bucket, new).await?
            }
            _ if item.entry.as_ref() == new => Vec::new(),
            (Subject::Bucket(_), None) => {
                super::deleted::check_deletable(catalog, item)?;
                let delete = item.bucket.map(|bucket| DeleteBucket { bucket });
                Vec::from_iter(delete.map(Command::DeleteBucket))
            }
            (Subject::Policy(key) | Subject::Group(key), Some(Entry::Entity(new))) => {
                self.entity(catalog, key, Some(&**new)).await?
            }
            (Subject::Policy(key) | Subject::Group(key), None) => self.entity(catalog, key, None).await?,
            (Subject::User(name), Some(Entry::User(new))) => {
                let key = EntityKind::User.key(name.as_str());
                let mut commands = self.user(catalog, name, Some(&**new))?;
                commands.extend(self.entity(catalog, &key, new.entity.as_ref()).await?);
                commands
            }
            (Subject::User(name), None) => self.user(catalog, name, None)?,
            (Subject::Role(name), None | Some(Entry::Role(_))) => {
                Box::pin(self.store_role(catalog, name, new)).await?;
                Vec::new()
            }
            (Subject::FormerName(kind, name), Some(Entry::FormerName(new))) => {
                let put = PutFormerName::new(*kind, name, new.clone());
                vec![Command::PutFormerName(put)]
            }
            (Subject::Key(name), Some(Entry::Key(new))) => self.key(name, item.entry.as_ref(), new).await?,
            (Subject::FormerName(..) | Subject::Key(_), None) => Vec::new(),
            _ => return Err(invalid("the entry is of another kind than its name")),
        })
    }

    async fn entity(
        self,
        catalog: &Catalog,
        key: &EntityKey,
        new: Option<&EntityRecord>,
    ) -> Result<Vec<Command>, Error> {
        if catalog.entity(key)?.as_ref() == new {
            return Ok(Vec::new());
        }
        if let Some(new) = new {
            let mut entities = self.service.entities().await?;
            entities.put(key, new)?;
        }
        Ok(vec![Command::PutEntity(Box::new(PutEntity {
            kind: key.kind,
            name: key.name.clone(),
            table_revision: teams::revision(&catalog.view)?,
            entity: new.cloned(),
        }))])
    }

    async fn store_role(self, catalog: &Catalog, name: &str, new: Option<&Entry>) -> Result<(), Error> {
        let document = catalog.settings.to_json().map_err(internal)?;
        let mut roles = document["oidc"]["roles"].as_array().cloned().unwrap_or_default();
        let position = roles.iter().position(|role| role["name"] == name);
        let old = position.map(|at| roles.remove(at)).unwrap_or_default();
        if let Some(Entry::Role(text)) = new {
            let (mut role, url) = serde_json::from_str::<(Json, String)>(text).map_err(invalid)?;
            ensure(role["name"] == name, "the role is malformed")?;
            let rule = "add its issuer at both sites, with the same name and URL";
            ensure(catalog.issuer_url(&role) == Some(url.as_str()), rule)?;
            // The other site must not choose who administers this one.
            let guarded = ["issuer", "conditions", "actions", "scopes"];
            let is_revived = old["disabled"] == true && role["disabled"] != true;
            role["admin_role"] = Json::Null;
            if !is_revived && guarded.iter().all(|key| role[*key] == old[*key]) {
                role["admin_role"] = old["admin_role"].clone();
            }
            roles.insert(position.unwrap_or(roles.len()), role);
        }
        let roles = (!roles.is_empty())
            .then_some(roles)
            .map_or(Json::Null, Json::Array);
        let new = catalog
            .settings
            .edited(|all| all["oidc"]["roles"] = roles)
            .map_err(invalid)?;
        self.service.agreement.validate(&new).map_err(invalid)?;
        let seen = queries::settings(&catalog.view)?;
        let seen = seen.ok_or_else(|| internal("the cluster has no settings"))?;
        Box::pin(self.service.commit_settings(&seen, &new))
            .await
            .map(drop)
    }

    async fn key(self, name: &KeyName, old: Option<&Entry>, new: &KeyEntry) -> Result<Vec<Command>, Error> {
        let (was_enabled, users) = if let Some(Entry::Key(old)) = old {
            (old.is_enabled, old.users.clone())
        } else {
            let created = Box::pin(self.service.keys.create_named(name, None)).await;
            created.map_err(invalid)?;
            (true, Vec::new())
        };
        let mut commands = match (was_enabled, new.is_enabled) {
            (false, true) => vec![NamedKeyChange::Enable.command(name)],
            (true, false) => vec![NamedKeyChange::Disable.command(name)],
            _ => Vec::new(),
        };
        for (user, is_added) in changes(&users, &new.users) {
            commands.push(grant(name, Grantee::User(user), is_added));
        }
        Ok(commands)
    }

    /// Creates the bucket if necessary. It gets its owner only once it is covered, and so refuses clients' writes.
    async fn cover(self, item: &mut Item, name: BucketName, new: &BucketEntry) -> Result<BucketId, Error> {
        validate(&name, new)?;
        if bucket_needs_level_9(&name, new) {
            require(&self.service.metadata.local(), Feature::ClientCompatibility)?;
        }
        let reserved = &self.service.agreement.rules.reserved_buckets;
        ensure(!reserved.contains(&name.to_string()), "its name is reserved")?;
        let bucket = match queries::bucket_by_name(&self.service.metadata.local(), &name)? {
            Some((bucket, _)) if item.bucket == Some(bucket) && !item.is_local => return Ok(bucket),
            Some((bucket, _)) if item.bucket == Some(bucket) || item.row.ticket.is_some() => bucket,
            _ => {
                let owner = PrincipalName::new(OPERATOR).map_err(internal)?;
                let create = Command::CreateBucket(CreateBucket { name, owner });
                match self.commit(item, vec![create]).await? {
                    Outcome::BucketCreated(bucket) => bucket,
                    other => return Err(internal(format!("unexpected outcome {other:?}"))),
                }
            }
        };
        self.commit(item, vec![PairChange::Cover(bucket).command()])
            .await?;
        Ok(bucket)
    }

    async fn bucket(
        self,
        catalog: &Catalog,
        bucket: BucketId,
        new: &BucketEntry,
    ) -> Result<Vec<Command>, Error> {
        let found = self.service.query(move |view| Ok(queries::bucket(view, bucket)?));
        let record = found.await?.ok_or_else(|| invalid("it was just deleted"))?;
        let old = catalog.bucket(bucket, record)?;
        let mut commands = Vec::new();
        let rule = "versioning and Object Lock cannot be turned off; enable them at both sites";
        ensure(!is_reverted(&old, new), rule)?;
        let changes_owner = new.owner != old.owner;
        if changes_owner {
            let set = SetBucketOwner::new(bucket, new.owner.clone());
            commands.push(Command::SetBucketOwner(set));
        }
        let versioning = new.versioning;
        if versioning != old.versioning {
            commands.push(Command::SetVersioning(SetVersioning { bucket, versioning }));
        }
        let mut configure = Box::new(ConfigureBucket {
            bucket: BucketTarget::Existing(bucket),
            documents: Vec::new(),
            lock: new.lock.filter(|_| new.lock != old.lock),
        });
        for &kind in DocumentKind::ALL.iter().filter(|kind| kind.follows_primary()) {
            let text = new.text(kind).to_owned();
            match kind.in_bucket_documents() {
                // A new owner drops some documents.
                _ if text == old.text(kind) && !changes_owner => {}
                Some(kind) => configure.documents.push(BucketDocument { kind, text }),
                None => commands.push(Command::PutDocument(Box::new(PutDocument {
                    bucket,
                    kind,
                    text,
                    seen: None,
                }))),
            }
        }
        if configure.lock.is_some() || !configure.documents.is_empty() {
            let edit = Edit::Bucket(configure);
            let seen = queries::replaced_revision(&catalog.view, &edit)?;
            commands.push(Command::IfUnchanged(Box::new(IfUnchanged::new(seen, edit))));
        }
        for (host, is_added) in changes(&old.hosts, &new.hosts) {
            let holder = queries::website_host(&catalog.view, host.clone())?;
            let holder = queries::bucket(&catalog.view, holder.unwrap_or(bucket))?;
            let assign = |bucket| {
                let host = host.clone();
                Command::AssignHost(Box::new(AssignHost { host, bucket }))
            };
            // A host's row outlives its bucket.
            commands.extend(holder.is_none().then(|| assign(None)));
            commands.push(assign(is_added.then_some(bucket)));
        }
        for (key, is_added) in changes(&old.keys, &new.keys) {
            commands.push(grant(&key, Grantee::Bucket(bucket), is_added));
        }
        Ok(commands)
    }
}

/// Whether `new` turns off versioning or Object Lock, which no bucket can.
pub(super) fn is_reverted(old: &BucketEntry, new: &BucketEntry) -> bool {
    new.versioning == Versioning::Off && old.versioning != Versioning::Off
        || new.lock.is_none() && old.lock.is_some()
}

fn validate(name: &BucketName, bucket: &BucketEntry) -> Result<(), Error> {
    for document in &bucket.documents {
        let text = document.text.clone();
        let parsed = match (document.kind, document.kind.in_bucket_documents()) {
            (_, Some(kind)) => {
                BucketDocuments::parse(name.as_str(), vec![BucketDocument { kind, text }]).map(drop)
            }
            (DocumentKind::Notification, _) => NotificationRules::parse(&text).map(drop),
            (DocumentKind::Website, _) => Website::parse(&text).map(drop),
            _ => return Err(invalid("this kind of document does not follow")),
        };
        parsed.map_err(invalid)?;
    }
    let are_hosts = bucket.hosts.iter().all(|host| node_config::is_host_name(host));
    ensure(are_hosts, "a host name is invalid")
}

pub(super) fn managed_user(
    catalog: &Catalog,
    name: &PrincipalName,
    mut user: Option<UserRecord>,
) -> Result<Command, Error> {
    let is_reserved = [OPERATOR, SITE_USER].contains(&name.as_str());
    ensure(!is_reserved, "its name is reserved")?;
    let old = queries::user(&catalog.view, name)?.unwrap_or_default();
    if let Some(user) = &mut user {
        let is_new = |key: &AccessKeyRecord| old.keys.iter().all(|own| own.id != key.id);
        let mut others = BTreeMap::<PrincipalName, UserRecord>::new();
        if user.keys.iter().any(is_new) {
            others.extend(queries::users(&catalog.view)?);
            others.remove(name);
        }
        // The other site must not choose who administers this one.
        user.role = old.role.filter(|_| user.disabled || !old.disabled);
        for key in &mut user.keys {
            let declared = catalog
                .declared
                .iter()
                .filter(|(other, _)| other.as_str() != name.as_str());
            let holders = others.values().chain(declared.map(|(_, user)| user));
            let is_taken = holders.flat_map(|user| &user.keys).any(|own| own.id == key.id);
            // Ids with a slash stand for roles and for the console's admin.
            let is_valid = !key.id.is_empty() && !key.id.contains('/') && !key.secret.is_empty();
            let rule = format!("its key {} is invalid or another user's; replace it", key.id);
            ensure(is_valid && !is_taken, rule)?;
            let has_secret = |own: &AccessKeyRecord| {
                secret_of(&catalog.secret, own).is_ok_and(|own| own[..] == key.secret[..])
            };
            let same = old.keys.iter().find(|&own| own.id == key.id && has_secret(own));
            key.secret = if let Some(same) = same {
                // Sessions are bound to the sealed secret.
                same.secret.clone()
            } else {
                let sealed = catalog
                    .secret
                    .seal(Purpose::UserSecrets, key.id.as_bytes(), &key.secret);
                sealed.map_err(internal)?.into()
            };
            if same.is_none_or(|same| !key.disabled && *same != *key) {
                user.role = None;
            }
        }
        end_disabled_sessions(user, &catalog.secret).map_err(internal)?;
    }
    Ok(put_user(name, old.revision, user))
}

pub(super) fn put_user(name: &PrincipalName, revision: u64, user: Option<UserRecord>) -> Command {
    let name = name.clone();
    Command::PutUser(Box::new(PutUser { name, revision, user }))
}

/// The items that only one list has, and whether that is `new`.
fn changes<T: Clone + PartialEq>(old: &[T], new: &[T]) -> Vec<(T, bool)> {
    let all = old.iter().chain(new);
    let changed = all.filter(|one| old.contains(one) != new.contains(one));
    changed.map(|one| (one.clone(), new.contains(one))).collect()
}

fn grant(key: &KeyName, grantee: Grantee, is_added: bool) -> Command {
    if is_added {
        NamedKeyChange::Grant(grantee).command(key)
    } else {
        NamedKeyChange::Revoke(grantee).command(key)
    }
}
