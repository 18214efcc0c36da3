//! The catalogue of everything that `holdfast admin status` reports. It is in this crate because Raft reports problems
//! too. Node crates use it through `node_common::findings`.

use std::time::Duration;

/// Whether a finding makes the cluster unhealthy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// `status` exits with an error, and alerts fire.
    Problem,
    /// It is only shown, unless it is marked [for alerts](Code::alerts).
    Note,
}

impl Severity {
    /// Its name in JSON and metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Problem => "problem",
            Self::Note => "note",
        }
    }
}

macro_rules! catalogue {
    (@is_marked) => { false };
    (@is_marked alert) => { true };
    ($(
        $code:ident = $name:literal, $severity:ident $(with $mark:ident)?, after $seconds:literal,
        $meaning:literal => $remedy:literal;
    )*) => {
        /// A kind of problem or note. Status lists findings in this order, so causes come before symptoms.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Code {
            $(#[doc = $meaning] $code,)*
        }

        impl Code {
            /// Every code.
            pub const ALL: &[Self] = &[$(Self::$code),*];

            /// Its name for users and other nodes. A released name never changes.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$code => $name,)* }
            }

            /// Whether it is a problem or a note.
            pub const fn severity(self) -> Severity {
                match self { $(Self::$code => Severity::$severity,)* }
            }

            /// Whether alerts report it: every problem, and the notes that warn of a coming one.
            pub const fn alerts(self) -> bool {
                let is_marked = match self { $(Self::$code => catalogue!(@is_marked $($mark)?),)* };
                is_marked || matches!(self.severity(), Severity::Problem)
            }

            /// How long a node must observe the condition before it reports it.
            pub const fn delay(self) -> Duration {
                Duration::from_secs(match self { $(Self::$code => $seconds,)* })
            }

            /// The condition in general. A finding adds the observed facts.
            pub const fn meaning(self) -> &'static str {
                match self { $(Self::$code => $meaning,)* }
            }

            /// What an operator can do about it.
            pub const fn remedy(self) -> &'static str {
                match self { $(Self::$code => $remedy,)* }
            }
        }
    };
}

impl Code {
    /// `None` for a code of a later release.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|code| code.name() == name)
    }

    /// The code of a problem that another node reports. It stays a problem, whatever this release knows of the name.
    pub fn of_problem(name: &str) -> Self {
        Self::named(name)
            .filter(|code| code.is_problem())
            .unwrap_or(Self::Other)
    }

    /// Whether it makes the cluster unhealthy.
    pub fn is_problem(self) -> bool {
        self.severity() == Severity::Problem
    }

    /// Whether objects are unreadable or lost, or writes are refused.
    pub fn is_outage(self) -> bool {
        matches!(
            self,
            Self::NoLeader
                | Self::HistoryBlocksWrites
                | Self::SpreadUnmet
                | Self::WritesRefused
                | Self::ObjectsLost
                | Self::ObjectsUnreadable
        )
    }
}

