//! What a restore and a rebuild do with each table and document kind.
//!
//! The restore rules also apply to `holdfast recover`, and to the backup that a rebuild starts from.

use crate::keys::Table;
use crate::records::DocumentKind;

/// What a restore does with a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum OnRestore {
    /// Later changes that limit access are carried over. The report names the others as taken back.
    Carried(Carried),
    /// It returns to the backup, and the report names what that takes back.
    RolledBack(RolledBack),
    /// It returns to the backup without a report. Only for indexes, totals and queues that follow from other tables.
    Bookkeeping,
    /// The new incarnation replaces or deletes every row.
    Reset,
}

/// The state that is carried over, in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Carried {
    /// They stay disabled or due for destruction, and keep the grants that both states have.
    NamedKeys,
    /// They stay if both states assign them to the same bucket.
    WebsiteHosts,
    /// They are those of the later state.
    ReplicationRoles,
    /// They keep the keys and rights that both states give them.
    Users,
    /// Their keys, issuers, roles and targets are those of the later state.
    Settings,
    /// Those of both states apply.
    Logouts,
    /// Those of both states apply.
    Revoked,
    /// They stay if both states have them.
    JoinTokens,
    /// They keep the ACL grants that both states have.
    Objects,
    /// They have the later owner.
    Buckets,
    /// See [`DocumentKind::on_restore`].
    Documents,
}

/// The state that is only compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RolledBack {
    /// Windows, their protection, and snapshot schedules.
    History,
    /// Snapshots of buckets.
    Snapshots,
    /// Open multipart uploads.
    Uploads,
    /// The feature level and the master key.
    Cluster,
    /// The key that encrypts a bucket's new data.
    BucketKeys,
    /// Drains and cordons.
    Backends,
    /// Pauses. For the values in that table, see [`JobRow::on_recovery`](super::JobRow::on_recovery).
    Jobs,
    /// Imports, migrations and exports.
    Transfers,
    /// Reserved names of users and buckets.
    FormerNames,
    /// Use of the monthly budgets.
    Usage,
}

/// What a restore does with a document that a later state has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DocumentOnRestore {
    /// It returns to the backup.
    RolledBack,
    /// The later text or removal stays. For documents that decide who can read or write.
    LaterKept,
    /// Neither text applies. For documents that send or publish data.
    Dropped,
}

/// Where a rebuild gets rows from, besides its backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnRebuild {
    /// The identities, keyring and blob footers on the backends.
    Recovered,
    /// The rebuild's own steps, as they need them.
    Derived,
    /// Nowhere: without a backup there are none.
    BackupOnly,
}

impl OnRestore {
    /// What to check if no later state shows the changes. Documents are named by [`DocumentKind::description`].
    pub const fn description(self) -> Option<&'static str> {
        Some(match self {
            Self::Carried(Carried::NamedKeys) => "named keys",
            Self::Carried(Carried::WebsiteHosts) => "website hosts",
            Self::Carried(Carried::ReplicationRoles) => "replication roles",
            Self::Carried(Carried::Users) => "managed users, groups and policies",
            Self::Carried(Carried::Settings) => "applied settings",
            Self::Carried(Carried::Logouts) => "console logouts",
            Self::Carried(Carried::Revoked) => "revoked admins",
            Self::Carried(Carried::JoinTokens) => "join tokens",
            Self::Carried(Carried::Objects) => "objects (deletions, ACLs, tags, locks)",
            Self::Carried(Carried::Buckets) => "buckets (owners, versioning, Object Lock)",
            Self::RolledBack(RolledBack::History) => "history (windows, protection, schedules)",
            Self::RolledBack(RolledBack::Snapshots) => "snapshots",
            Self::RolledBack(RolledBack::Uploads) => "open uploads",
            Self::RolledBack(RolledBack::Cluster) => "the feature level, master key rotations",
            Self::RolledBack(RolledBack::BucketKeys) => "bucket key rotations",
            Self::RolledBack(RolledBack::Backends) => "drains and cordons",
            Self::RolledBack(RolledBack::Jobs) => "paused jobs",
            Self::RolledBack(RolledBack::Transfers) => "transfers",
            Self::RolledBack(RolledBack::FormerNames) => "reserved names",
            Self::RolledBack(RolledBack::Usage) => "usage of budgets",
            Self::Carried(Carried::Documents) | Self::Bookkeeping | Self::Reset => return None,
        })
    }
}

