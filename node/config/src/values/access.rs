//! Access keys and what their users may do.

use raft_types::BucketName;

use crate::values::secret::Secret;

/// An access key with its secret.
#[derive(Clone, Debug)]
pub struct CredentialSettings {
    /// The access key, public.
    pub access_key_id: String,
    /// The secret that signs.
    pub secret_access_key: Secret,
}

/// The buckets that a user may use, regardless of their owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AllowedBuckets {
    /// Every bucket.
    All,
    /// The listed buckets.
    Named(Vec<BucketName>),
}

/// Whether a user may create buckets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BucketCreation {
    /// The user may create buckets, and owns them.
    Allowed,
    /// The user may not create buckets.
    Denied,
}
