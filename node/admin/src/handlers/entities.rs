//! Reads and writes groups, named policies and users' rights, with the checks that span rows.

use api_admin::proto::{Entity, EntityGrant, EntityName, EntityText};
use api_s3::documents::{Policy, SessionPolicy};
use node_config::OidcSettings;
use node_identity::grants::teams::check_cost;
use raft_machine::{queries, teams};
use raft_time::{Clock, SystemClock};
use raft_types::teams::{EntityKey, EntityKind, EntityRecord, NamedText, PutEntity};
use raft_types::{Command, Feature, Outcome, Rejection};

use crate::base::error::Error;
use crate::base::service::{AdminService, require};

/// Tries of a change that loses against changes on other nodes.
const ATTEMPTS: usize = 20;

/// The entities and sign-on roles of one view.
pub(crate) struct EntityState {
    /// Includes the managed users that have no row.
    pub(crate) all: teams::Entities,
    oidc: OidcSettings,
    revision: u64,
    has_level_9: bool,
}

impl AdminService {
    pub(crate) async fn entities(&self) -> Result<EntityState, Error> {
        let agreement = self.agreement.clone();
        let state = self.query(move |tables| {
            let mut all = teams::all(tables)?;
            for (name, user) in queries::users(tables)? {
                let key = EntityKind::User.key(name.as_str());
                all.entry(key).or_default().created = user.created;
            }
            let settings = agreement.shared_in(tables);
            let (_, settings) = settings.map_err(|error| Error::Internal(error.to_string()))?;
            Ok(EntityState {
                all,
                oidc: settings.oidc.clone(),
                revision: teams::revision(tables)?,
                has_level_9: raft_machine::pair::accepts_level_9(tables)?,
            })
        });
        state.await
    }

    /// Stores what `change` returns, unless any entity was changed in between. `None` deletes the entity.
    pub(crate) async fn edit_entity(
        &self,
        key: &EntityKey,
        change: impl Fn(&EntityState) -> Result<Option<EntityRecord>, Error>,
    ) -> Result<Entity, Error> {
        for _ in 0..ATTEMPTS {
            let mut state = self.entities().await?;
            require(&self.metadata.local(), Feature::Teams)?;
            let entity = change(&state)?;
            if entity.as_ref() == state.all.get(key) {
                return state.describe(key);
            }
            if let Some(entity) = &entity {
                state.put(key, entity)?;
            }
            let command = Command::PutEntity(Box::new(PutEntity {
                kind: key.kind,
                name: key.name.clone(),
                table_revision: state.revision,
                entity,
            }));
            let outcome = self.metadata.execute(command).await;
            match outcome? {
                Outcome::Done => return state.describe(key),
                Outcome::Rejected(Rejection::Changed) => {}
                Outcome::Rejected(Rejection::RecordTooLarge) => return Err(over_limit(128, "KiB in it")),
                other => return Err(Error::Internal(format!("unexpected outcome {other:?}"))),
            }
        }
        Err(Error::Changed(
            "others keep changing rights; try again".to_owned(),
        ))
    }
}

impl EntityState {
    pub(crate) fn keys_of(&self, kind: EntityKind) -> impl Iterator<Item = &EntityKey> {
        self.all.keys().filter(move |key| key.kind == kind)
    }

    /// `None` also for a user without a row.
    pub(crate) fn stored(&self, key: &EntityKey) -> Option<&EntityRecord> {
        self.all
            .get(key)
            .filter(|entity| key.kind != EntityKind::User || entity.revision > 0)
    }

    fn get(&self, key: &EntityKey) -> Result<&EntityRecord, Error> {
        let missing = || Error::NotFound(format!("there is no {}", label(key)));
        self.all.get(key).ok_or_else(missing)
    }

