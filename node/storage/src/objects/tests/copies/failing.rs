//! Failing backends are replaced during a write, avoided by later writes, and probed.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use node_backend::capabilities::ClockReading;
use node_common::Shortage;
use raft::ClockVerdict;
use raft_time::Clock as _;
use raft_types::MillisUtc;

use super::*;
use crate::jobs::Jobs;
use crate::testing::{CHUNK, TestBody, conditions, until};

#[tokio::test]
async fn a_backend_is_replaced_while_the_body_fits_its_buffer() {
    let late = [
        ANSWER_LOST,
        Fault::FlipBit { at: 77 },
        Fault::Truncate { keep: 10 },
        Fault::WrongEvidence,
    ];
    let late = late
        .into_iter()
        .flat_map(|fault| [(SMALL, fault.clone()), (MEDIUM, fault)]);
    let mut world = world(4, 2, 2).await;
    for (size, fault) in late.chain([0, SMALL, MEDIUM, LARGE].map(|size| (size, REFUSED))) {
        // The first substitute fails, too.
        let rules = [0, 2].map(|backend| (backend, on_puts(&world, backend, fault.clone())));
        assert_eq!(
            store(&world, &format!("{size} {fault:?}"), size).await,
            [1, 3],
            "{size} {fault:?}"
        );
        for (backend, rule) in rules {
            assert_eq!(world.backends[backend].script.fired(rule), 1);
            world.backends[backend].script.end(rule);
        }
        assert_eq!(world.jobs.discard().await, 0, "the commit has named them");
    }
    assert_eq!(work(&world), []);
    world.assert_handed_over().await;
    world.finish().await;
}

#[tokio::test]
async fn beyond_the_buffer_a_write_copies_its_finished_replica() {
    let mut world = world(3, 2, 2).await;
    world.change_policy(|policy| policy.breaker.enabled = true);
    on_puts(&world, 0, Fault::FailAfter(|| ErrorKind::Full));
    assert_eq!(store(&world, "k", LARGE).await, [1, 2]);
    world.assert_handed_over().await;
    assert!(
        world.attached.is_usable(world.backends[0].id),
        "what is full can be read"
    );
    world.finish().await;
}

#[tokio::test]
async fn the_later_blobs_of_a_body_avoid_the_backend_that_failed_it() {
    let world = prepared(Options {
        backends: 3,
        blob_bytes: 20 * CHUNK,
        ..Options::two_copies()
    })
    .await;
    world.backends[0]
        .script
        .on(Operation::Put, When::Nth(2), ANSWER_LOST);
    store(&world, "k", 50 * CHUNK as usize).await;
    let places: Vec<_> = world
        .blobs_of("k")
        .into_iter()
        .map(|blob| holders_of(&world, blob))
        .collect();
    assert_eq!(places, [[0, 1], [1, 2], [1, 2]]);
    world.finish().await;
}

#[tokio::test]
async fn strict_mode_rejects_under_replicated_writes() {
    let mut world = world(2, 2, 2).await;
    world.change_policy(|policy| policy.replication.shortage = Shortage::Refused);
    on_puts(&world, 1, ANSWER_LOST);
    for size in [SMALL, LARGE] {
        assert_unavailable(&world.put("k", &bytes(1, size)).await);
    }
    world.take_down(1).await;
    let (_feeder, never_sent) = TestBody::fed(SMALL);
    assert_unavailable(&world.put_body("k", never_sent, conditions()).await);
    assert_eq!(world.get("k").await, Err(Error::NoSuchKey { marker: None }));
    world.assert_handed_over().await;
    world.bring_up(1).await;
    assert_eq!(store(&world, "k", SMALL).await, [0, 1]);
    world.finish().await;
}

#[tokio::test]
async fn an_open_circuit_spares_its_backend_and_the_shortage_is_recorded() {
    let world = world(2, 2, 2).await;
    world.change_policy(|policy| policy.breaker.enabled = true);
    let puts = on_puts(&world, 0, REFUSED);
    let gets = world.backends[0].script.on(Operation::Get, When::Always, REFUSED);
    for number in 0..8 {
        assert_eq!(store(&world, &format!("k{number}"), SMALL).await, [1]);
    }
    world.get("before").await.unwrap();
    assert_eq!(
        [puts, gets].map(|rule| world.backends[0].script.fired(rule)),
        [5, 0]
    );
    assert_eq!(work(&world), [(2, 0); 8]);
    assert_eq!(world.attached.failing(), [world.backends[0].id]);
    world.finish().await;
}

#[tokio::test]
async fn the_only_backend_is_tried_although_its_circuit_is_open() {
    let world = world(1, 1, 1).await;
    world.take_down(0).await;
    assert_unavailable(&world.put("k", &bytes(1, SMALL)).await);
    world.backends[0].script.end_all();
    world.put("k", &bytes(1, SMALL)).await.unwrap();
    world.take_down(0).await;
    world.backends[0].script.end_all();
    world.get("k").await.unwrap();
    assert_eq!(world.attached.failing(), []);
    world.finish().await;
}

