//! Site pairs: two clusters that share their users and buckets. They need
//! [`Feature::SitePairs`](crate::Feature::SitePairs).

pub mod catalog;
pub mod completeness;
pub mod control;
pub mod peer;
pub mod removals;
pub mod terms;

use crate::codec::{choice, numbered, record};
use crate::keys::row_key;
use crate::records::AccessKeyRecord;
use crate::{BucketId, ClusterId, MillisUtc};

pub use crate::keys::replication::SITE_USER;

row_key! {
    /// This cluster's side of its pair.
    PairKey in Pair {} holds PairRecord
}

numbered! {
    /// What a site accepts in the covered buckets.
    pub enum PairState {
        /// Clients' writes.
        1 => Primary,
        /// Nothing, while it sends its queue for a switch.
        2 => Draining,
        /// Replicas. It has sent everything, so the other site may promote itself.
        3 => HandedOver,
        /// Replicas.
        4 => Standby,
        /// Nothing, because the other site was promoted and this site's admin has yet to demote it.
        5 => Fenced,
    }
}

impl PairState {
    /// Whether the other site may change this one.
    #[must_use]
    pub const fn receives(self) -> bool {
        matches!(self, Self::HandedOver | Self::Standby)
    }

    /// Whether it sends its catalog and its removals.
    #[must_use]
    pub const fn sends(self) -> bool {
        matches!(self, Self::Primary | Self::Draining)
    }
}

record! {
    /// One side of a pair.
    pub struct PairRecord {
        /// Index of the entry that last changed it.
        1 => revision: u64,
        /// What it accepts.
        2 => state: PairState,
        /// Counts the promotions that this site knows of. A standby takes its primary's, even if that is lower.
        3 => period: u64,
        /// `None` until an invitation is accepted.
        4 => peer: Option<SiteAddress>,
        /// The link key, which signs and seals in both directions, and then the key of an open invitation, which expires.
        5 => keys: Vec<AccessKeyRecord>,
        /// Names of buckets that the pair does not cover, or prefixes followed by `*`.
        6 => excluded: Vec<String>,
        /// When a drain is abandoned.
        7 => drain_until: Option<MillisUtc>,
        /// The protected history window that a bucket gets at a standby.
        8 => history_millis: u64,
    }
}

impl PairRecord {
    /// `None` until an invitation is accepted.
    #[must_use]
    pub fn link_key(&self) -> Option<&AccessKeyRecord> {
        self.keys.iter().find(|key| key.expires.is_none())
    }
}

record! {
    /// How to reach a site.
    pub struct SiteAddress {
        /// Its cluster.
        1 => cluster: ClusterId,
        /// The URL of its S3 API.
        2 => endpoint: String,
        /// Its signing region.
        3 => region: String,
        /// The certificates to trust, as PEM; empty for the system's.
        4 => authorities: String,
    }
}

record! {
    /// Replaces the row of the pair.
    pub struct SetPair {
        /// Rejected if the row has another revision; a missing row has 0.
        1 => revision: u64,
        /// `None` ends the pair.
        2 => pair: Option<Box<PairRecord>>,
    }
}

choice! {
    /// A change of a site pair.
    pub enum PairChange {
        /// See [`SetPair`].
        1 => Set(SetPair),
        /// Adds a bucket to the pair, unless it is covered. While this site receives, it also protects its history.
        10 => Cover(BucketId),
        /// Takes a bucket out of the pair.
        11 => Uncover(BucketId),
        /// Moves versions of a receiving site into history. Each has a result of its own.
        12 => Remove(removals::Removals),
        /// Changes the unsent removals.
        13 => EditQueue(removals::QueueEdits),
    }
}
