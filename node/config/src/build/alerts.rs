//! The receivers of alerts and of the heartbeat.

use std::time::Duration;

use node_common::Webhook;
use node_common::alerts::{AlertFormat, AlertSettings};

use super::{Diagnostics, automation};
use crate::schema::RootKeys;
use crate::schema::field::Entry;

const TIMEOUT: Duration = Duration::from_secs(10);

pub(super) fn build(root: &RootKeys, findings: &mut Diagnostics) -> Option<AlertSettings> {
    let keys = &root.alerts;
    if !keys.url.is_given() && (keys.format.is_given() || keys.heartbeat_url.is_given()) {
        findings.problem(keys.url.path(), "is required; give the URL of a webhook");
    }
    let heartbeat = receiver(&keys.heartbeat_url, findings);
    let webhook = receiver(&keys.url, findings)?;
    Some(AlertSettings {
        format: keys
            .format
            .value()
            .unwrap_or_else(|| AlertFormat::guess(&webhook.url)),
        webhook,
        heartbeat,
    })
}

fn receiver(key: &Entry<Option<String>>, findings: &mut Diagnostics) -> Option<Webhook> {
    let url = automation::webhook_url(key, findings)?;
    if Webhook::has_invalid_port(&url) {
        findings.problem(key.path(), automation::INVALID_PORT);
        return None;
    }
    if url.scheme_str() == Some("http") {
        findings.warning(
            key.path(),
            "is a secret, but is used without encryption; use an https URL",
        );
    }
    Some(Webhook {
        name: url.to_string(),
        url,
        events: Vec::new(),
        prefix: String::new(),
        secret: None,
        timeout: TIMEOUT,
        max_retries: None,
    })
}
