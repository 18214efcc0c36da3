//! Superseded methods of release 0.3.0.

use crate::port::{Admin, AdminRole};

impl Admin {
    /// The role given to [`with_role`](Self::with_role). Any other caller has the role admin.
    #[must_use]
    #[deprecated(note = "use `granted_role`, which has no default")]
    pub fn role(&self) -> AdminRole {
        self.granted_role().unwrap_or(AdminRole::Admin)
    }
}
