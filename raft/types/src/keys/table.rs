use super::{KeyError, KeyPart, KeyReader};
use crate::codec::numbered;

numbered! {
    /// A table. Its number is the first byte of the keys of its rows and never changes its meaning.
    pub enum Table {
        /// Singletons: identity, clock, counters, keyring.
        0x01 => Cluster,
        /// For each small table the last entry that changed it.
        0x02 => Revisions,
        /// Buckets by id.
        0x08 => Buckets,
        /// Buckets by name.
        0x09 => BucketNames,
        /// What each bucket holds, derived.
        0x0a => BucketCounters,
        /// The policy, lifecycle rules and other documents of each bucket.
        0x0b => BucketDocuments,
        /// The current version of each key.
        0x10 => Current,
        /// Noncurrent versions and delete markers.
        0x11 => Versions,
        /// Where the noncurrent null version of a key stands.
        0x12 => NullVersions,
        /// Stored byte sequences and their replicas.
        0x18 => Blobs,
        /// Contents put together from the parts of an upload.
        0x19 => Manifests,
        /// How many blobs each bucket key version wraps, derived.
        0x1a => Wraps,
        /// Open multipart uploads.
        0x20 => Uploads,
        /// Parts of uploads and manifests.
        0x21 => Parts,
        /// Results of completed uploads, for replays.
        0x22 => Completions,
        /// When each of them may be forgotten.
        0x23 => CompletionsDue,
        /// Urgent work: missing copies, suspects.
        0x28 => Work,
        /// Attempts to delete.
        0x29 => Garbage,
        /// Dead content that a job walks in batches.
        0x2a => Release,
        /// Events that wait for delivery.
        0x2b => Events,
        /// Backends by id.
        0x30 => Backends,
        /// Backends by name.
        0x31 => BackendNames,
        /// What each backend holds, derived.
        0x32 => BackendCounters,
        /// Use of the monthly budgets.
        0x33 => Usage,
        /// Unused.
        0x34 => Native,
        /// Boots of nodes.
        0x38 => Sessions,
        /// Outcomes of commands whose numbers are not settled.
        0x39 => Outcomes,
        /// Key prefixes of attempts.
        0x3a => Epochs,
        /// Lives of the cluster.
        0x3b => Incarnations,
        /// Portions of budgets that sessions hold.
        0x3c => Grants,
        /// Portions of quotas that epochs hold.
        0x3d => Reservations,
        /// Wrapped bucket keys.
        0x40 => Keys,
        /// Nodes by id.
        0x48 => Nodes,
        /// Nodes by name.
        0x49 => NodeNames,
        /// Users and their access keys.
        0x4a => Principals,
        /// The cluster-wide settings.
        0x4b => Settings,
        /// Tokens with which instances may join.
        0x4c => Tokens,
        /// Console sessions that were logged out.
        0x4d => Logouts,
        /// Cursors of walks.
        0x50 => Jobs,
        /// Broken invariants that were found.
        0x51 => Incidents,
        /// What the last rebuild has found.
        0x52 => Findings,
        /// Imports, migrations and exports.
        0x58 => Transfers,
        /// The objects that their last runs could not transfer.
        0x59 => Skipped,
        /// The keys that they have seen.
        0x5a => Origins,
        /// Names of deleted users and buckets.
        0x60 => FormerNames,
        /// Manifests whose parts wait for a change of storage class.
        0x61 => Relabels,
        /// People who have signed on.
        0x62 => People,
        /// The history window, snapshot schedule and history totals of each bucket.
        0x68 => History,
        /// Deleted and overwritten versions.
        0x69 => RemovedVersions,
        /// The same in the order of their removal.
        0x6a => Removals,
        /// The log position of each second in which a bucket changed.
        0x6b => TimeMarks,
        /// Snapshots of buckets.
        0x6c => Snapshots,
        /// The kinds of documents that each bucket lost to a deletion or recovery.
        0x6d => DroppedDocuments,
        /// Notification, replication and website documents.
        0x70 => Documents,
        /// Custom host names of websites.
        0x71 => WebsiteHosts,
        /// The bounds and cursors of each bucket's change feed.
        0x78 => Feeds,
        /// The events of the change feeds.
        0x79 => FeedEvents,
        /// Replaced notification rules whose events are still in a feed.
        0x7a => FormerRules,
        /// The replication state of buckets.
        0x80 => Sites,
        /// The origins and remote ids of versions.
        0x81 => Tracked,
        /// Versions that have yet to be replicated.
        0x82 => Pending,
        /// Versions from another cluster, by origin.
        0x83 => Received,
        /// The last report that each standby has received.
        0x84 => SiteReports,
        /// Named keys for SSE-KMS.
        0x88 => NamedKeys,
        /// The progress of a key replacement.
        0x89 => Replacement,
        /// Revoked and exposed credentials.
        0x8a => Revoked,
        /// The last accepted configuration file.
        0x8b => SettingsFile,
        /// Groups, named policies, and what managed users have of them.
        0x98 => Entities,
        /// The ids that users see, where they differ from positions.
        0xa8 => PublicIds,
        /// The same by id.
        0xa9 => PublicIndex,
        /// This cluster's side of a site pair.
        0xc8 => Pair,
        /// The catalog entries that a site pair has exchanged.
        0xc9 => Mirrored,
        /// Removals that have yet to reach the other site.
        0xca => UnsentRemovals,
    }
}

