//! The holders of rights in one view of the metadata.

use std::collections::BTreeMap;

use api_s3::port::Caller;
use node_cluster::settings::agreement::Agreement;
use node_config::AllowedBuckets;
use node_identity::grants::{Grants, key_status, simulated_session};
use node_storage::objects::{AccessPolicy, Gateway, Reach, SessionIssuer, UsableBucket};
use raft::View;
use raft_machine::{queries, teams};
use raft_types::records::ObjectRecord;
use raft_types::teams::{EntityKey, EntityKind};

use super::PARENT_TAG;
use crate::base::error::Error;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum HolderKind {
    Anonymous,
    EveryUser,
    Managed,
    /// One key of a managed user, with its actions and scopes.
    LimitedKey,
    /// One key of a user in the settings.
    Configured,
    Role,
    Person,
}

#[derive(Clone)]
pub(super) struct Holder {
    pub(super) kind: HolderKind,
    pub(super) name: String,
    pub(super) caller: Caller,
    /// The buckets that a user is a member of.
    pub(super) buckets: Vec<String>,
    /// A managed user's entity, or the groups of roles.
    pub(super) roots: Vec<EntityKey>,
    pub(super) is_disabled: bool,
    pub(super) lacks_key: bool,
}

impl Holder {
    pub(super) fn new(kind: HolderKind, name: &str, caller: Caller) -> Self {
        Self {
            kind,
            name: name.to_owned(),
            caller,
            buckets: Vec::new(),
            roots: Vec::new(),
            is_disabled: false,
            lacks_key: false,
        }
    }

    pub(super) fn is_user(&self, name: &str) -> bool {
        self.kind != HolderKind::Role && self.name == name
    }
}

pub(super) struct AccessState<'a> {
    gateway: &'a Gateway,
    pub(super) tables: &'a View,
    pub(super) grants: Grants,
    pub(super) entities: teams::Entities,
    pub(super) holders: Vec<Holder>,
}

impl<'a> AccessState<'a> {
    pub(super) fn read(gateway: &'a Gateway, agreement: &Agreement, tables: &'a View) -> Result<Self, Error> {
        let settings = agreement.shared_in(tables);
        let (_, settings) = settings.map_err(|error| Error::Internal(error.to_string()))?;
        let mut grants = Grants::with_users(&settings, tables, &agreement.secret)?;
        let mut holders = Vec::new();
        for user in &settings.users {
            let buckets = match &user.allowed {
                AllowedBuckets::All => vec!["*".to_owned()],
                AllowedBuckets::Named(names) => names.iter().map(ToString::to_string).collect(),
            };
            holders.extend(configured(&grants, &user.credential.access_key_id, buckets));
        }
        for key in settings.buckets.iter().flat_map(|bucket| &bucket.credentials) {
            holders.extend(configured(&grants, &key.access_key_id, Vec::new()));
        }
        for (name, user) in queries::users(tables)? {
            let caller = grants.simulate_user(name.as_str(), Some(&user));
            let mut holder = Holder::new(HolderKind::Managed, name.as_str(), caller);
            holder.roots.push(EntityKind::User.key(name.as_str()));
            holder.is_disabled = user.disabled;
            holder.lacks_key = user.keys.iter().all(|key| key_status(&user, key) != "active");
            holder.buckets = user.buckets;
            holders.push(holder);
        }
        for role in settings.oidc.enabled_roles() {
            let caller = SessionIssuer::role_caller(&grants, &role.name);
            holders.extend(caller.map(|caller| Holder::new(HolderKind::Role, &role.name, caller)));
        }
        for (name, person) in queries::people(tables)? {
            let caller = simulated_session(&grants, name.as_str(), person.roles);
            holders.extend(caller.map(|caller| Holder::new(HolderKind::Person, name.as_str(), caller)));
        }
        for holder in &mut holders {
            let roles = holder
                .caller
                .roles()
                .iter()
                .filter_map(|role| settings.oidc.role(role));
            let groups = roles.flat_map(|role| &role.groups);
            holder
                .roots
                .extend(groups.map(|group| EntityKind::Group.key(group)));
        }
        Ok(Self {
            gateway,
            tables,
            grants,
            entities: teams::all(tables)?,
            holders,
        })
    }

