//! The configuration schema: type, default, description and implementation status of every key.
//!
//! Validation, `config print` and the reference page all use this table. A key whose feature is not
//! implemented is an error if ignoring it could lose data, expose it, overspend or leave something
//! unprotected ([`KeySupport::NotBuilt`]), and a warning if that costs only speed, convenience or visibility
//! ([`KeySupport::NoEffect`]).

mod access;
mod cluster;
mod jobs;
mod later;
mod metadata;
mod server;
mod storage;
mod telemetry;

use std::time::Duration;

/// One key of a section.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Key {
    /// Its name within the section.
    pub(crate) name: &'static str,
    /// Other spellings that mean the same.
    pub(crate) aliases: &'static [&'static str],
    /// Value type.
    pub(crate) form: Form,
    /// Default value, in configuration syntax.
    pub(crate) default: Option<&'static str>,
    /// Whether it may be left out.
    pub(crate) presence: Presence,
    /// Node-local or cluster-wide.
    pub(crate) scope: Scope,
    /// When a change takes effect.
    pub(crate) change: Change,
    /// Implementation status.
    pub(crate) standing: KeySupport,
    /// Description for the reference page.
    pub(crate) doc: &'static str,
}

/// The type of a value.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Form {
    /// Text.
    Text,
    /// Text that is never shown.
    Secret,
    /// `true` or `false`.
    Flag,
    /// A whole number between the two, both included.
    Count(u64, u64),
    /// A number from 0 to 1.
    Ratio,
    /// A number of bytes between the two, both included.
    Size(u64, u64),
    /// A duration between the two, both included.
    Time(Duration, Duration),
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
    /// Permanently unsupported; holds the remedy.
    Gone(&'static str),
}

impl Key {
    const fn new(name: &'static str, form: Form, doc: &'static str) -> Self {
        Self {
            name,
            aliases: &[],
            form,
            default: None,
            presence: Presence::Optional,
            scope: Scope::Cluster,
            change: Change::Restart,
            standing: KeySupport::Works,
            doc,
        }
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

    const fn live(mut self) -> Self {
        self.change = Change::Reload;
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

    const fn gone(mut self, instead: &'static str) -> Self {
        self.standing = KeySupport::Gone(instead);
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
pub(crate) const ROOT: &[Key] = &[
    Key::new("server", Form::Section(server::SERVER), "The S3 listener and limits that apply to every request."),
    Key::new("data_dir", Form::Path, "Directory for the node's metadata. Created with mode 0700 if missing.")
        .default("/var/lib/holdfast")
        .local(),
    Key::new("node_name", Form::Text, "Name of this node. Can be changed in a single-node cluster.")
        .default("node-1")
        .local(),
    Key::new("metadata", Form::Section(metadata::METADATA), "Metadata snapshots and Raft log retention."),
    Key::new("buckets", Form::Sections(access::BUCKET), "Buckets created at startup, each with its own credentials.")
        .live(),
    Key::new("users", Form::Sections(access::USER), "Users and the buckets they can access.").live(),
    Key::new("backends", Form::Sections(storage::BACKEND), "Storage backends for object data; at least one is required.").required().live(),
    Key::new("routing_strategy", Form::Choice(&["pack", "spread"]), "How a backend is chosen for a new object. `pack` fills backends in file order. `spread` picks the one with the lowest quota utilization or, among backends without a quota, the one that stores the least.")
        .default("pack")
        .live(),
    Key::new("encryption", Form::Section(storage::ENCRYPTION), "Encryption of all data written to backends. A change applies to objects written after it; a bucket that has been encrypted stays encrypted."),
    Key::new("replication", Form::Section(storage::REPLICATION), "Number of replicas per object, and their repair."),
    Key::new("backend_circuit_breaker", Form::Section(storage::BREAKER), "Circuit breaker that avoids failing backends."),
    Key::new("garbage", Form::Section(jobs::GARBAGE), "Garbage collection of unreferenced data."),
    Key::new("sessions", Form::Section(jobs::SESSIONS), "When an unresponsive node's session is fenced, and how long a write prefix (epoch) stays in use."),
    Key::new("uploads", Form::Section(jobs::UPLOADS), "Multipart uploads."),
    Key::new("logging", Form::Section(telemetry::LOGGING), "Logging to standard error."),
    Key::new("metrics", Form::Section(telemetry::METRICS), "Prometheus metrics. Equivalent to `telemetry.metrics`; this is the spelling of s3-iam-proxy."),
    Key::new("telemetry", Form::Section(telemetry::TELEMETRY), "Metrics and traces."),
    cluster::CLUSTER,
    later::RATE_LIMIT,
    later::CIRCUIT_BREAKER,
    later::UI,
    later::USAGE_FLUSH,
    later::REBALANCE,
    later::CLEANUP_QUEUE,
    later::INTEGRITY,
    later::CACHE,
    later::LIFECYCLE,
    later::RECONCILE,
    later::NOTIFICATIONS,
    later::SECURITY,
    later::MASTER_CREDENTIALS,
    later::BACKUP,
    later::DATABASE,
    later::REDIS,
];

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
