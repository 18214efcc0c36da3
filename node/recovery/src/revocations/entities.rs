//! Carries over the permissions of *entities*: users, groups and named policies. Each keeps the Allows that both states
//! give it, and the Denies of either.

use std::collections::BTreeSet;

use node_identity::narrowing::{RESTORED_DENIES, dropped_rights, merge};
use raft_machine::apply::Revocation;
use raft_machine::{queries, teams};
use raft_types::Feature;
use raft_types::keys::Table;
use raft_types::teams::{EntityKey, EntityKind};

use super::comparison::StateComparison;
use crate::rebuild::RebuildError;

impl StateComparison<'_> {
    pub(super) fn carry_entities(&mut self) -> Result<(), RebuildError> {
        let mut ours = teams::all(&self.draft.view())?;
        let mut theirs = teams::all(&self.later)?;
        for (entities, view) in [(&mut ours, &self.draft.view()), (&mut theirs, &self.later)] {
            for (name, _) in queries::users(view)? {
                entities.entry(EntityKind::User.key(name.as_str())).or_default();
            }
        }
        // Roles are those of the later state, so they need its groups.
        let later_groups = theirs.keys().filter(|key| key.kind == EntityKind::Group);
        // An entity sorts before the groups and policies that it links to, so `linked` has them in time.
        let mut linked = BTreeSet::<EntityKey>::new();
        for key in BTreeSet::from_iter(ours.keys().chain(later_groups)) {
            let own = ours.get(key);
            let later = theirs.get(key);
            let is_only_ours = match (own, later) {
                (None, _) => false,
                (Some(own), Some(later)) => {
                    self.is_only_ours(Table::Entities, own.revision, later.revision)?
                }
                (Some(own), None) if key.kind == EntityKind::User => {
                    self.is_new_user(&key.name, own.revision)?
                }
                (Some(own), None) => self.is_only_ours(Table::Entities, own.revision, 0)?,
            };
            let is_kept = later.is_some() || key.kind == EntityKind::User || linked.contains(key);
            let merged = if is_only_ours {
                own.cloned()
            } else {
                is_kept.then(|| merge(key, &ours, &theirs))
            };
            linked.extend(merged.iter().flat_map(|entity| entity.links()));
            if merged.as_ref() != own {
                self.draft.enable(Feature::Teams)?;
                self.report
                    .revoked
                    .insert(format!("{} that either state lacks or denies", rights_of(key)));
                self.report.warnings.insert(format!(
                    "users, groups and policies keep the Denies of both states, which needs feature level 8; check them, \
                     and any inline policy {RESTORED_DENIES}"
                ));
                let kept = merged.clone().unwrap_or_default();
                for right in own.into_iter().flat_map(|own| dropped_rights(own, &kept)) {
                    let what = format!("for {} {}, all or part of {right}", key.kind.name(), key.name);
                    self.report.revoked.insert(what);
                }
                self.revoke(Revocation::Entity(key.clone(), merged))?;
            }
        }
        Ok(())
    }
}

pub(super) fn rights_of(key: &EntityKey) -> String {
    format!("the permissions of {} {}", key.kind.name(), key.name)
}
