//! Posts one event to an endpoint, as a CloudEvent.

use std::time::Duration;

use bytes::Bytes;
use node_common::{Webhook, event_type, names};
use raft_time::{Age as _, ExponentialBackoff};
use raft_types::records::{Event, EventsRecord};
use sha2::{Digest as _, Sha256};

use super::backend_events::BackendEvent;
use crate::targets::webhook::post;
pub(super) use crate::targets::webhook::{Client, client};

const CLOUD_EVENT: &str = "application/cloudevents+json";
pub(super) const BACKOFF: ExponentialBackoff =
    ExponentialBackoff::new(Duration::from_secs(1), Duration::from_secs(64));

/// The same for every delivery of an event. `position` is its row in the queue and its index there.
pub(super) fn body(row: &EventsRecord, event: &Event, position: (u64, usize)) -> Bytes {
    let sequencer = format!("{:016x}{:02x}", position.0, position.1);
    // A restore can repeat a position, but not with the same time.
    let identity = format!("{sequencer} {} {}/{}", row.time.0, row.bucket, event.key.as_str());
    let data = serde_json::json!({
        "bucket": row.bucket.as_str(),
        "key": event.key.as_str(),
        "size": event.etag.map(|_| event.size),
        "etag": event.etag.map(|etag| etag.to_string()),
        "version_id": event.version.map(|version| version.to_string()),
        "delete_marker": event.is_marker,
        "sequencer": sequencer,
    });
    cloud_event(
        &identity,
        event_type(row.kind),
        row.time.0,
        event.key.as_str(),
        &data,
    )
}

/// The same for every delivery of an event.
pub(super) fn backend_body(backend: &str, event: BackendEvent, time_ms: u64) -> Bytes {
    let identity = format!("{} {time_ms} {backend}", event.name());
    cloud_event(&identity, event.name(), time_ms, backend, &event.data(backend))
}

fn cloud_event(identity: &str, name: &str, time_ms: u64, subject: &str, data: &serde_json::Value) -> Bytes {
    let id = Sha256::digest(identity);
    let time = jiff::Timestamp::from_millisecond(time_ms.cast_signed()).unwrap_or_default();
    let json = serde_json::json!({
        "specversion": "1.0",
        "id": format!("evt_{}", hex::encode(&id[..12])),
        "source": "/s3-orchestrator",
        "type": name,
        "time": time.to_string(),
        "subject": subject,
        "datacontenttype": "application/json",
        "data": data,
    });
    json.to_string().into()
}

/// Returns when the endpoint has accepted the event or `max_retries` is reached. Reports each try's error, if any.
pub(super) async fn deliver(
    client: &Client,
    webhook: &Webhook,
    label: &str,
    kind: &'static str,
    body: Bytes,
    report: impl Fn(Option<String>),
) {
    let labels = [("endpoint", label.to_owned()), ("event_type", kind.to_owned())];
    let mut backoff = Duration::ZERO;
    let mut retries = 0;
    loop {
        client.throttle.wait().await;
        let started = raft_time::monotonic();
        let sent =
            tokio::time::timeout(webhook.timeout, post(client, webhook, CLOUD_EVENT, body.clone())).await;
        metrics::histogram!(names::NOTIFICATION_DURATION, "endpoint" => label.to_owned())
            .record(started.age());
        let Err(error) = sent.unwrap_or_else(|_| Err("no response within the timeout".to_owned())) else {
            report(None);
            return metrics::counter!(names::NOTIFICATIONS_SENT, &labels).increment(1);
        };
        metrics::counter!(names::NOTIFICATIONS_FAILED, &labels).increment(1);
        let is_dropped = webhook.max_retries.is_some_and(|max| retries >= max);
        tracing::warn!(endpoint = label, error, is_dropped, "cannot deliver an event");
        report(Some(error));
        if is_dropped {
            return metrics::counter!(names::NOTIFICATIONS_DROPPED).increment(1);
        }
        backoff = BACKOFF.after(backoff);
        retries = retries.saturating_add(1);
        tokio::time::sleep(backoff).await;
    }
}
