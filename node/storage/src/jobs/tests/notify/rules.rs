//! Delivery to the targets of notification rules.

use api_s3::documents::notification::{NotificationRule, NotificationRules};
use api_s3::port::Versioning;
use node_common::findings::Code;
use raft_machine::{feed, queries};
use raft_types::document::PutDocument;
use raft_types::feed::FeedChange;
use raft_types::records::DocumentKind;
use raft_types::replication::ReplicationChange;
use raft_types::{BucketId, Command};
use serde_json::Value;
use tokio::sync::watch;

use super::{Receiver, RunningJob, world_with, write};
use crate::jobs::deliver::Deliver;
use crate::jobs::garbage::trim_feeds::TrimFeeds;
use crate::jobs::scheduling::runner::{Job, run_once};
use crate::jobs::tests::findings::{assert_set_while_leading, step_until};
use crate::jobs::tests::scanned_rows::turn;
use crate::objects::DeliveryStatus;
use crate::testing::{World, until};

pub(super) fn bucket(world: &World) -> BucketId {
    queries::live_and_deleted_buckets(&world.metadata.local()).unwrap()[0].0
}

pub(super) async fn target(world: &World, name: &str) -> Receiver {
    let receiver = Receiver::start().await;
    world.add_webhook_target(name, &receiver.webhook().name);
    receiver
}

/// Stores a rule for each target and prefix. The target `minio` gets MinIO's fields.
pub(super) async fn set_rules(world: &World, rules: &[(&str, &str)]) {
    let rules = rules.iter().map(|(target, prefix)| NotificationRule {
        id: format!("{target}-{prefix}"),
        arn: format!("arn:aws:sqs:::{target}"),
        events: vec!["s3:ObjectCreated:*".to_owned()],
        prefix: (*prefix).to_owned(),
        sends_minio_fields: *target == "minio",
        sends_metadata: *target == "minio",
        sends_minio_name: *target == "minio",
        ..NotificationRule::default()
    });
    let command = Command::PutDocument(Box::new(PutDocument {
        bucket: bucket(world),
        kind: DocumentKind::Notification,
        text: NotificationRules {
            rules: rules.collect(),
        }
        .to_xml(),
        seen: None,
    }));
    assert!(world.jobs.shared.compare_and_set(command).await.unwrap());
}

pub(super) fn status(world: &World, target: &str) -> DeliveryStatus {
    let all = world
        .gateway
        .deliveries(&world.metadata.local(), bucket(world))
        .unwrap();
    all.into_iter().find(|status| status.target == target).unwrap()
}

/// Runs a new job, as a new leader does, until the targets have caught up.
async fn deliver(world: &World, targets: &[&str]) {
    let job = RunningJob::start(world, Deliver::default());
    for target in targets {
        until("the delivery", || async {
            match status(world, target).pending {
                0 => Ok(()),
                pending => Err(format!("{pending} events wait for {target}")),
            }
        })
        .await;
    }
    job.stop().await;
}

/// Returns the number of events that remain.
pub(super) async fn trim(world: &World) -> u64 {
    let (_stop, stopped) = watch::channel(false);
    Box::pin(run_once(TrimFeeds::default(), world.jobs.shared.clone(), stopped)).await;
    let record = feed::record(&world.metadata.local(), bucket(world))
        .unwrap()
        .unwrap();
    record.next - record.first
}

/// The key and size of each accepted event.
fn received(receiver: &Receiver) -> Vec<String> {
    let describe = |body: &Value| {
        let object = &body["Records"][0]["s3"]["object"];
        format!("{}{}", object["key"].as_str().unwrap(), object["size"])
    };
    receiver.accepted().iter().map(describe).collect()
}

#[tokio::test]
async fn failing_target_keeps_its_events_and_delays_no_other() {
    let world = world_with(Vec::new()).await;
    let flaky = target(&world, "flaky").await;
    flaky.fail_next(1);
    set_rules(&world, &[("absent", ""), ("flaky", "")]).await;
    write(&world, "k", 3).await;
    deliver(&world, &["flaky"]).await;
    assert_eq!(trim(&world).await, 3);
    let absent = target(&world, "absent").await;
    deliver(&world, &["absent"]).await;
    assert_eq!(received(&flaky), ["k1", "k2", "k3"]);
    assert_eq!(received(&absent), ["k1", "k2", "k3"]);
    assert_eq!(trim(&world).await, 0);
    world.finish().await;
}

