//! Tests of copies, verifications and erasure coding on other nodes.

use std::io;
use std::sync::Arc;

use futures_util::FutureExt;
use node_common::{Budget, BudgetSettings, RebalanceSettings, ScrubMode, ScrubSettings};
use node_planner::RoutingStrategy;
use raft::PeerStream;
use raft_types::NodeName;
use raft_types::records::BackendState::{Active, Draining};
use raft_types::records::{Limit, Resource};
use tokio::sync::{mpsc, watch};

use super::coding::{CODING, assert_coded, encoded, written};
use super::maintenance::run;
use super::walking::set_state;
use super::*;
use crate::jobs::repair::serve_leaders;
use crate::jobs::{RemoteWorkers, Shared};
use crate::testing::TestBackend;

const UNREACHABLE: Fault = Fault::FailBefore(|| ErrorKind::Unavailable);

/// Stands in for the owners of all disks. It has its own links to the backends, and shares the leader's session.
struct Worker {
    links: Vec<TestBackend>,
    stop: watch::Sender<bool>,
}

impl Worker {
    async fn start(world: &mut World) -> Self {
        assign_owners(world);
        let (backends, links) = world.attach_again().await;
        let shared = Shared {
            backends,
            ..world.jobs.shared.clone()
        };
        let (queue, incoming) = mpsc::channel(64);
        let (stop, stopped) = watch::channel(false);
        tokio::spawn(serve_leaders(shared, incoming, stopped));
        let dial = move |node: NodeName| {
            let (near, far) = tokio::io::duplex(64 << 10);
            let dialed = match queue.try_send(PeerStream::new(node.clone(), far)) {
                Ok(()) => Ok(PeerStream::new(node, near)),
                Err(_) => Err(io::Error::other("connection refused")),
            };
            std::future::ready(dialed).boxed()
        };
        world.jobs.shared.workers = Arc::new(RemoteWorkers::new(Box::new(dial)));
        Self { links, stop }
    }

    fn kill(&self) {
        self.stop.send_replace(true);
    }
}

pub(super) fn assign_owners(world: &World) {
    world.change_policy(|policy| {
        for (index, listed) in policy.backends.iter_mut().enumerate() {
            listed.node = Some(NodeName::new(format!("owner-{index}")).unwrap());
        }
    });
}

/// The worker for a copy from the first backend to the second.
fn selected(world: &World) -> Option<String> {
    let involved = [world.backends[1].id, world.backends[0].id];
    let node = world.jobs.shared.workers.select(&world.attached, &involved);
    node.map(|node| node.to_string())
}

/// A blob that must move from the first backend to the second.
async fn draining(length: usize) -> (World, Worker, BlobId) {
    let mut world = world(2, 1).await;
    let worker = Worker::start(&mut world).await;
    let blob = put(&world, "k", length).await;
    set_state(&world, 0, Active, Draining).await;
    (world, worker, blob)
}

#[tokio::test]
async fn selects_the_target_owner_then_the_source_owner() {
    let world = world(2, 1).await;
    assert_eq!(selected(&world), None);
    assign_owners(&world);
    assert_eq!(selected(&world).unwrap(), "owner-1");
    world.change_policy(|policy| policy.backends[1].node = None);
    assert_eq!(selected(&world).unwrap(), "owner-0");
    assign_owners(&world);
    world.change_policy(|policy| policy.backends[0].is_local = true);
    assert_eq!(selected(&world), None);
    world.finish().await;
}

#[tokio::test]
async fn a_drain_bypasses_the_leader() {
    for length in [SMALL, STREAMED] {
        let (world, _worker, blob) = draining(length).await;
        let reads = on_reads(&world, blob, 0, UNREACHABLE);
        world.jobs.replicate().await;
        assert_eq!(present(&world, blob), [1]);
        assert_eq!(world.backends[0].script.fired(reads), 0);
        world.finish().await;
    }
}

#[tokio::test]
async fn prefers_a_source_on_a_follower() {
    let mut world = world(3, 2).await;
    let _worker = Worker::start(&mut world).await;
    let blob = put(&world, "k", SMALL).await;
    assert_eq!(present(&world, blob), [0, 1]);
    world.change_policy(|policy| policy.backends[0].is_local = true);
    let reads = on_reads(&world, blob, 0, UNREACHABLE);
    set_factor(&world, 3);
    world.jobs.replicate().await;
    assert_eq!(present(&world, blob), [0, 1, 2]);
    assert_eq!(world.backends[0].script.fired(reads), 0);
    world.backends[0].script.end(reads);
    world.finish().await;
}

