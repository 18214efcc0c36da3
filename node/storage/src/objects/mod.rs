//! S3 use cases: authorize, decide on one view, transfer data, commit.
//!
//! This module implements [`api_s3::port::ObjectGateway`]. HTTP, XML and query strings belong in `api`, RocksDB and
//! openraft types in `raft`, and replica order and backend choice in `node-planner`.
//!
//! Every use case follows these rules:
//!
//! - It authorizes on the view after the read barrier, before it does or reveals anything else.
//! - It commits nothing until the whole body is verified.
//! - A commit runs to completion even if the client disconnects, so that the node knows the outcome before it releases
//!   the tickets of the written data.

mod access;
pub mod alias;
mod attached;
mod attributes;
mod authorize;
mod body;
mod bucket_limits;
mod bucket_names;
mod buckets;
mod buffered;
mod compare;
mod complete;
mod compress;
mod configuration;
pub mod copied_lock;
mod copy;
mod copy_external;
mod copy_parts;
mod copy_source;
mod customer_key;
mod decision;
mod delete;
mod errors;
mod explain;
pub(crate) mod export;
mod external;
mod feed;
mod find;
mod footer;
mod gateway;
mod granted;
mod hidden_keys;
pub mod history;
mod implied_attributes;
mod kms;
mod lent;
mod list;
mod lock_clock;
mod lost_copies;
mod memory;
mod multipart;
mod no_space;
mod old_versions;
mod outlook;
mod owners;
mod past;
pub(crate) mod peer_checks;
mod publish;
mod put;
mod reach;
mod read;
mod read_only;
mod read_through;
mod replication_report;
mod rewrite;
mod rights;
pub(crate) mod rule_cache;
mod rules;
mod sealed;
mod sessions;
pub mod site_handler;
mod source_metadata;
mod standby;
mod storage_class;
mod store_backoff;
pub(crate) mod superseded;
mod take_over;
#[cfg(test)]
mod tests;
mod translate;
mod upload_id;
mod verify;
mod versions;
mod website;
mod write_memory;

pub use access::{AccessPolicy, CreateBuckets, UsableBucket, may_use, owned_bucket, usable_bucket};
pub use attached::{AttachedPolicy, granted_prefixes, may_see};
#[cfg(any(test, feature = "testing"))]
pub(crate) use body::ObjectBody;
pub use bucket_limits::MAX_BUCKETS;
pub(crate) use errors::state_fault;
pub use explain::{Explanation, SimulatedRequest};
pub(crate) use external::Source;
pub use external::{OriginalLocation, Stores};
pub use feed::DeliveryStatus;
pub use footer::{Rewrite, WriteFacts, headers_of_footer, versioning_of_footer};
pub use gateway::{Gateway, GatewayParts, ObjectLimits};
pub use granted::{Access, Granted, ReadGranted};
pub use kms::{default_key_name, key_state};
pub use memory::BodyBudget;
pub use owners::Owners;
pub use publish::{UNRECORDED_WEBSITE_ADVICE, may_have_lost_website, website_revision};
pub use reach::{AccessSource, Reach};
pub use replication_report::differing;
pub(crate) use rewrite::{RewriteError, StoredBody};
pub use rights::BucketRights;
pub use sessions::{SessionIssuer, SessionRequest, WebIdentity, policy_for};
pub(crate) use store_backoff::with_backoff;
pub(crate) use take_over::TakenOver;

pub use verify::{Comparison, Verifier, retried};
