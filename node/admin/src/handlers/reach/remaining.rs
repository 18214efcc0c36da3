//! Warns of the access that remains after a call has taken some away. It compares the states before and after the
//! call, so no handler has to work out whether its change narrows anything.

use std::collections::{BTreeMap, BTreeSet};

use api_s3::documents::Permission;
use node_cluster::warnings;
use node_identity::grants::key_status;
use node_storage::objects::{AccessPolicy, AccessSource, CreateBuckets, Reach, UsableBucket};
use raft::View;
use raft_machine::{queries, teams};
use raft_types::teams::{EntityKey, EntityKind};

use super::state::{AccessState, Holder, HolderKind};
use super::{LONGEST_SEARCH, wording};
use crate::base::error::Error;
use crate::base::service::AdminService;

/// A response carries few warnings, of limited length, and the call may have its own.
const MAX_WARNINGS: usize = 5;
const MAX_LIST_BYTES: usize = 150;
const SEE_USER: &str = "see `holdfast admin access users show NAME`";

/// Whose rights a call has changed.
pub(crate) enum Changed {
    /// A user of any kind, or the holders of a group or policy.
    Entity(EntityKey),
    Role(String),
}

impl Changed {
    pub(crate) fn user(name: &str) -> Self {
        Self::Entity(EntityKind::User.key(name))
    }

    fn affects(&self, entities: &teams::Entities, holder: &Holder) -> bool {
        match self {
            Self::Entity(key) if key.kind == EntityKind::User => holder.is_user(&key.name),
            Self::Entity(key) => teams::reachable(entities, holder.roots.clone()).contains_key(key),
            Self::Role(name) => holder.caller.roles().contains(name),
        }
    }
}

impl AdminService {
    /// The change is committed, so a failure of this check is only a warning too.
    pub(crate) async fn warn_of_remaining_access(&self, before: View, changed: Changed) {
        let gateway = self.gateway.clone();
        let agreement = self.agreement.clone();
        let compared = self.query(move |tables| {
            let old = AccessState::read(&gateway, &agreement, &before)?;
            let new = AccessState::read(&gateway, &agreement, tables)?;
            compare(&old, &new, &changed)
        });
        warnings::add(Box::pin(compared).await.unwrap_or_else(|error| unknown(&error)));
    }

    /// Follows the deletion or disabling of a key, which leaves the user's rights as they are.
    pub(crate) async fn warn_of_remaining_keys(&self, user: String) {
        let gateway = self.gateway.clone();
        let agreement = self.agreement.clone();
        let found =
            self.query(move |tables| key_warnings(&AccessState::read(&gateway, &agreement, tables)?, &user));
        warnings::add(Box::pin(found).await.unwrap_or_else(|error| unknown(&error)));
    }
}

fn unknown(error: &Error) -> Vec<String> {
    vec![format!(
        "the change was made, but the remaining access is unknown: {error}; {SEE_USER}"
    )]
}

fn key_warnings(state: &AccessState<'_>, name: &str) -> Result<Vec<String>, Error> {
    let mut warnings = Vec::new();
    let users = queries::users(state.tables)?;
    if let Some((_, user)) = users.iter().find(|(found, _)| found.as_str() == name) {
        let active = user.keys.iter().filter(|key| key_status(user, key) == "active");
        let ids = Vec::from_iter(active.map(|key| key.id.clone()));
        if !ids.is_empty() {
            warnings.push(format!(
                "user {name} keeps access through other keys: {}; to end it, run `holdfast admin access users disable {name}`",
                short_list(&ids),
            ));
        }
    }
    let holder = state.holders.iter().find(|holder| holder.is_user(name));
    warnings.extend(holder.and_then(|holder| service_account_warning(state, holder)));
    Ok(warnings)
}

fn compare(old: &AccessState<'_>, new: &AccessState<'_>, changed: &Changed) -> Result<Vec<String>, Error> {
    let deadline = raft_time::monotonic() + LONGEST_SEARCH;
    let buckets = new.buckets()?;
    let mut warnings = Vec::new();
    let mut is_complete = true;
    for before in &old.holders {
        if !changed.affects(&old.entities, before) {
            continue;
        }
        let after = new
            .holders
            .iter()
            .find(|after| is_same(before, after) && !after.is_disabled);
        let Some(after) = after else {
            warnings.extend(service_account_warning(new, before));
            continue;
        };
        // The right to create a bucket lasts as the ownership of it.
        let lost_creation = !creation_sources(old, before).is_subset(&creation_sources(new, after));
        let mut is_narrowed = lost_creation;
        let mut kept: BTreeMap<(AccessSource, Certainty), Vec<String>> = BTreeMap::new();
        for bucket in &buckets {
            if raft_time::monotonic() > deadline {
                is_complete = false;
                break;
            }
            let Some(record) = queries::bucket(old.tables, bucket.id)? else {
                continue;
            };
            let had = old.reach(
                before,
                &UsableBucket {
                    id: bucket.id,
                    record,
                },
            )?;
            let has = new.reach(after, bucket)?;
            is_narrowed |= had.iter().any(|reach| is_reduced(reach, &has));
            let mut sources = remaining_sources(&had, &has);
            if lost_creation && has.iter().any(|reach| reach.source == AccessSource::Owner) {
                sources.insert(AccessSource::Owner, Certainty::Unconditional);
            }
            for source in sources {
                kept.entry(source)
                    .or_default()
                    .push(bucket.record.name.to_string());
            }
        }
        if is_narrowed {
            warnings.extend(service_account_warning(new, after));
        }
        warnings.extend(kept.iter().filter_map(|((source, certainty), names)| {
            access_warning(new, after, source, *certainty, names)
        }));
    }
    if !is_complete || warnings.len() > MAX_WARNINGS {
        warnings.truncate(MAX_WARNINGS);
        warnings.push(format!("more access may remain; {SEE_USER}"));
    }
    Ok(warnings)
}

