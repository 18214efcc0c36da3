//! Managed users keep only the rights and keys that both states give them.

use node_identity::grants::key_status;
use raft::View;
use raft_machine::apply::Revocation;
use raft_machine::{Fault, queries};
use raft_types::MillisUtc;
use raft_types::records::UserRecord;

use super::Comparison;
use crate::rebuild::RebuildError;

impl Comparison<'_> {
    pub(super) fn users(&mut self) -> Result<(), RebuildError> {
        for (name, user) in queries::users(&self.draft.view())? {
            let later = queries::user(&self.later, &name)?.filter(|later| later.created == user.created);
            let narrowed = match later {
                Some(later) if self.fork.is_only_ours(user.revision, later.revision) => continue,
                Some(later) => narrow(user.clone(), &later, self.fork.time),
                None if user.created > self.fork.time => continue,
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
}

/// `later` knows nothing of the keys that were created after `fork`.
fn narrow(mut user: UserRecord, later: &UserRecord, fork: MillisUtc) -> UserRecord {
    user.disabled |= later.disabled;
    user.create_buckets &= later.create_buckets;
    user.role = user.role.min(later.role);
    let has_all = |user: &UserRecord| user.buckets.iter().any(|bucket| bucket == "*");
    if has_all(&user) {
        user.buckets.clone_from(&later.buckets);
    } else if !has_all(later) {
        user.buckets.retain(|bucket| later.buckets.contains(bucket));
    }
    user.keys.retain_mut(|key| {
        let Some(later) = later.keys.iter().find(|later| later.id == key.id) else {
            return key.created > fork;
        };
        key.disabled |= later.disabled;
        key.expires = key.expires.into_iter().chain(later.expires).min();
        // Sessions are bound to the sealed secret, which changes when they are revoked.
        key.secret = later.secret.clone();
        key.actions.clone_from(&later.actions);
        key.scopes.clone_from(&later.scopes);
        true
    });
    user
}

pub(super) fn valid(view: &View) -> Result<Vec<String>, Fault> {
    let mut valid = Vec::new();
    for (name, user) in queries::users(view)? {
        let active = user.keys.iter().filter(|key| key_status(&user, key) == "active");
        valid.extend(active.map(|key| format!("access key {} of user {name}", key.id)));
    }
    Ok(valid)
}
