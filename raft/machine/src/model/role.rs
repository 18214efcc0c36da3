//! The stamps of single sign-on roles.

use raft_types::records::RoleStamp;
use raft_types::{Digest, Feature, Outcome, Rejection};

use super::{Model, No, malformed};

impl Model {
    /// A role keeps its stamp only if the current settings enable it too.
    pub(super) fn stamp(&self, role: Digest) -> RoleStamp {
        let mut current = self.settings.iter().flat_map(|settings| &settings.roles);
        match current.find(|stamp| stamp.role == role) {
            Some(kept) => kept.clone(),
            None => RoleStamp::new(role, self.moment.index, self.now),
        }
    }

    /// The new revision makes every node read the stamps again.
    pub(super) fn revoke_role_sessions(&mut self, role: Digest) -> Result<Outcome, No> {
        let level = self.identity.as_ref().map(|identity| identity.feature_level);
        if level < Some(Feature::SingleSignOn.since()) {
            return malformed("the feature level is too low");
        }
        let settings = self.settings.as_mut().ok_or(Rejection::Changed)?;
        let found = settings.roles.iter_mut().find(|stamp| stamp.role == role);
        let stamp = found.ok_or(Rejection::Changed)?;
        stamp.index = self.moment.index;
        stamp.time = self.now;
        settings.revision = self.moment.index;
        Ok(Outcome::Done)
    }
}