#[tokio::test]
async fn events_follow_the_rules_of_their_time() {
    let world = world_with(Vec::new()).await;
    let old = target(&world, "old").await;
    let new = target(&world, "new").await;
    world
        .metadata
        .execute(FeedChange::Lease.command(bucket(&world)))
        .await
        .unwrap();
    write(&world, "a-before", 1).await;
    set_rules(&world, &[("old", "a")]).await;
    write(&world, "a-first", 1).await;
    write(&world, "b-first", 1).await;
    set_rules(&world, &[("old", "b"), ("new", "a")]).await;
    write(&world, "a-second", 1).await;
    write(&world, "b-second", 1).await;
    deliver(&world, &["old", "new"]).await;
    assert_eq!(received(&old), ["a-first1", "b-second1"]);
    assert_eq!(received(&new), ["a-second1"]);
    assert_eq!(new.accepted()[0]["Records"][0]["s3"]["configurationId"], "new-a");
    assert_eq!(status(&world, "new").dropped, 0);
    world.finish().await;
}

#[tokio::test]
async fn evicted_events_are_counted() {
    let world = world_with(Vec::new()).await;
    let receiver = target(&world, "hook").await;
    set_rules(&world, &[("hook", "")]).await;
    write(&world, "k", 3).await;
    // This leaves the same rows as an eviction.
    world
        .metadata
        .execute(FeedChange::Trim(2).command(bucket(&world)))
        .await
        .unwrap();
    deliver(&world, &["hook"]).await;
    assert_eq!(received(&receiver), ["k3"]);
    assert_eq!(status(&world, "hook").dropped, 2);

    let mut job = Deliver::default();
    Box::pin(job.step(&mut turn(&world))).await.unwrap();
    assert!(world.local_status.is_set(Code::EventsDropped));
    Box::pin(job.stand_by(&mut turn(&world))).await.unwrap();
    assert!(!world.local_status.is_set(Code::EventsDropped));
    world.finish().await;
}

#[tokio::test]
async fn retry_omits_acknowledged_events() {
    let world = world_with(Vec::new()).await;
    let receiver = target(&world, "hook").await;
    set_rules(&world, &[("hook", "")]).await;
    for key in ["a", "b", "c", "d"] {
        write(&world, key, 1).await;
    }
    receiver.fail_next(1);
    deliver(&world, &["hook"]).await;
    let mut events = received(&receiver);
    events.sort();
    assert_eq!(events, ["a1", "b1", "c1", "d1"]);
    world.finish().await;
}

#[tokio::test]
async fn metadata_is_never_that_of_a_later_write() {
    let world = world_with(Vec::new()).await;
    let receiver = target(&world, "minio").await;
    set_rules(&world, &[("minio", "")]).await;
    write(&world, "k", 1).await;
    write(&world, "k", 1).await;
    deliver(&world, &["minio"]).await;
    let bodies = receiver.accepted();
    for (body, has_metadata) in [(&bodies[0], false), (&bodies[1], true)] {
        assert_eq!(body["EventName"], "s3:ObjectCreated:Put");
        assert_eq!(body["Records"][0]["eventName"], body["EventName"]);
        assert_eq!(body["Key"], "bucket/k");
        let object = &body["Records"][0]["s3"]["object"];
        assert_eq!(object["contentType"].is_string(), has_metadata);
        assert_eq!(object["userMetadata"].is_object(), has_metadata);
    }
    world.finish().await;
}

#[tokio::test]
async fn metadata_is_found_by_a_public_id() {
    let world = world_with(Vec::new()).await;
    let receiver = target(&world, "minio").await;
    set_rules(&world, &[("minio", "")]).await;
    world.set_versioning(Versioning::Enabled).await;
    let promote = Command::replication(bucket(&world), ReplicationChange::Promote);
    world.metadata.execute(promote).await.unwrap();
    write(&world, "k", 1).await;
    deliver(&world, &["minio"]).await;
    assert!(receiver.accepted()[0]["Records"][0]["s3"]["object"]["contentType"].is_string());
    world.finish().await;
}

#[tokio::test]
async fn failing_target_is_reported_until_it_accepts() {
    let world = world_with(Vec::new()).await;
    let receiver = target(&world, "hook").await;
    receiver.fail_next(usize::MAX);
    set_rules(&world, &[("hook", "")]).await;
    write(&world, "k", 1).await;
    let mut job = Deliver::default();
    assert_set_while_leading(&world, &mut job, Code::TargetFailing).await;
    receiver.fail_next(0);
    step_until(&world, &mut job, Code::TargetFailing, false).await;
    world.shutdown().await;
}
