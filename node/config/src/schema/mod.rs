//! The configuration schema: type, default, description and implementation status of every key.
//!
//! Each key is declared once, with the `section!` macro of `declare.rs`. Validation, the typed settings,
//! `config print` and the reference page all use that declaration. A key whose feature is not
//! implemented is an error if ignoring it could lose data, expose it, overspend or leave something
//! unprotected ([`KeySupport::NotBuilt`]), and a warning if that costs only speed, convenience or visibility
//! ([`KeySupport::NoEffect`]).

#[macro_use]
mod declare;

pub(super) mod access;
mod alerts;
mod automation;
pub(super) mod backup;
pub(super) mod budgets;
pub(super) mod cache;
pub(super) mod classes;
pub(super) mod cluster;
pub(super) mod declarations;
pub(super) mod field;
mod history;
pub(super) mod jobs;
mod later;
pub(super) mod limits;
pub(super) mod maintenance;
pub(super) mod metadata;
pub(super) mod oidc;
pub(super) mod pass_through;
pub(super) mod server;
pub(super) mod storage;
pub(super) mod targets;
pub(super) mod telemetry;
pub(super) mod transfers;
pub(super) mod tree;

use std::path::{Path, PathBuf};
use std::time::Duration;

use node_planner::RoutingStrategy;
use raft_types::records::StorageClass;

use self::access::{AuthKeys, BucketKeys, UserKeys};
use self::alerts::AlertKeys;
use self::automation::{LifecycleKeys, NotificationKeys};
use self::backup::BackupKeys;
use self::budgets::{CostKeys, UsageFlushKeys};
use self::cache::CacheKeys;
use self::classes::{CLASS, ClassKeys, CompressionKeys};
use self::cluster::ClusterKeys;
use self::field::{FieldType, List};
use self::history::HistoryKeys;
use self::jobs::{GarbageKeys, SessionKeys, UploadKeys};
use self::later::DatabaseKeys;
use self::limits::{DegradedKeys, RateLimitKeys};
use self::maintenance::{BackgroundKeys, CleanupKeys, HousekeepingKeys, IntegrityKeys, RebalanceKeys};
use self::metadata::MetadataKeys;
use self::oidc::OidcKeys;
use self::pass_through::{AccountKeys, PassThroughKeys};
use self::server::UiKeys;
use self::server::{AdminApiKeys, ServerKeys, WebsiteKeys};
use self::storage::{BackendKeys, BreakerKeys, EncryptionKeys, ReplicationKeys};
use self::targets::TargetKeys;
use self::telemetry::{LoggingKeys, MetricsKeys, TelemetryKeys};
use self::transfers::{ReconcileKeys, RemoteKeys};

/// One key of a section.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Key {
    /// Its name within the section.
    pub(crate) name: &'static str,
    /// Other spellings that mean the same.
    pub(crate) aliases: &'static [&'static str],
    /// Value type.
    pub(crate) form: Form,
    /// Default value, in configuration syntax. Stored settings omit it, so that of a cluster key must never change.
    pub(crate) default: Option<&'static str>,
    /// Whether it may be left out.
    pub(crate) presence: Presence,
    /// Node-local or cluster-wide.
    pub(crate) scope: Scope,
    /// When a change takes effect.
    pub(crate) change: Change,
    /// Implementation status.
    pub(crate) standing: KeySupport,
    /// Whether an unset environment variable leaves the key unset with a warning, instead of being an error.
    pub(crate) tolerates_unset: bool,
    /// Whether it narrows a right or a deletion, so that an empty value is an error instead of meaning "everything".
    pub(crate) is_filter: bool,
    /// Description for the reference page.
    pub(crate) doc: &'static str,
}

