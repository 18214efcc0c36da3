//! The rows of replication. Those of a version are deleted with the version, and the others with the bucket.

use crate::codec::{numbered, record};
use crate::digest::Digest;
use crate::ids::{BucketId, ClusterId, Incarnation, VersionId};
use crate::keys::{KeyError, KeyPart, KeyReader, row_key};
use crate::names::{ObjectKey, PrincipalName};
use crate::time::MillisUtc;

row_key! {
    /// A bucket that has, or once had, a replication rule or a role.
    SiteKey in Sites {
        /// The bucket.
        bucket: BucketId,
    } holds SiteRecord
}

numbered! {
    /// A bucket's part in a pair of clusters. Only its own cluster's operator changes it.
    pub enum Role {
        /// It accepts only clients' writes.
        1 => Primary,
        /// It accepts only replicated writes.
        2 => Standby,
    }
}

record! {
    /// The replication state of a bucket.
    #[derive(Default)]
    pub struct SiteRecord {
        /// `None` for a bucket outside a pair.
        1 => role: Option<Role>,
        /// The user as whom the other cluster signs.
        2 => user: Option<PrincipalName>,
        /// Whether the bucket has a replication document. Without one, pending rows have no effect.
        3 => has_rule: bool,
        /// Counts the events that call for a new comparison.
        4 => round: u64,
        /// The last finished comparison.
        5 => compared: Option<Compared>,
        /// Whether the next one also queues what the other cluster has permanently deleted.
        6 => is_repairing: bool,
        /// Its pending rows.
        7 => pending: u64,
        /// Those of them that have failed.
        8 => failed: u64,
        /// Later than every received origin, so that a client's write outranks them even if this clock is behind.
        9 => earliest_origin: MillisUtc,
        /// Numbers the versions that were stored beneath newer ones.
        10 => late_versions: u32,
        /// Whether the site pair has given it a protected history window.
        11 => is_protected: bool,
        /// The position after the last gap in a covered bucket's queue: a version left it unsent, or joined it late.
        /// The standby may never get all versions of an earlier state. Set from level 9.
        12 => gap_end: Option<VersionId>,
    }
}

/// The user as whom the other site of a site pair signs. It has no row, so no command for users can change its key.
pub const SITE_USER: &str = "/site";

impl SiteRecord {
    /// Whether it belongs to a site pair.
    #[must_use]
    pub fn is_covered(&self) -> bool {
        self.user.as_ref().is_some_and(|user| user.as_str() == SITE_USER)
    }

    /// Whether it refuses clients' writes.
    #[must_use]
    pub fn is_standby(&self) -> bool {
        self.role == Some(Role::Standby)
    }
}

record! {
    /// What a comparison of both sides was made for. When any of it changes, sending waits for a new one.
    pub struct Compared {
        /// [`SiteRecord::round`].
        1 => round: u64,
        /// This cluster's incarnation.
        2 => incarnation: Incarnation,
        /// Identifies the target and its bucket.
        3 => destination: String,
        /// The other cluster's `PeerSite::instance`; `None` for a plain S3 bucket.
        4 => instance: Option<String>,
    }
}

record! {
    /// Identifies a version in all clusters. Of two writes to a key, the newer has the greater origin.
    #[derive(Copy, PartialOrd, Ord, Hash)]
    pub struct Origin {
        /// A hybrid logical clock: when it was written, or later if that is needed to follow its predecessors.
        1 => time: MillisUtc,
        /// The cluster to which a client wrote it.
        2 => cluster: ClusterId,
        /// Its position there, possibly with the flag of [`Origin::hashed`].
        3 => version: VersionId,
    }
}

impl KeyPart for Origin {
    fn write(&self, out: &mut Vec<u8>) {
        self.time.write(out);
        self.cluster.write(out);
        self.version.write(out);
    }

    fn read(reader: &mut KeyReader<'_>) -> Result<Self, KeyError> {
        Ok(Self {
            time: KeyPart::read(reader)?,
            cluster: KeyPart::read(reader)?,
            version: KeyPart::read(reader)?,
        })
    }
}

record! {
    /// When each attribute of a version last changed, as a hybrid logical clock in milliseconds; 0 if it never has.
    #[derive(Copy, Default)]
    pub struct Revisions {
        /// The tags, and in a site pair also the ACL.
        1 => tags: u64,
        /// The retention.
        2 => retention: u64,
        /// The legal hold.
        3 => legal_hold: u64,
    }
}

impl Revisions {
    /// Whether any attribute is newer than in `other`.
    #[must_use]
    pub fn is_ahead_of(self, other: Self) -> bool {
        self.tags > other.tags || self.retention > other.retention || self.legal_hold > other.legal_hold
    }
}

row_key! {
    /// A version or delete marker that replication has seen.
    TrackedKey in Tracked {
        /// The bucket.
        bucket: BucketId,
        /// The version.
        version: VersionId,
    } holds TrackedRecord
}

record! {
    /// What replication knows of a version.
    pub struct TrackedRecord {
        /// Its origin.
        1 => origin: Origin,
        /// The revisions of its attributes.
        2 => revisions: Revisions,
        /// When it arrived, if it came from the other cluster.
        3 => received: Option<MillisUtc>,
        /// Its id at the destination, once it is known to be there.
        4 => remote: Option<String>,
        /// For a lifecycle marker, the origin of the version that it expired. Set from level 8.
        5 => expired: Option<Origin>,
    }
}

row_key! {
    /// A version that has yet to be sent, or whose attributes have. Each key's versions sort oldest first.
    ///
    /// A removal is queued under an id of its own, which no entry has. Its [`TrackedKey`] holds the removed origin.
    PendingKey in Pending {
        /// The bucket.
        bucket: BucketId,
        /// The version.
        version: VersionId,
    } holds PendingRecord
}

record! {
    /// Work for the sender.
    pub struct PendingRecord {
        /// The version's key.
        1 => key: ObjectKey,
        /// When it was queued.
        2 => since: MillisUtc,
        /// Why it could not be sent.
        3 => failure: Option<String>,
    }
}

row_key! {
    /// A version that came from the other cluster.
    ReceivedKey in Received {
        /// The bucket.
        bucket: BucketId,
        /// The version's origin.
        origin: Origin,
    } holds ReceivedRecord
}

record! {
    /// Points to a received version.
    pub struct ReceivedRecord {
        /// Its id in this cluster.
        1 => version: VersionId,
    }
}

row_key! {
    /// The last report that a standby has received.
    ReportKey in SiteReports {
        /// The bucket.
        bucket: BucketId,
    } holds Report
}

record! {
    /// What a standby's operator needs to know when the primary is gone. It is only shown, and decides nothing.
    pub struct Report {
        /// When it was made. The standby replaces this with the time of arrival.
        1 => time: MillisUtc,
        /// The number of pending versions.
        2 => pending: u64,
        /// The first few of them.
        3 => sample: Vec<PendingRecord>,
        /// The users who have access to the bucket.
        4 => users: Vec<String>,
        /// The bucket's policy and other documents.
        5 => documents: Vec<DocumentDigest>,
    }
}

record! {
    /// Identifies the text of a bucket document.
    pub struct DocumentDigest {
        /// The name of its kind.
        1 => kind: String,
        /// The SHA-256 of its text.
        2 => digest: Digest,
    }
}