catalogue! {
    // Metadata and the links between nodes.
    MetadataConflict = "metadata-conflict", Problem, after 0,
        "The backends show changes that this cluster's metadata lacks."
        => "Stop any copy of the cluster, then run the command that the message names.";
    MetadataDamaged = "metadata-damaged", Problem, after 0,
        "A node's metadata is damaged."
        => "Start the other nodes, so that it can heal. Restore a single node with `holdfast restore`.";
    MetadataDiffers = "metadata-differs", Problem, after 0,
        "Two nodes have different metadata or histories."
        => "Start all nodes, so that a majority decides.";
    OutOfService = "out-of-service", Problem, after 0,
        "A node is healing, or alone has changes that the cluster lost."
        => "Start the other nodes. If it has lost changes, run `holdfast heal` on it.";
    CatchingUp = "catching-up", Problem, after 0,
        "A node was rolled back or repaired, and is catching up."
        => "Keep the other nodes running.";
    DataDirSlow = "data-dir-slow", Problem, after 0,
        "The disk of a data directory is slow or hangs."
        => "Check that disk and its other load.";
    LinkDown = "link-down", Problem, after 0,
        "A node cannot connect to a running peer."
        => "Check routes and firewalls for the peer port.";
    LinkSlow = "link-slow", Problem, after 0,
        "A link is slower than `cluster.max_round_trip` allows."
        => "Fix the link, or raise that setting on every node.";
    NoLeader = "no-leader", Problem, after 0,
        "No leader has a majority."
        => "Start or reconnect a majority of the voters. If they are lost, run `holdfast recover`.";
    PeerUnreachable = "peer-unreachable", Problem, after 0,
        "The leader cannot reach a node."
        => "Check that it runs, and that its peer port is open.";
    NodeStarting = "node-starting", Problem, after 0,
        "The queried node has not started yet."
        => "See its log, or ask another node.";
    NodeSilent = "node-silent", Problem, after 0,
        "A reachable node sends no status."
        => "Wait for it to start, or see its log.";

    // Bugs, and gaps in the status itself.
    ReleaseTooOld = "release-too-old", Problem, after 0,
        "A node runs a release from before the previous one, so its requests are refused."
        => "Install the release that the message names on that node, or remove the node.";
    CheckFailed = "check-failed", Problem, after 0,
        "A check of the status failed, so its figures are unknown."
        => "See the log of the reporting node, and ask another node.";
    InvariantViolated = "invariant-violated", Problem, after 0,
        "The state machine recorded a violated invariant."
        => "Report the output of `holdfast admin cluster incidents` as a bug.";
    JobPanicked = "job-panicked", Problem, after 0,
        "A job has panicked, and stays stopped."
        => "Save the log for a bug report, and restart the node.";
    TaskPanicked = "task-panicked", Problem, after 0,
        "A task has panicked."
        => "Save the log for a bug report, and restart the node.";
    Other = "other", Problem, after 0,
        "A node of another release reports a problem without a known code."
        => "Follow the message.";

    // Clocks.
    ClockSkew = "clock-skew", Problem, after 0,
        "A node's clock differs from the others."
        => "Check its time synchronization.";
    ClusterTimeAhead = "cluster-time-ahead", Problem, after 0,
        "Cluster time is ahead of the nodes' clocks."
        => "Check the clock of every node.";
    ExpiryClockOff = "expiry-clock-off", Problem, after 0,
        "The expiry clock is far from the nodes' clocks."
        => "Correct the clocks, then run `holdfast admin cluster confirm-time`.";

    // Nodes and settings.
    DataDirFull = "data-dir-full", Problem, after 0,
        "A data directory is nearly full."
        => "Free space on its file system, or enlarge it.";
    DataDirDefault = "data-dir-default", Problem, after 0,
        "A file that names a database sets no `data_dir`."
        => "Set `data_dir` to a persistent directory.";
    LifecyclePrefixOpen = "lifecycle-prefix-open", Problem, after 0,
        "A prefix in `lifecycle.rules` has no slash, so it expires every bucket whose name starts with it."
        => "Write `BUCKET/`, with one rule for each bucket.";
    MemoryShort = "memory-short", Problem, after 0,
        "Requests lack memory for their bodies."
        => "Raise the memory budget, or run fewer transfers at once.";
    DiskCacheOff = "disk-cache-off", Problem, after 0,
        "The disk cache does not fit, or its directory or disk has failed."
        => "Lower its size, free space, or repair the directory. The node tries again by itself.";
    NodeLeaving = "node-leaving", Problem, after 0,
        "The removal of a node has not finished."
        => "If this lasts, see the leader's log.";
    NodeNotMember = "node-not-member", Problem, after 0,
        "A machine has a disk in the settings, but is not a member."
        => "Start it, or replace it with `holdfast admin cluster nodes invite --replace NODE`.";
    ConfigDrift = "config-drift", Problem, after 0,
        "A configuration file differs from the cluster settings."
        => "Update the file and reload, or run `holdfast admin cluster settings edit`.";
    RestartNeeded = "restart-needed", Problem, after 0,
        "Changed settings wait for a restart."
        => "Restart the node.";
    ReloadRefused = "reload-refused", Problem, after 0,
        "A node refused its last reload."
        => "Correct the file, and reload again.";
    SettingsNotApplied = "settings-not-applied", Problem, after 0,
        "A node cannot apply the cluster settings."
        => "Correct the cause that the message names.";
    SettingsNotSaved = "settings-not-saved", Problem, after 0,
        "A node cannot update `cluster.settings_file`."
        => "Check the permissions and space of its directory.";

    // Certificates, keys and access.
    CertificateRejected = "certificate-rejected", Problem, after 60,
        "A changed certificate file cannot be used, so the node keeps the old certificate."
        => "Install a valid pair before the next restart. After a change of the CA file, reload the node.";
    CertificateLacksAddress = "certificate-lacks-address", Problem, after 0,
        "S3 serves a node certificate from `init` or `join` that lacks the node's address."
        => "Issue one for the address with `holdfast pki issue`, or rejoin the machine.";
    CertificateForOtherHosts = "certificate-for-other-hosts", Note, after 0,
        "S3 serves a node certificate of your own that lacks the node's address."
        => "If clients connect to that address, issue a certificate that includes it.";
    PeerCertificateExpiring = "peer-certificate-expiring", Problem, after 0,
        "A node or CA certificate expires within 14 days."
        => "Renew it.";
    S3CertificateExpiring = "s3-certificate-expiring", Problem, after 0,
        "The S3 certificate expires within 14 days."
        => "Renew it.";
    AdminCertificateExpiring = "admin-certificate-expiring", Problem, after 0,
        "Your admin certificate expires within 14 days. Only the CLI reports this."
        => "Run `holdfast admin cluster renew-certificate`.";
    RenewalOverdue = "renewal-overdue", Problem, after 60,
        "A node's certificate is not being renewed."
        => "Check the CA's expiry, `cluster.tls.ca_key_file` and the directory's permissions.";
    CaKeyUnusable = "ca-key-unusable", Problem, after 0,
        "A node cannot sign with its CA key."
        => "Check that `cluster.tls.ca_key_file` is readable and belongs to the CA.";
    MasterKeyMissing = "master-key-missing", Problem, after 0,
        "A node lacks the master key of some buckets."
        => "Give it the keys that `holdfast admin keys list` shows.";
    MasterKeySource = "master-key-source", Problem, after 0,
        "A master key cannot be loaded, or a Vault token will expire."
        => "Check the key files, Vault and the token before the node restarts.";
    RotationWaiting = "rotation-waiting", Problem, after 60,
        "A master key rotation is waiting."
        => "`holdfast admin keys list` shows for what.";
    NamedKeyLocked = "named-key-locked", Problem, after 0,
        "A node cannot unwrap a named key."
        => "Restore its access to the wrapping key.";
    KeyDestructionBlocked = "key-destruction-blocked", Problem, after 0,
        "The destruction of a named key cannot proceed."
        => "Restore the leader's access to the wrapping key.";
    KeyReplacementFailing = "key-replacement-failing", Problem, after 60,
        "The replacement of the cluster's keys cannot advance."
        => "Correct the cause that the message names.";
    KeyUpdateFailing = "key-update-failing", Problem, after 0,
        "A node cannot take over replaced keys."
        => "Check its key directory and its links to the other nodes.";
    SecretExposed = "secret-exposed", Problem, after 0,
        "A lost machine knew a secret that is still in use."
        => "Replace that secret.";
    AccessKeyUnreadable = "access-key-unreadable", Problem, after 0,
        "An access key was stored under another cluster secret."
        => "Replace the access key.";
    AccessKeyExpiring = "access-key-expiring", Problem, after 0,
        "An access key that was issued for over 28 days expires within 14, and has no successor."
        => "Create another, or delete it.";
    PolicyDefective = "policy-defective", Problem, after 0,
        "A bucket policy has a `Deny` that does not protect what it names, or exceeds the limits."
        => "Correct the policy.";

    // Backends and space.
    BackendNotAttached = "backend-not-attached", Problem, after 0,
        "A node cannot open a backend."
        => "For a disk, check that its node is reachable, then its mount. For a provider, check the endpoint and credentials.";
    DiskFaulty = "disk-faulty", Problem, after 0,
        "A disk is slow, hung, read-only or failing."
        => "Check the disk and its mount, or replace it.";
    ProviderFailing = "provider-failing", Problem, after 0,
        "A provider fails or refuses requests."
        => "Follow the advice in the message. The node's log has the provider's whole response.";
    BackendUnusable = "backend-unusable", Problem, after 0,
        "A node cannot use some backends."
        => "Test them with `holdfast admin backends probe NAME`.";
    BackendCordoned = "backend-cordoned", Problem, after 0,
        "A backend takes no new replicas."
        => "Run `holdfast admin backends uncordon NAME` after the maintenance.";
    BudgetSpent = "budget-spent", Problem, after 0,
        "A backend has spent a monthly budget."
        => "Raise the budget with `holdfast admin backends set`, or wait for its next month.";
    BudgetTooLow = "budget-too-low", Problem, after 0,
        "Requests are too large for the rest of a monthly budget."
        => "Raise the budget with `holdfast admin backends set`, or wait for its next month.";
    DiskFull = "disk-full", Problem, after 0,
        "The disk of a backend is nearly full."
        => "Free space, or add storage.";
    QuotaFull = "quota-full", Problem, after 0,
        "Too few backends are below 95 % of their quota."
        => "Raise a quota with `holdfast admin backends set NAME --quota SIZE`, free space or add a backend.";
    ClassFull = "class-full", Problem, after 0,
        "Too few backends of a storage class take writes."
        => "Raise their quotas with `holdfast admin backends set NAME --quota SIZE`, or add a backend to the class.";
    RebalanceNeeded = "rebalance-needed", Problem, after 0,
        "A repair or drain needs space that moving other replicas would free."
        => "Run `holdfast admin backends rebalance`, with the settings that the message names.";
    HistoryBlocksWrites = "history-blocks-writes", Problem, after 0,
        "Writes are refused for space that history holds."
        => "Shorten a history window, delete snapshots or add storage.";
    HistoryBlocksRepair = "history-blocks-repair", Problem, after 0,
        "Repair needs space that history holds."
        => "Add storage before history is shortened.";
    TooFewBackends = "too-few-backends", Problem, after 0,
        "Fewer backends remain than the replication factor."
        => "Add a backend, or lower `replication.factor`.";
    SpreadUnmet = "spread-unmet", Problem, after 0,
        "Writes are refused, because too few failure domains are available."
        => "Bring the backends back, or lower the setting that the message names.";
    WritesRefused = "writes-refused", Problem, after 0,
        "Every backend for new objects is down, full, cordoned or over budget, or too few have space for their replicas."
        => "Bring one back, raise its limit with `holdfast admin backends set`, or add a backend.";
    WritesDegraded = "writes-degraded", Problem, after 0,
        "A spent budget leaves new objects with fewer replicas than their factor."
        => "Raise the budget with `holdfast admin backends set`, or add a backend.";
    DiskRechecking = "disk-rechecking", Problem, after 0,
        "A disk is being checked for lost replicas."
        => "Keep the other machines running.";
    DiskReplacing = "disk-replacing", Problem, after 0,
        "A disk is being replaced."
        => "Wait for its replicas to move.";
    DiskReplacementFailing = "disk-replacement-failing", Problem, after 60,
        "A replaced disk cannot be removed."
        => "Correct the cause that the message names.";
    DiskRemovalUnfinished = "disk-removal-unfinished", Problem, after 0,
        "The removal of a disk has not finished."
        => "Run `holdfast admin backends disks remove NAME` to its end.";
    UnknownObjects = "unknown-objects", Problem, after 0,
        "A backend holds objects of s3-orchestrator that were not adopted."
        => "Run `holdfast admin transfers import`.";

    // Recovery and jobs.
    RebuildPending = "rebuild-pending", Problem, after 0,
        "A rebuild of the metadata awaits a review."
        => "Review it, and accept it with the command that the message names.";
    JobsHeld = "jobs-held", Problem, after 0,
        "Jobs are held since a recovery."
        => "Review and resume them with `holdfast admin jobs held`.";
    QuarantineOverdue = "quarantine-overdue", Problem, after 0,
        "An earlier incarnation has been in quarantine for 14 days."
        => "See `holdfast admin backups quarantine`.";
    JobPaused = "job-paused", Problem, after 0,
        "An admin has paused a job."
        => "Run `holdfast admin jobs resume NAME`.";
    JobFailing = "job-failing", Problem, after 60,
        "A job keeps failing."
        => "Correct the cause that the message names. The job retries by itself.";
    RecheckFailing = "recheck-failing", Problem, after 60,
        "The check of a disk for lost replicas keeps failing."
        => "Check the disk and its mount.";
    HistoryFailing = "history-failing", Problem, after 0,
        "The history job fails in a bucket."
        => "Correct the cause that the message names.";
    GarbageStuck = "garbage-stuck", Problem, after 0,
        "Garbage cannot be deleted from a backend."
        => "Check the bucket's Object Lock retention, the key's permissions and the budget.";
    DrainStalled = "drain-stalled", Problem, after 0,
        "A drain has no source or no target for some replicas."
        => "Bring the other backends back, or add storage.";
    CodingBlocked = "coding-blocked", Problem, after 0,
        "Erasure coding of some data is blocked."
        => "Give the class enough working backends with free capacity.";
    ScrubLate = "scrub-late", Problem, after 0,
        "A scrub cycle takes longer than its period."
        => "Raise `integrity.scrubber_period`, `background.share` or `background.bytes_per_sec`.";
    TransferIncomplete = "transfer-incomplete", Problem, after 0,
        "A transfer is stalled, lags or has skipped objects."
        => "See `holdfast admin transfers list`.";
    ConversionIncomplete = "conversion-incomplete", Problem, after 0,
        "Encrypting or decrypting existing objects has skipped some."
        => "See the leader's log, then run the job again.";
    AlertsFailing = "alerts-failing", Problem, after 60,
        "Alerts or the heartbeat cannot be delivered."
        => "Check the receiver, and try it with `holdfast admin cluster alerts test`.";
    WebhookFailing = "webhook-failing", Problem, after 60,
        "Events cannot be delivered to a webhook."
        => "`holdfast admin jobs` shows which and why.";
    TargetFailing = "target-failing", Problem, after 60,
        "Events cannot be delivered to a target."
        => "Check the target and its credentials.";
    EventsDropped = "events-dropped", Problem, after 0,
        "Events were dropped before their delivery."
        => "Repair the target, and reconcile its consumer with the bucket. To keep more events, raise `notifications.max_backlog` or free space in `data_dir`.";
    ReplicationFailing = "replication-failing", Problem, after 60,
        "The replication of a bucket fails."
        => "See `holdfast admin buckets replication status`.";
    ReplicationBehind = "replication-behind", Problem, after 0,
        "The destination of a bucket lacks versions."
        => "See `holdfast admin buckets replication status`.";
    SitePairUnhealthy = "site-pair-unhealthy", Problem, after 60,
        "The two sites disagree, or cannot reach each other."
        => "See `holdfast admin cluster site status`.";

    // Metadata backups.
    BackupRefused = "backup-refused", Problem, after 0,
        "Every backup target refuses writes."
        => "Add space, or check the keys' permissions.";
    BackupFailing = "backup-failing", Problem, after 0,
        "Metadata backups are failing."
        => "Correct the cause that the message names.";
    BackupDegraded = "backup-degraded", Problem, after 60,
        "Backups have too few copies, lack their configured backends or are over 15 minutes late."
        => "Check the backends, `backup.backends` and `housekeeping.share`.";
    BackupUnreadable = "backup-unreadable", Problem, after 0,
        "Files of the newest backup could not be read back."
        => "Check the backends, then run `holdfast admin jobs run backup`.";
    BackupUpkeepFailing = "backup-upkeep-failing", Problem, after 0,
        "Backup files cannot be listed or moved."
        => "Check the backends that hold them.";
    BackupIncomplete = "backup-incomplete", Problem, after 0,
        "Data that the last backup needs was deleted for lack of space."
        => "Add space or check the keys' permissions, so that a backup succeeds.";
    KitOutdated = "kit-outdated", Problem, after 0,
        "The recovery kit is out of date."
        => "Run `holdfast admin backups recovery-kit FILE`.";

    // Replicas.
    ReplicasUncounted = "replicas-uncounted", Problem, after 0,
        "The replicas are still being counted."
        => "Check again in a minute, and stop no node until then.";
    ObjectsLost = "objects-lost", Problem, after 0,
        "Objects were lost with a backend or in a restore."
        => "`holdfast admin backends lost` lists them. Upload them again, or delete them.";
    ObjectsUnreadable = "objects-unreadable", Problem, after 0,
        "Some blobs have no replica that is reachable and within its backend's budgets, or budgets have refused a client's read in the last five minutes."
        => "Bring their backends back, or raise the budgets with `holdfast admin backends set`.";
    ReplicasDamaged = "replicas-damaged", Problem, after 0,
        "Replicas are missing or damaged."
        => "Wait for the repair. `holdfast admin backends lost` lists what it cannot repair.";
    RepairPending = "repair-pending", Problem, after 0,
        "Objects are queued for further replicas."
        => "`holdfast admin jobs` shows what the repair waits for.";
    UnderReplicated = "under-replicated", Problem, after 0,
        "Some blobs have fewer reachable replicas than their factor."
        => "`holdfast admin jobs` shows what the repair waits for.";
    RepairHeld = "repair-held", Problem, after 0,
        "The repair of unreachable replicas waits for their provider, or leaves the last quarter of a budget to clients."
        => "Bring the backend back, or repair at the stated cost with `holdfast admin jobs run repair`.";
    RepairOverBudget = "repair-over-budget", Problem, after 0,
        "A repair needs more than a monthly budget has left."
        => "Raise the budget with `holdfast admin backends set`, as the message shows.";
    OffsiteBlocked = "offsite-blocked", Problem, after 0,
        "The off-site backend takes no copies."
        => "See `holdfast admin backends list`.";

    // Notes.
    ProtectionOff = "protection-off", Note, after 0,
        "Encryption, history, scrubbing, metadata backups or their restore window is off."
        => "Set the keys that the message names.";
    SingleReplica = "single-replica", Note, after 0,
        "Each object has one replica."
        => "Set `replication.factor` to 2, which takes two backends.";
    QuorumInOneZone = "quorum-in-one-zone", Note, after 0,
        "The loss of one zone would cost the quorum."
        => "Spread the voters over three zones.";
    DeletionsWaiting = "deletions-waiting", Note, after 0,
        "After a cold start, deletions at providers and shared directories wait until a running original could have objected."
        => "Wait. If the cluster is no copy, `holdfast admin jobs held --resume deletions` ends the wait.";
    KitMissing = "kit-missing", Note with alert, after 0,
        "No recovery kit was written."
        => "Run `holdfast admin backups recovery-kit FILE`.";
    KitClassesOutdated = "kit-classes-outdated", Note with alert, after 0,
        "The storage classes have changed since the recovery kit was written. A recovery without a backup would use the earlier ones."
        => "Run `holdfast admin backups recovery-kit FILE`.";
    LoginsDiffer = "logins-differ", Note, after 0,
        "Nodes have different console logins or admin tokens, so a replaced one may still work."
        => "Put the same text in every node's file, and reload.";
    UpgradeUnfinalized = "upgrade-unfinalized", Note, after 0,
        "A node supports a higher feature level than the active one."
        => "Upgrade every node, then run `holdfast admin cluster upgrade finalize`.";
    ProviderScrubbedInFull = "provider-scrubbed-in-full", Note, after 0,
        "Each scrub cycle downloads all replicas from a provider."
        => "If it bills for downloads, set `integrity.scrubber_mode` to `sample`.";
    BudgetForecast = "budget-forecast", Note with alert, after 0,
        "A budget will run out before its month ends."
        => "See `holdfast admin backends usage`, and raise the budget with `holdfast admin backends set`.";
    CostForecast = "cost-forecast", Note with alert, after 0,
        "The month is forecast to cost more than `cost.monthly_limit`."
        => "See what costs most with `holdfast admin backends usage`. Only budgets and quotas stop spending.";
    QuotaNearlyFull = "quota-nearly-full", Note with alert, after 0,
        "A backend has used 80 % of its quota, and too few others are below that."
        => "Raise a quota with `holdfast admin backends set NAME --quota SIZE`, free space or add a backend.";
    BucketQuotaNearlyFull = "bucket-quota-nearly-full", Note with alert, after 0,
        "A bucket has used 80 % of its quota. At most 20 are listed."
        => "Delete objects, or raise the bucket's `quota_bytes`.";
    BucketQuotaInactive = "bucket-quota-inactive", Note, after 0,
        "A quota in the settings does not limit the bucket of its name, because it has another bucket's id. At most 20 are listed."
        => "Set the quota again in the console, or remove the entry's `quota_bucket_id`. If the bucket needs no quota, remove `quota_bytes` too.";
    UserQuotaNearlyFull = "user-quota-nearly-full", Note with alert, after 0,
        "The buckets of a user have used 80 % of that user's quota. At most 20 users are listed."
        => "Delete objects, or raise the user's quota.";
    ProviderUnchecked = "provider-unchecked", Note, after 0,
        "A request budget is too small to check an idle provider now, so it may have failed unnoticed."
        => "Test it with `holdfast admin backends probe NAME`.";
    BackendRemoved = "backend-removed", Note, after 0,
        "A removed backend is still in the settings, and gets no data."
        => "Delete it from the settings, or use it again with `holdfast admin backends attach NAME`.";
    ReplicasKept = "replicas-kept", Note, after 0,
        "A backend has finished replicas that no metadata refers to: from failed writes, or from before a rollback."
        => "After a rollback, recover them with `holdfast rebuild --no-backup`. Otherwise, `holdfast admin jobs run sweep` deletes them.";
    KeyDestructionPending = "key-destruction-pending", Note, after 0,
        "A named key is scheduled for destruction."
        => "`holdfast admin keys named cancel NAME` keeps it.";
    ExpiryClockLagging = "expiry-clock-lagging", Note, after 0,
        "The expiry clock is catching up, so data and keys expire late."
        => "If the clocks are right, run `holdfast admin cluster confirm-time`.";
    HistoryShortened = "history-shortened", Note, after 0,
        "History was shortened for lack of space."
        => "Add storage to keep the whole window in future.";
    RestoreWindowShortened = "restore-window-shortened", Note, after 0,
        "The restorable span is less than `backup.restore_window`."
        => "Correct the cause that the message names. The span then grows back.";
    BackupDelayed = "backup-delayed", Note, after 0,
        "A request budget delays the next backup to a backend."
        => "Raise `housekeeping.share`, or set `backup.backends`.";
}