impl Table {
    /// What a restore does with it.
    pub const fn on_restore(self) -> OnRestore {
        match self {
            Self::NamedKeys => OnRestore::Carried(Carried::NamedKeys),
            Self::WebsiteHosts => OnRestore::Carried(Carried::WebsiteHosts),
            Self::Sites | Self::Pair => OnRestore::Carried(Carried::ReplicationRoles),
            Self::Principals | Self::Entities => OnRestore::Carried(Carried::Users),
            Self::Settings | Self::SettingsFile => OnRestore::Carried(Carried::Settings),
            Self::Logouts => OnRestore::Carried(Carried::Logouts),
            Self::Revoked => OnRestore::Carried(Carried::Revoked),
            Self::Tokens => OnRestore::Carried(Carried::JoinTokens),
            Self::Current | Self::Versions | Self::RemovedVersions => OnRestore::Carried(Carried::Objects),
            Self::Buckets => OnRestore::Carried(Carried::Buckets),
            Self::BucketDocuments | Self::Documents | Self::DroppedDocuments => {
                OnRestore::Carried(Carried::Documents)
            }
            Self::History => OnRestore::RolledBack(RolledBack::History),
            Self::Snapshots => OnRestore::RolledBack(RolledBack::Snapshots),
            Self::Uploads => OnRestore::RolledBack(RolledBack::Uploads),
            Self::Cluster => OnRestore::RolledBack(RolledBack::Cluster),
            Self::Keys => OnRestore::RolledBack(RolledBack::BucketKeys),
            Self::Backends => OnRestore::RolledBack(RolledBack::Backends),
            Self::Jobs => OnRestore::RolledBack(RolledBack::Jobs),
            Self::Transfers => OnRestore::RolledBack(RolledBack::Transfers),
            Self::FormerNames => OnRestore::RolledBack(RolledBack::FormerNames),
            Self::Usage => OnRestore::RolledBack(RolledBack::Usage),
            Self::Nodes | Self::NodeNames | Self::Replacement => OnRestore::Reset,
            Self::Revisions
            | Self::BucketNames
            | Self::BucketCounters
            | Self::NullVersions
            | Self::Blobs
            | Self::Manifests
            | Self::Wraps
            | Self::Parts
            | Self::Completions
            | Self::CompletionsDue
            | Self::Work
            | Self::Garbage
            | Self::Release
            | Self::Events
            | Self::BackendNames
            | Self::BackendCounters
            | Self::Native
            | Self::Sessions
            | Self::Outcomes
            | Self::Epochs
            | Self::Incarnations
            | Self::Grants
            | Self::Reservations
            | Self::Incidents
            | Self::Findings
            | Self::Skipped
            | Self::Origins
            | Self::Relabels
            | Self::People
            | Self::Mirrored
            | Self::UnsentRemovals
            | Self::Removals
            | Self::PublicIds
            | Self::PublicIndex
            | Self::TimeMarks
            | Self::Feeds
            | Self::FeedEvents
            | Self::FormerRules
            | Self::Tracked
            | Self::Pending
            | Self::Received
            | Self::SiteReports => OnRestore::Bookkeeping,
        }
    }

    /// Where a rebuild gets its rows from.
    pub const fn on_rebuild(self) -> OnRebuild {
        match self {
            Self::Buckets
            | Self::BucketNames
            | Self::Current
            | Self::Versions
            | Self::Blobs
            | Self::Uploads
            | Self::Parts
            | Self::Backends
            | Self::BackendNames
            | Self::Incarnations
            | Self::Keys
            | Self::NamedKeys => OnRebuild::Recovered,
            Self::Cluster
            | Self::Revisions
            | Self::BucketCounters
            | Self::NullVersions
            | Self::Wraps
            | Self::Work
            | Self::Garbage
            | Self::Release
            | Self::BackendCounters
            | Self::Nodes
            | Self::NodeNames
            | Self::Jobs
            | Self::Incidents
            | Self::Findings
            | Self::Replacement => OnRebuild::Derived,
            Self::BucketDocuments
            | Self::Manifests
            | Self::Completions
            | Self::CompletionsDue
            | Self::Events
            | Self::Usage
            | Self::Native
            | Self::Sessions
            | Self::Outcomes
            | Self::Epochs
            | Self::Grants
            | Self::Reservations
            | Self::Principals
            | Self::Entities
            | Self::Pair
            | Self::Mirrored
            | Self::UnsentRemovals
            | Self::Settings
            | Self::SettingsFile
            | Self::Tokens
            | Self::Logouts
            | Self::Transfers
            | Self::Skipped
            | Self::Origins
            | Self::FormerNames
            | Self::Relabels
            | Self::People
            | Self::History
            | Self::RemovedVersions
            | Self::Removals
            | Self::PublicIds
            | Self::PublicIndex
            | Self::TimeMarks
            | Self::Snapshots
            | Self::Documents
            | Self::WebsiteHosts
            | Self::Feeds
            | Self::FeedEvents
            | Self::FormerRules
            | Self::Sites
            | Self::Tracked
            | Self::Pending
            | Self::Received
            | Self::SiteReports
            | Self::Revoked
            | Self::DroppedDocuments => OnRebuild::BackupOnly,
        }
    }
}

impl DocumentKind {
    /// What a restore does if it has changed since the backup.
    pub const fn on_restore(self) -> DocumentOnRestore {
        match self {
            Self::Tagging | Self::Cors | Self::Lifecycle => DocumentOnRestore::RolledBack,
            Self::Policy | Self::PublicAccessBlock | Self::Ownership | Self::Acl | Self::Encryption => {
                DocumentOnRestore::LaterKept
            }
            Self::Notification | Self::Replication | Self::Website => DocumentOnRestore::Dropped,
        }
    }

    /// Where a rebuild gets it from.
    pub const fn on_rebuild(self) -> OnRebuild {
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
            | Self::Replication
            | Self::Website => OnRebuild::BackupOnly,
        }
    }

    /// Its name in reports, as in "the policy of bucket photos".
    pub const fn description(self) -> &'static str {
        match self {
            Self::Tagging => "tags",
            Self::Cors => "CORS rules",
            Self::Lifecycle => "lifecycle rules",
            Self::Policy => "policy",
            Self::PublicAccessBlock => "public access block",
            Self::Ownership => "ownership controls",
            Self::Acl => "ACL",
            Self::Encryption => "default encryption",
            Self::Notification => "notification rules",
            Self::Replication => "replication rules",
            Self::Website => "website",
        }
    }
}
