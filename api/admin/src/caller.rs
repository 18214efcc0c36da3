//! The authenticated caller, with everything that authorization depends on.

use std::fmt;

use raft_types::MillisUtc;
use raft_types::records::AdminRole;
use tonic::{Request, Status};

/// How a caller was authenticated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CredentialKind {
    /// Access to the node's admin socket.
    LocalSocket,
    /// An admin certificate.
    Certificate,
    /// `admin_api.token`.
    Token,
    /// `ui.admin_secret`.
    ConsolePassword,
    /// An access key of a user with a role.
    AccessKey,
    /// A single sign-on session.
    SignOn,
    /// Not stated; restricted like an access key.
    Unknown,
}

impl CredentialKind {
    /// Whether the credential may also sign S3 requests.
    #[must_use]
    pub fn works_for_s3(self) -> bool {
        match self {
            Self::LocalSocket | Self::Certificate | Self::Token | Self::ConsolePassword => false,
            Self::AccessKey | Self::SignOn | Self::Unknown => true,
        }
    }
}

/// The caller of an admin call. It displays as in the audit log: `NAME (ROLE)`, or only the name for a local user and
/// for a caller without a role. The name grants nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdminCaller {
    name: String,
    role: Option<AdminRole>,
    credential: CredentialKind,
    expires: Option<MillisUtc>,
}

impl AdminCaller {
    /// A caller with a role.
    #[must_use]
    pub fn new(
        name: impl fmt::Display,
        role: AdminRole,
        credential: CredentialKind,
        expires: Option<MillisUtc>,
    ) -> Self {
        Self {
            name: name.to_string(),
            role: Some(role),
            credential,
            expires,
        }
    }

    /// A user of the admin socket, with its uid if the operating system reports it.
    #[must_use]
    pub fn local(user: Option<u32>) -> Self {
        let name = user.map_or_else(|| "a local user".to_owned(), |user| format!("local user {user}"));
        Self::new(name, AdminRole::Admin, CredentialKind::LocalSocket, None)
    }

    /// A caller that is refused every call.
    #[must_use]
    pub fn without_role(name: String) -> Self {
        Self {
            name,
            role: None,
            credential: CredentialKind::Unknown,
            expires: None,
        }
    }

    /// The name in its certificate, if it presented one.
    #[must_use]
    pub fn certificate_name(&self) -> Option<&str> {
        (self.credential == CredentialKind::Certificate).then_some(self.name.as_str())
    }

    /// The role, if it has one.
    #[must_use]
    pub fn role(&self) -> Option<AdminRole> {
        self.role
    }

    /// How it was authenticated.
    #[must_use]
    pub fn credential(&self) -> CredentialKind {
        self.credential
    }

    /// When its access ends. A certificate can renew itself, so it has no expiry here.
    #[must_use]
    pub fn expires(&self) -> Option<MillisUtc> {
        self.expires
    }
}

impl fmt::Display for AdminCaller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.role {
            Some(role) if self.credential != CredentialKind::LocalSocket => {
                write!(f, "{} ({})", self.name, role.name())
            }
            _ => f.write_str(&self.name),
        }
    }
}

/// The caller that the connection authenticated.
///
/// # Errors
/// The request did not arrive on a [`CallerStream`](crate::CallerStream).
pub fn authenticated_caller<T>(request: &Request<T>) -> Result<AdminCaller, Status> {
    let caller = request.extensions().get::<AdminCaller>().cloned();
    caller.ok_or_else(|| Status::unauthenticated("the connection is not authenticated as an admin"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn certified(name: &str) -> AdminCaller {
        AdminCaller::new(name, AdminRole::Viewer, CredentialKind::Certificate, None)
    }

    #[test]
    fn callers_display_as_in_the_audit_log() {
        for (caller, shown) in [
            (certified("ann"), "ann (viewer)"),
            (AdminCaller::local(Some(7)), "local user 7"),
            (AdminCaller::local(None), "a local user"),
            (
                AdminCaller::without_role("invitation 1".to_owned()),
                "invitation 1",
            ),
        ] {
            assert_eq!(caller.to_string(), shown);
        }
    }

    #[test]
    fn name_is_never_parsed() {
        let caller = certified("ann (admin)");
        assert_eq!(caller.role(), Some(AdminRole::Viewer));
        assert_eq!(caller.certificate_name(), Some("ann (admin)"));
    }
}
