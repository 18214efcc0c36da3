//! Posts one event to an endpoint, as a CloudEvent.

use std::time::{Duration, Instant};

use aws_lc_rs::hmac;
use bytes::Bytes;
use http::header::{CONTENT_TYPE, USER_AGENT};
use http::{Request, Uri, response};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper_util::rt::TokioExecutor;
use node_common::https::{self, MAX_REDIRECTS, Trust};
use node_common::{Webhook, chain, event_type, names};
use raft_types::records::{Event, EventsRecord};
use sha2::{Digest as _, Sha256};

pub(super) type Client = hyper_util::client::legacy::Client<https::Connector, Full<Bytes>>;

pub(super) const LONGEST_BACKOFF: Duration = Duration::from_secs(64);

pub(super) async fn client(webhook: &Webhook) -> Result<Client, String> {
    let url = webhook.url.to_string();
    let loading = tokio::task::spawn_blocking(move || Trust::for_url(&url, None));
    let trust = loading.await.map_err(|error| error.to_string())??;
    let connector = https::connector(trust).map_err(|error| error.to_string())?;
    Ok(hyper_util::client::legacy::Client::builder(TokioExecutor::new()).build(connector))
}

/// The same for every delivery of an event. `position` is its row in the queue and its index there.
pub(super) fn body(row: &EventsRecord, event: &Event, position: (u64, usize)) -> Bytes {
    let sequencer = format!("{:016x}{:02x}", position.0, position.1);
    // A restore can repeat a position, but not with the same time.
    let id = Sha256::digest(format!(
        "{sequencer} {} {}/{}",
        row.time.0,
        row.bucket,
        event.key.as_str()
    ));
    let time = jiff::Timestamp::from_millisecond(row.time.0.cast_signed()).unwrap_or_default();
    let json = serde_json::json!({
        "specversion": "1.0",
        "id": format!("evt_{}", hex::encode(&id[..12])),
        "source": "/s3-orchestrator",
        "type": event_type(row.kind),
        "time": time.to_string(),
        "subject": event.key.as_str(),
        "datacontenttype": "application/json",
        "data": {
            "bucket": row.bucket.as_str(),
            "key": event.key.as_str(),
            "size": event.etag.map(|_| event.size),
            "etag": event.etag.map(|etag| etag.to_string()),
            "version_id": event.version.map(|version| version.to_string()),
            "delete_marker": event.is_marker,
            "sequencer": sequencer,
        },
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
    let mut backoff = Duration::from_millis(500);
    let mut retries = 0;
    loop {
        let started = Instant::now();
        let sent = tokio::time::timeout(webhook.timeout, post(client, webhook, body.clone())).await;
        metrics::histogram!(names::NOTIFICATION_DURATION, "endpoint" => label.to_owned())
            .record(started.elapsed());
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
        (backoff, retries) = (LONGEST_BACKOFF.min(2 * backoff), retries.saturating_add(1));
        tokio::time::sleep(backoff).await;
    }
}

/// Follows only the redirects that repeat a POST, and sends an event to no other server than the configured one.
async fn post(client: &Client, webhook: &Webhook, body: Bytes) -> Result<(), String> {
    let mut url = webhook.url.clone();
    for _ in 0..=MAX_REDIRECTS {
        let head = post_to(client, webhook, &url, body.clone()).await?;
        let status = head.status;
        match status.as_u16() {
            200..=299 => return Ok(()),
            307 | 308 => url = https::redirect_target(&url, &head.headers)?,
            301..=303 => {
                return Err(format!(
                    "the endpoint responds with {status}; configure the final URL"
                ));
            }
            _ => return Err(format!("the endpoint responds with {status}")),
        }
        if url.authority() != webhook.url.authority() {
            return Err("the endpoint redirects to another host or port; configure the final URL".to_owned());
        }
    }
    Err(format!(
        "more than {MAX_REDIRECTS} redirects; configure the final URL"
    ))
}

async fn post_to(
    client: &Client,
    webhook: &Webhook,
    url: &Uri,
    body: Bytes,
) -> Result<response::Parts, String> {
    let mut request = Request::post(url)
        .header(CONTENT_TYPE, "application/cloudevents+json")
        .header(USER_AGENT, https::USER_AGENT);
    if let Some(secret) = &webhook.secret {
        let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()), &body);
        request = request.header(
            "x-webhook-signature",
            format!("sha256={}", hex::encode(signature)),
        );
    }
    let request = request.body(Full::new(body)).map_err(|error| error.to_string())?;
    let response = client.request(request).await.map_err(|error| chain(&error))?;
    let (head, content) = response.into_parts();
    // The body is read only so that the connection can be reused.
    drop(Limited::new(content, 64 << 10).collect().await);
    Ok(head)
}
