//! Delivery of events to webhooks. The size of an object identifies its event.

mod backends;
mod backlog;
mod receiver;
mod rules;

use node_common::Webhook;
use node_common::findings::Code;
use raft_machine::queries;
use raft_types::records::EventQueueRecord;
use serde_json::Value;

use super::running_job::RunningJob;
use crate::jobs::notify::Notify;
use crate::jobs::tests::findings::{assert_set_while_leading, step_until};
use crate::testing::{World, bytes, until};
use receiver::Receiver;

async fn world_with(webhooks: Vec<Webhook>) -> World {
    let world = Box::pin(World::new()).await;
    world.change_policy(|policy| policy.automation.webhooks = webhooks);
    world
}

/// Writes a key with the sizes 1 to `times`.
async fn write(world: &World, key: &str, times: usize) {
    for size in 1..=times {
        world.put(key, &bytes(1, size)).await.unwrap();
    }
}

fn sizes(events: &[Value], key: &str) -> Vec<u64> {
    let of_key = events.iter().filter(|event| event["subject"] == key);
    of_key
        .map(|event| event["data"]["size"].as_u64().unwrap())
        .collect()
}

fn queue(world: &World) -> EventQueueRecord {
    queries::event_queue(&world.metadata.local()).unwrap()
}

/// Runs a new job, as a new leader does, until `is_done`.
async fn deliver_until(world: &World, is_done: impl Fn(&EventQueueRecord) -> bool) {
    let job = RunningJob::start(world, Notify::default());
    until("the delivery", || async {
        let queue = queue(world);
        if is_done(&queue) {
            Ok(())
        } else {
            Err(format!("{queue:?}"))
        }
    })
    .await;
    job.stop().await;
}

async fn deliver_all(world: &World) {
    deliver_until(world, |queue| queue.events == 0).await;
}

#[tokio::test]
async fn events_of_a_key_arrive_in_order() {
    let receiver = Receiver::start().await;
    let world = world_with(vec![receiver.webhook()]).await;
    // More than one page of the queue.
    let keys = ["a", "b", "c"];
    for key in keys {
        write(&world, key, 70).await;
    }
    deliver_all(&world).await;
    let events = receiver.accepted();
    let expected: Vec<u64> = (1..=70).collect();
    for key in keys {
        assert_eq!(sizes(&events, key), expected, "{key}");
    }
    world.finish().await;
}

#[tokio::test]
async fn refused_event_is_retried_before_the_next() {
    let receiver = Receiver::start().await;
    receiver.fail_next(1);
    let world = world_with(vec![receiver.webhook()]).await;
    write(&world, "k", 3).await;
    deliver_all(&world).await;
    let events = receiver.accepted();
    assert_eq!(sizes(&events, "k"), [1, 2, 3]);
    assert_eq!(receiver.refused(), events[..1]);
    world.finish().await;
}

#[tokio::test]
async fn event_is_dropped_after_max_retries() {
    let receiver = Receiver::start().await;
    receiver.fail_next(2);
    let webhook = Webhook {
        max_retries: Some(1),
        ..receiver.webhook()
    };
    let world = world_with(vec![webhook]).await;
    write(&world, "k", 2).await;
    deliver_all(&world).await;
    assert_eq!(sizes(&receiver.refused(), "k"), [1, 1]);
    assert_eq!(sizes(&receiver.accepted(), "k"), [2]);
    world.finish().await;
}

#[tokio::test]
async fn outage_and_restart_lose_nothing() {
    let healthy = Receiver::start().await;
    let failing = Receiver::start().await;
    failing.fail_next(usize::MAX);
    let world = world_with(vec![failing.webhook(), healthy.webhook()]).await;
    write(&world, "k", 3).await;
    deliver_until(&world, |queue| {
        let one_is_done = queue.cursors.iter().any(|cursor| cursor.next == queue.next);
        one_is_done && !failing.refused().is_empty()
    })
    .await;
    assert_eq!(sizes(&healthy.accepted(), "k"), [1, 2, 3]);
    assert_eq!(queue(&world).events, 3);

    failing.fail_next(0);
    deliver_all(&world).await;
    // Delivery is at least once: a retry may have been in flight when the first job stopped.
    let mut events = failing.accepted();
    events.dedup();
    assert_eq!(sizes(&events, "k"), [1, 2, 3]);
    assert_eq!(events, healthy.accepted());
    world.finish().await;
}

