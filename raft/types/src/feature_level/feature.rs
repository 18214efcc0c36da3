//! The features that each [level](crate::feature_level) enables.

use crate::FeatureLevel;

/// Declares each feature as `Name since LEVEL: "summary"`.
macro_rules! features {
    ($($(#[$meta:meta])* $name:ident since $level:literal: $summary:literal,)+) => {
        /// A feature that a level enables.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Feature {
            $($(#[$meta])* $name,)+
        }

        impl Feature {
            /// All features, ordered by level.
            pub const ALL: &'static [Self] = &[$(Self::$name,)+];

            /// The first level that enables the feature.
            #[must_use]
            pub const fn since(self) -> FeatureLevel {
                match self {
                    $(Self::$name => FeatureLevel($level),)+
                }
            }

            /// A short description for operators.
            #[must_use]
            pub const fn summary(self) -> &'static str {
                match self {
                    $(Self::$name => $summary,)+
                }
            }
        }
    };
}

features! {
    /// Nodes record their addresses in the `nodes` table.
    NodeAddresses since 2: "nodes register their address with the cluster, each from its next start on",
    /// Ending a quarantine sweeps everything that its incarnation wrote, including epochs that the restored state does
    /// not know.
    WholeLifeSweeps since 3: "`holdfast admin backups quarantine end`",
    /// The settings may configure multiple replicas, failure domains and spreading objects across backends.
    Copies since 4: "multiple replicas, failure domains and `routing_strategy: spread`",
    /// Backends may have quotas, under which epochs hold reservations.
    Quotas since 4: "`quota_bytes`",
    /// The settings may include backends of type `s3`.
    S3Backends since 4: "backends of type `s3`",
    /// Backends can be drained, removed and abandoned.
    Drains since 4: "`holdfast admin backends attach`, `drain` and `remove`",
    /// Job pauses and cursors are stored in the state.
    JobControl since 4: "`holdfast admin jobs pause` and `run`",
    /// Rebuilding from the backends: its report entries, and the ban on writes and deletes until it is accepted.
    Rebuild since 4: "`holdfast admin backups rebuild`; a rebuild raises the level automatically",
    /// Usage is recorded, and the settings may name budgets, prices and provider profiles.
    Budgets since 5: "usage counters, monthly budgets, prices and `backends[].provider`",
    /// Backends can be cordoned, and the settings may ask for rebalancing, scrubbing and per-bucket policies.
    Placement since 5: "cordons, rebalancing, scrubbing, per-bucket policies and expiry of stale uploads",
    /// Master keys and bucket keys can be rotated, and Vault can hold the master key.
    KeyRotation since 5: "key rotation and Vault",
    /// Objects can be imported, migrated and exported.
    Transfers since 5: "import, migration and export",
    /// The settings may include backends of type `node`.
    NodeDisks since 5: "backends of type node",
    /// Users, access keys and console logouts are stored in the state.
    Users since 5: "managed users and access keys, and the web console",
    /// Buckets have documents and Object Lock, objects have attributes and newer checksums, and events are queued.
    BucketConfiguration since 5:
        "tags, policies, ACLs, CORS, lifecycle rules, Object Lock, SSE-C and notifications",
    /// The settings may hold provider credentials, replaced disks, the disk reserve and the pace of background work.
    ManagedSettings since 6:
        "invitations, stored provider credentials, `disk_reserve`, `background` and `integrity.scrubber_period`",
    /// Former names are recorded, buckets can change their owner, and policies can use more condition keys.
    Tenants since 6: "`holdfast admin buckets set-owner` and `users release`, and more condition keys",
    /// Transfers can follow a source that is in use, and copy versions, tags and locks.
    LiveTransfers since 6: "transfers that follow changes and copy versions, tags and locks",
    /// The name of a webhook's cursor does not depend on the other webhooks, and a new cursor can continue an old one.
    StableEventCursors since 6: "webhooks that share a URL keep their events when one is removed",
    /// Buckets store the options of their encryption rule.
    EncryptionRules since 6: "blocking SSE-C in a bucket",
    /// The settings may limit their keys, and declare the versioning and documents of buckets.
    Declarations since 6: "scoped keys, and bucket versioning, policies, CORS and lifecycle rules in the settings",
    /// The settings may name OpenID Connect issuers and roles.
    SingleSignOn since 6: "single sign-on and temporary credentials",
    /// Versions and uploads are placed by storage class.
    StorageClasses since 6: "storage classes and lifecycle transitions",
    /// Blobs can be stored as Reed-Solomon shards.
    ErasureCoding since 6: "erasure coding",
    /// Blobs can be compressed.
    Compression since 6: "compression",
    /// The settings may require machines and zones of a write, and name an off-site backend.
    Spread since 7: "`replication.min_machines`, `min_zones` and `offsite`",
    /// A change can name the value that it replaces, people who sign on are recorded, a copy can skip the default
    /// retention, and the settings have the keys of the summary.
    Safeguards since 7: "atomic console saves, the list of people, `buckets[].limits_only`, `internal_url` and `provider_class`",
    /// Node disks store small replicas in packs.
    Packs since 7: "packed small replicas",
    /// Buckets keep removed versions and have snapshots. Garbage from a release dates from the release.
    History since 7: "history, undelete and snapshots",
    /// The settings may name targets, and buckets have replication rules, notification rules and a change feed.
    Targets since 7: "bucket replication, notification rules and the change feed",
    /// Buckets can be websites, and objects can redirect.
    Websites since 7: "static websites",
    /// Objects can be encrypted under named keys.
    NamedKeys since 7: "SSE-KMS",
    /// Cluster time can be lowered.
    ClockRewind since 8: "cluster time returns after a wrong clock",
    /// Deletions of restorable buckets and recoveries record the kinds of documents that they drop.
    DroppedDocuments since 8: "undelete names the website, notification and replication rules that a bucket had, and publishing its website again keeps its access",
    /// Feeds, usage and logouts are pruned by the stored expiry clock.
    ExpiryClock since 8: "a wrong clock deletes no feed events, usage or logouts",
    /// Backends without a budget get interim backup files, which earlier releases neither read nor delete.
    InterimBackups since 8: "a request budget does not delay backups to other backends",
    /// A lifecycle marker ranks directly above the version that it expires, and a primary queues removed markers.
    ReplicatedDeletes since 8: "an undone delete is replicated, and expiry hides no write of the other site",
    /// `PutDocument` is refused until a rebuild is accepted, like the changes of other documents.
    RulesAwaitRebuild since 8: "replication rules cannot change until a rebuild is accepted",
    /// The settings may have the keys and values of the summary.
    ProviderOptions since 8: "`backends[].max_object_size`, `price.free`, the providers `e2` and `ibm`, `GetParts` and `buckets[].stored_form`",
    /// Every node serves the requests to check its disks, so status can wait for the result.
    DiskRechecks since 8: "status does not count on a disk while it is checked for lost replicas",
    /// Versions in paired buckets have public ids, which replicas keep.
    PublicVersionIds since 8: "a replicated version has one id at both sites",
    /// Every leader compares paired buckets on request, so a promotion can wait for the result.
    SiteComparisons since 8: "sites are compared daily and before a switch",
    /// Events have a hybrid clock, copies have their own commit, and rules and targets have the options of the summary.
    EventDelivery since 8: "sequencers that survive a switch, events for all copies, MinIO's event fields, and targets' tokens, webhook logins and `ca_file`",
    /// Keys can be replaced by command, credentials can be revoked, and the last accepted file is stored.
    Secrets since 8: "`holdfast admin keys rotate-master` and `shut-out`, revoked admins, and file changes after admin changes",
    /// Two clusters can share their users and buckets.
    SitePairs since 8: "site pairs",
    /// The state has entities, sign-on roles may name groups, and policies may use `ID` and the `Arn` operators.
    Teams since 8: "groups, grants, policies on users and the IAM API",
    /// History can be evicted up to one removed version, instead of a whole millisecond at a time.
    ExactEviction since 9: "a full backend evicts only as much of a batch delete as it needs",
    /// Covered buckets record gaps in their queue, and a received removal takes an unsent null version off the queue.
    OrderedRemovals since 9: "a standby's removals wait for a complete state, and unsent writes undo no delete",
    /// An Allow may name unknown actions, and notification rules can send MinIO's event names.
    ClientCompatibility since 9: "unknown actions in an `Allow`, and MinIO's `eventName`",
    /// A site records the rights on which it last agreed with the other, and that site's changes reach declared users.
    CatalogBaselines since 9: "rehearsals at a standby, and `site resolve` narrows only where rights were changed",
    /// A site pair remembers the history window that it replaces.
    SiteWindows since 9: "a promoted site gets its own history windows back",
    /// Log files name the entry before their first, and snapshots their last entry.
    LinkedBackups since 10: "backup files name their predecessor, so that no restore mixes two histories",
    /// Unset keys of history, backups and scrubbing mean on, and the settings store every given value of them.
    DefaultProtection since 11: "history, metadata backups and scrubbing are on unless the settings turn them off",
    /// A write needs free capacity for all of its replicas, unless `write_copies_strict` is given as false.
    FullBackends since 11: "a write is refused if a full backend would leave it with fewer replicas",
    /// The leader stores when each outage began, and an unset `unhealthy_threshold` depends on the cause.
    OutageWait since 11: "repair waits a day for an unreachable provider, and leaves clients a quarter of each budget",
    /// Every node deducts from a backend's quota the finished replicas without a row that sweeps have kept.
    KeptReplicas since 11: "replicas that the sweep keeps are counted against the quota",
    /// The settings may have `alerts`, and the leader records the open alerts.
    Alerts since 11: "alerts and the heartbeat",
    /// The settings may choose the routing strategy `cheapest`.
    CheapestRouting since 11: "`routing_strategy: cheapest`",
    /// Usage reports carry prices, usage rows add up storage over time, and the settings may have `cost`.
    Bills since 11: "costs use the sizes and prices of their time, and `cost.currency` and `cost.monthly_limit`",
    /// The settings may have `cache.size`.
    SharedCache since 11: "`cache.size`, which turns on the read cache of all nodes",
    /// The settings may have `buckets[].quota_bucket_id`.
    QuotaBucketId since 11: "a quota that the console sets does not pass to a later bucket of the same name",
    /// A job row has the latest restores of each bucket.
    RestoreLog since 11: "recent restores are listed with the times that undo them",
    /// A standby stores the term of the primary's leader.
    PrimaryTerms since 11: "a standby that hears from two primaries stops claiming to be complete",
    /// The leader stores the events of each backend until `notifications.endpoints` have received them.
    BackendEvents since 11: "the events `backend.circuit.opened`, `backend.circuit.closed` and `backend.capacity.warning`",
    /// The footers of a late replica record its place among the versions of its key.
    LateReplicaOrder since 11: "a rebuild keeps a late replica above older versions",
    /// The leader drops undelivered events, instead of the state machine at a fixed size.
    EventBacklog since 11: "undelivered events are kept up to a configurable limit, by default 1 GiB",
}