    /// Adds a subject of an issuer whose roles are not recorded. It can still own a bucket or be named in a policy.
    pub(super) fn add_unrecorded(&mut self, name: &str) {
        let is_subject = name.starts_with("oidc:") && self.grants.has_user(name);
        if is_subject && !self.holders.iter().any(|holder| holder.is_user(name)) {
            let caller = self.grants.simulate_user(name, None);
            self.holders.push(Holder::new(HolderKind::Person, name, caller));
        }
    }

    /// Replaces each managed user whose active keys are all limited with those keys, because it can reach no more than
    /// they can.
    pub(super) fn apply_key_limits(&mut self) -> Result<(), Error> {
        let mut limited = BTreeMap::new();
        for (name, user) in queries::users(self.tables)? {
            let active = Vec::from_iter(user.keys.iter().filter(|key| key_status(&user, key) == "active"));
            let has_full_key = active
                .iter()
                .any(|key| key.actions.is_empty() && key.scopes.is_empty());
            let credentials = active.iter().filter_map(|key| self.grants.credential(&key.id));
            let callers = Vec::from_iter(credentials.map(Caller::verified));
            if !has_full_key && !callers.is_empty() {
                limited.insert(name.as_str().to_owned(), callers);
            }
        }
        for holder in std::mem::take(&mut self.holders) {
            match limited
                .get(&holder.name)
                .filter(|_| holder.kind == HolderKind::Managed)
            {
                Some(callers) => self.holders.extend(callers.iter().map(|caller| Holder {
                    kind: HolderKind::LimitedKey,
                    caller: caller.clone(),
                    ..holder.clone()
                })),
                None => self.holders.push(holder),
            }
        }
        Ok(())
    }

    pub(super) fn buckets(&self) -> Result<Vec<UsableBucket>, Error> {
        let all = queries::buckets_after(self.tables, None, usize::MAX)?;
        Ok(all
            .into_iter()
            .map(|(id, record)| UsableBucket { id, record })
            .collect())
    }

    pub(super) fn reach(&self, holder: &Holder, bucket: &UsableBucket) -> Result<Vec<Reach>, Error> {
        let found = self
            .gateway
            .reach(self.tables, &self.grants, &holder.caller, bucket);
        found.map_err(|error| unreadable(bucket, &error))
    }

    pub(super) fn reach_by_acl(
        &self,
        holder: &Holder,
        bucket: &UsableBucket,
        key: &str,
        object: &ObjectRecord,
    ) -> Result<Option<Reach>, Error> {
        let found = self
            .gateway
            .reach_by_acl(self.tables, &self.grants, &holder.caller, bucket, key, object);
        found.map_err(|error| unreadable(bucket, &error))
    }

    /// The enabled users that were imported from the service accounts of `parent`.
    pub(super) fn service_accounts(&self, parent: &str) -> Vec<String> {
        let mut accounts = Vec::new();
        for (key, entity) in &self.entities {
            if key.kind == EntityKind::User
                && entity
                    .tags
                    .iter()
                    .any(|tag| tag.name == PARENT_TAG && tag.text == parent)
                && self
                    .holders
                    .iter()
                    .any(|holder| holder.is_user(&key.name) && !holder.is_disabled)
            {
                accounts.push(key.name.clone());
            }
        }
        accounts
    }
}

fn unreadable(bucket: &UsableBucket, error: &api_s3::port::Error) -> Error {
    let name = &bucket.record.name;
    Error::Internal(format!("cannot read the documents of bucket {name}: {error}"))
}

/// `None` if the key is revoked.
fn configured(grants: &Grants, access_key: &str, buckets: Vec<String>) -> Option<Holder> {
    let credential = grants.credential(access_key)?;
    let name = credential.user.to_string();
    Some(Holder {
        buckets,
        ..Holder::new(HolderKind::Configured, &name, Caller::verified(credential))
    })
}