#[tokio::test]
async fn verification_and_scrubbing_bypass_the_leader() {
    let mut world = world(2, 2).await;
    let _worker = Worker::start(&mut world).await;
    let blob = put(&world, "k", STREAMED).await;
    let reads = on_reads(&world, blob, 0, UNREACHABLE);
    set_factor(&world, 1);
    world.jobs.replicate().await;
    assert_eq!(present(&world, blob), [0]);
    world.change_policy(|policy| {
        policy.maintenance.scrub = ScrubSettings {
            interval: None,
            batch_size: 10,
            mode: ScrubMode::Full,
        };
    });
    let jobs = Jobs::start(world.take_jobs());
    run(&world, JobId::Scrub).await;
    jobs.stop().await;
    assert_eq!(world.jobs.shown(JobId::Scrub).items, 1);
    assert_eq!(world.backends[0].script.fired(reads), 0);
    world.finish().await;
}

#[tokio::test]
async fn damage_is_found_without_blaming_the_worker() {
    let mut world = world(2, 2).await;
    let _worker = Worker::start(&mut world).await;
    let blob = put(&world, "k", SMALL).await;
    flip(&world, blob, 0);
    set_factor(&world, 1);
    world.jobs.replicate().await;
    world.jobs.repair().await;
    assert_eq!(present(&world, blob), [1]);
    world.change_policy(|policy| policy.backends[1].node = None);
    assert_eq!(selected(&world).unwrap(), "owner-0");
    world.finish().await;
}

#[tokio::test]
async fn an_unreachable_worker_is_backed_off() {
    let world = world(2, 1).await;
    assign_owners(&world);
    let blob = put(&world, "k", SMALL).await;
    set_factor(&world, 2);
    world.jobs.replicate().await;
    assert_eq!(present(&world, blob), [0, 1]);
    assert_eq!(selected(&world), None);
    world.finish().await;
}

#[tokio::test]
async fn the_leader_copies_when_the_worker_dies() {
    let (world, worker, blob) = draining(STREAMED).await;
    let link = &worker.links[1].script;
    let stall = link.on(Operation::Put, When::Always, Fault::Stall);
    let kill = async {
        link.until_fired(stall, 1).await;
        worker.kill();
    };
    tokio::join!(world.jobs.replicate(), kill);
    assert_eq!(present(&world, blob), [1]);
    world.finish().await;
}

#[tokio::test]
async fn an_unreported_replica_is_read_before_a_removal() {
    let (world, worker, blob) = draining(SMALL).await;
    world.wire.next("AddReplica", Fate::AnswerHeld);
    let kill = async {
        world.wire.until_met(1).await;
        until_present(&world, &[blob], &[0, 1]).await;
        flip(&world, blob, 1);
        worker.kill();
    };
    tokio::join!(world.jobs.replicate(), kill);
    assert_eq!(present(&world, blob), [0]);
    flip(&world, blob, 1);
    world.finish().await;
}

#[tokio::test]
async fn a_timed_out_worker_discards_its_replica() {
    let (mut world, worker, blob) = draining(SMALL).await;
    Arc::get_mut(&mut world.jobs.shared.workers).unwrap().timeout = Duration::from_millis(1);
    let link = &worker.links[1].script;
    let stall = link.on(Operation::Put, When::Always, Fault::Stall);
    world.jobs.replicate().await;
    assert_eq!(present(&world, blob), [1]);
    link.until_fired(stall, 1).await;
    link.release().await;
    world.assert_handed_over().await;
    assert_eq!(world.attempts_on(1).len(), 2);
    assert_eq!(holders(&world, blob, ReplicaState::Removing), [0, 1]);
    world.finish().await;
}

#[tokio::test]
async fn a_broken_link_does_not_count_against_a_backend() {
    let faults = [
        (0, Operation::Get, UNREACHABLE),
        (0, Operation::Get, Fault::FlipBit { at: 100 }),
        (1, Operation::Put, UNREACHABLE),
        (1, Operation::Put, Fault::Lie),
    ];
    for (backend, operation, fault) in faults {
        let (world, worker, blob) = draining(SMALL).await;
        let link = &worker.links[backend].script;
        let rule = link.on(operation, When::Always, fault);
        // A suspect source or a refusing target would end the move, because there is no other.
        world.jobs.replicate().await;
        assert!(link.fired(rule) > 0);
        assert_eq!(present(&world, blob), [1]);
        world.finish().await;
    }
}

#[tokio::test]
async fn a_budget_keeps_the_work_on_the_leader() {
    let world = world(2, 1).await;
    assign_owners(&world);
    let mut limited = BudgetSettings::default();
    limited.budgets.push(Budget {
        name: "egress".to_owned(),
        limit: Limit::new([Resource::Egress], 1 << 30),
    });
    for backend in 0..2 {
        for (settings, worker) in [
            (limited.clone(), None),
            (BudgetSettings::default(), Some("owner-1")),
        ] {
            let name = world.attached.policy().backends[backend].name.clone();
            world.change_policy(|policy| policy.budgets = [(name, settings)].into());
            assert_eq!(selected(&world).as_deref(), worker);
        }
    }
    world.finish().await;
}