/// The type of a value.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Form {
    /// Text.
    Text,
    /// Text of which only the scheme, host and port are shown.
    Url,
    /// Text that holds JSON. Line breaks and indentation are dropped.
    Json,
    /// Text that is never shown.
    Secret,
    /// A list of texts that are never shown, read as one secret with a line for each.
    Secrets,
    /// `true` or `false`.
    Flag,
    /// A whole number between the two, both included.
    Count(u64, u64),
    /// A number from 0 to 1.
    Ratio,
    /// A decimal number from 0 to a billion.
    Decimal,
    /// A number of bytes between the two, both included.
    Size(u64, u64),
    /// Like `Size`, or `auto`, or zero. `off` is stored as zero.
    SizeOrAuto(u64, u64),
    /// A duration between the two, both included.
    Time(Duration, Duration),
    /// A duration up to this, where zero or `off` disables something. `off` is stored as `0s`, which older nodes parse.
    TimeOrOff(Duration),
    /// Where to listen.
    Address,
    /// A remote host and port.
    Endpoint,
    /// An absolute path.
    Path,
    /// One of these words.
    Choice(&'static [&'static str]),
    /// A list of texts.
    Texts,
    /// A section of its own.
    Section(&'static [Key]),
    /// A list of sections.
    Sections(&'static [Key]),
    /// Any value; its contents are not validated.
    Any,
}

/// Groups the forms that are read into the same Rust types.
#[derive(Clone, Copy)]
pub(crate) enum Kind {
    Text,
    Secret,
    Flag,
    Number,
    SizeOrAuto,
    Ratio,
    Time,
    Address,
    Path,
    Choice,
    Texts,
    Section,
    Sections,
    Any,
}

impl Form {
    const fn kind(self) -> Kind {
        match self {
            Self::Text | Self::Url | Self::Json => Kind::Text,
            Self::Secret | Self::Secrets => Kind::Secret,
            Self::Flag => Kind::Flag,
            Self::Count(..) | Self::Size(..) => Kind::Number,
            Self::SizeOrAuto(..) => Kind::SizeOrAuto,
            Self::Ratio | Self::Decimal => Kind::Ratio,
            Self::Time(..) | Self::TimeOrOff(_) => Kind::Time,
            Self::Address | Self::Endpoint => Kind::Address,
            Self::Path => Kind::Path,
            Self::Choice(_) => Kind::Choice,
            Self::Texts => Kind::Texts,
            Self::Section(_) => Kind::Section,
            Self::Sections(_) => Kind::Sections,
            Self::Any => Kind::Any,
        }
    }
}

/// Whether a key may be left out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Presence {
    /// Optional.
    Optional,
    /// Required.
    Required,
    /// An optional section that enables a feature. If it is absent, its defaults and required keys do not
    /// apply.
    Switch,
}

/// Whether a key is node-local or cluster-wide.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// Applies only to the node that reads the file.
    Node,
    /// The whole cluster; part of the settings that nodes compare.
    Cluster,
    /// How to connect to a provider. Node-local in a file that holds everything, and cluster-wide in managed settings.
    Connection,
}

/// When a changed value takes effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// At the next start.
    Restart,
    /// At a reload (SIGHUP) too.
    Reload,
}

/// Implementation status of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeySupport {
    /// It does what its documentation says.
    Works,
    /// Accepted with a warning that it has no effect; holds the reason.
    NoEffect(&'static str),
    /// Valid only together with another key of its section; holds the condition.
    GoesWith(&'static str),
    /// Rejected, except for values that match the current behaviour.
    NotBuilt {
        /// The accepted values, in configuration syntax.
        harmless: &'static [&'static str],
        /// What is missing.
        why: &'static str,
    },
}

/// Starts the declaration of a key: optional, cluster-wide, and applied at the next start.
const fn key(form: Form) -> Key {
    Key {
        name: "",
        aliases: &[],
        form,
        default: None,
        presence: Presence::Optional,
        scope: Scope::Cluster,
        change: Change::Restart,
        standing: KeySupport::Works,
        tolerates_unset: false,
        is_filter: false,
        doc: "",
    }
}

impl Key {
    /// Completes the key with the field name and doc comment of its declaration.
    const fn declared(mut self, field: &'static str, doc: &'static str) -> Self {
        if self.name.is_empty() {
            self.name = field;
        }
        self.doc = doc.trim_ascii_start();
        self
    }

    /// Checks at compile time that the key can be read as `T`.
    const fn read_as<T: FieldType>(self) -> Self {
        assert!(
            self.form.kind() as u8 == T::KIND as u8,
            "the field's type does not match the key's form"
        );
        assert!(
            T::OPTIONAL || self.default.is_some() || matches!(self.presence, Presence::Required),
            "a key that is not required needs a default or an Option type"
        );
        self
    }

    /// Sets the name in the file, if it differs from the field's.
    const fn named(mut self, name: &'static str) -> Self {
        self.name = name;
        self
    }

