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
    /// The caller for an [`Admin`] that an embedding program supplies. Those signatures state an access key and its
    /// expiry in the name, as the audit log shows them. The node's own listeners never use this.
    #[must_use]
    pub fn from_released(admin: Admin) -> Self {
        if let Admin::Local { user } = admin {
            return Self::local(user);
        }
        let role = admin.granted_role();
        let name = admin.to_string();
        let credential = if name.contains(" with a key") {
            CredentialKind::AccessKey
        } else {
            CredentialKind::Token
        };
        Self {
            name: admin,
            role,
            credential,
            expires: key_expiry(&name),
        }
    }
}

fn key_expiry(name: &str) -> Option<MillisUtc> {
    let (_, rest) = name.rsplit_once(" with a key until ")?;
    let time: jiff::Timestamp = rest.split(' ').next()?.parse().ok()?;
    Some(MillisUtc(time.as_millisecond().unsigned_abs()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_callers_keep_their_rights() {
        for (name, credential, expires) in [
            ("ann", CredentialKind::Token, None),
            ("ann with a key", CredentialKind::AccessKey, None),
            (
                "ann with a key until 1970-01-01T00:00:01Z",
                CredentialKind::AccessKey,
                Some(MillisUtc(1000)),
            ),
        ] {
            let caller = AdminCaller::from_released(Admin::with_role(name, AdminRole::Operator));
            assert_eq!(
                caller,
                AdminCaller::new(name, AdminRole::Operator, credential, expires)
            );
        }
    }
}