fn is_same(one: &Holder, other: &Holder) -> bool {
    one.kind == other.kind && one.name == other.name && one.caller.access_key() == other.caller.access_key()
}

/// The grant ids and policies that let the holder create buckets.
fn creation_sources(state: &AccessState<'_>, holder: &Holder) -> BTreeSet<String> {
    let mut sources = BTreeSet::new();
    for id in holder.caller.grant_ids() {
        if state.grants.create_buckets(id) == CreateBuckets::Allowed {
            sources.insert(id.to_owned());
        }
        for found in state.grants.attached(id) {
            if found.policy.as_policy().may_create_buckets() {
                sources.insert(found.source.clone());
            }
        }
    }
    sources
}

/// The permissions of `had` that its source has stopped giving.
fn lost_permissions(had: &Reach, has: &[Reach]) -> Vec<Permission> {
    let mut lost = had.permissions.clone();
    for now in has {
        if now.source == had.source
            && now.keys.covers(&had.keys)
            && (had.is_conditional || !now.is_conditional)
        {
            lost.retain(|permission| !now.permissions.contains(permission));
        }
    }
    lost
}

fn is_reduced(had: &Reach, has: &[Reach]) -> bool {
    let has_new_deny = has.iter().any(|now| {
        now.source == had.source
            && now.keys == had.keys
            && now.is_conditional == had.is_conditional
            && !now.limited_by.is_subset(&had.limited_by)
    });
    has_new_deny || !lost_permissions(had, has).is_empty()
}

/// Whether remaining access depends on the conditions or exceptions of an Allow. The stronger sorts first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Certainty {
    Unconditional,
    Conditional,
}

/// The sources that still give part of what was taken away. That includes the narrowed source itself.
fn remaining_sources(had: &[Reach], has: &[Reach]) -> BTreeMap<AccessSource, Certainty> {
    let mut sources = BTreeMap::new();
    for old in had {
        let mut lost = lost_permissions(old, has);
        // The grants of unrelated folders share the right to view the bucket's settings.
        lost.retain(|permission| !permission.key_actions().is_empty());
        for now in has {
            if now.keys.overlaps(&old.keys)
                && lost.iter().any(|permission| now.permissions.contains(permission))
            {
                let certainty = sources
                    .entry(now.source.clone())
                    .or_insert(Certainty::Conditional);
                if !now.is_conditional {
                    *certainty = Certainty::Unconditional;
                }
            }
        }
    }
    sources
}

fn access_warning(
    state: &AccessState<'_>,
    holder: &Holder,
    source: &AccessSource,
    certainty: Certainty,
    buckets: &[String],
) -> Option<String> {
    let first = buckets.first()?;
    let keeps = match certainty {
        Certainty::Unconditional => "keeps",
        Certainty::Conditional => "may keep conditional",
    };
    Some(format!(
        "{} {keeps} access to {} through {}; to end it for {first}, {}",
        wording::label(holder),
        short_list(buckets),
        wording::source(source),
        wording::remedy(&state.entities, holder, first, source),
    ))
}

fn service_account_warning(state: &AccessState<'_>, parent: &Holder) -> Option<String> {
    let accounts = state.service_accounts(&parent.name);
    let first = accounts.first().filter(|_| parent.kind != HolderKind::Role)?;
    Some(format!(
        "the imported service accounts of {} keep their own rights: {}; disable each, as in \
         `holdfast admin access users disable {first}`",
        parent.name,
        short_list(&accounts),
    ))
}

fn short_list(names: &[String]) -> String {
    let mut length = 0;
    for (index, name) in names.iter().enumerate() {
        length += name.len() + 2;
        if index > 0 && length > MAX_LIST_BYTES {
            return format!(
                "{} and {} more ({SEE_USER})",
                names[..index].join(", "),
                names.len() - index
            );
        }
    }
    names.join(", ")
}
