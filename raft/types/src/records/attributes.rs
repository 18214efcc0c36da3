//! Tags, ACLs and Object Lock, of objects and of buckets.

use super::BucketDocumentKind;
use crate::codec::{choice, numbered, record};
use crate::records::MetadataPair;
use crate::time::MillisUtc;

record! {
    /// What an object version has beside its content and metadata. Needs
    /// [`Feature::BucketConfiguration`](crate::Feature::BucketConfiguration).
    #[derive(Default)]
    pub struct ObjectAttributes {
        /// Its tags, by name.
        1 => tags: Vec<MetadataPair>,
        /// Its Object Lock retention.
        2 => retention: Option<Retention>,
        /// Whether it is under a legal hold.
        3 => legal_hold: bool,
        /// Its ACL; empty if it is private.
        4 => grants: Vec<AclGrant>,
        /// Set if the content is encrypted with a key that the client provides (SSE-C).
        5 => customer_key: Option<CustomerKeyCheck>,
    }
}

impl ObjectAttributes {
    /// The form in which they are stored: not at all if none is set.
    pub fn stored(self) -> Option<Box<Self>> {
        (self != Self::default()).then(|| Box::new(self))
    }
}

record! {
    /// Recognizes the right SSE-C key without revealing it.
    #[derive(Copy)]
    pub struct CustomerKeyCheck {
        /// Random for each object.
        1 => salt: [u8; 16],
        /// Derived from the key and the salt.
        2 => check: [u8; 16],
    }
}

numbered! {
    /// Who may shorten a retention.
    pub enum RetentionMode {
        /// Users who may bypass governance retention.
        1 => Governance,
        /// No one.
        2 => Compliance,
    }
}

record! {
    /// Protects a version from deletion.
    #[derive(Copy)]
    pub struct Retention {
        /// The mode.
        1 => mode: RetentionMode,
        /// When it ends, by the [lock clock](LockClockRecord).
        2 => until: MillisUtc,
    }
}

impl Retention {
    /// Whether it protects its version when the lock clock shows `now`. Without a clock it never ends.
    #[must_use]
    pub fn is_binding(self, now: Option<MillisUtc>, bypasses_governance: bool) -> bool {
        let is_bypassed = bypasses_governance && self.mode == RetentionMode::Governance;
        !is_bypassed && now.is_none_or(|now| now < self.until)
    }
}

record! {
    /// The Object Lock configuration of a bucket. It is never removed.
    #[derive(Copy, Default)]
    pub struct BucketLock {
        /// Applies to new versions that have no retention of their own.
        1 => default: Option<DefaultRetention>,
    }
}

record! {
    /// A retention period. One of `days` and `years` is zero.
    #[derive(Copy)]
    pub struct DefaultRetention {
        /// The mode.
        1 => mode: RetentionMode,
        /// Days.
        2 => days: u32,
        /// Years.
        3 => years: u32,
    }
}

impl DefaultRetention {
    /// The retention of a version written at `now`. Years include every leap day that they could span.
    pub fn from(self, now: MillisUtc) -> Retention {
        let days = u64::from(self.days) + u64::from(self.years) * 365 + u64::from(self.years).div_ceil(4);
        Retention {
            mode: self.mode,
            until: MillisUtc(now.0.saturating_add(days.saturating_mul(86_400_000))),
        }
    }
}

record! {
    /// The time by which retentions end. Nodes advance it by the time that they have measured as elapsed, so it does
    /// not follow a wall clock that jumps ahead.
    #[derive(Copy)]
    pub struct LockClockRecord {
        /// Never ahead of the cluster time.
        1 => now: MillisUtc,
        /// Buckets with Object Lock. The row is deleted with the last one.
        2 => buckets: u64,
    }
}

choice! {
    /// Whom an ACL grants a permission.
    pub enum Grantee {
        /// The bucket's owner, who owns all its objects.
        1 => Owner,
        /// A user, by name.
        2 => User(String),
        /// Everyone, signed in or not.
        3 => AllUsers,
        /// Every user of the cluster.
        4 => AuthenticatedUsers,
    }
}

numbered! {
    /// A permission of an ACL.
    pub enum AclPermission {
        /// Read the object, or list the bucket.
        1 => Read,
        /// Write and delete the bucket's objects.
        2 => Write,
        /// Read the ACL.
        3 => ReadAcp,
        /// Write the ACL.
        4 => WriteAcp,
        /// All of them.
        5 => FullControl,
    }
}

record! {
    /// An entry of an ACL.
    pub struct AclGrant {
        /// The user or group that gets the permission.
        1 => grantee: Grantee,
        /// The granted permission.
        2 => permission: AclPermission,
    }
}

impl AclGrant {
    /// Whether it is for a group instead of a user.
    pub fn is_public(&self) -> bool {
        matches!(self.grantee, Grantee::AllUsers | Grantee::AuthenticatedUsers)
    }
}

record! {
    /// A document in the form of the S3 API. The proposer has validated it; the state machine does not read it.
    pub struct BucketDocument {
        /// Which one.
        1 => kind: BucketDocumentKind,
        /// XML or JSON. In a command, an empty text deletes the document.
        2 => text: String,
    }
}

record! {
    /// All documents of a bucket.
    #[derive(Default)]
    pub struct BucketDocumentsRecord {
        /// At most one of each kind.
        1 => documents: Vec<BucketDocument>,
    }
}
