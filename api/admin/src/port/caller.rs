//! The authenticated caller, with everything that authorization depends on.

use std::fmt;

use raft_types::MillisUtc;

use super::{Admin, AdminRole};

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

/// The caller of an admin call. It displays as its name in the audit log, which grants nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdminCaller {
    pub(crate) name: Admin,
    pub(crate) role: Option<AdminRole>,
    pub(crate) credential: CredentialKind,
    pub(crate) expires: Option<MillisUtc>,
}

impl AdminCaller {
    /// A caller that is logged as `NAME (ROLE)`.
    #[must_use]
    pub fn new(
        name: impl fmt::Display,
        role: AdminRole,
        credential: CredentialKind,
        expires: Option<MillisUtc>,
    ) -> Self {
        Self {
            name: Admin::with_role(name, role),
            role: Some(role),
            credential,
            expires,
        }
    }

    /// A user of the admin socket, with its uid if the operating system reports it.
    #[must_use]
    pub fn local(user: Option<u32>) -> Self {
        Self {
            name: Admin::Local { user },
            role: Some(AdminRole::Admin),
            credential: CredentialKind::LocalSocket,
            expires: None,
        }
    }

    /// A caller that is refused every call.
    #[must_use]
    pub fn without_role(name: String) -> Self {
        Self {
            name: Admin::Certified(name),
            role: None,
            credential: CredentialKind::Unknown,
            expires: None,
        }
    }

    /// The name for the audit log.
    #[must_use]
    pub fn admin(&self) -> Admin {
        self.name.clone()
    }

    /// The name in its certificate, without the role.
    #[must_use]
    pub fn certificate_name(&self) -> Option<&str> {
        match (&self.name, self.credential) {
            (Admin::Certified(name), CredentialKind::Certificate) => name.split(' ').next(),
            _ => None,
        }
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
        fmt::Display::fmt(&self.name, f)
    }
}
