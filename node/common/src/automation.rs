//! Settings of lifecycle expiration and event notifications.

use std::fmt;
use std::time::Duration;

use http::Uri;
use raft_types::records::{EventKind, EventQueueRecord};
use zeroize::Zeroizing;

/// The `lifecycle` and `notifications` sections.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AutomationSettings {
    /// The time between lifecycle runs; `None` if they run only on request.
    pub interval: Option<Duration>,
    /// The length of a day in lifecycle rules, if it is not 24 hours.
    pub day: Option<Duration>,
    /// A prefix of `bucket/key`, and the days after which its objects expire.
    pub rules: Vec<(String, u32)>,
    /// The endpoints of notifications.
    pub webhooks: Vec<Webhook>,
    /// The bytes of undelivered events that each bucket, and the queue of `webhooks`, may keep. `None` if unset.
    pub max_backlog: Option<u64>,
}

/// An endpoint that receives events.
#[derive(Clone, PartialEq)]
pub struct Webhook {
    /// Its URL without the query. Its cursor is named after it. Secret, because the path may hold a token.
    pub name: String,
    /// Where events are posted.
    pub url: Uri,
    /// Event types, each of which may end with `*`.
    pub events: Vec<String>,
    /// Only keys and backends whose name starts with this.
    pub prefix: String,
    /// Signs the requests.
    pub secret: Option<Zeroizing<String>>,
    /// For one request.
    pub timeout: Duration,
    /// After this many retries an event is dropped; `None` retries without end.
    pub max_retries: Option<u32>,
}

impl Webhook {
    /// Whether the URL's port is no number up to 65535. The HTTP client would use the scheme's default port instead.
    pub fn has_invalid_port(url: &Uri) -> bool {
        url.authority()
            .is_some_and(|authority| authority.port().is_none() && authority.as_str() != authority.host())
    }
}

impl fmt::Debug for Webhook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Webhook")
            .field("origin", &crate::url_origin(&self.name))
            .finish_non_exhaustive()
    }
}

/// The CloudEvents type of an event.
pub fn event_type(kind: EventKind) -> &'static str {
    match kind {
        EventKind::Put => "s3:ObjectCreated:Put",
        EventKind::Copy => "s3:ObjectCreated:Copy",
        EventKind::Complete => "s3:ObjectCreated:CompleteMultipartUpload",
        EventKind::Delete => "s3:ObjectRemoved:Delete",
        EventKind::DeleteBatch => "s3:ObjectRemoved:DeleteBatch",
        EventKind::Expire => "lifecycle.delete",
    }
}

/// The CloudEvents type of the first circuit breaker of a backend that opens.
pub const CIRCUIT_OPENED: &str = "backend.circuit.opened";
/// The CloudEvents type of the last circuit breaker of a backend that closes.
pub const CIRCUIT_CLOSED: &str = "backend.circuit.closed";
/// The CloudEvents type of a backend whose quota is nearly full.
pub const CAPACITY_WARNING: &str = "backend.capacity.warning";
/// The types of the events of backends.
pub const BACKEND_EVENTS: [&str; 3] = [CIRCUIT_OPENED, CIRCUIT_CLOSED, CAPACITY_WARNING];

/// Whether an entry of `events` selects a CloudEvents type.
pub fn selects_event(pattern: &str, name: &str) -> bool {
    pattern
        .strip_suffix('*')
        .map_or(pattern == name, |start| name.starts_with(start))
}

impl Webhook {
    /// Whether it gets events of this type about `subject`, which is a key or the name of a backend.
    pub fn wants(&self, name: &str, subject: &str) -> bool {
        subject.starts_with(&self.prefix) && self.events.iter().any(|pattern| selects_event(pattern, name))
    }
}

impl AutomationSettings {
    /// The prefixes without a slash, each with the index of its rule. They match every bucket whose name starts with them.
    pub fn open_prefixes(&self) -> impl Iterator<Item = (usize, &str)> {
        let prefixes = self.rules.iter().map(|(prefix, _)| prefix.as_str());
        prefixes.enumerate().filter(|(_, prefix)| !prefix.contains('/'))
    }

    /// The endpoints that have no cursor in the queue yet, at feature level 5.
    pub fn unregistered(&self, queue: &EventQueueRecord) -> Vec<String> {
        let names = self.webhooks.iter().map(|webhook| &webhook.name);
        names
            .filter(|name| queue.cursors.iter().all(|cursor| cursor.endpoint != **name))
            .cloned()
            .collect()
    }
}
