//! Tests of blobs that were committed under-replicated.

use node_backend::{BackendKey, KeyPrefix, Verdict};
use node_planner::Availability;

use super::*;

/// A world in which the keyring is written, and all backends but the first `up` are down.
async fn outage(backends: u32, copies: usize, up: usize) -> World {
    let world = world(backends, copies).await;
    put(&world, "first", 1).await;
    for backend in up..world.backends.len() {
        world.take_down(backend).await;
    }
    world
}

async fn end_outage(world: &World) {
    for backend in 0..world.backends.len() {
        world.bring_up(backend).await;
    }
}

#[tokio::test]
async fn missing_copies_are_made_verbatim_once_a_backend_takes_them() {
    let world = outage(2, 2, 1).await;
    let blobs = [
        put(&world, "empty", 0).await,
        put(&world, "small", SMALL).await,
        put(&world, "streamed", STREAMED).await,
    ];
    let read = on_reads(&world, blobs[1], 0, FULL);
    world.jobs.repair().await;
    assert_eq!(
        world.backends[0].script.fired(read),
        0,
        "nothing is read without a target"
    );
    assert_eq!(world.rows().work.len(), 3);
    end_outage(&world).await;
    world.jobs.repair().await;
    assert!(world.rows().work.is_empty());
    for blob in blobs {
        let stored = |backend: usize| {
            world.backends[backend]
                .memory
                .bytes(&key_on(&world, blob, backend))
                .unwrap()
        };
        assert!(stored(0) == stored(1));
    }
    world.finish().await;
}

#[tokio::test]
async fn repair_stops_at_the_egress_budget_of_its_source() {
    let world = outage(2, 2, 1).await;
    let mut blobs = Vec::new();
    for number in 0..6 {
        blobs.push(put(&world, &format!("k{number}"), 100_000).await);
    }
    end_outage(&world).await;
    for (limit, expected) in [(350_000, 3), (u64::MAX, 6)] {
        world.limit_egress(0, limit);
        world.jobs.repair().await;
        let repaired = blobs.iter().filter(|blob| present(&world, **blob) == [0, 1]);
        assert_eq!(repaired.count(), expected, "with a budget of {limit} bytes");
    }
    world.finish().await;
}

#[tokio::test]
async fn repair_does_not_wait_for_its_tick() {
    let mut world = world(2, 2).await;
    world.change_policy(|policy| policy.replication.shortage = node_common::Shortage::Recorded);
    put(&world, "first", 1).await;
    let mut parts = world.take_jobs();
    parts.times.repair_tick = Duration::from_secs(3600);
    let jobs = Jobs::start(parts);
    for key in ["one", "two"] {
        let refusal = world.backends[1].script.on(Operation::Put, When::First(1), FULL);
        let blob = put(&world, key, STREAMED).await;
        until_present(&world, &[blob], &[0, 1]).await;
        assert_eq!(world.backends[1].script.fired(refusal), 1);
    }
    jobs.stop().await;
    world.finish().await;
}

#[tokio::test]
async fn rows_that_fail_or_hang_starve_no_others() {
    let mut world = outage(2, 2, 1).await;
    world.change_policy(|policy| {
        policy.replication.batch_size = 2;
        policy.replication.concurrency = 2;
    });
    let blobs = put_many(&world, 14).await;
    world.bring_up(1).await;
    world.change_policy(|policy| policy.breaker.enabled = false);
    on_reads(&world, blobs[0], 0, Fault::Stall);
    let denied = Fault::FailBefore(|| ErrorKind::Denied);
    let rules: Vec<_> = blobs[1..12]
        .iter()
        .map(|blob| on_reads(&world, *blob, 0, denied.clone()))
        .collect();
    let jobs = Jobs::start(world.take_jobs());
    until_present(&world, &blobs[12..], &[0, 1]).await;
    let script = &world.backends[0].script;
    rules.into_iter().for_each(|rule| script.end(rule));
    until_present(&world, &blobs[1..], &[0, 1]).await;
    assert_eq!(present(&world, blobs[0]), [0]);
    script.release().await;
    until_present(&world, &blobs, &[0, 1]).await;
    jobs.stop().await;
    world.finish().await;
}

#[tokio::test]
async fn a_pending_attempt_is_waited_for_until_its_session_ends() {
    let world = world(3, 2).await;
    put(&world, "first", 1).await;
    world.change_policy(|policy| policy.replication.write_copies = 1);
    world.backends[1]
        .script
        .on(Operation::Put, When::First(1), Fault::Stall);
    let blob = put(&world, "k", SMALL).await;
    world.jobs.repair().await;
    assert_eq!(present(&world, blob), [0]);
    world.seal_session().await;
    world.find_sealed().await;
    world.jobs.renew_session().await.unwrap();
    world.jobs.repair().await;
    assert_eq!(present(&world, blob), [0, 1]);
    world.finish().await;
}

