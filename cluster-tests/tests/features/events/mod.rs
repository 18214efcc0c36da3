//! Notification rules and the change feed, with real brokers and clients.

mod broker;
mod failover;
mod kafka;
mod mc;
mod nats;
mod standby;
mod webhook;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::Duration;

use cluster_tests::machine::{Machine, PATIENCE};
use cluster_tests::{Client, wait};
use http::Method;
use serde_json::Value;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Change {
    /// The size identifies the write.
    Put(usize),
    Delete,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Event {
    key: String,
    sequencer: String,
    change: Change,
}

/// The events of a message or a page of the feed. A test event has none.
fn events_in(message: &Value) -> Vec<Event> {
    let parse = |record: &Value| {
        assert_eq!(record["s3"]["bucket"]["name"], "bucket");
        let object = &record["s3"]["object"];
        let prefix = if message["EventName"].is_string() {
            "s3:"
        } else {
            ""
        };
        let change = match record["eventName"]
            .as_str()
            .and_then(|name| name.strip_prefix(prefix))
        {
            Some("ObjectCreated:Put") => Change::Put(object["size"].as_u64().unwrap() as usize),
            Some("ObjectRemoved:Delete") => Change::Delete,
            _ => panic!("unexpected event: {record}"),
        };
        Event {
            key: object["key"].as_str().unwrap().to_owned(),
            sequencer: object["sequencer"].as_str().unwrap().to_owned(),
            change,
        }
    };
    message["Records"]
        .as_array()
        .into_iter()
        .flatten()
        .map(parse)
        .collect()
}

type Histories = BTreeMap<String, Vec<Change>>;

/// Each key's changes, without redeliveries. Panics if an event first arrives after a later one of its key.
fn histories(events: &[Event]) -> Histories {
    let mut seen: BTreeMap<&str, Vec<&Event>> = BTreeMap::new();
    let mut histories = Histories::new();
    for event in events {
        let earlier = seen.entry(event.key.as_str()).or_default();
        if earlier
            .last()
            .is_some_and(|last| last.sequencer >= event.sequencer)
        {
            assert!(earlier.contains(&event), "out of order: {event:?}");
        } else {
            earlier.push(event);
            histories.entry(event.key.clone()).or_default().push(event.change);
        }
    }
    histories
}

/// Waits for as many events as expected, and compares them.
async fn assert_delivered(expected: &Histories, received: impl Fn() -> Vec<Event>) {
    let total = |histories: &Histories| histories.values().map(Vec::len).sum::<usize>();
    let found = wait::until_every("delivery", 3 * PATIENCE, Duration::from_millis(500), || async {
        let found = histories(&received());
        let progress = format!("{} of {} events", total(&found), total(expected));
        (total(&found) >= total(expected))
            .then_some(found)
            .ok_or(progress)
    })
    .await;
    assert_eq!(&found, expected);
}

fn add_target(machine: &Machine, name: &str, flags: &str) {
    machine
        .admin(&format!("settings targets add {name} --bucket bucket {flags}"))
        .expect(0);
}

/// Sends all creations and removals to each target.
async fn put_rules(s3: &Client, targets: &[&str]) {
    let mut body = "<NotificationConfiguration>".to_owned();
    for target in targets {
        body += &format!(
            "<QueueConfiguration><Queue>arn:aws:sqs:::{target}</Queue>\
             <Event>s3:ObjectCreated:*</Event><Event>s3:ObjectRemoved:*</Event></QueueConfiguration>"
        );
    }
    body += "</NotificationConfiguration>";
    s3.send(Method::PUT, "/bucket", &[("notification", "")], &[], body)
        .await
        .expect(200);
}

/// `Ok` if the file contains the text, and otherwise its content.
fn file_contains(file: &Path, text: &str) -> Result<(), String> {
    let content = fs::read_to_string(file).unwrap_or_default();
    content.contains(text).then_some(()).ok_or(content)
}

async fn until_file_contains(file: &Path, text: &str) {
    wait::until(text, PATIENCE, || async { file_contains(file, text) }).await;
}
