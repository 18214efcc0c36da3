//! The `targets` setting: where buckets may replicate and send events.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use node_backend::s3::{AccessKey, S3Options};
use raft_types::records::BucketRecord;
use zeroize::Zeroizing;

use crate::{Webhook, url_origin};

#[derive(Clone, Debug, PartialEq)]
pub struct Target {
    pub name: String,
    pub kind: TargetKind,
    pub grants: Vec<Grant>,
    /// For connecting, and for each request.
    pub timeout: Duration,
}

#[derive(Clone, PartialEq)]
pub enum TargetKind {
    S3(Box<S3Target>),
    Webhook(Box<Webhook>, Access),
    Nats { broker: Broker, jetstream: bool },
    Kafka { broker: Broker, sasl: Sasl },
}

impl fmt::Debug for TargetKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TargetKind").finish_non_exhaustive()
    }
}

#[derive(Clone, PartialEq)]
pub struct S3Target {
    /// Has no bucket.
    pub options: S3Options,
    pub key: AccessKey,
    /// The buckets at this endpoint that the settings name, each with its only source. A backend's bucket has none.
    pub reserved: BTreeMap<String, Option<String>>,
}

#[derive(Clone, PartialEq)]
pub struct Broker {
    /// Each is `host:port`.
    pub servers: Vec<String>,
    pub topic: String,
    pub tls: bool,
    pub access: Access,
}

/// How Holdfast and an event target authenticate each other.
#[derive(Clone, Default, PartialEq)]
pub struct Access {
    /// Replaces the system's CA certificates.
    pub ca_file: Option<PathBuf>,
    pub token: Option<Zeroizing<String>>,
    /// The user name and password.
    pub login: Option<(String, Zeroizing<String>)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sasl {
    Plain,
    ScramSha256,
    ScramSha512,
}

/// Covers the buckets that meet all of its conditions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Grant {
    /// A name, or a prefix followed by `*`.
    pub bucket: Option<String>,
    /// The bucket's owner.
    pub user: Option<String>,
    pub destination: Option<String>,
}

impl Grant {
    fn covers(&self, bucket: &BucketRecord) -> bool {
        self.matches(bucket.name.as_str(), bucket.owner.as_str())
    }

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

    pub fn takes_events_of(&self, bucket: &BucketRecord) -> bool {
        !matches!(self.kind, TargetKind::S3(_)) && self.grants.iter().any(|grant| grant.covers(bucket))
    }

    /// The only bucket of this target that `bucket` may replicate to.
    pub fn destination_of(&self, bucket: &BucketRecord) -> Option<String> {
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
    pub target: String,
    pub bucket: String,
}

impl Destination {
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