#[tokio::test]
async fn endpoint_selects_by_type_and_prefix() {
    let receiver = Receiver::start().await;
    let webhook = Webhook {
        events: vec!["s3:ObjectRemoved:*".to_owned()],
        prefix: "logs/".to_owned(),
        ..receiver.webhook()
    };
    let world = world_with(vec![webhook]).await;
    for key in ["logs/a", "other"] {
        write(&world, key, 1).await;
        world.delete(key).await.unwrap();
    }
    deliver_all(&world).await;
    let events = receiver.accepted();
    assert_eq!(events.len(), 1, "{events:?}");
    assert_eq!(events[0]["type"], "s3:ObjectRemoved:Delete");
    assert_eq!(events[0]["data"]["bucket"], "bucket");
    assert_eq!(events[0]["data"]["key"], "logs/a");
    world.finish().await;
}

#[tokio::test]
async fn removing_an_endpoint_keeps_anothers_events() {
    let receiver = Receiver::start().await;
    receiver.fail_next(usize::MAX);
    // This one selects no event, so its cursor advances.
    let mut first = receiver.webhook_with_query("one");
    first.prefix = "other/".to_owned();
    let mut second = receiver.webhook_with_query("two");
    second.name.push_str("#2");
    let world = world_with(vec![first, second]).await;
    write(&world, "k", 2).await;
    deliver_until(&world, |queue| {
        queue.cursors.iter().any(|cursor| cursor.next == queue.next)
    })
    .await;

    world.change_policy(|policy| policy.automation.webhooks = vec![receiver.webhook_with_query("two")]);
    receiver.fail_next(0);
    deliver_all(&world).await;
    assert!(sizes(&receiver.accepted(), "k").contains(&2));
    world.finish().await;
}

#[tokio::test]
async fn changed_query_keeps_queued_events() {
    let receiver = Receiver::start().await;
    let world = world_with(vec![receiver.webhook_with_query("token=old")]).await;
    write(&world, "k", 2).await;
    world.change_policy(|policy| policy.automation.webhooks = vec![receiver.webhook_with_query("token=new")]);
    deliver_all(&world).await;
    assert_eq!(sizes(&receiver.accepted(), "k"), [1, 2]);
    world.finish().await;
}

#[tokio::test]
async fn redirects_stay_on_the_server() {
    let receiver = Receiver::start().await;
    let other = Receiver::start().await;
    let staying = receiver.webhook_with_query("redirect=/moved");
    let mut leaving = receiver.webhook_with_query(&format!("redirect={}", other.webhook().url));
    leaving.max_retries = Some(0);
    let world = world_with(vec![staying, leaving]).await;
    write(&world, "k", 1).await;
    deliver_all(&world).await;
    assert_eq!(sizes(&receiver.accepted(), "k"), [1]);
    assert!(other.accepted().is_empty());
    world.finish().await;
}

#[tokio::test]
async fn failing_webhook_is_reported_until_it_is_removed() {
    let failing = Receiver::start().await;
    failing.fail_next(usize::MAX);
    let world = world_with(vec![failing.webhook()]).await;
    write(&world, "k", 1).await;
    let mut job = Notify::default();
    assert_set_while_leading(&world, &mut job, Code::WebhookFailing).await;
    world.change_policy(|policy| policy.automation.webhooks.clear());
    step_until(&world, &mut job, Code::WebhookFailing, false).await;
    world.shutdown().await;
}
