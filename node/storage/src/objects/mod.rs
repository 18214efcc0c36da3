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

mod bucket;
mod encryption;
mod errors;
pub(crate) mod extra_slots;
mod gateway;
pub mod history;
mod memory;
mod permissions;
mod reads;
mod sites;
#[cfg(test)]
mod tests;
mod transfers;
mod translate;
mod uploads;
mod writes;

pub use bucket::bucket_limits::MAX_BUCKETS;
pub use bucket::feed::DeliveryStatus;
pub use bucket::publish::{UNRECORDED_WEBSITE_ADVICE, may_have_lost_website, website_revision};
pub use encryption::kms::{default_key_name, key_state};
pub(crate) use encryption::rewrite::{RewriteError, StoredBody};
pub(crate) use errors::state_fault;
pub use extra_slots::ObjectSlots;
pub use gateway::{Gateway, GatewayParts, ObjectLimits};
pub use memory::BodyBudget;
pub use node_backend::Taken;
pub use permissions::access::{
    AccessPolicy, CreateBuckets, UsableBucket, may_use, owned_bucket, usable_bucket,
};
pub use permissions::attached::{AttachedPolicy, granted_prefixes, may_see};
pub use permissions::explain::{Explanation, SimulatedRequest};
pub use permissions::granted::{Access, Granted, ReadGranted};
pub use permissions::owners::Owners;
pub use permissions::reach::{AccessSource, Reach};
pub use permissions::rights::BucketRights;
pub use permissions::sessions::{SessionIssuer, SessionRequest, WebIdentity, policy_for};
pub use reads::alias;
#[cfg(any(test, feature = "testing"))]
pub(crate) use reads::body::ObjectBody;
pub(crate) use reads::body::{plain_source_memory, source_memory};
pub(crate) use sites::peer_checks;
pub use sites::replication_report::differing;
pub use sites::site_handler;
pub use transfers::copied_lock;
pub(crate) use transfers::export;
pub(crate) use transfers::external::Source;
pub use transfers::external::{OriginalLocation, Stores};
pub(crate) use transfers::lost_copies::is_lost;
pub(crate) use transfers::store_backoff::with_backoff;
pub(crate) use transfers::superseded;
pub(crate) use transfers::take_over::TakenOver;
pub use writes::footer::{LatePlace, Rewrite, WriteFacts};

pub use transfers::verify::{Comparison, Verifier, retried};