    /// Changes this copy, and checks links, limits and cost. A restore may exceed those, so removals always pass.
    pub(crate) fn put(&mut self, key: &EntityKey, new: &EntityRecord) -> Result<(), Error> {
        let (max_entities, max_documents) = match key.kind {
            EntityKind::User => (usize::MAX, 20),
            EntityKind::Group => (1_000, 20),
            EntityKind::Policy => (1_500, 5),
        };
        check_name(&key.name)?;
        // A node that cannot parse a policy denies everything to its holders.
        if !self.has_level_9 && needs_level_9(new) {
            return Err(Error::Refused(Policy::NEEDS_LEVEL_9.to_owned()));
        }
        let old = self.all.insert(key.clone(), new.clone());
        if old.is_none() && self.keys_of(key.kind).count() > max_entities {
            return Err(over_limit(max_entities, "of this kind"));
        }
        let old = old.unwrap_or_default();
        for (what, before, after, limit) in [
            ("tags", old.tags.len(), new.tags.len(), 50),
            ("groups", old.groups.len(), new.groups.len(), 20),
            ("attached policies", old.attached.len(), new.attached.len(), 20),
            ("grants", old.grants.len(), new.grants.len(), 100),
            (
                "documents",
                old.documents.len(),
                new.documents.len(),
                max_documents,
            ),
        ] {
            if after > before.max(limit) {
                return Err(over_limit(limit, what));
            }
        }
        let is_new = |document: &NamedText| !old.active_documents().any(|own| own == document);
        let mut has_grown = new.active_documents().any(is_new);
        has_grown |= new.grants.iter().any(|grant| !old.grants.contains(grant));
        for link in new.links().filter(|link| !old.links().any(|own| own == *link)) {
            self.get(&link)?;
            has_grown = true;
        }
        if has_grown {
            check_cost(&self.all, &self.oidc, key).map_err(Error::LimitExceeded)?;
        }
        Ok(())
    }

    pub(crate) fn describe(&self, key: &EntityKey) -> Result<Entity, Error> {
        let record = self.get(key)?.clone();
        let mut entity = Entity {
            kind: key.kind.name().to_owned(),
            ..Entity::default()
        };
        entity.name.clone_from(&key.name);
        entity.created_ms = record.created.0;
        entity.path = record.path;
        if entity.path.is_empty() {
            entity.path.push('/');
        }
        entity.description = record.description;
        entity.tags = record.tags.into_iter().map(describe_text).collect();
        entity.groups = record.groups;
        entity.attached = record.attached;
        entity.grants = record
            .grants
            .into_iter()
            .map(|grant| EntityGrant::new(grant.place, grant.write))
            .collect();
        entity.documents = record.documents.into_iter().map(describe_text).collect();
        entity.default_version = record.default_version;
        for (holder, record) in &self.all {
            let links = match key.kind {
                EntityKind::User => break,
                EntityKind::Group => &record.groups,
                EntityKind::Policy => &record.attached,
            };
            if links.contains(&key.name) {
                entity
                    .used_by
                    .push(EntityName::new(holder.kind.name(), &holder.name));
            }
        }
        for role in &self.oidc.roles {
            if key.kind == EntityKind::Group && role.groups.contains(&key.name) {
                entity.used_by.push(EntityName::new("role", &role.name));
            }
        }
        Ok(entity)
    }
}

/// Every version of a policy counts, because any of them can become the default.
pub(crate) fn needs_level_9(entity: &EntityRecord) -> bool {
    entity.documents.iter().any(|document| {
        SessionPolicy::parse_identity(&document.text).is_ok_and(|parsed| parsed.as_policy().needs_level_9())
    })
}

fn describe_text(record: NamedText) -> EntityText {
    EntityText {
        name: record.name,
        text: record.text,
        created_ms: record.created.0,
    }
}

pub(crate) fn new_entity() -> EntityRecord {
    EntityRecord {
        created: SystemClock.now(),
        ..EntityRecord::default()
    }
}

pub(crate) fn label(key: &EntityKey) -> String {
    format!("{} {:?}", key.kind.name(), key.name)
}

pub(crate) fn check_name(name: &str) -> Result<(), Error> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"+=,.@_-".contains(&byte);
    if name.bytes().all(is_plain) && (1..=128).contains(&name.len()) {
        return Ok(());
    }
    let why = format!("the name {name:?} must have 1 to 128 letters, digits or any of +=,.@_-");
    Err(Error::Invalid(why))
}

fn over_limit(limit: usize, what: &str) -> Error {
    Error::limit_exceeded(&format!("there would be more than {limit} {what}"), "remove some")
}
