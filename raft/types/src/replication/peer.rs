//! The messages between two clusters. Decoding rejects unknown fields, so a later release must add new requests
//! instead of extending these.

use bytes::Bytes;

use super::{
    CheckRequest, ExaminedPage, Origin, PeerCheck, Removal, Replica, ReplicaAttributes, Report, Role,
};
use crate::codec::{choice, record};
use crate::digest::Digest;
use crate::ids::VersionId;
use crate::names::ObjectKey;
use crate::records::{Retention, VersionName};

choice! {
    /// A request to the other cluster's bucket.
    pub enum PeerRequest {
        /// Returns [`PeerResponse::Site`].
        1 => Describe,
        /// Returns [`PeerResponse::Versions`].
        2 => List(ListVersions),
        /// Returns [`PeerResponse::Stored`].
        3 => Marker(PeerMarker),
        /// Returns [`PeerResponse::Stored`].
        4 => Attributes(ReplicaAttributes),
        /// Returns [`PeerResponse::Gaps`].
        5 => Report(Report),
        /// Returns [`PeerResponse::Examined`].
        20 => Examine(ListVersions),
        /// Returns [`PeerResponse::Checked`].
        21 => Check(CheckRequest),
        /// A sealed `SiteRequest`, which concerns no bucket. Returns [`PeerResponse::Sealed`].
        30 => Sealed(Bytes),
        /// Returns [`PeerResponse::Done`], also if the entry stays.
        31 => Remove(Removal),
    }
}

choice! {
    /// The response to a [`PeerRequest`].
    pub enum PeerResponse {
        /// The bucket's state.
        1 => Site(PeerSite),
        /// A page of versions.
        2 => Versions(VersionPage),
        /// The version's id at the receiver.
        3 => Stored(VersionName),
        /// What the receiver lacks.
        4 => Gaps(Gaps),
        /// A page of versions, with findings.
        20 => Examined(ExaminedPage),
        /// The result of a check.
        21 => Checked(PeerCheck),
        /// A sealed `SiteResponse`.
        30 => Sealed(Bytes),
        /// The request was applied.
        31 => Done,
    }
}

record! {
    /// The state of the other cluster's bucket.
    pub struct PeerSite {
        /// Its role.
        1 => role: Option<Role>,
        /// Changes when the cluster is restored or rebuilt, or the bucket is created again.
        2 => instance: String,
        /// Whether the caller is the bucket's replication user.
        3 => is_granted: bool,
        /// Whether it has Object Lock.
        4 => has_lock: bool,
        /// The versions that it has yet to send.
        5 => pending: u64,
        /// Whether it has a rule and has yet to finish a comparison, which may find more.
        6 => is_comparing: bool,
        /// The least time and id of a version that a client has written to this instance.
        7 => first: Origin,
    }
}

record! {
    /// Lists versions and delete markers by key, and each key's newest first.
    pub struct ListVersions {
        /// [`VersionPage::next`] of the previous page.
        1 => after: Option<ListPosition>,
    }
}

record! {
    /// A place in a listing.
    pub struct ListPosition {
        /// The key.
        1 => key: ObjectKey,
        /// The version; `None` is after all versions of the key.
        2 => version: Option<VersionId>,
    }
}

record! {
    /// At most [`MAX_LISTED`](super::MAX_LISTED) versions.
    pub struct VersionPage {
        /// The versions.
        1 => versions: Vec<ListedVersion>,
        /// `None` on the last page.
        2 => next: Option<ListPosition>,
    }
}

record! {
    /// A version or delete marker, as a comparison sees it.
    pub struct ListedVersion {
        /// The key.
        1 => key: ObjectKey,
        /// Its id in the listed bucket.
        2 => version: VersionId,
        /// Whether clients see it as `null`.
        3 => is_null: bool,
        /// Its origin, date, revisions and ETag.
        4 => replica: Replica,
        /// Its size.
        5 => size: u64,
        /// A digest of its tags; `None` without tags.
        6 => tags: Option<Digest>,
        /// Its retention.
        7 => retention: Option<Retention>,
        /// Its legal hold.
        8 => legal_hold: bool,
    }
}

record! {
    /// A replicated delete marker.
    pub struct PeerMarker {
        /// The key.
        1 => key: ObjectKey,
        /// Its identity.
        2 => replica: Replica,
    }
}

record! {
    /// The parts of a [`Report`] that a bucket lacks.
    pub struct Gaps {
        /// Users who have no access to it.
        1 => users: Vec<String>,
        /// The kinds of documents that are missing or different.
        2 => documents: Vec<String>,
    }
}
