//! A full backend does not lower the number of replicas of an acknowledged write.

use futures_util::future::join_all;
use node_common::{BucketOverrides, Budget, ClassDefinition, Shortage};
use raft_types::records::{Limit, Resource, StorageClass};

use super::*;
use crate::testing::{TestBody, conditions, hit_limit};

const FULL: Fault = Fault::FailBefore(|| ErrorKind::Full);
const FULL_AT_THE_END: Fault = Fault::FailAfter(|| ErrorKind::Full);

fn set_quota(world: &World, backend: usize, bytes: u64) {
    let name = world.attached.policy().backends[backend].name.clone();
    world.attached.quotas().adopt(0, [(name, bytes)].into());
}

#[track_caller]
fn assert_second_is_full<T: std::fmt::Debug>(write: &Result<T, Error>) {
    let message = "Backend memory-2 is full, and a write needs space on 2 backends.";
    assert!(hit_limit(write, message), "{write:?}");
}

#[tokio::test]
async fn a_full_quota_refuses_puts_and_parts_before_their_bodies() {
    let world = world(2, 2, 2).await;
    let upload = world.create_upload("parts", None).await;
    set_quota(&world, 1, 2_000);
    let (_feeder, unsent) = TestBody::fed(SMALL);
    let put = world.put_body("k", unsent, conditions()).await;
    assert_second_is_full(&put);
    assert!(hit_limit(&put, "raise their quota_bytes"), "{put:?}");
    let (_feeder, unsent) = TestBody::fed(SMALL);
    assert_second_is_full(&world.part("parts", &upload, 1, unsent).await);
    assert_eq!(store(&world, "fits", 10).await, [0, 1]);
    world.abort("parts", &upload).await.unwrap();
    world.finish().await;
}

#[tokio::test]
async fn a_backend_that_refuses_the_bytes_fails_the_write() {
    for fault in [FULL, FULL_AT_THE_END] {
        let mut world = world(2, 2, 2).await;
        let rule = on_puts(&world, 1, fault);
        for size in [0, SMALL, MEDIUM, LARGE] {
            assert_second_is_full(&world.put("k", &bytes(1, size)).await);
        }
        assert_eq!(world.get("k").await, Err(Error::NoSuchKey { marker: None }));
        world.backends[1].script.end(rule);
        world.quiet().await;
        world.finish().await;
    }
}

#[tokio::test]
async fn repeated_refusals_do_not_count_as_an_outage() {
    let mut world = world(2, 2, 2).await;
    world.change_policy(|policy| policy.breaker.enabled = true);
    let rule = on_puts(&world, 1, FULL);
    for _ in 0..2 * world.attached.policy().breaker.failure_threshold {
        assert_second_is_full(&world.put("k", &bytes(1, SMALL)).await);
    }
    world.backends[1].script.end(rule);
    assert_eq!(store(&world, "k", SMALL).await, [0, 1]);
    world.quiet().await;
    world.finish().await;
}

#[tokio::test]
async fn concurrent_puts_near_a_quota_keep_both_replicas() {
    let world = world(2, 2, 2).await;
    set_quota(&world, 1, 5 * SMALL as u64);
    let body = bytes(1, SMALL);
    let keys = Vec::from_iter((0..12).map(|number| format!("k{number}")));
    let puts = join_all(keys.iter().map(|key| world.put(key, &body))).await;
    assert!(puts.iter().any(Result::is_ok) && puts.iter().any(Result::is_err));
    for (key, put) in keys.iter().zip(&puts) {
        match put {
            Ok(_) => assert_eq!(holders(&world, key), [0, 1]),
            Err(_) => assert_second_is_full(put),
        }
    }
    world.shutdown().await;
}

#[tokio::test]
async fn a_spare_takes_the_place_of_a_full_backend() {
    let world = world(3, 2, 2).await;
    on_puts(&world, 1, FULL);
    assert_eq!(store(&world, "k", SMALL).await, [0, 2]);
    on_puts(&world, 2, FULL);
    let put = world.put("k", &bytes(1, SMALL)).await;
    assert!(hit_limit(&put, "Backends memory-2, memory-3 are full"), "{put:?}");
    world.shutdown().await;
}

#[tokio::test]
async fn a_backend_that_is_down_counts_as_having_space() {
    let world = world(3, 2, 2).await;
    set_quota(&world, 1, 1);
    world.take_down(2).await;
    assert_eq!(store(&world, "k", SMALL).await, [0]);
    world.shutdown().await;
}

#[tokio::test]
async fn a_backend_over_its_budget_counts_as_having_space() {
    let world = world(2, 2, 2).await;
    world.change_policy(|policy| {
        let name = policy.backends[1].name.clone();
        policy.budgets.entry(name).or_default().budgets = vec![Budget {
            name: "ingress".to_owned(),
            limit: Limit::new([Resource::Ingress], 1),
        }];
    });
    assert_eq!(store(&world, "k", SMALL).await, [0]);
    world.shutdown().await;
}

#[tokio::test]
async fn only_write_copies_backends_need_space() {
    for (backends, factor, expected) in [(1, 2, vec![0]), (3, 3, vec![0, 1])] {
        let world = world(backends, factor, 2).await;
        if backends > 2 {
            set_quota(&world, 2, 1);
        }
        assert_eq!(store(&world, "k", SMALL).await, expected);
        world.shutdown().await;
    }
}

#[tokio::test]
async fn the_factor_of_a_bucket_or_class_needs_space_too() {
    let world = world(2, 1, 1).await;
    set_quota(&world, 1, 1);
    assert_eq!(store(&world, "k", SMALL).await, [0]);

    let buckets = raft_machine::queries::buckets_after(&world.metadata.local(), None, 1).unwrap();
    let overrides = BucketOverrides {
        factor: Some(2),
        ..BucketOverrides::default()
    };
    world.change_policy(|policy| policy.buckets = [(buckets[0].1.name.clone(), overrides)].into());
    assert_second_is_full(&world.put("k", &bytes(1, SMALL)).await);

    let class = ClassDefinition {
        factor: Some(2),
        ..ClassDefinition::default()
    };
    world.change_policy(|policy| {
        policy.buckets.clear();
        policy.classes.defined.insert(StorageClass::Standard, class);
    });
    assert_second_is_full(&world.put("k", &bytes(1, SMALL)).await);
    world.shutdown().await;
}

#[tokio::test]
async fn an_explicit_false_accepts_one_replica() {
    let world = world(2, 2, 2).await;
    world.change_policy(|policy| policy.replication.shortage = Shortage::Recorded);
    on_puts(&world, 1, FULL);
    assert_eq!(store(&world, "refused", SMALL).await, [0]);
    set_quota(&world, 1, 1);
    assert_eq!(store(&world, "foreseen", SMALL).await, [0]);
    world.shutdown().await;
}

#[tokio::test]
async fn level_10_accepts_one_replica() {
    let world = Box::pin(World::with_level(10, Options::two_copies())).await;
    set_quota(&world, 1, 1);
    assert_eq!(store(&world, "k", SMALL).await, [0]);
    world.shutdown().await;
}
