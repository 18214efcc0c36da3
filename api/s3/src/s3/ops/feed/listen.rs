//! ListenBucketNotification: MinIO's stream of events, as one JSON document per line.

use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use http::HeaderValue;
use http::header::{AUTHORIZATION, USER_AGENT};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use raft_types::feed::FeedEvent;
use serde_json::json;
use tokio::time::Instant;

use super::reader::Reader;
use super::{MAX_WAIT_SECONDS, uncached};
use crate::documents::notification::{EventName, NotificationRule};
use crate::port::ObjectGateway;
use crate::port::feed::{event_name, event_names};
use crate::s3::code::ErrorCode;
use crate::s3::error::S3Error;
use crate::s3::ops::{Call, parameter};
use crate::s3::reply::{Content, Reply};

const KEEP_ALIVE: &str = "{\"Records\":[]}\n";
const MAX_PING_SECONDS: u32 = 10;

struct Subscription<G> {
    reader: Reader<G>,
    filter: NotificationRule,
    ping: Duration,
    /// A presigned URL expires, so its stream lasts no longer than a long poll.
    ends: Option<Instant>,
    is_mc: bool,
}

pub(crate) async fn listen<G: ObjectGateway>(call: Call<'_, G>) -> Result<Reply<G::ReadBody>, S3Error> {
    let filter = NotificationRule {
        events: selected_events(call.query.get("events").unwrap_or_default())?,
        suffix: call.query.get("suffix").unwrap_or_default().to_owned(),
        ..NotificationRule::default()
    };
    let ping = parameter::limit(call.query, "ping", MAX_PING_SECONDS)?.max(1);
    let is_presigned = !call.parts.headers.contains_key(AUTHORIZATION);
    let agent = call
        .parts
        .headers
        .get(USER_AGENT)
        .and_then(|agent| agent.to_str().ok());
    let is_mc = agent.is_some_and(|agent| agent.starts_with("MinIO") && agent.contains(" mc"));
    let mut reader = Reader::open(call, None, parameter::MAX_PAGE).await?;
    reader.admit()?;
    let subscription = Subscription {
        reader,
        filter,
        ping: Duration::from_secs(ping.into()),
        ends: is_presigned.then(|| Instant::now() + Duration::from_secs(MAX_WAIT_SECONDS.into())),
        is_mc,
    };
    let lines = stream::iter([Bytes::from(KEEP_ALIVE)]).chain(stream::unfold(Some(subscription), next_piece));
    let mut reply = uncached("text/event-stream", Content::Events(lines.boxed()));
    // Turns off nginx's response buffer.
    reply
        .headers
        .insert("x-accel-buffering", HeaderValue::from_static("no"));
    Ok(reply)
}

/// mc also asks for reads and bucket events by default, so unknown patterns are ignored beside known ones.
fn selected_events(patterns: &str) -> Result<Vec<String>, S3Error> {
    let selected = EventName::ALL
        .iter()
        .filter(|name| patterns.split(',').any(|pattern| name.is_selected_by(pattern)));
    let names: Vec<_> = selected.map(|name| name.name().to_owned()).collect();
    if names.is_empty() {
        let message = "None of these events is reported. Ask for s3:ObjectCreated:* or s3:ObjectRemoved:*.";
        return Err(S3Error::with_message(ErrorCode::NotImplemented, message));
    }
    Ok(names)
}

async fn next_piece<G: ObjectGateway>(
    open: Option<Subscription<G>>,
) -> Option<(Bytes, Option<Subscription<G>>)> {
    let mut subscription = open?;
    let lines = subscription.next_lines().await;
    Some(match lines {
        Ok(lines) => (lines, Some(subscription)),
        // After a plain end, minio-go would reconnect and hide the gap. It reports this line as an error, on which
        // `mc mirror` compares both sides again.
        Err(reason) => (format!("{}\n", json!({"Err": reason})).into(), None),
    })
}

impl<G: ObjectGateway> Subscription<G> {
    /// The next events, a keep-alive, or the reason why the stream ends.
    async fn next_lines(&mut self) -> Result<Bytes, String> {
        let deadline = Instant::now() + self.ping;
        while Instant::now() < deadline {
            let read = self.reader.read_next(deadline).await;
            if !read.map_err(|error| format!("{}: {}", error.name(), error.message()))? {
                return Err("The node is stopping.".to_owned());
            }
            if self.ends.is_some_and(|ends| ends <= Instant::now()) {
                return Err(format!(
                    "The stream of a presigned URL ends after {MAX_WAIT_SECONDS} seconds."
                ));
            }
            let events = self.reader.page.events.iter();
            let lines: String = events
                .filter_map(|(number, event)| self.line(*number, event))
                .collect();
            if !lines.is_empty() {
                return Ok(lines.into());
            }
        }
        Ok(KEEP_ALIVE.into())
    }

    fn line(&self, number: u64, event: &FeedEvent) -> Option<String> {
        let key = event.key.as_str();
        // MinIO reports an expiry as a removal.
        let general = match event_name(event.kind) {
            EventName::LifecycleDelete => EventName::Delete,
            EventName::LifecycleDeleteMarkerCreated => EventName::DeleteMarkerCreated,
            other => other,
        };
        let name = event_names(event.kind)
            .chain([general])
            .find(|name| self.filter.matches(*name, key))?;
        let mut record = self.reader.record(number, event);
        record["eventName"] = name.name().into();
        // Keys are not escaped here, but mc unescapes one that contains `%2F`, and would mirror another object.
        // It ignores the added slash.
        record["s3"]["object"]["key"] = if self.is_mc && key.contains("%2F") {
            format!("%2F{}", utf8_percent_encode(key, NON_ALPHANUMERIC)).into()
        } else {
            key.into()
        };
        Some(format!("{}\n", json!({"Records": [record]})))
    }
}
