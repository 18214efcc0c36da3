//! The configuration documents of buckets and objects: parsing, validation and evaluation. No IO.
//!
//! The S3 front end validates a document when it is put. The node stores its text and parses it again into
//! [`BucketDocuments`].

mod access;
mod acl;
mod condition;
mod condition_key;
mod cors;
mod edit;
mod encryption;
mod facts;
mod lifecycle;
mod lock;
pub mod notification;
mod pattern;
mod permission;
mod policy;
pub mod replication;
#[cfg(test)]
mod rule_tests;
mod rule_text;
mod tagging;
#[cfg(test)]
mod tests;
pub mod website;
mod xml;

use raft_types::records::{AclGrant, BucketDocument, BucketDocumentKind, MetadataPair};

pub use access::{Ownership, PublicAccessBlock};
pub(crate) use acl::{EMPTY_ACL, bucket_acl_document, grantee_text};
pub use acl::{acl_document, canned_acl};
pub(crate) use acl::{grant_header, parse_acl};
pub use condition_key::ConditionKey;
pub use cors::{Cors, CorsFields};
pub use edit::RuleEdit;
pub(crate) use encryption::EncryptionRule;
pub use facts::Facts;
pub(crate) use lifecycle::TransitionMinimum;
pub use lifecycle::{DAY_MILLIS, Lifecycle, LifecycleFields, Rule};
pub(crate) use lock::{legal_hold_document, parse_legal_hold, parse_retention, retention_document};
pub(crate) use lock::{legal_hold_status, retention_of};
pub use lock::{lock_document, mode_name, parse_lock};
pub use permission::{Audience, Permission};
pub use policy::{
    ClientStatements, Effect, MAX_SESSION_POLICY_BYTES, Policy, PolicyChange, ServiceAction, SessionPolicy,
};
pub use policy::{KeyPattern, StatementOutline};
pub(crate) use tagging::bucket_tags;
pub use tagging::{
    MAX_BUCKET_TAGS, MAX_OBJECT_TAGS, checked_object_tags, parse_tag_header, parse_tags, tags_document,
};
pub(crate) use xml::NAMESPACE;

use crate::code::ErrorCode;
use crate::context::KmsEncryption;

/// A cause of `AccessDenied` that a front end treats specially.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Denial {
    /// A retention or a legal hold protects the version.
    ObjectLock,
    /// A bucket rule would reach keys that its author may not access.
    RuleExceedsRights,
}

/// Why a document or header is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Invalid {
    /// The S3 error code.
    pub code: ErrorCode,
    /// The cause, for the client.
    pub message: String,
    /// The cause of an `AccessDenied`, if a front end treats it specially.
    pub denial: Option<Denial>,
}

fn invalid<T>(code: ErrorCode, message: impl Into<String>) -> Result<T, Invalid> {
    Err(Invalid {
        code,
        message: message.into(),
        denial: None,
    })
}

/// Maximum size in bytes of a policy.
pub const MAX_POLICY_BYTES: u64 = 20 << 10;
/// Maximum size in bytes of a CORS configuration.
pub const MAX_CORS_BYTES: u64 = 64 << 10;
/// Maximum size in bytes of a lifecycle configuration.
pub const MAX_LIFECYCLE_BYTES: u64 = 192 << 10;

/// The documents of one bucket. The default has none.
#[derive(Debug, Default)]
pub struct BucketDocuments {
    /// As they are stored.
    pub stored: Vec<BucketDocument>,
    /// Its tags.
    pub tags: Vec<MetadataPair>,
    /// Its CORS rules.
    pub cors: Option<Cors>,
    /// Its lifecycle rules.
    pub lifecycle: Option<Lifecycle>,
    /// Its policy.
    pub policy: Option<Policy>,
    /// Its public access block.
    pub block: PublicAccessBlock,
    /// Its ownership controls.
    pub ownership: Option<Ownership>,
    /// Its ACL; empty if it is private.
    pub grants: Vec<AclGrant>,
    pub(crate) encryption: EncryptionRule,
}

impl BucketDocuments {
    /// Parses the documents of a bucket.
    ///
    /// # Errors
    /// A document is invalid.
    pub fn parse(bucket: &str, stored: Vec<BucketDocument>) -> Result<Self, Invalid> {
        let mut parsed = Self::default();
        for BucketDocument { kind, text } in stored.iter().filter(|document| !document.text.is_empty()) {
            match kind {
                BucketDocumentKind::Tagging => parsed.tags = parse_tags(text, MAX_BUCKET_TAGS)?,
                BucketDocumentKind::Cors => parsed.cors = Some(Cors::parse(text)?),
                BucketDocumentKind::Lifecycle => parsed.lifecycle = Some(Lifecycle::parse(text)?),
                BucketDocumentKind::Policy => parsed.policy = Some(Policy::parse(text, bucket)?),
                BucketDocumentKind::PublicAccessBlock => parsed.block = PublicAccessBlock::parse(text)?,
                BucketDocumentKind::Ownership => parsed.ownership = Some(Ownership::parse(text)?),
                BucketDocumentKind::Acl => parsed.grants = parse_acl(text)?,
                BucketDocumentKind::Encryption => parsed.encryption = EncryptionRule::parse(text)?,
            }
        }
        Ok(Self { stored, ..parsed })
    }

    /// The stored text of a document.
    pub fn text(&self, kind: impl Into<raft_types::records::DocumentKind>) -> Option<&str> {
        let kind = kind.into();
        self.stored
            .iter()
            .find(|document| kind == document.kind.into())
            .map(|document| &*document.text)
    }

    /// Whether writes with SSE-C are refused.
    pub fn blocks_customer_keys(&self) -> bool {
        self.encryption.blocks_customer_keys()
    }

    /// The named key of writes that ask for no encryption.
    pub fn default_kms(&self) -> Option<KmsEncryption> {
        self.encryption.default_kms()
    }

    /// Whether ACLs have an effect.
    pub fn uses_acls(&self) -> bool {
        self.ownership != Some(Ownership::BucketOwnerEnforced)
    }

    /// Whether the policy or the bucket's ACL grants access to everyone.
    pub fn is_public(&self) -> bool {
        self.policy.as_ref().is_some_and(Policy::is_public) || self.grants.iter().any(AclGrant::is_public)
    }
}

/// Accepts only a plain restore request. Its duration and tier do not matter, because every object can be read at once.
pub(crate) fn check_restore_request(text: &str) -> Result<(), Invalid> {
    if text.trim().is_empty() {
        return Ok(());
    }
    let elements: std::collections::BTreeMap<String, serde::de::IgnoredAny> =
        xml::parse(text, "RestoreRequest")?;
    let known = ["Days", "Description", "GlacierJobParameters", "Tier"];
    match elements
        .keys()
        .find(|name| !name.starts_with('@') && !known.contains(&name.as_str()))
    {
        Some(name) => invalid(
            ErrorCode::NotImplemented,
            format!("The element {name:.40} of a restore request is not implemented."),
        ),
        None => Ok(()),
    }
}

/// Parses an RFC 3339 time into milliseconds since 1970.
pub(crate) fn parse_time(text: &str) -> Option<u64> {
    text.trim()
        .parse::<jiff::Timestamp>()
        .ok()?
        .as_millisecond()
        .try_into()
        .ok()
}