    const fn aliases(mut self, aliases: &'static [&'static str]) -> Self {
        self.aliases = aliases;
        self
    }

    const fn default(mut self, text: &'static str) -> Self {
        self.default = Some(text);
        self
    }

    const fn required(mut self) -> Self {
        self.presence = Presence::Required;
        self
    }

    const fn switch(mut self) -> Self {
        self.presence = Presence::Switch;
        self
    }

    const fn local(mut self) -> Self {
        self.scope = Scope::Node;
        self
    }

    const fn connection(mut self) -> Self {
        self.scope = Scope::Connection;
        self
    }

    const fn live(mut self) -> Self {
        self.change = Change::Reload;
        self
    }

    const fn tolerates_unset(mut self) -> Self {
        self.tolerates_unset = true;
        self
    }

    const fn filter(mut self) -> Self {
        self.is_filter = true;
        self
    }

    const fn no_effect(mut self, why: &'static str) -> Self {
        self.standing = KeySupport::NoEffect(why);
        self
    }

    const fn goes_with(mut self, what: &'static str) -> Self {
        self.standing = KeySupport::GoesWith(what);
        self
    }

    const fn not_built(mut self, harmless: &'static [&'static str], why: &'static str) -> Self {
        self.standing = KeySupport::NotBuilt { harmless, why };
        self
    }

    /// The keys of the section or list of sections that this key names.
    pub(crate) const fn children(&self) -> &'static [Key] {
        match self.form {
            Form::Section(children) | Form::Sections(children) => children,
            _ => &[],
        }
    }

    /// Whether `name` is this key, by its name or an alias.
    pub(crate) fn is_called(&self, name: &str) -> bool {
        self.name == name || self.aliases.contains(&name)
    }
}

const fn millis(n: u64) -> Duration {
    Duration::from_millis(n)
}

const fn seconds(n: u64) -> Duration {
    Duration::from_secs(n)
}

const fn hours(n: u64) -> Duration {
    Duration::from_secs(n * 3600)
}

const YEAR: Duration = hours(24 * 366);
const ANY_TIME: Form = Form::Time(Duration::ZERO, YEAR);
/// A non-zero duration: with a zero timeout nothing could finish.
const POSITIVE_TIME: Form = Form::Time(millis(1), YEAR);
const ANY_SIZE: Form = Form::Size(0, u64::MAX);
const ANY_COUNT: Form = Form::Count(0, u64::MAX);

/// The top of the file.
pub(crate) const ROOT: &[Key] = RootKeys::KEYS;

