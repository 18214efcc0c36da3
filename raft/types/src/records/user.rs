use bytes::Bytes;

use crate::codec::{numbered, record};
use crate::time::MillisUtc;

numbered! {
    /// A set of admin calls. Each role includes the ones before it.
    pub enum AdminRole {
        /// Reads the state of the cluster.
        1 => Viewer,
        /// Also runs maintenance that loses no data and grants no access.
        2 => Operator,
        /// May make every call.
        3 => Admin,
    }
}

impl AdminRole {
    /// The name in commands, certificates and logs.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Viewer => "viewer",
            Self::Operator => "operator",
            Self::Admin => "admin",
        }
    }

    /// The role of this name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|role| role.name() == name)
    }
}

numbered! {
    /// A class of S3 operations.
    pub enum Action {
        /// Reading an object, also as the source of a copy.
        1 => Read,
        /// Storing an object or creating a bucket.
        2 => Write,
        /// Deleting an object, a version or a bucket.
        3 => Delete,
        /// Listing objects, versions or uploads.
        4 => List,
    }
}

impl Action {
    /// The name in commands.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::Delete => "delete",
            Self::List => "list",
        }
    }
}

record! {
    /// A user that is managed through the admin API.
    #[derive(Default)]
    pub struct UserRecord {
        /// Index of the entry that last changed it.
        1 => revision: u64,
        /// When it was created.
        2 => created: MillisUtc,
        /// Whether all its keys are rejected.
        3 => disabled: bool,
        /// Its admin role.
        4 => role: Option<AdminRole>,
        /// The buckets that it may use besides its own; `*` means all.
        5 => buckets: Vec<String>,
        /// Whether it may create buckets.
        6 => create_buckets: bool,
        /// Requests per second on each node; 0 means no limit.
        7 => request_rate: u32,
        /// Logical bytes in the buckets that it owns; 0 means no limit.
        8 => quota_bytes: u64,
        /// Its access keys, oldest first.
        9 => keys: Vec<AccessKeyRecord>,
    }
}

record! {
    /// An access key of a [`UserRecord`].
    #[derive(Default)]
    pub struct AccessKeyRecord {
        /// The access key id.
        1 => id: String,
        /// The secret, sealed with the cluster secret.
        2 => secret: Bytes,
        /// When it was created.
        3 => created: MillisUtc,
        /// Whether the key is disabled, so that requests signed with it are refused.
        4 => disabled: bool,
        /// When it stops working.
        5 => expires: Option<MillisUtc>,
        /// The only actions that it allows; empty means all.
        6 => actions: Vec<Action>,
        /// `BUCKET` or `BUCKET/PREFIX`: the only places that it reaches. Empty means all of its user's.
        7 => scopes: Vec<String>,
        /// What it is for.
        8 => description: String,
    }
}

record! {
    /// A console session that was logged out before it expired.
    pub struct LogoutRecord {}
}

numbered! {
    /// What a former name was the name of.
    pub enum NameKind {
        /// A managed user, or one of the settings.
        1 => User,
        /// A bucket.
        2 => Bucket,
        /// One row with an empty name. It exists once every deleted user that an object's ACL names has a row.
        3 => AclScan,
    }
}

record! {
    /// The name of a deleted user or bucket, to which rights may still refer.
    #[derive(Default)]
    pub struct FormerNameRecord {
        /// Who may take the name again: a bucket's last owner and its roles, one per line, or the access key of a user of
        /// the settings.
        1 => holder: String,
        /// Whether an admin lets the next user of this name inherit its rights.
        2 => is_released: bool,
    }
}

impl FormerNameRecord {
    /// A name that is not released.
    #[must_use]
    pub fn held_by(holder: &str) -> Self {
        Self {
            holder: holder.to_owned(),
            is_released: false,
        }
    }
}

record! {
    /// What an issuer last stated about a person. It grants nothing.
    #[derive(Default)]
    pub struct PersonRecord {
        /// A name for pages, which the person may have chosen.
        1 => display_name: String,
        /// Empty unless the issuer has verified it.
        2 => email: String,
        /// The roles that the person's claims matched.
        3 => roles: Vec<String>,
    }
}
