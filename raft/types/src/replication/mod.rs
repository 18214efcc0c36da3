//! Bucket replication: its rows, its command, and the messages between two clusters. They need
//! [`Feature::Targets`](crate::Feature::Targets).
//!
//! Positions are local to a cluster. Across clusters, a version is identified by its [`Origin`]. A standby stores
//! each origin once, in order of [`Rank`], so the result does not depend on when or how often a request arrives.

mod comparison;
mod peer;
mod rank;
#[cfg(test)]
mod tests;

pub use crate::commands::replication::{
    ChangeReplication, Mark, Marks, Progress, Removal, Replica, ReplicaAttributes, ReplicaWrite,
    ReplicatedContent, ReplicationChange, SiteAttributes,
};
pub use crate::keys::public_id::{PublicId, PublicIdKey, PublicIndexKey};
pub use crate::keys::replication::{
    Compared, DocumentDigest, Origin, PendingKey, PendingRecord, ReceivedKey, ReceivedRecord, Report,
    ReportKey, Revisions, Role, SiteKey, SiteRecord, TrackedKey, TrackedRecord,
};
pub use comparison::{CheckRequest, ExaminedPage, Finding, Kind, PeerCheck};
pub use peer::{
    Gaps, ListPosition, ListVersions, ListedVersion, PeerMarker, PeerRequest, PeerResponse, PeerSite,
    VersionPage,
};
pub use rank::Rank;

/// The sub-resource of a bucket to which a [`PeerRequest`] is posted.
pub const SUBRESOURCE: &str = "holdfast-replication";

/// The content type of a [`PeerResponse`].
pub const CONTENT_TYPE: &str = "application/vnd.holdfast.replication.v1";

/// The header of a replicated write: an encoded [`Replica`] in hexadecimal.
pub const REPLICA_HEADER: &str = "x-amz-holdfast-replica";

/// Marks of one command.
pub const MAX_MARKS: usize = 100;

/// Bytes of a remote version id, a failure's reason or a destination's identity.
pub const MAX_TEXT: usize = 1024;

/// Bytes of an encoded [`PeerRequest`] or [`Report`].
pub const MAX_REQUEST: usize = 64 << 10;

/// Versions of a [`VersionPage`].
pub const MAX_LISTED: usize = 500;

/// How far a received time may be ahead of the cluster time below feature level 8, in milliseconds.
pub const MAX_AHEAD: u64 = 15 * 60 * 1000;

/// Replaces [`MAX_AHEAD`] from level 8, because a version keeps its origin after a wrong clock is corrected. The limit
/// of 1,000 years only keeps later times from overflowing.
pub const MAX_CLOCK_ERROR: u64 = 1000 * 365 * 24 * 60 * 60 * 1000;
