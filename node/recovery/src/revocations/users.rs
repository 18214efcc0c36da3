//! Managed users keep only the rights and keys that both states give them.

use node_identity::grants::key_status;
use node_identity::narrowing::narrow;
use raft::View;
use raft_machine::apply::Revocation;
use raft_machine::{Fault, queries};
use raft_types::keys::Table;
use raft_types::records::{AccessKeyRecord, NameKind, UserRecord};
use raft_types::{Feature, MillisUtc};

use super::comparison::StateComparison;
use crate::rebuild::RebuildError;

impl StateComparison<'_> {
    pub(super) fn carry_users(&mut self) -> Result<(), RebuildError> {
        for (name, user) in queries::users(&self.draft.view())? {
            // Narrow the user to what the later state allows. One with another creation time is a different user.
            let later = queries::user(&self.later, &name)?.filter(|later| later.created == user.created);
            let narrowed = match later {
                Some(later) if self.is_only_ours(Table::Principals, user.revision, later.revision)? => {
                    continue;
                }
                Some(mut later) => {
                    if self.may_be_ours(Table::Principals, user.revision)? {
                        // `narrow` takes a key's limits and sessions from `later`, but ours may be the newer ones.
                        later
                            .keys
                            .retain(|key| user.keys.iter().any(|own| has_same_limits(own, key)));
                    }
                    // Keys have no revisions, so every key that the later state lacks counts as deleted.
                    narrow(user.clone(), &later, MillisUtc(u64::MAX))
                }
                None if self.is_new_user(name.as_str(), user.revision)? => continue,
                // The row stays, because the user may own restored buckets.
                None => UserRecord {
                    disabled: true,
                    role: None,
                    keys: Vec::new(),
                    ..user.clone()
                },
            };
            if narrowed == user {
                continue;
            }

            // Report the keys and rights that the user loses, and store the result.
            let revoked = &mut self.report.revoked;
            for key in user.keys.iter().filter(|key| !narrowed.keys.contains(key)) {
                let is_active = narrowed
                    .keys
                    .iter()
                    .any(|kept| kept.id == key.id && key_status(&narrowed, kept) == "active");
                let what = if is_active {
                    "earlier rights or sessions of access key"
                } else {
                    "access key"
                };
                revoked.insert(format!("{what} {} of user {name}", key.id));
            }
            let rights = |user: &UserRecord| (user.role, user.create_buckets, user.buckets.clone());
            if narrowed.disabled && !user.disabled {
                revoked.insert(format!("user {name}, which is restored as disabled"));
            } else if rights(&narrowed) != rights(&user) {
                revoked.insert(format!("earlier rights of user {name}"));
            }
            self.revoke(Revocation::User(name, narrowed))?;
        }
        Ok(())
    }

    /// Whether the later state lacks a user because it has never known it. A `revision` after the branch point does
    /// not prove that, because one branch may have changed a user that the other has deleted. But a deletion changes the
    /// table's revision, and reserves the name in a *former name* row, if the feature level has such rows.
    pub(super) fn is_new_user(&self, name: &str, revision: u64) -> Result<bool, Fault> {
        if revision < self.branch_point.index {
            return Ok(false);
        }
        if queries::revision(&self.later, Table::Principals)? < self.branch_point.later_changes_from {
            return Ok(true);
        }
        Ok(queries::has_feature(&self.draft.view(), Feature::Tenants)?
            && queries::has_feature(&self.later, Feature::Tenants)?
            && queries::former_name(&self.later, NameKind::User, name)?.is_none())
    }
}

fn has_same_limits(ours: &AccessKeyRecord, theirs: &AccessKeyRecord) -> bool {
    ours.id == theirs.id
        && ours.secret == theirs.secret
        && ours.actions == theirs.actions
        && ours.scopes == theirs.scopes
}

/// Names the active access keys of the managed users.
pub(super) fn active_keys(view: &View) -> Result<Vec<String>, Fault> {
    let mut valid = Vec::new();
    for (name, user) in queries::users(view)? {
        let active = user.keys.iter().filter(|key| key_status(&user, key) == "active");
        valid.extend(active.map(|key| format!("access key {} of user {name}", key.id)));
    }
    Ok(valid)
}