#[tokio::test]
async fn a_target_that_refuses_or_lies_is_passed_over() {
    let late = Fault::FailAfter(|| ErrorKind::Unavailable);
    for fault in [
        FULL,
        late,
        Fault::Lie,
        Fault::FlipBit { at: 7 },
        Fault::Truncate { keep: 7 },
    ] {
        let mut world = outage(3, 2, 1).await;
        let blobs = [
            put(&world, "small", SMALL).await,
            put(&world, "streamed", STREAMED).await,
        ];
        end_outage(&world).await;
        let rule = world.backends[1]
            .script
            .on(Operation::Put, When::Always, fault.clone());
        world.jobs.repair().await;
        assert_ne!(world.backends[1].script.fired(rule), 0);
        assert_eq!(blobs.map(|blob| present(&world, blob)), [[0, 2]; 2], "{fault:?}");
        world.assert_handed_over().await;
        world.finish().await;
    }
}

#[tokio::test]
async fn a_backend_that_refuses_writes_is_still_a_source() {
    let world = outage(2, 2, 1).await;
    let blob = put(&world, "k", SMALL).await;
    world.backends[0].script.on(Operation::Put, When::Always, FULL);
    for _ in 0..world.attached.policy().breaker.failure_threshold {
        world.put("refused", &bytes(2, SMALL)).await.unwrap_err();
    }
    let candidates = world.attached.candidates(&world.metadata.local()).unwrap();
    assert_eq!(candidates[0].availability, Availability::Down);
    world.bring_up(1).await;
    world.jobs.repair().await;
    assert_eq!(present(&world, blob), [0, 1]);
    world.finish().await;
}

#[tokio::test]
async fn a_backend_without_its_identity_is_a_source_and_gets_no_suspects() {
    let world = outage(2, 2, 1).await;
    let (sound, damaged) = (
        put(&world, "sound", SMALL).await,
        put(&world, "damaged", SMALL).await,
    );
    flip(&world, damaged, 0);
    let memory = &world.backends[0].memory;
    let attached = world.attached.get(world.backends[0].id).unwrap();
    let identity = BackendKey::identity(&KeyPrefix::root()).unwrap();
    let ours = memory.bytes(identity.as_str()).unwrap();
    memory.lose(identity.as_str());
    assert_eq!(attached.check_identity().await.unwrap(), Verdict::Missing);
    world.bring_up(1).await;
    world.jobs.repair().await;
    assert_eq!(present(&world, sound), [0, 1]);
    assert_eq!(present(&world, damaged), [0]);

    flip(&world, damaged, 0);
    memory.plant(identity.as_str(), ours);
    world.bring_up(0).await;
    world.jobs.repair().await;
    world.finish().await;
}

#[tokio::test]
async fn a_damaged_source_is_not_spread() {
    for length in [SMALL, STREAMED] {
        let world = outage(2, 2, 1).await;
        let blob = put(&world, "k", length).await;
        end_outage(&world).await;
        flip(&world, blob, 0);
        let before = world.attempts_on(1);
        world.jobs.repair().await;
        assert_eq!(world.attempts_on(1), before);
        assert_eq!(holders(&world, blob, ReplicaState::Suspect), [0]);
        flip(&world, blob, 0);
        world.jobs.repair().await;
        assert_eq!(present(&world, blob), [0, 1]);
        world.finish().await;
    }
}

#[tokio::test]
async fn a_copy_of_what_is_deleted_meanwhile_is_garbage() {
    let mut world = outage(2, 2, 1).await;
    let blob = put(&world, "k", SMALL).await;
    end_outage(&world).await;
    world.wire.next("AddReplica", Fate::Held);
    tokio::join!(world.jobs.repair(), async {
        world.wire.until_met(1).await;
        world.delete("k").await.unwrap();
        // A blob with a work row dies by a release.
        world.jobs.release().await;
        world.wire.release();
    });
    assert_eq!(holders(&world, blob, ReplicaState::Removing), [0, 1]);
    world.assert_handed_over().await;
    world.finish().await;
}

#[tokio::test]
async fn sweep_during_repair_keeps_the_new_replica() {
    let mut world = outage(2, 2, 1).await;
    let blob = put(&world, "k", SMALL).await;
    end_outage(&world).await;
    world.quiet().await;
    world.epochs.rotate();
    world.wire.next("AddReplica", Fate::Held);
    tokio::join!(world.jobs.repair(), async {
        world.wire.until_met(1).await;
        world.epochs.rotate();
        world.jobs.advance().await.unwrap();
        world.jobs.sweep().await;
        world.wire.release();
    });
    assert_eq!(present(&world, blob), [0, 1]);
    world.finish().await;
}

#[tokio::test]
async fn a_lowered_factor_ends_a_shortage() {
    let world = outage(3, 3, 2).await;
    let blob = put(&world, "k", SMALL).await;
    assert!(world.blob(blob).short);
    set_factor(&world, 2);
    end_outage(&world).await;
    world.jobs.repair().await;
    assert!(world.rows().work.is_empty());
    assert_eq!(present(&world, blob), [0, 1]);
    world.finish().await;
}
