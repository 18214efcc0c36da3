//! The limits of undelivered events, in a bucket's feed and in the queue of the endpoints.

use api_s3::port::Versioning;
use node_common::findings::Code;
use raft_machine::feed;
use raft_types::commands::{DeleteObjects, DeleteTarget};
use raft_types::{Command, ObjectKey, Outcome};

use super::rules::{bucket, set_rules, status, target, trim};
use super::{Receiver, queue, world_with, write};
use crate::jobs::deliver::Deliver;
use crate::jobs::notify::Notify;
use crate::jobs::tests::findings::{assert_set_while_leading, step_until};
use crate::node_report::About;
use crate::testing::World;

const MIB: u64 = 1 << 20;
const EVENTS: u64 = 1 + 25 * 100;

/// A world whose endpoint and target are down, each with over 2 MiB of events.
async fn with_backlog() -> (World, [Receiver; 2]) {
    let endpoint = Receiver::start().await;
    let world = world_with(vec![endpoint.webhook()]).await;
    let hook = target(&world, "hook").await;
    endpoint.fail_next(usize::MAX);
    hook.fail_next(usize::MAX);
    set_rules(&world, &[("hook", "")]).await;
    world.set_versioning(Versioning::Enabled).await;
    write(&world, "k", 1).await;
    for batch in 0..25 {
        let marker = |number: u32| DeleteTarget {
            key: ObjectKey::new(format!("{:01000}", batch * 100 + number)).unwrap(),
            version: None,
            conditions: None,
        };
        let command = Command::DeleteObjects(DeleteObjects {
            bucket: bucket(&world),
            targets: (0..100).map(marker).collect(),
            owner: None,
        });
        let outcome = world.metadata.execute(command).await.unwrap();
        assert!(matches!(outcome, Outcome::Deleted(_)), "{outcome:?}");
    }
    assert_eq!(trim(&world).await, EVENTS);
    assert_eq!(queue(&world).events, EVENTS);
    (world, [endpoint, hook])
}

/// Runs the job, and checks that each log ends just below `limit`.
async fn assert_cut_to(world: &World, limit: u64) {
    trim(world).await;
    let record = feed::record(&world.metadata.local(), bucket(world))
        .unwrap()
        .unwrap();
    for bytes in [record.bytes, queue(world).bytes] {
        assert!((limit - MIB / 4..=limit).contains(&bytes), "{bytes} bytes remain");
    }
}

#[tokio::test]
async fn events_beyond_the_limit_are_dropped_and_reported() {
    let (world, _receivers) = Box::pin(with_backlog()).await;
    world.change_policy(|policy| policy.automation.max_backlog = Some(MIB));
    assert_cut_to(&world, MIB).await;
    assert_eq!(queue(&world).dropped + queue(&world).events, EVENTS);

    let mut notify = Notify::default();
    assert_set_while_leading(&world, &mut notify, Code::EventsDropped).await;
    world.change_policy(|policy| policy.automation.webhooks.clear());
    step_until(&world, &mut notify, Code::EventsDropped, false).await;

    let waiting = status(&world, "hook").pending;
    step_until(&world, &mut Deliver::default(), Code::EventsDropped, true).await;
    assert_eq!(status(&world, "hook").dropped + waiting, EVENTS);
    world.shutdown().await;
}

#[tokio::test]
async fn one_short_data_directory_drops_events_before_writes_are_refused() {
    let (world, _receivers) = Box::pin(with_backlog()).await;
    let node = |free: u64| About {
        disk_free: free * MIB,
        disk_reserve: 100 * MIB,
        ..About::default()
    };
    for (free, kept) in [(52, 2), (40, 1)] {
        world
            .jobs
            .shared
            .follow_load(&[node(9000), node(free), node(9000)])
            .unwrap();
        assert_cut_to(&world, kept * MIB).await;
    }
    write(&world, "k", 1).await;
    world.shutdown().await;
}
