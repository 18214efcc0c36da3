//! Request data beyond the operation's own arguments. It travels with the [`Caller`](crate::port::Caller).

mod client;
mod kms;

use std::fmt;
use std::net::IpAddr;

use raft_types::records::{
    AclGrant, AclPermission, BucketDocument, BucketLock, MetadataPair, ObjectAttributes,
};
use zeroize::Zeroizing;

pub use client::{AuthType, Client, TlsVersion};
pub use kms::KmsEncryption;
pub(crate) use kms::key_name;

/// The storage classes of AWS.
pub(crate) const STORAGE_CLASSES: &[&str] = &[
    "STANDARD",
    "REDUCED_REDUNDANCY",
    "STANDARD_IA",
    "ONEZONE_IA",
    "INTELLIGENT_TIERING",
    "GLACIER",
    "DEEP_ARCHIVE",
    "OUTPOSTS",
    "GLACIER_IR",
    "SNOW",
    "EXPRESS_ONEZONE",
    "FSX_OPENZFS",
];

/// How a client has connected, as far as trusted proxies report it. The listener adds it to a request's extensions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Connection {
    /// The client's address.
    pub address: Option<IpAddr>,
    /// Whether the client uses TLS.
    pub is_https: bool,
}

/// An SSE-C key. Never shown, wiped when dropped.
#[derive(Clone)]
pub struct CustomerKey(pub Zeroizing<[u8; 32]>);

impl fmt::Debug for CustomerKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CustomerKey(..)")
    }
}

/// New settings of a bucket. The default changes nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BucketChange {
    /// A validated document. An empty text deletes the one of its kind.
    pub document: Option<BucketDocument>,
    /// The ACL.
    pub grants: Option<Vec<AclGrant>>,
    /// The Object Lock configuration.
    pub lock: Option<BucketLock>,
}

/// The inputs of authorization, and the optional settings of what a request creates.
#[derive(Debug, Clone, Default)]
pub struct RequestContext {
    /// The connection.
    pub connection: Connection,
    /// The sender.
    pub client: Client,
    /// Set by [`set_intent`](Self::set_intent).
    pub(crate) operation: OperationFacts,
    pub(crate) stated: Stated,
    /// Whether the request commits an object.
    pub creates_object: bool,
    /// Whether it works on an upload whose headers were authorized when it was created.
    pub continues_upload: bool,
    /// `x-amz-expected-bucket-owner`.
    pub expected_owner: Option<String>,
    /// The revision of the setting that a change replaces, as its author saw it.
    pub seen: Option<raft_types::Digest>,
    /// Set if another cluster replicates the version that the request writes.
    pub replica: Option<Box<raft_types::replication::Replica>>,
    /// `x-amz-bypass-governance-retention`.
    pub bypasses_governance: bool,
    /// Tags, ACL and Object Lock of a new object.
    pub attributes: ObjectAttributes,
    /// Whether a copy gets the tags of `attributes` instead of its source's.
    pub replaces_tags: bool,
    /// Whether the tags of `attributes` come from a source where the caller may not read them.
    pub has_hidden_tags: bool,
    /// `x-amz-website-redirect-location` of a new object.
    pub website_redirect: Option<String>,
    /// Whether a copy gets `website_redirect` instead of its source's. As on AWS, every S3 request does.
    pub replaces_redirect: bool,
    /// The storage class of a new object, unless it is `STANDARD`.
    pub storage_class: Option<String>,
    /// The key that encrypts the object.
    pub customer_key: Option<CustomerKey>,
    /// Set if the request asks for SSE-KMS.
    pub kms: Option<KmsEncryption>,
    /// Whether a copy stays under its source's named key, unless it goes to another bucket with a default key.
    pub keeps_kms_key: bool,
    /// The settings of a new bucket.
    pub new_bucket: BucketChange,
    /// The tags of a new bucket.
    pub new_bucket_tags: Vec<MetadataPair>,
    /// The context in which a copy reads its source.
    pub source: Option<Box<Self>>,
}

impl RequestContext {
    /// The context of a request without any options.
    pub fn of(connection: Connection) -> Self {
        Self {
            connection,
            ..Self::default()
        }
    }

    /// Whether the request names a method of encryption, which overrides the bucket's default.
    pub fn states_encryption(&self) -> bool {
        self.stated.encryption || self.kms.is_some() || self.customer_key.is_some()
    }

    /// Whether the request names a storage class, which may be `STANDARD`.
    pub fn states_storage_class(&self) -> bool {
        self.stated.storage_class
    }

    /// Makes `storage_class` override the bucket's default, even if it is `None` for `STANDARD`.
    pub fn state_storage_class(&mut self) {
        self.stated.storage_class = true;
    }
}

/// What a write states beyond its effect. Conditions tell a default that is spelled out from one that is omitted.
#[derive(Debug, Clone, Default)]
pub(crate) struct Stated {
    pub(crate) canned_acl: Option<String>,
    pub(crate) encryption: bool,
    pub(crate) legal_hold: bool,
    pub(crate) metadata_directive: bool,
    pub(crate) storage_class: bool,
}

/// The normalized arguments of an [`Intent`](crate::port::Intent).
#[derive(Debug, Clone, Default)]
pub(crate) struct OperationFacts {
    pub(crate) version: Option<String>,
    pub(crate) if_match: Option<String>,
    /// `If-None-Match: *`. Any other value lets the write replace an object.
    pub(crate) needs_absence: bool,
    pub(crate) delimiter: Option<String>,
    pub(crate) page_size: Option<u32>,
    /// `bucket/key`, decoded.
    pub(crate) copy_source: Option<String>,
    /// Set for a CopyObject.
    pub(crate) replaces_metadata: Option<bool>,
    pub(crate) creates_upload: bool,
    pub(crate) lifts_legal_hold: bool,
    pub(crate) removes_retention: bool,
    /// The new ACL, with each grantee as `id=NAME` or `uri=URI`.
    pub(crate) grants: Vec<(AclPermission, String)>,
}