#[tokio::test]
async fn a_hint_is_checked_and_opens_only_what_fails_here_too() {
    let world = world(3, 1, 1).await;
    world.change_policy(|policy| policy.breaker.enabled = true);
    world.backends[0].script.on(Operation::Get, When::Always, REFUSED);
    world
        .attached
        .take_hints(&BTreeSet::from([0, 1].map(|backend| world.backends[backend].id)));
    assert_eq!(store(&world, "k", SMALL).await, [2]);
    for attached in world.attached.all() {
        attached.probe_if_due().await;
    }
    assert_eq!(world.attached.failing(), [world.backends[0].id]);
    assert_eq!(store(&world, "k", SMALL).await, [1]);
    world.finish().await;
}

#[tokio::test]
async fn an_emptied_backend_is_found_by_a_hint_and_told_to_the_others() {
    let world = world(2, 1, 1).await;
    world.change_policy(|policy| policy.breaker.enabled = true);
    let id = world.backends[0].id;
    assert!(world.backends[0].memory.lose(".holdfast/identity"));
    world.attached.take_hints(&BTreeSet::from([id]));
    world.attached.get(id).unwrap().probe_if_due().await;
    assert!(world.attached.health(id).away_for.is_some());
    assert_eq!(world.attached.failing(), [id]);
    world.shutdown().await;
}

#[tokio::test]
async fn probes_go_to_the_failing_backend_alone_until_it_is_back() {
    let mut world = world(2, 2, 2).await;
    // The activation of the key has left the jobs a keyring to write and read back.
    world.keys.keep_keyring().await.unwrap();
    world.change_policy(|policy| policy.breaker.open_timeout = Duration::from_millis(1));
    let [failing, healthy] = [0, 1].map(|backend| world.backends[backend].script.clone());
    let probes = failing.on(Operation::Get, When::Always, REFUSED);
    let needless = healthy.on(Operation::Get, When::Always, REFUSED);
    world.take_down(0).await;
    let before = failing.fired(probes);
    let jobs = Jobs::start(world.take_jobs());
    failing.until_fired(probes, before + 3).await;
    failing.end_all();
    until("the closing of the circuit", || async {
        let open = world.attached.failing();
        open.is_empty().then_some(()).ok_or(format!("{open:?}"))
    })
    .await;
    assert_eq!(healthy.fired(needless), 0);
    jobs.stop().await;
    world.finish().await;
}

async fn until_verdict(world: &World, wanted: ClockVerdict) {
    until("the verdict", || async {
        let verdict = world.metadata.handle().clock_verdict();
        (verdict == wanted).then_some(()).ok_or(format!("{verdict:?}"))
    })
    .await;
}

#[tokio::test]
#[cfg_attr(not(debug_assertions), ignore = "needs the fake system clock")]
async fn clock_samples_from_before_a_suspend_lose_their_vote() {
    let mut world = world(2, 2, 2).await;
    world.clock.install();
    let evening = ClockReading {
        shown: world.clock.now(),
        at: Instant::now(),
    };
    for backend in &world.backends {
        backend.memory.tell_time(evening);
    }
    let jobs = Jobs::start(world.take_jobs());
    until_verdict(&world, ClockVerdict::Agrees).await;
    world.clock.set_ahead(Duration::from_hours(8));
    assert_eq!(world.metadata.handle().clock_verdict(), ClockVerdict::Off);
    until_verdict(&world, ClockVerdict::TooFew).await;
    jobs.stop().await;
    world.shutdown().await;
}

#[tokio::test]
async fn clock_check_needs_two_distinct_hosts() {
    let mut world = world(2, 2, 2).await;
    let long_ago = ClockReading {
        shown: MillisUtc(1_000),
        at: Instant::now(),
    };
    for backend in &world.backends {
        backend.memory.tell_time(long_ago);
    }
    let jobs = Jobs::start(world.take_jobs());
    until_verdict(&world, ClockVerdict::Off).await;
    world.change_policy(|policy| policy.backends[1].host = policy.backends[0].host.clone());
    until_verdict(&world, ClockVerdict::TooFew).await;
    jobs.stop().await;
    world.finish().await;
}

#[tokio::test]
async fn refusals_shut_a_backend_unless_the_blobs_exceed_its_largest_put() {
    let world = world(2, 2, 2).await;
    world.change_policy(|policy| policy.breaker.enabled = true);
    world.backends[1].memory.announce_max_put(SMALL as u64);
    for (size, afterwards) in [(2 * SMALL, vec![0, 1]), (100, vec![0])] {
        let rule = on_puts(&world, 1, Fault::FailBefore(|| ErrorKind::Denied));
        for _ in 0..world.attached.policy().breaker.failure_threshold {
            assert_eq!(store(&world, "refused", size).await, [0]);
        }
        world.backends[1].script.end(rule);
        assert_eq!(store(&world, "short", 100).await, afterwards);
    }
    world.finish().await;
}

#[tokio::test]
async fn a_long_body_shares_a_domain_until_its_copy_can_be_moved() {
    let mut world = world(3, 2, 2).await;
    world.change_policy(|policy| policy.breaker.enabled = true);
    share_a_domain(&world, [0, 1]);
    let rule = on_puts(&world, 2, ANSWER_LOST);
    assert_eq!(store(&world, "k", LARGE).await, [0, 1]);
    world.assert_handed_over().await;
    world.backends[2].script.end(rule);
    assert_eq!(store(&world, "short", SMALL).await, [0, 2]);
    world.jobs.replicate().await;
    assert!(holders(&world, "k").contains(&2));
    world.finish().await;
}