impl Table {
    /// The name in documentation, metrics and reports.
    pub const fn name(self) -> &'static str {
        match self {
            Table::Cluster => "cluster",
            Table::Revisions => "revisions",
            Table::Buckets => "buckets",
            Table::BucketNames => "bucket_names",
            Table::BucketCounters => "bucket_counters",
            Table::BucketDocuments => "bucket_documents",
            Table::Current => "current",
            Table::Versions => "versions",
            Table::NullVersions => "null_versions",
            Table::Blobs => "blobs",
            Table::Manifests => "manifests",
            Table::Wraps => "wraps",
            Table::Uploads => "uploads",
            Table::Parts => "parts",
            Table::Completions => "completions",
            Table::CompletionsDue => "completions_due",
            Table::Work => "work",
            Table::Garbage => "garbage",
            Table::Release => "release",
            Table::Events => "events",
            Table::Backends => "backends",
            Table::BackendNames => "backend_names",
            Table::BackendCounters => "backend_counters",
            Table::Usage => "usage",
            Table::Native => "native",
            Table::Sessions => "sessions",
            Table::Outcomes => "outcomes",
            Table::Epochs => "epochs",
            Table::Incarnations => "incarnations",
            Table::Grants => "grants",
            Table::Reservations => "reservations",
            Table::Keys => "keys",
            Table::Nodes => "nodes",
            Table::NodeNames => "node_names",
            Table::Principals => "principals",
            Table::Settings => "settings",
            Table::Tokens => "tokens",
            Table::Logouts => "logouts",
            Table::Jobs => "jobs",
            Table::Incidents => "incidents",
            Table::Findings => "findings",
            Table::Transfers => "transfers",
            Table::Skipped => "skipped",
            Table::Origins => "origins",
            Table::FormerNames => "former_names",
            Table::Relabels => "relabels",
            Table::People => "people",
            Table::Entities => "entities",
            Table::Pair => "pair",
            Table::Mirrored => "mirrored",
            Table::UnsentRemovals => "unsent_removals",
            Table::History => "history",
            Table::RemovedVersions => "removed_versions",
            Table::Removals => "removals",
            Table::TimeMarks => "time_marks",
            Table::NamedKeys => "named_keys",
            Table::Replacement => "replacement",
            Table::Revoked => "revoked",
            Table::SettingsFile => "settings_file",
            Table::Snapshots => "snapshots",
            Table::DroppedDocuments => "dropped_documents",
            Table::Documents => "documents",
            Table::WebsiteHosts => "website_hosts",
            Table::Feeds => "feeds",
            Table::FeedEvents => "feed_events",
            Table::FormerRules => "former_rules",
            Table::Sites => "sites",
            Table::PublicIds => "public_ids",
            Table::PublicIndex => "public_index",
            Table::Tracked => "tracked",
            Table::Pending => "pending",
            Table::Received => "received",
            Table::SiteReports => "site_reports",
        }
    }
}

impl KeyPart for Table {
    fn write(&self, out: &mut Vec<u8>) {
        out.push(self.number());
    }

    fn read(reader: &mut KeyReader<'_>) -> Result<Self, KeyError> {
        let number = reader.byte()?;
        Table::from_number(number).ok_or(KeyError::Range(u64::from(number)))
    }
}