section! {
    struct RootKeys {
        /// The S3 listener and limits that apply to every request.
        server: ServerKeys = key(Form::Section(ServerKeys::KEYS));
        /// Directory for the node's metadata. Created with mode 0700 if missing.
        data_dir: PathBuf = key(Form::Path).default("/var/lib/holdfast").local();
        /// Name of this node. Can be changed in a single-node cluster.
        node_name: String = key(Form::Text).default("node-1").local();
        /// Metadata snapshots, Raft log retention and the block cache.
        metadata: MetadataKeys = key(Form::Section(MetadataKeys::KEYS));
        /// Buckets created at startup, each with its own credentials and configuration.
        buckets: List<BucketKeys> = key(Form::Sections(BucketKeys::KEYS)).live();
        /// Users and the buckets they can access.
        users: List<UserKeys> = key(Form::Sections(UserKeys::KEYS)).live();
        /// Single sign-on for people and workloads, with OpenID Connect.
        oidc: OidcKeys = key(Form::Section(OidcKeys::KEYS));
        /// Deny all anonymous requests, refuse new public policies and ACLs, and ignore existing ones.
        block_public_access: bool = key(Form::Flag).default("false").live();
        /// Storage backends for object data; at least one is required, unless all buckets are passed through.
        backends: List<BackendKeys> = key(Form::Sections(BackendKeys::KEYS)).live();
        /// How a backend is chosen for a new object. `pack` fills backends in file order. `spread` picks the one
        /// with the lowest utilization of its quota or disk and, among equals, the one that stores the least.
        /// Among disks alone, it draws at random, weighted by free space. `cheapest` keeps one replica at the lowest
        /// `price.egress_gb`, and the others at the lowest `price.storage_gb`.
        routing_strategy: RoutingStrategy = key(Form::Choice(RoutingStrategy::WORDS)).default("pack").live();
        /// Space that objects and the disk cache leave free on each file system, for the metadata. Defaults to 5 % of
        /// the file system, between 2 and 4 GiB, and at most a quarter of it.
        disk_reserve: Option<u64> = key(Form::Size(1 << 20, u64::MAX)).live();
        /// The pace of drains, rebalancing, scrubbing, transfers and conversions. Repair of under-replicated objects is
        /// never slowed.
        background: BackgroundKeys = key(Form::Section(BackgroundKeys::KEYS));
        /// Encryption of all data written to backends. A change applies to objects written after it; a bucket that
        /// has been encrypted stays encrypted.
        encryption: EncryptionKeys = key(Form::Section(EncryptionKeys::KEYS));
        /// Number of replicas per object, and their repair.
        replication: ReplicationKeys = key(Form::Section(ReplicationKeys::KEYS));
        /// The backends of each storage class, and its replicas or erasure coding. Any other class is only a label.
        storage_classes: List<ClassKeys> = key(Form::Sections(ClassKeys::KEYS)).live();
        /// The class of new objects if neither the request nor the bucket names one. Defaults to `STANDARD`.
        default_storage_class: Option<StorageClass> = key(CLASS).live();
        /// Compression of new objects and parts of up to 16 MiB, before encryption.
        compression: CompressionKeys = key(Form::Section(CompressionKeys::KEYS));
        /// Circuit breaker that avoids failing backends.
        backend_circuit_breaker: BreakerKeys = key(Form::Section(BreakerKeys::KEYS));
        /// The history of buckets, for undelete.
        history: HistoryKeys = key(Form::Section(HistoryKeys::KEYS));
        /// Garbage collection of unreferenced data.
        garbage: GarbageKeys = key(Form::Section(GarbageKeys::KEYS));
        /// When an unresponsive node's session is fenced, and how long a write prefix (epoch) stays in use.
        sessions: SessionKeys = key(Form::Section(SessionKeys::KEYS));
        /// Multipart uploads.
        uploads: UploadKeys = key(Form::Section(UploadKeys::KEYS));
        /// Logging to standard error.
        logging: LoggingKeys = key(Form::Section(LoggingKeys::KEYS));
        /// Prometheus metrics. Equivalent to `telemetry.metrics`; this is the spelling of s3-iam-proxy.
        metrics: MetricsKeys = key(Form::Section(MetricsKeys::KEYS));
        /// Metrics and traces.
        telemetry: TelemetryKeys = key(Form::Section(TelemetryKeys::KEYS));
        /// Cluster membership and peer authentication. Without this section the node runs as a single-node cluster
        /// with no peer listener, and none of these keys is required.
        cluster: ClusterKeys = key(Form::Section(ClusterKeys::KEYS)).local().switch();
        /// Per-client request rate limits.
        rate_limit: RateLimitKeys = key(Form::Section(RateLimitKeys::KEYS));
        /// Behaviour while the metadata is unavailable.
        circuit_breaker: DegradedKeys = key(Form::Section(DegradedKeys::KEYS));
        /// The HTTP admin API under `/admin/api/`.
        admin_api: AdminApiKeys = key(Form::Section(AdminApiKeys::KEYS));
        /// The web console.
        ui: UiKeys = key(Form::Section(UiKeys::KEYS));
        /// The listener for static websites.
        website: WebsiteKeys = key(Form::Section(WebsiteKeys::KEYS));
        /// The currency of the backends' prices, and the most that a month should cost.
        cost: CostKeys = key(Form::Section(CostKeys::KEYS));
        /// How often each node reports its usage to the cluster.
        usage_flush: UsageFlushKeys = key(Form::Section(UsageFlushKeys::KEYS));
        /// Rebalancing of objects between backends.
        rebalance: RebalanceKeys = key(Form::Section(RebalanceKeys::KEYS));
        /// Queue of pending deletions.
        cleanup_queue: CleanupKeys = key(Form::Section(CleanupKeys::KEYS));
        /// Integrity checks of stored data.
        integrity: IntegrityKeys = key(Form::Section(IntegrityKeys::KEYS));
        /// The part of the monthly budgets that optional background work may use.
        housekeeping: HousekeepingKeys = key(Form::Section(HousekeepingKeys::KEYS));
        /// The read cache. `size` is for the cluster; the other keys override it on one node.
        cache: CacheKeys = key(Form::Section(CacheKeys::KEYS));
        /// Object expiration rules.
        lifecycle: LifecycleKeys = key(Form::Section(LifecycleKeys::KEYS));
        /// Repetition of imports.
        reconcile: ReconcileKeys = key(Form::Section(ReconcileKeys::KEYS)).local();
        /// Buckets and directories to migrate from or export to. List them in every node's file.
        remotes: List<RemoteKeys> = key(Form::Sections(RemoteKeys::KEYS)).local().live();
        /// Messages to the operator about problems, and a heartbeat.
        alerts: AlertKeys = key(Form::Section(AlertKeys::KEYS));
        /// Webhooks.
        notifications: NotificationKeys = key(Form::Section(NotificationKeys::KEYS));
        /// Where the rules of buckets may replicate objects and send events; at most 64.
        targets: List<TargetKeys> = key(Form::Sections(TargetKeys::KEYS)).live();
        /// Verification of request bodies.
        security = key(Form::Section(later::SECURITY));
        /// A provider account whose buckets are passed through under their own names. Without `backends`, all of
        /// them are, and the process keeps no state.
        master_credentials: AccountKeys = key(Form::Section(AccountKeys::KEYS)).local().switch();
        /// Which buckets of `master_credentials` are passed through, and their encryption.
        pass_through: PassThroughKeys = key(Form::Section(PassThroughKeys::KEYS)).local().switch();
        /// Automatic metadata backups. The leader's values apply.
        backup: BackupKeys = key(Form::Section(BackupKeys::KEYS)).local();
        /// The database of s3-orchestrator. While this section is present, `admin status` reports backends that hold
        /// objects of that program.
        database: DatabaseKeys = key(Form::Section(DatabaseKeys::KEYS)).no_effect(
            "Holdfast uses no database; objects that s3-orchestrator stored are adopted with \
             `holdfast admin transfers import` or `migrate`. If `data_dir` is not set, set it before removing this section"
        );
        /// The shared counters of s3-orchestrator.
        redis = key(Form::Any).no_effect("Holdfast uses no Redis; nodes share usage counters through the Raft log");
        /// The root credential of s3-orchestrator.
        auth: AuthKeys = key(Form::Section(AuthKeys::KEYS)).local();
        /// The write tuning of s3-orchestrator.
        write_path = key(Form::Any).no_effect("`replication` decides how replicas are written");
        /// The backend load tuning of s3-orchestrator.
        backend_pressure = key(Form::Any).no_effect("`background` sets the pace of background work");
        /// The Go diagnostics of s3-orchestrator.
        debug = key(Form::Any).no_effect("Holdfast has no Go runtime");
        /// The trace export of s3-iam-proxy.
        tracing = key(Form::Any).no_effect("set `telemetry.tracing` or the `OTEL_*` variables to export traces");
    }
}

