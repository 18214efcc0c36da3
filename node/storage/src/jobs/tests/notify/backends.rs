//! The events of backends.

use node_common::Webhook;
use serde_json::{Value, json};

use super::receiver::Receiver;
use super::world_with;
use crate::jobs::notify::Notify;
use crate::jobs::notify::queue_backend_events::QueueBackendEvents;
use crate::jobs::scheduling::runner::Job as _;
use crate::jobs::tests::running_job::RunningJob;
use crate::jobs::tests::scanned_rows::turn;
use crate::testing::{World, bytes, until};

fn subscribed(receiver: &Receiver, pattern: &str) -> Webhook {
    Webhook {
        events: vec![pattern.to_owned()],
        ..receiver.webhook()
    }
}

/// Each step is that of a new leader, and the second must find nothing new.
async fn queue_events(world: &World) {
    for _ in 0..2 {
        let mut job = QueueBackendEvents::default();
        Box::pin(job.step(&mut turn(world))).await.unwrap();
    }
}

async fn received(receiver: &Receiver, count: usize) -> Vec<Value> {
    until("the events", || async {
        let events = receiver.accepted();
        (events.len() >= count)
            .then_some(())
            .ok_or_else(|| format!("{events:?}"))
    })
    .await;
    receiver.accepted()
}

#[tokio::test]
async fn outage_is_reported_once_and_in_order() {
    let receiver = Receiver::start().await;
    let only_closed = Receiver::start().await;
    let webhooks = vec![
        subscribed(&receiver, "backend.*"),
        subscribed(&only_closed, "backend.circuit.closed"),
    ];
    let world = world_with(webhooks).await;
    queue_events(&world).await;
    world.take_down(0).await;
    queue_events(&world).await;
    world.bring_up(0).await;
    queue_events(&world).await;

    receiver.fail_next(1);
    let job = RunningJob::start(&world, Notify::default());
    let events = received(&receiver, 2).await;
    assert_eq!(received(&only_closed, 1).await, events[1..]);
    job.stop().await;
    assert_eq!(receiver.refused(), events[..1]);
    let threshold = world.attached.policy().breaker.failure_threshold;
    assert_eq!(events[0]["type"], "backend.circuit.opened");
    assert_eq!(events[0]["subject"], "memory-1");
    assert_eq!(
        events[0]["data"],
        json!({"backend": "memory-1", "failures": threshold, "threshold": threshold})
    );
    assert_eq!(events[1]["type"], "backend.circuit.closed");
    assert!(
        events[1]["data"]["degraded_duration"]
            .as_str()
            .unwrap()
            .ends_with('s')
    );
    world.finish().await;
}

#[tokio::test]
async fn nearly_full_quota_is_reported() {
    let receiver = Receiver::start().await;
    let world = world_with(vec![subscribed(&receiver, "backend.capacity.warning")]).await;
    world.put("k", &bytes(1, 100_000)).await.unwrap();
    let used = world.attached.survey(&world.metadata.local()).unwrap()[0].used();
    for (version, quota) in [(10, used * 2), (11, used + used / 4)] {
        let limits = [("memory-1".parse().unwrap(), quota)];
        world.attached.quotas().adopt(version, limits.into());
        queue_events(&world).await;
    }
    let job = RunningJob::start(&world, Notify::default());
    let events = received(&receiver, 1).await;
    job.stop().await;
    let expected = json!({
        "backend": "memory-1",
        "utilization_pct": 80,
        "bytes_available": used / 4,
        "bytes_limit": used + used / 4,
    });
    assert_eq!(events[0]["data"], expected);
    world.finish().await;
}
