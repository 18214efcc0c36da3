//! Lifecycle rules and notification endpoints.

use http::Uri;
use node_common::{AutomationSettings, BACKEND_EVENTS, Webhook, event_type, selects_event};
use raft_types::limits::EVENT_ENDPOINTS;
use raft_types::records::EventKind;

use super::Diagnostics;
use crate::schema::RootKeys;
use crate::schema::field::Entry;

pub(super) fn build(root: &RootKeys, findings: &mut Diagnostics) -> AutomationSettings {
    let lifecycle = &root.lifecycle;
    let mut settings = AutomationSettings {
        interval: Some(*lifecycle.interval),
        day: *lifecycle.day_length,
        max_backlog: *root.notifications.max_backlog,
        ..AutomationSettings::default()
    };
    if let Some(path) = lifecycle.day_length.given_at() {
        findings.warning(
            path,
            "makes lifecycle rules delete objects early; use it only on a test cluster",
        );
    }
    for rule in lifecycle.rules.iter() {
        let Some((prefix, days)) = rule.prefix.clone().zip(*rule.expiration_days) else {
            continue;
        };
        let bucket = prefix.split('/').next().unwrap_or_default();
        if prefix.is_empty() {
            findings.problem(
                rule.prefix.path(),
                "must not be empty; write `BUCKET/` for a whole bucket",
            );
        } else if !prefix.contains('/') {
            findings.warning(
                rule.prefix.path(),
                "has no slash, so it expires every bucket whose name starts with it",
            );
        } else if root
            .buckets
            .iter()
            .all(|known| known.name.as_deref() != Some(bucket))
        {
            findings.warning(
                rule.prefix.path(),
                "is matched against `bucket/key`, so make sure that it starts with a bucket's name; `buckets` lists no such bucket",
            );
        }
        settings.rules.push((prefix, days));
    }
    for endpoint in root.notifications.endpoints.iter() {
        let Some((text, events)) = endpoint.url.as_deref().zip(endpoint.events.clone()) else {
            continue;
        };
        let Some(url) = webhook_url(&endpoint.url, findings) else {
            continue;
        };
        if events.is_empty() {
            findings.problem(
                endpoint.events.path(),
                "must name at least one event type, or `*`",
            );
        }
        if !events.iter().all(|pattern| selects_any_event(pattern)) {
            findings.warning(endpoint.events.path(), "has a type that is never sent; the types are `s3:ObjectCreated:*`, `s3:ObjectRemoved:*`, `lifecycle.delete`, `backend.circuit.*` and `backend.capacity.warning`");
        }
        let plain = text.split(['?', '#']).next().unwrap_or_default();
        let earlier = settings
            .webhooks
            .iter()
            .filter(|other| other.name.split('#').next() == Some(plain))
            .count();
        settings.webhooks.push(Webhook {
            name: if earlier == 0 {
                plain.to_owned()
            } else {
                format!("{plain}#{}", earlier + 1)
            },
            url,
            events,
            prefix: endpoint.prefix.clone().unwrap_or_default(),
            secret: endpoint
                .secret
                .as_ref()
                .map(|secret| secret.expose().to_owned().into()),
            timeout: *endpoint.timeout,
            max_retries: endpoint.max_retries.filter(|retries| *retries > 0),
        });
    }
    if settings.webhooks.len() > EVENT_ENDPOINTS {
        findings.problem(
            root.notifications.endpoints.path(),
            format!("may have at most {EVENT_ENDPOINTS} entries"),
        );
    }
    settings
}

fn selects_any_event(pattern: &str) -> bool {
    let of_objects = EventKind::ALL.iter().map(|kind| event_type(*kind));
    of_objects
        .chain(BACKEND_EVENTS)
        .any(|name| selects_event(pattern, name))
}

pub(super) const INVALID_PORT: &str = "has an invalid port; give a number up to 65535";

/// An invalid port is only a warning here, because stored settings may have one. The cluster refuses a new one.
pub(super) fn webhook_url(key: &Entry<Option<String>>, findings: &mut Diagnostics) -> Option<Uri> {
    let text = key.as_deref()?;
    let is_usable = |url: &Uri| {
        matches!(url.scheme_str(), Some("http" | "https"))
            && url.authority().is_some_and(|host| !host.as_str().contains('@'))
    };
    let url = text
        .parse::<Uri>()
        .ok()
        .filter(|url| text.len() <= 1000 && is_usable(url));
    if url.is_none() {
        findings.problem(
            key.path(),
            "must be an http or https URL of at most 1000 bytes, without a user or password",
        );
    }
    if url.as_ref().is_some_and(Webhook::has_invalid_port) {
        findings.warning(key.path(), INVALID_PORT);
    }
    url
}

/// The first key that needs `Feature::BucketConfiguration`.
pub(super) fn feature_key(root: &RootKeys) -> Option<&str> {
    [
        root.lifecycle.given_at(),
        root.notifications.given_at(),
        root.block_public_access.given_at(),
    ]
    .into_iter()
    .flatten()
    .next()
}
