//! What the deletion of a bucket and its undelete do with each table and document kind.
//!
//! Logs are replayed, so a released rule changes only behind a feature level.

use crate::keys::Table;
use crate::records::DocumentKind;

/// What happens to a bucket's rows in one table. A bucket without history expires with its deletion.
///
/// The state machine's tests compare each table with its rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TableDeletion {
    /// A bucket can be deleted only once it has no such rows.
    Empty,
    /// Deletion removes them, and undelete writes them again.
    Recreated,
    /// They stay until the deleted bucket expires, so an undeleted bucket has them.
    Kept,
    /// Deletion removes them for good.
    Dropped,
    /// They are too many for the deletion. Undelete or expiry removes them in batches.
    DroppedLater,
    /// Each document follows its [`DocumentDeletion`].
    ByKind,
    /// Deletion writes them. An undeleted bucket keeps them, and expiry removes them.
    FromDeletion,
    /// They stay even after expiry, until a job or an operator removes them.
    Outlives,
    /// Deletion changes state or counters in them, and undelete may too.
    Updated,
    /// Cluster-wide rows and work queues, which change with neither a restorable deletion nor an undelete.
    Independent,
}

impl TableDeletion {
    /// The rule of a table.
    #[must_use]
    pub const fn of(table: Table) -> Self {
        match table {
            Table::Current
            | Table::Versions
            | Table::NullVersions
            | Table::Snapshots
            | Table::Tracked
            | Table::Pending
            | Table::Received => Self::Empty,
            Table::Buckets | Table::BucketNames => Self::Recreated,
            Table::BucketCounters
            | Table::Blobs
            | Table::Manifests
            | Table::Wraps
            | Table::Uploads
            | Table::Parts
            | Table::Keys
            | Table::PublicIds
            | Table::PublicIndex
            | Table::RemovedVersions
            | Table::Removals
            | Table::TimeMarks => Self::Kept,
            Table::Transfers | Table::Sites | Table::SiteReports => Self::Dropped,
            Table::Skipped | Table::Origins => Self::DroppedLater,
            Table::BucketDocuments | Table::Documents => Self::ByKind,
            Table::DroppedDocuments => Self::FromDeletion,
            Table::WebsiteHosts | Table::FeedEvents | Table::FormerRules => Self::Outlives,
            Table::Cluster
            | Table::Revisions
            | Table::BackendCounters
            | Table::Sessions
            | Table::Outcomes
            | Table::History
            | Table::Feeds => Self::Updated,
            Table::Completions
            | Table::CompletionsDue
            | Table::Work
            | Table::Garbage
            | Table::Release
            | Table::Events
            | Table::Backends
            | Table::BackendNames
            | Table::Usage
            | Table::Native
            | Table::Epochs
            | Table::Incarnations
            | Table::Grants
            | Table::Reservations
            | Table::Nodes
            | Table::NodeNames
            | Table::Principals
            | Table::Entities
            | Table::Pair
            | Table::Mirrored
            | Table::UnsentRemovals
            | Table::Settings
            | Table::Tokens
            | Table::Logouts
            | Table::Jobs
            | Table::Incidents
            | Table::Findings
            | Table::FormerNames
            | Table::Relabels
            | Table::People
            | Table::Replacement
            | Table::Revoked
            | Table::SettingsFile
            | Table::NamedKeys => Self::Independent,
        }
    }
}

/// What happens to a document. The state machine acts on this rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DocumentDeletion {
    /// It returns with the bucket.
    Kept,
    /// It names its bucket, so it returns only under the same name.
    KeptUnlessRenamed,
    /// Deletion drops it, because it sends or publishes data and an attacker may have written it.
    Dropped,
}

impl DocumentDeletion {
    /// The rule of a document kind.
    #[must_use]
    pub const fn of(kind: DocumentKind) -> Self {
        match kind {
            DocumentKind::Tagging
            | DocumentKind::Cors
            | DocumentKind::Lifecycle
            | DocumentKind::PublicAccessBlock
            | DocumentKind::Ownership
            | DocumentKind::Acl
            | DocumentKind::Encryption => Self::Kept,
            DocumentKind::Policy => Self::KeptUnlessRenamed,
            DocumentKind::Notification | DocumentKind::Replication | DocumentKind::Website => Self::Dropped,
        }
    }
}

/// Whether the deletion of a bucket drops its document of this kind, so that no undelete brings it back.
#[must_use]
pub const fn dropped_with_bucket(kind: DocumentKind) -> bool {
    matches!(DocumentDeletion::of(kind), DocumentDeletion::Dropped)
}

/// Whether a change of owner drops the document, which would send the new owner's data where the previous one chose.
#[must_use]
pub const fn dropped_with_owner(kind: DocumentKind) -> bool {
    match kind {
        DocumentKind::Notification | DocumentKind::Replication => true,
        DocumentKind::Tagging
        | DocumentKind::Cors
        | DocumentKind::Lifecycle
        | DocumentKind::Policy
        | DocumentKind::PublicAccessBlock
        | DocumentKind::Ownership
        | DocumentKind::Acl
        | DocumentKind::Encryption
        | DocumentKind::Website => false,
    }
}
