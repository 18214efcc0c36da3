//! Which tables and document kinds follow the primary of a site pair.

use crate::keys::Table;
use crate::records::DocumentKind;

/// How a table reaches the standby.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InPair {
    /// The catalog carries what applications need of it, but no admin role or encryption key.
    Catalog,
    /// The replication queue carries it.
    Queue,
    /// Each site has its own.
    Local,
}

impl Table {
    /// How it reaches the standby.
    pub const fn in_pair(self) -> InPair {
        match self {
            Self::Principals
            | Self::Entities
            | Self::Settings
            | Self::FormerNames
            | Self::Revoked
            | Self::NamedKeys
            | Self::Buckets
            | Self::BucketDocuments
            | Self::Documents
            | Self::WebsiteHosts => InPair::Catalog,
            Self::Current | Self::Versions | Self::PublicIds | Self::PublicIndex => InPair::Queue,
            Self::Cluster
            | Self::Revisions
            | Self::BucketNames
            | Self::BucketCounters
            | Self::NullVersions
            | Self::Blobs
            | Self::Manifests
            | Self::Wraps
            | Self::Uploads
            | Self::Parts
            | Self::Completions
            | Self::CompletionsDue
            | Self::Work
            | Self::Garbage
            | Self::Release
            | Self::Events
            | Self::Backends
            | Self::BackendNames
            | Self::BackendCounters
            | Self::Usage
            | Self::Native
            | Self::Sessions
            | Self::Outcomes
            | Self::Epochs
            | Self::Incarnations
            | Self::Grants
            | Self::Reservations
            | Self::Keys
            | Self::Nodes
            | Self::NodeNames
            | Self::Tokens
            | Self::Logouts
            | Self::Jobs
            | Self::Incidents
            | Self::Findings
            | Self::Transfers
            | Self::Skipped
            | Self::Origins
            | Self::Relabels
            | Self::People
            | Self::History
            | Self::RemovedVersions
            | Self::Removals
            | Self::TimeMarks
            | Self::Snapshots
            | Self::DroppedDocuments
            | Self::Feeds
            | Self::FeedEvents
            | Self::FormerRules
            | Self::Sites
            | Self::Tracked
            | Self::Pending
            | Self::Received
            | Self::SiteReports
            | Self::Replacement
            | Self::SettingsFile
            | Self::Pair
            | Self::Mirrored
            | Self::UnsentRemovals => InPair::Local,
        }
    }
}

impl DocumentKind {
    /// Whether the catalog carries it.
    pub const fn follows_primary(self) -> bool {
        match self {
            Self::Tagging
            | Self::Cors
            | Self::Lifecycle
            | Self::Policy
            | Self::PublicAccessBlock
            | Self::Ownership
            | Self::Acl
            | Self::Encryption
            | Self::Notification
            | Self::Website => true,
            Self::Replication => false,
        }
    }
}
