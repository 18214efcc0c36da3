//! The sending side of bucket replication, which the `replicate-buckets` job and the admin calls share.
//!
//! A *peer* is another Holdfast's bucket with a role; it removes duplicates and orders versions by itself. Any other
//! destination is *plain*, and the sender has to do both. Only a site pair deletes versions there.
//!
//! A peer receives content in PutObject and multipart requests with the header `x-amz-holdfast-replica`. Everything
//! else is posted to `/BUCKET?holdfast-replication`, as the records in `raft/types/src/replication/peer.rs`.

mod compare;
mod covered;
mod discard;
mod error;
mod failure;
mod hold;
mod link;
mod listing;
mod matching;
mod plain;
mod remove;
mod send;
mod status;
mod unqueue;
mod verify;

pub use discard::{Discard, LIFT_HOLD};
pub use error::Error;
pub(crate) use error::Scope;
pub(crate) use failure::Failure;
pub use failure::is_retried;
pub use hold::BucketHold;
pub use link::Link;
pub(crate) use send::UploadSlots;
pub use status::{SseCVersions, Status, status};
pub use unqueue::unqueue_commands;
pub use verify::{Difference, Verification};

pub use crate::tables::comparisons::{Comparison, disabled_rule, last_comparison, wake_command, wake_count};
