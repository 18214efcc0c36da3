//! The messages with which sites pair and learn each other's roles.

use bytes::Bytes;

use super::terms::TermReport;
use super::{PairState, SiteAddress};
use crate::MillisUtc;
use crate::codec::{choice, record};

choice! {
    /// Each but `Term` returns a [`Greeting`]. None states the caller's role, which a stolen key could forge.
    pub enum ControlRequest {
        1 => Hello,
        /// Also tests the return link, and notes the receiver's problems.
        2 => Check,
        /// Needs an invitation's key. Notes the receiver's own users who gain access.
        3 => Join(Box<Join>),
        /// Starts a comparison of every covered bucket.
        4 => Compare,
        /// Returns a [`TermResponse`](super::terms::TermResponse). 0.7.0 refuses it.
        5 => Term(TermReport),
    }
}

record! {
    /// A site, and a key that it accepts.
    pub struct SiteToken {
        1 => address: SiteAddress,
        2 => key_id: String,
        3 => secret: String,
    }
}

record! {
    pub struct Join {
        /// The caller, and the new link key.
        1 => caller: SiteToken,
        /// The caller's users and buckets.
        2 => offer: Bytes,
        3 => excluded: Vec<String>,
        4 => dry_run: bool,
    }
}

record! {
    pub struct Greeting {
        1 => state: PairState,
        2 => period: u64,
        /// The cluster's CA file, if that verifies its S3 certificate.
        3 => authorities: String,
        4 => notes: Vec<String>,
        5 => encrypts: bool,
        /// After a handover, the latest time in the site's sequencers.
        6 => event_clock: Option<MillisUtc>,
    }
}
