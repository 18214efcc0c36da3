//! What a request says beside its operation's own arguments. It travels with the [`Caller`](super::Caller).

use std::fmt;
use std::net::IpAddr;

use raft_types::records::{MetadataPair, ObjectAttributes};
use zeroize::Zeroizing;

use super::client::Client;
use super::configuration::BucketChange;
use super::intent::OperationFacts;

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

/// The inputs of authorization, and the optional settings of what a request creates.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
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
    #[doc(hidden)]
    pub seen: Option<raft_types::Digest>,
    /// `x-amz-bypass-governance-retention`.
    pub bypasses_governance: bool,
    /// Tags, ACL and Object Lock of a new object.
    pub attributes: ObjectAttributes,
    /// Whether a copy gets the tags of `attributes` instead of its source's.
    pub replaces_tags: bool,
    /// The storage class of a new object, unless it is `STANDARD`.
    pub storage_class: Option<String>,
    /// The key that encrypts the object.
    pub customer_key: Option<CustomerKey>,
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

    /// Whether the request names a storage class, which may be `STANDARD`.
    #[doc(hidden)]
    pub fn states_storage_class(&self) -> bool {
        self.stated.storage_class
    }

    /// Makes `storage_class` override the bucket's default, even if it is `None` for `STANDARD`.
    #[doc(hidden)]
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
