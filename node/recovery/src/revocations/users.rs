//! Managed users keep only the rights and keys that both states give them.

use node_identity::grants::key_status;
use node_identity::narrowing::narrow;
use raft::View;
use raft_machine::apply::Revocation;
use raft_machine::{Fault, queries};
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

pub(super) fn valid(view: &View) -> Result<Vec<String>, Fault> {
    let mut valid = Vec::new();
    for (name, user) in queries::users(view)? {
        let active = user.keys.iter().filter(|key| key_status(&user, key) == "active");
        valid.extend(active.map(|key| format!("access key {} of user {name}", key.id)));
    }
    Ok(valid)
}
