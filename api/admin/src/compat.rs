//! Support for released signatures that identify a caller only by its name.

use raft_types::MillisUtc;

use crate::port::{Admin, AdminCaller, AdminRole, CredentialKind};

impl Admin {
    /// The role given to [`with_role`](Self::with_role). Any other caller has the role admin.
    #[must_use]
    #[deprecated(note = "use `granted_role`, which has no default")]
    pub fn role(&self) -> AdminRole {
        self.granted_role().unwrap_or(AdminRole::Admin)
    }
}

impl AdminCaller {
    /// The caller for an [`Admin`] that an embedding program supplies. A name states no credential, so it gets the
    /// restrictions of an access key that is about to expire. The node's own listeners never use this.
    #[must_use]
    pub fn from_released(admin: Admin) -> Self {
        if let Admin::Local { user } = admin {
            return Self::local(user);
        }
        let role = admin.granted_role();
        Self {
            name: admin,
            role,
            credential: CredentialKind::Unknown,
            expires: Some(MillisUtc(0)),
        }
    }
}