#[tokio::test]
async fn a_full_quota_stops_the_copy_without_backoff() {
    const QUOTA: u64 = 100_000;
    let mut world = world(2, 1).await;
    let _worker = Worker::start(&mut world).await;
    let name = world.attached.policy().backends[1].name.clone();
    world.attached.quotas().adopt(0, [(name, QUOTA)].into());
    let blob = put(&world, "k", SMALL).await;
    let reads = on_reads(&world, blob, 0, UNREACHABLE);
    // The planner does not see reservations, so it still selects this target.
    let upload = world
        .epochs
        .begin(BlobId([7; 16]), world.backends[1].id, QUOTA - 1);
    let (ticket, _) = upload.await.unwrap();
    set_factor(&world, 2);
    world.jobs.replicate().await;
    assert!(world.attempts_on(1).is_empty());

    ticket.withdraw();
    world.jobs.replicate().await;
    assert_eq!(present(&world, blob), [0, 1]);
    assert_eq!(world.backends[0].script.fired(reads), 0);
    world.finish().await;
}

#[tokio::test]
async fn rebalancing_bypasses_the_leader() {
    let mut world = world(2, 1).await;
    let _worker = Worker::start(&mut world).await;
    world.change_policy(|policy| {
        policy.maintenance.rebalance = RebalanceSettings {
            strategy: RoutingStrategy::Spread,
            batch_size: 5,
            concurrency: 2,
            ..RebalanceSettings::default()
        };
    });
    let blobs = put_many(&world, 4).await;
    for blob in &blobs {
        on_reads(&world, *blob, 0, UNREACHABLE);
    }
    let jobs = Jobs::start(world.take_jobs());
    assert_eq!(run(&world, JobId::Rebalance).await.replicas, 2);
    jobs.stop().await;
    let mut placed = Vec::from_iter(blobs.iter().map(|blob| present(&world, *blob)));
    placed.sort_unstable();
    assert_eq!(placed, [[0], [0], [1], [1]]);
    world.finish().await;
}

#[tokio::test]
async fn a_shard_drains_on_the_worker() {
    let (mut world, blob) = encoded(6).await;
    let _worker = Worker::start(&mut world).await;
    let reads = on_reads(&world, blob, 4, UNREACHABLE);
    set_state(&world, 4, Active, Draining).await;
    world.jobs.replicate().await;
    assert_eq!(present(&world, blob), [0, 1, 2, 3, 5]);
    assert_coded(&world, blob, CODING);
    assert_eq!(world.backends[4].script.fired(reads), 0);
    world.finish().await;
}

/// Runs `replicate`, and returns how many reads and writes the leader tried. All of them fail.
async fn replicate_on_workers(world: &World) -> u64 {
    let mut rules = Vec::new();
    for backend in &world.backends {
        for operation in [Operation::Get, Operation::Put] {
            rules.push((
                &backend.script,
                backend.script.on(operation, When::Always, UNREACHABLE),
            ));
        }
    }
    world.jobs.replicate().await;
    let mut requests = 0;
    for (script, rule) in rules {
        requests += script.fired(rule);
        script.end(rule);
    }
    requests
}

#[tokio::test]
async fn encoding_bypasses_the_leader() {
    let (mut world, blob) = written(5).await;
    let _worker = Worker::start(&mut world).await;
    assert_eq!(replicate_on_workers(&world).await, 0);
    assert_coded(&world, blob, CODING);
    world.finish().await;
}

#[tokio::test]
async fn reconstruction_bypasses_the_leader() {
    let (mut world, blob) = encoded(6).await;
    let _worker = Worker::start(&mut world).await;
    lose(&world, blob, 4);
    let reads = on_reads(&world, blob, 0, UNREACHABLE);
    set_state(&world, 4, Active, Draining).await;
    world.jobs.replicate().await;
    world.jobs.repair().await;
    assert_eq!(present(&world, blob), [0, 1, 2, 3, 5]);
    assert_coded(&world, blob, CODING);
    assert_eq!(world.backends[0].script.fired(reads), 0);
    world.backends[0].script.end(reads);
    world.finish().await;
}

/// A node of an earlier release fails every coding request.
#[tokio::test]
async fn a_worker_that_cannot_encode_still_gets_copies() {
    let (mut world, blob) = written(5).await;
    let worker = Worker::start(&mut world).await;
    world.change_policy(|policy| {
        for listed in &mut policy.backends {
            listed.node = Some(NodeName::new("owner".to_owned()).unwrap());
        }
    });
    let link = &worker.links[4].script;
    let puts = link.on(Operation::Put, When::Always, UNREACHABLE);
    world.jobs.replicate().await;
    assert_eq!(link.fired(puts), 1);
    assert_coded(&world, blob, CODING);
    assert_eq!(selected(&world).unwrap(), "owner");
    world.finish().await;
}
