//! Temporary credentials.

use std::sync::Arc;

use super::{Credential, SecretKey, UnixMillis};
use crate::documents::{Invalid, SessionPolicy};

/// The most bytes of a session token.
pub const MAX_SESSION_TOKEN_BYTES: usize = 6 << 10;
/// The start of every temporary access key id.
pub const SESSION_KEY_PREFIX: &str = "ASIA";

/// Temporary credentials whose parent was active when their token was opened.
#[derive(Debug)]
pub struct Session {
    /// The temporary key, and the user that it acts as.
    pub credential: Arc<Credential>,
    /// The sealed token. It proves nothing without the secret, because presigned URLs contain it.
    pub token: SecretKey,
    /// The source of its rights.
    pub parent: SessionParent,
    /// The `RoleSessionName`, or a person's display name. Clients choose it, so no right depends on it.
    pub name: String,
    /// When it stops working.
    pub expires: UnixMillis,
    /// Narrows the rights of the parent.
    pub policy: Option<SessionPolicy>,
    /// Whether a node that serves the IAM API has issued it.
    pub is_from_iam_node: bool,
    pub(super) grant_ids: Vec<Arc<str>>,
}

/// The source of a session's rights.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SessionParent {
    /// The id of a permanent access key.
    Key(Arc<str>),
    /// The roles of a person or workload.
    Roles {
        /// The name of the issuer.
        issuer: String,
        /// The `sub` claim.
        subject: String,
        /// The names of the roles.
        roles: Vec<String>,
    },
}

/// Why a session was not issued, or its token not accepted. The text is meant for the client.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SessionError {
    /// The token is not authentic, or belongs to another access key.
    #[error("This cluster did not issue the session token for this access key. Request new credentials.")]
    Invalid,
    /// The session is over.
    #[error("The session has expired. Request new credentials.")]
    Expired,
    /// The parent was disabled, removed or replaced.
    #[error("The session's access key, user or role was disabled or changed. Request new credentials.")]
    Revoked,
    /// The caller may not have this session.
    #[error("{0}")]
    Denied(String),
    /// A value of the request exceeds its limit.
    #[error("{0}")]
    Malformed(String),
    /// The session policy is refused.
    #[error(transparent)]
    Policy(#[from] Invalid),
    /// The node failed, and has logged why.
    #[error("The server could not issue a session. Its log has the cause.")]
    Internal,
}

impl Session {
    /// The session that an authentic token describes.
    #[must_use]
    pub fn new(
        credential: Credential,
        token: SecretKey,
        parent: SessionParent,
        name: String,
        expires: UnixMillis,
        policy: Option<SessionPolicy>,
    ) -> Self {
        let grant_ids = match &parent {
            SessionParent::Key(id) => vec![Arc::clone(id)],
            SessionParent::Roles { roles, .. } => roles
                .iter()
                .map(|role| Self::role_grant_id(role).into())
                .collect(),
        };
        Self {
            credential: Arc::new(credential),
            token,
            parent,
            name,
            expires,
            policy,
            is_from_iam_node: false,
            grant_ids,
        }
    }

    /// The [grant id](super::Caller::grant_ids) of a role. No access key contains a slash.
    #[must_use]
    pub fn role_grant_id(role: &str) -> String {
        format!("/role/{role}")
    }
}
