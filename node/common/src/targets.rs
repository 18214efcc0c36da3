//! The `targets` setting: where buckets may replicate and send events.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use node_backend::s3::{AccessKey, S3Options};
use raft_types::records::BucketRecord;
use zeroize::Zeroizing;

use crate::{Webhook, url_origin};

/// An external system that receives replicated objects or events.
#[derive(Clone, Debug, PartialEq)]
pub struct Target {
    /// Its name in the settings and in ARNs.
    pub name: String,
    /// Its protocol and address.
    pub kind: TargetKind,
    /// The buckets that may use it.
    pub grants: Vec<Grant>,
    /// For connecting, and for each request.
    pub timeout: Duration,
}

/// The protocol of a target, with its connection settings.
#[derive(Clone, PartialEq)]
pub enum TargetKind {
    /// An S3 endpoint, for bucket replication.
    S3(Box<S3Target>),
    /// An HTTP endpoint for events.
    Webhook(Box<Webhook>, Access),
    /// A NATS subject for events.
    Nats {
        /// The servers and the subject.
        broker: Broker,
        /// Whether to publish through JetStream.
        jetstream: bool,
    },
    /// A Kafka topic for events.
    Kafka {
        /// The brokers and the topic.
        broker: Broker,
        /// The mechanism for the login.
        sasl: Sasl,
    },
}

impl fmt::Debug for TargetKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TargetKind").finish_non_exhaustive()
    }
}

/// An S3 endpoint that buckets replicate to.
#[derive(Clone, PartialEq)]
pub struct S3Target {
    /// Has no bucket.
    pub options: S3Options,
    /// The credentials at that endpoint.
    pub key: AccessKey,
    /// The buckets at this endpoint that the settings name, each with its only source. A backend's bucket has none.
    pub reserved: BTreeMap<String, Option<String>>,
}

/// The connection to a message queue.
#[derive(Clone, PartialEq)]
pub struct Broker {
    /// Each is `host:port`.
    pub servers: Vec<String>,
    /// The Kafka topic or NATS subject.
    pub topic: String,
    /// Whether connections use TLS.
    pub tls: bool,
    /// The credentials and trusted certificates.
    pub access: Access,
}

/// How Holdfast and an event target authenticate each other.
#[derive(Clone, Default, PartialEq)]
pub struct Access {
    /// Replaces the system's CA certificates.
    pub ca_file: Option<PathBuf>,
    /// The token that Holdfast authenticates with.
    pub token: Option<Zeroizing<String>>,
    /// The user name and password.
    pub login: Option<(String, Zeroizing<String>)>,
}

/// A SASL mechanism of Kafka.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sasl {
    /// `PLAIN`.
    Plain,
    /// `SCRAM-SHA-256`.
    ScramSha256,
    /// `SCRAM-SHA-512`.
    ScramSha512,
}

/// Covers the buckets that meet all of its conditions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Grant {
    /// A name, or a prefix followed by `*`.
    pub bucket: Option<String>,
    /// The bucket's owner.
    pub user: Option<String>,
    /// The bucket at an S3 target. `None` stands for the source's name.
    pub destination: Option<String>,
}

impl Grant {
    fn covers(&self, bucket: &BucketRecord) -> bool {
        self.matches(bucket.name.as_str(), bucket.owner.as_str())
    }

    /// Whether the grant covers a bucket of this name and owner.
    pub fn matches(&self, bucket: &str, owner: &str) -> bool {
        let matches_name = |pattern: &str| match pattern.strip_suffix('*') {
            Some(prefix) => bucket.starts_with(prefix),
            None => bucket == pattern,
        };
        self.bucket.as_deref().is_none_or(matches_name)
            && self.user.as_deref().is_none_or(|user| user == owner)
    }

    /// The source and the destination, if the grant is for a single bucket.
    pub fn bucket_pair(&self) -> Option<(&str, &str)> {
        let source = self.bucket.as_deref().filter(|name| !name.ends_with('*'))?;
        Some((source, self.destination.as_deref().unwrap_or(source)))
    }
}

impl Target {
    /// The value of its `type` key.
    pub fn type_name(&self) -> &'static str {
        match self.kind {
            TargetKind::S3(_) => "s3",
            TargetKind::Webhook(..) => "webhook",
            TargetKind::Nats { .. } => "nats",
            TargetKind::Kafka { .. } => "kafka",
        }
    }

    /// For operators. Omits the parts of a URL that may be secret.
    pub fn address(&self) -> String {
        match &self.kind {
            TargetKind::S3(s3) => s3.options.endpoint.origin(),
            TargetKind::Webhook(webhook, _) => url_origin(&webhook.url.to_string()),
            TargetKind::Nats { broker, .. } | TargetKind::Kafka { broker, .. } => {
                format!("{}/{}", broker.servers.join(","), broker.topic)
            }
        }
    }

    /// Whether it is an event target that `bucket` may use.
    pub fn takes_events_of(&self, bucket: &BucketRecord) -> bool {
        !matches!(self.kind, TargetKind::S3(_)) && self.grants.iter().any(|grant| grant.covers(bucket))
    }

    /// The only bucket of this target that `bucket` may replicate to.
    pub(crate) fn destination_of(&self, bucket: &BucketRecord) -> Option<String> {
        let TargetKind::S3(s3) = &self.kind else {
            return None;
        };
        let source = bucket.name.as_str();
        let covering = self.grants.iter().filter(|grant| grant.covers(bucket));
        let grant = covering.max_by_key(|grant| grant.destination.is_some())?;
        let destination = grant.destination.as_deref().unwrap_or(source);
        // Under a pattern, a tenant could otherwise name a new bucket after another tenant's destination.
        let is_free = s3
            .reserved
            .get(destination)
            .is_none_or(|only| only.as_deref() == Some(source));
        is_free.then(|| destination.to_owned())
    }
}

/// A bucket at an S3 target.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Destination {
    /// The target's name.
    pub target: String,
    /// The bucket's name at the target.
    pub bucket: String,
}

impl Destination {
    /// The destinations that `source` may replicate to.
    pub fn granted(targets: &[Target], source: &BucketRecord) -> Vec<Self> {
        let at = |target: &Target| {
            Some(Self {
                bucket: target.destination_of(source)?,
                target: target.name.clone(),
            })
        };
        targets.iter().filter_map(at).collect()
    }

    /// Resolves a replication rule: to the granted target that `role` ends with, or else to the only one with `bucket`.
    pub fn resolve(targets: &[Target], source: &BucketRecord, role: &str, bucket: &str) -> Option<Self> {
        let name = role.rsplit(['/', ':']).next().unwrap_or_default();
        let mut candidates = Self::granted(targets, source);
        if candidates.iter().any(|candidate| candidate.target == name) {
            candidates.retain(|candidate| candidate.target == name);
        }
        candidates.retain(|candidate| candidate.bucket == bucket);
        let last = candidates.pop();
        last.filter(|_| candidates.is_empty())
    }
}
