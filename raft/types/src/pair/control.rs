//! The messages with which sites pair and learn each other's roles.

use bytes::Bytes;

use super::terms::TermReport;
use super::{PairState, SiteAddress};
use crate::MillisUtc;
use crate::codec::{choice, record};

choice! {
    /// Each but `Term` returns a [`Greeting`]. None states the caller's role, which a stolen key could forge.
    pub enum ControlRequest {
        /// Only exchanges the state of the pair.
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
        /// Where the site serves S3.
        1 => address: SiteAddress,
        /// The id of the access key.
        2 => key_id: String,
        /// Its secret.
        3 => secret: String,
    }
}

record! {
    /// A request to form a pair.
    pub struct Join {
        /// The caller, and the new link key.
        1 => caller: SiteToken,
        /// The caller's users and buckets.
        2 => offer: Bytes,
        /// The buckets that the pair leaves out.
        3 => excluded: Vec<String>,
        /// Whether to check only, and change nothing.
        4 => dry_run: bool,
    }
}

record! {
    /// How a site sees the pair.
    pub struct Greeting {
        /// The state of the pair at this site.
        1 => state: PairState,
        /// The period of the pair that this site is in.
        2 => period: u64,
        /// The cluster's CA file, if that verifies its S3 certificate.
        3 => authorities: String,
        /// Remarks for the operator.
        4 => notes: Vec<String>,
        /// Whether the site encrypts new objects.
        5 => encrypts: bool,
        /// After a handover, the latest time in the site's sequencers.
        6 => event_clock: Option<MillisUtc>,
    }
}
