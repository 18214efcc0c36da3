//! What a migration copies besides an object's bytes and headers.

use super::Head;
use crate::download::ReadBody;

/// All metadata of an object or version.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Details {
    /// Its size, headers and user metadata.
    pub head: Head,
    /// The provider's version id.
    pub version: Option<String>,
    /// Its S3 tags, as keys and values.
    pub tags: Vec<(String, String)>,
    /// Its retention, which may have expired.
    pub retention: Option<Retention>,
    /// Whether it is under a legal hold.
    pub legal_hold: bool,
}

impl From<Head> for Details {
    fn from(head: Head) -> Self {
        Self {
            head,
            ..Self::default()
        }
    }
}

/// An Object Lock retention.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// Compliance mode; otherwise governance mode.
    pub is_compliance: bool,
    /// Its end, in milliseconds since 1970.
    pub until_ms: u64,
}

/// An object or version that is being read.
#[derive(Debug)]
pub struct Opened {
    /// The metadata that belongs to these bytes.
    pub details: Details,
    /// All its bytes, as they are stored.
    pub body: ReadBody,
}

/// A configuration document of a bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BucketDocument {
    /// Exists also if versioning was never enabled, and then has no `Status`.
    Versioning,
    /// Object Lock and the default retention.
    ObjectLock,
    /// Lifecycle rules.
    Lifecycle,
    /// CORS rules.
    Cors,
    /// The bucket's tags.
    Tagging,
    /// The bucket policy, which is JSON. The others are XML.
    Policy,
    /// Default encryption.
    Encryption,
    /// Replication rules.
    Replication,
    /// Event notifications. Exists also if there are none.
    Notification,
    /// Static website hosting.
    Website,
    /// The public access block.
    PublicAccessBlock,
    /// Whether ACLs are enabled.
    OwnershipControls,
    /// Server access logging.
    Logging,
    /// The bucket's ACL.
    Acl,
}

impl BucketDocument {
    /// Its S3 sub-resource, such as `object-lock`.
    pub fn sub_resource(self) -> &'static str {
        match self {
            Self::Versioning => "versioning",
            Self::ObjectLock => "object-lock",
            Self::Lifecycle => "lifecycle",
            Self::Cors => "cors",
            Self::Tagging => "tagging",
            Self::Policy => "policy",
            Self::Encryption => "encryption",
            Self::Replication => "replication",
            Self::Notification => "notification",
            Self::Website => "website",
            Self::PublicAccessBlock => "publicAccessBlock",
            Self::OwnershipControls => "ownershipControls",
            Self::Logging => "logging",
            Self::Acl => "acl",
        }
    }
}