impl RootKeys {
    /// Whether the cluster holds the settings, so that the file need not.
    pub(crate) fn is_managed(&self) -> bool {
        self.cluster.settings_file.is_given()
    }

    /// Whether there are only pass-through buckets, and so no metadata.
    pub(crate) fn passes_everything_through(&self) -> bool {
        self.backends.is_empty() && self.master_credentials.is_given()
    }

    /// `data_dir`, or its default beside a SQLite database; `None` if it is invalid.
    pub(crate) fn data_directory(&self) -> Option<PathBuf> {
        let sqlite = self
            .database
            .path
            .as_deref()
            .map(Path::new)
            .filter(|path| path.is_absolute());
        match sqlite.and_then(Path::parent) {
            Some(folder) if !self.data_dir.is_given() => Some(folder.join("holdfast")),
            _ => self.data_dir.checked().cloned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn each(keys: &'static [Key], path: &str, visit: &mut impl FnMut(&str, &'static Key, &'static [Key])) {
        for key in keys {
            let path = format!("{path}.{}", key.name);
            visit(&path, key, keys);
            each(key.children(), &path, visit);
        }
    }

    #[test]
    fn no_section_knows_two_keys_of_one_name() {
        each(ROOT, "", &mut |path, key, siblings| {
            let names = std::iter::once(key.name).chain(key.aliases.iter().copied());
            for name in names {
                assert_eq!(
                    siblings.iter().filter(|other| other.is_called(name)).count(),
                    1,
                    "{path} as {name}"
                );
            }
        });
    }

    #[test]
    fn every_key_is_documented_in_a_sentence() {
        each(ROOT, "", &mut |path, key, _| {
            assert!(key.doc.ends_with('.') && key.doc.len() > 8, "{path}: {}", key.doc);
        });
    }

    #[test]
    fn a_required_key_and_a_switch_have_no_default_and_work() {
        each(ROOT, "", &mut |path, key, _| {
            if key.presence != Presence::Optional {
                assert!(
                    key.default.is_none() && key.standing == KeySupport::Works,
                    "{path}"
                );
            }
        });
    }
}
