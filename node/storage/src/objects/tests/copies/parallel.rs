//! A large PUT to providers is cut into blobs that are sent in parallel.

use std::time::Duration;

use api_s3::port::{
    BodyError, BucketName, ChecksumAlgorithm, ETag, FindObject, ObjectGateway, PartNumber, VerifiedBody,
    WriteConditions,
};
use md5::{Digest, Md5};
use node_backend::BodyMemory;
use node_common::{Budget, ClassDefinition, CompressionSettings, names};
use raft_machine::queries;
use raft_types::records::{Coding, Limit, Resource, StorageClass};
use sha2::Sha256;
use tokio::task::JoinHandle;

use super::*;
use crate::objects::BodyBudget;
use crate::replicas::{ListedBackend, StoragePolicy};
use crate::testing::counters::Counters;
use crate::testing::{Feeder, TestBody, hit_limit, key_of, log, until};

/// Stands for one MiB in the default sizes.
const UNIT: usize = 16 << 10;
/// Three blobs.
const CUT: usize = 24 * UNIT;
const MIB: usize = 1 << 20;

/// Fails after a blob's first piece.
const BROKEN: Fault = Fault::Reset {
    keep: 1,
    error: || ErrorKind::Unavailable,
};

/// Two replicas on `count` providers, with the default sizes.
async fn unscaled(count: u32, budget: BodyBudget) -> World {
    let world = prepared(Options {
        backends: count,
        copies: 2,
        budget,
        ..Options::default()
    })
    .await;
    world.change_policy(|policy| {
        for backend in &mut policy.backends {
            backend.is_provider = true;
        }
    });
    world
}

async fn providers(count: u32) -> World {
    let world = unscaled(count, Options::default().budget).await;
    world.attached.scale_extra_sizes(UNIT as u64);
    world
}

fn budget_of(mebibytes: u64) -> BodyBudget {
    BodyBudget::new(BodyMemory::new(mebibytes << 20)).waiting(Duration::from_millis(50))
}

/// The backends of each blob of an object.
fn layout(world: &World, key: &str) -> Vec<Vec<usize>> {
    let sorted_holders = |blob| {
        let mut found = holders_of(world, blob);
        found.sort_unstable();
        found
    };
    world.blobs_of(key).into_iter().map(sorted_holders).collect()
}

/// Writes an object, reads it back, and returns the number of its blobs.
async fn blobs_after_put(world: &World, length: usize) -> usize {
    store(world, "k", length).await;
    world.blobs_of("k").len()
}

/// A PUT whose client has sent nothing yet.
async fn stalled(world: &World, length: usize) -> (Feeder, JoinHandle<Result<StoredObject, Error>>) {
    let (feeder, body) = TestBody::fed(length);
    let put = world.begin_put("k", body, WriteConditions::default()).await;
    (feeder, put)
}

async fn until_in_use(budget: &BodyBudget, holds: impl Fn(u64) -> bool) {
    until("the expected memory", || async {
        let in_use = budget.in_use();
        holds(in_use).then_some(()).ok_or(format!("{in_use} are in use"))
    })
    .await;
}

#[tokio::test]
async fn four_blobs_are_in_flight() {
    let world = providers(2).await;
    let rules = [0, 1].map(|backend| on_puts(&world, backend, Fault::Stall));
    let body = bytes(1, 48 * UNIT);
    let put = world
        .begin_put("k", TestBody::of(&body), WriteConditions::default())
        .await;
    for (backend, rule) in world.backends.iter().zip(rules) {
        backend.script.until_fired(rule, 4).await;
    }
    assert_eq!(world.epochs.in_flight(), 8);
    for backend in &world.backends {
        backend.script.end_all();
        backend.script.release().await;
    }
    put.await.unwrap().unwrap();
    assert_eq!(layout(&world, "k"), vec![vec![0, 1]; 6]);
    assert!(world.get("k").await.unwrap() == body);
    world.finish().await;
}

#[tokio::test]
async fn no_body_is_cut_during_a_pause() {
    let world = providers(2).await;
    let extra = world.attached.extra_requests();
    extra.pause_cutting(Duration::from_hours(1));
    assert_eq!(blobs_after_put(&world, CUT).await, 1);
    world.finish().await;
}

#[tokio::test]
async fn blobs_are_equal_and_only_bodies_of_middle_size_are_cut() {
    let world = providers(2).await;
    for (length, count) in [
        (16 * UNIT, 1),
        (16 * UNIT + 1, 3),
        (CUT + 1, 4),
        (128 * UNIT, 16),
        (128 * UNIT + 1, 1),
    ] {
        assert_eq!(blobs_after_put(&world, length).await, count, "{length}");
        let size_of = |blob| world.blob(blob).content.unwrap().size;
        let sizes: Vec<_> = world.blobs_of("k").into_iter().map(size_of).collect();
        assert!(
            sizes[..count - 1].iter().all(|size| *size == sizes[0]),
            "{sizes:?}"
        );
        assert!(sizes[0] - sizes[count - 1] < count as u64 * 4096, "{sizes:?}");
    }
    world.finish().await;
}

#[tokio::test]
async fn clients_see_one_object_without_parts() {
    let world = providers(2).await;
    let content = bytes(1, CUT);
    let mut body = TestBody::of(&content);
    body.compute_checksum(ChecksumAlgorithm::Sha256);
    world
        .put_body("k", body, WriteConditions::default())
        .await
        .unwrap();
    assert_eq!(world.blobs_of("k").len(), 3);

    let request = FindObject {
        bucket: BucketName::new("bucket").unwrap(),
        key: key_of("k"),
        part: Some(PartNumber::new(1).unwrap()),
    };
    let found = world
        .gateway
        .find_object(world.view().await, world.caller(), request);
    let info = found.await.unwrap().info;
    assert_eq!(info.etag, ETag::from_md5(Md5::digest(&content).into()));
    let checksum = info.checksum.unwrap();
    assert_eq!(checksum.checksum.bytes(), &Sha256::digest(&content)[..]);
    assert_eq!(checksum.parts, None);
    let part = info.part.unwrap();
    assert_eq!((part.range.length, part.parts), (CUT as u64, None));
    world.finish().await;
}

#[tokio::test]
async fn one_failure_costs_no_replica_and_moves_none() {
    for count in [2, 3] {
        let world = providers(count).await;
        let script = &world.backends[0].script;
        for fault in [REFUSED, BROKEN, ANSWER_LOST] {
            for blob in 1..=3 {
                let rule = script.on(Operation::Put, When::Nth(blob), fault.clone());
                store(&world, "k", CUT).await;
                assert_eq!(script.fired(rule), 1);
                assert_eq!(
                    layout(&world, "k"),
                    vec![vec![0, 1]; 3],
                    "{fault:?} in blob {blob}"
                );
            }
        }
        assert_eq!(work(&world), []);
        world.finish().await;
    }
}

#[tokio::test]
async fn a_spare_replaces_a_provider_that_keeps_failing() {
    let world = providers(3).await;
    let rule = on_puts(&world, 0, BROKEN);
    store(&world, "k", 64 * UNIT).await;
    assert_eq!(layout(&world, "k"), vec![vec![1, 2]; 8]);
    // Only the blobs that were in flight tried it, twice each.
    assert!(world.backends[0].script.fired(rule) <= 8);
    world.finish().await;
}

#[tokio::test]
async fn a_failed_put_leaves_only_garbage() {
    let mut world = providers(2).await;
    let old = bytes(1, SMALL);
    world.put("k", &old).await.unwrap();
    for backend in &world.backends {
        let denied = Fault::Reset {
            keep: 1,
            error: || ErrorKind::Denied,
        };
        backend.script.on(Operation::Put, When::Nth(2), denied);
    }
    world.put("k", &bytes(2, 48 * UNIT)).await.unwrap_err();
    world.assert_handed_over().await;
    assert!(world.get("k").await.unwrap() == old);
    world.finish().await;
}

#[tokio::test]
async fn a_put_that_ends_in_mid_blob_leaves_only_garbage() {
    let budget = budget_of(256);
    let mut world = unscaled(2, budget.clone()).await;
    world.attached.scale_extra_sizes(UNIT as u64);
    for is_cancelled in [true, false] {
        let before = world.attempts_on(0).len();
        let (feeder, put) = stalled(&world, CUT).await;
        feeder.send(bytes(1, 13 * UNIT));
        until("the first blob", || async {
            let has_grown = world.attempts_on(0).len() > before;
            has_grown.then_some(()).ok_or_else(String::new)
        })
        .await;
        if is_cancelled {
            put.abort();
            assert!(put.await.is_err());
        } else {
            drop(feeder);
            assert_eq!(put.await.unwrap().err(), Some(Error::Body(BodyError::Incomplete)));
        }
        world.assert_handed_over().await;
        until_in_use(&budget, |in_use| in_use == 0).await;
        assert!(world.get("k").await.is_err());
    }
    world.finish().await;
}

#[tokio::test]
async fn a_body_that_fails_verification_stores_no_last_blob() {
    let mut world = providers(2).await;
    let before = world.attempts_on(0).len();
    let (feeder, body) = TestBody::fed(CUT);
    let body = body.refused_at_end(BodyError::TimedOut);
    let put = world.begin_put("k", body, WriteConditions::default()).await;
    feeder.send(bytes(1, CUT));
    until("the first two blobs", || async {
        let stored = world.attempts_on(0).len() - before;
        (stored >= 2).then_some(()).ok_or(format!("{stored} are stored"))
    })
    .await;
    drop(feeder);
    assert_eq!(put.await.unwrap().err(), Some(Error::Body(BodyError::TimedOut)));
    world.assert_handed_over().await;
    assert_eq!(world.attempts_on(0).len() - before, 2);
    world.finish().await;
}

fn limit(policy: &mut StoragePolicy, backend: usize, resource: Resource) {
    let budget = Budget {
        name: "budget".to_owned(),
        limit: Limit::new([resource], 1 << 40),
    };
    let name = policy.backends[backend].name.clone();
    policy.budgets.entry(name).or_default().budgets = vec![budget];
}

#[tokio::test]
async fn settings_that_prevent_cutting() {
    type Change = fn(&mut StoragePolicy);
    let cases: [(&str, Change, usize); 8] = [
        ("none", |_| {}, 3),
        ("an egress budget", |policy| limit(policy, 0, Resource::Egress), 3),
        ("a request budget", |policy| limit(policy, 0, Resource::Get), 1),
        (
            "a spare's request budget",
            |policy| limit(policy, 2, Resource::Put),
            1,
        ),
        (
            "an off-site request budget",
            |policy| {
                policy.backends[2].domain = Some(ListedBackend::OFFSITE.to_owned());
                limit(policy, 2, Resource::Put);
            },
            1,
        ),
        ("a disk", |policy| policy.backends[1].is_provider = false, 1),
        (
            "compression",
            |policy| {
                let settings = CompressionSettings {
                    level: 3,
                    min_size: 0,
                };
                let bucket = raft_types::BucketName::new("bucket").unwrap();
                policy.compression.buckets.insert(bucket, Some(settings));
            },
            1,
        ),
        (
            "erasure_min_size",
            |policy| {
                let coded = ClassDefinition {
                    coding: Some(Coding { data: 2, parity: 1 }),
                    min_size: 10 * UNIT as u64,
                    ..ClassDefinition::default()
                };
                policy.classes.defined.insert(StorageClass::Standard, coded);
            },
            1,
        ),
    ];
    let world = providers(3).await;
    let original = StoragePolicy::clone(&world.attached.policy());
    for (name, change, count) in cases {
        world.change_policy(change);
        assert_eq!(blobs_after_put(&world, CUT).await, count, "{name}");
        world.attached.set_policy(original.clone());
    }

    world.attached.share_connections(&original.backends[0].name, 4);
    assert_eq!(blobs_after_put(&world, CUT).await, 1, "two spare connections");
    world.attached.share_connections(&original.backends[0].name, 6);
    assert_eq!(blobs_after_put(&world, CUT).await, 3, "three spare connections");
    world.attached.set_extra_requests(false);
    assert_eq!(blobs_after_put(&world, CUT).await, 1, "server.extra_requests");
    world.finish().await;
}

#[tokio::test]
async fn cuts_and_refusals_are_counted_and_each_reason_is_logged_once() {
    let world = providers(3).await;
    let original = StoragePolicy::clone(&world.attached.policy());
    let _log = log::keep();
    let counters = Counters::default();
    let _recording = counters.record();
    let is_refused_twice = async |reason: &str| {
        store(&world, "k", CUT).await;
        store(&world, "k", CUT).await;
        counters.get(names::EXTRA_REFUSALS, &["cut_put", reason]) == 2
    };

    // Neither a short body nor one for a disk is a refusal.
    store(&world, "k", CUT).await;
    store(&world, "k", 16 * UNIT).await;
    world.change_policy(|policy| policy.backends[1].is_provider = false);
    store(&world, "k", CUT).await;
    assert_eq!(counters.get(names::EXTRA_REFUSALS, &["cut_put"]), 0);
    world.attached.set_policy(original.clone());

    world.change_policy(|policy| limit(policy, 2, Resource::Put));
    assert!(is_refused_twice("request_budget").await);
    world.attached.set_policy(original.clone());
    world.attached.share_connections(&original.backends[0].name, 4);
    assert!(is_refused_twice("connections").await);
    world
        .attached
        .extra_requests()
        .pause_cutting(Duration::from_hours(1));
    assert!(is_refused_twice("slow_uplink").await);

    assert_eq!(counters.get(names::CUT_PUTS, &[]), 1);
    assert_eq!(
        log::reasons("cut PUTs stopped"),
        ["request_budget", "connections", "slow_uplink"]
    );
    world.finish().await;
}

#[tokio::test]
async fn parts_are_not_cut() {
    let world = providers(2).await;
    let before = world.attempts_on(0).len();
    let upload = world.create_upload("k", None).await;
    let part = world.part("k", &upload, 1, TestBody::of(&bytes(1, CUT))).await;
    part.unwrap();
    assert_eq!(world.attempts_on(0).len() - before, 1);
    world.abort("k", &upload).await.unwrap();
    world.finish().await;
}

#[tokio::test]
async fn all_retries_fit_into_one_commit() {
    // Each provider may get five attempts of a blob, and a commit names 256.
    let world = providers(4).await;
    assert_eq!(blobs_after_put(&world, 96 * UNIT).await, 12);
    assert_eq!(blobs_after_put(&world, 96 * UNIT + 1).await, 1);
    world.finish().await;
}

#[tokio::test]
async fn a_quota_is_claimed_once_and_before_the_first_byte() {
    let mut world = providers(2).await;
    let policy = world.attached.policy().as_ref().clone();
    let quotas = policy
        .backends
        .iter()
        .map(|listed| (listed.name.clone(), 40 * UNIT as u64));
    world.attached.quotas().adopt(0, quotas.collect());
    let script = world.backends[0].script.clone();
    let rule = script.on(Operation::Put, When::Nth(1), ANSWER_LOST);

    let (feeder, put) = stalled(&world, CUT).await;
    // The first blob's attempts, and the claims for the others.
    world.until_under_way(4).await;
    let refused = world
        .put_body("other", TestBody::fed(CUT).1, WriteConditions::default())
        .await;
    assert!(hit_limit(&refused, "backends' quotas"), "{refused:?}");
    feeder.send(bytes(1, CUT));
    drop(feeder);
    put.await.unwrap().unwrap();
    assert_eq!(script.fired(rule), 1);
    assert_eq!(layout(&world, "k"), vec![vec![0, 1]; 3]);

    world.settle().await;
    for (index, backend) in world.backends.iter().enumerate() {
        let length_of = |key: &String| backend.memory.bytes(key).unwrap().len() as u64;
        let stored: u64 = world.attempts_on(index).iter().map(length_of).sum();
        let occupancy = queries::occupancy(&world.metadata.local(), backend.id).unwrap();
        assert_eq!((occupancy.used, occupancy.reserved), (stored, 0));
    }
    world.finish().await;
}

#[tokio::test]
async fn a_provider_that_fills_up_during_a_cut_body_fails_the_write() {
    let world = providers(2).await;
    let full = Fault::FailAfter(|| ErrorKind::Full);
    world.backends[1].script.on(Operation::Put, When::Nth(2), full);
    let refused = world.put("k", &bytes(1, CUT)).await;
    assert!(hit_limit(&refused, "Backend memory-2 is full"), "{refused:?}");
    assert_eq!(world.get("k").await, Err(Error::NoSuchKey { marker: None }));
    world.shutdown().await;
}

#[tokio::test]
async fn a_body_that_nearly_fills_a_quota_is_not_cut() {
    let world = providers(2).await;
    let name = world.attached.policy().backends[0].name.clone();
    world
        .attached
        .quotas()
        .adopt(0, [(name, 26 * UNIT as u64)].into());
    store(&world, "k", CUT).await;
    assert_eq!(layout(&world, "k"), [[0, 1]]);
    world.finish().await;
}

#[tokio::test]
async fn a_node_with_256_mib_does_not_cut() {
    let budget = budget_of(48);
    let world = unscaled(2, budget.clone()).await;
    let (feeder, put) = stalled(&world, 24 * MIB).await;
    world.until_under_way(2).await;
    assert!(budget.in_use() < 4 * MIB as u64, "{}", budget.in_use());
    drop(feeder);
    put.await.unwrap().unwrap_err();
    world.finish().await;
}

#[tokio::test]
async fn stalled_clients_take_half_of_the_memory_at_most_and_then_one_buffer() {
    let budget = budget_of(256);
    let world = unscaled(2, budget.clone()).await;
    let mut clients = Vec::new();
    for count in 1..=5 {
        clients.push(stalled(&world, 128 * MIB).await);
        world.until_under_way(2 * count).await;
    }
    // Three have four buffers each. The others are not cut.
    assert!(budget.in_use() <= 128 * MIB as u64, "{}", budget.in_use());
    store(&world, "other", MEDIUM).await;

    until_in_use(&budget, |in_use| in_use <= 5 * 11 * MIB as u64).await;
    for (feeder, put) in clients {
        drop(feeder);
        put.await.unwrap().unwrap_err();
    }
    until_in_use(&budget, |in_use| in_use == 0).await;
    world.finish().await;
}

#[tokio::test]
async fn a_slow_client_still_survives_a_failure() {
    let budget = budget_of(256);
    let world = unscaled(2, budget.clone()).await;
    world.attached.scale_extra_sizes(UNIT as u64);
    let script = &world.backends[0].script;
    let rule = script.on(Operation::Put, When::Nth(1), ANSWER_LOST);
    let body = bytes(1, 128 * UNIT);
    let (feeder, put) = stalled(&world, body.len()).await;
    feeder.send(body.slice(..5 * UNIT));
    world.until_under_way(2).await;
    let reserved = budget.in_use();
    until_in_use(&budget, |in_use| in_use < reserved / 2).await;

    feeder.send(body.slice(5 * UNIT..));
    drop(feeder);
    put.await.unwrap().unwrap();
    assert_eq!(script.fired(rule), 1);
    assert_eq!(layout(&world, "k"), vec![vec![0, 1]; 16]);
    assert!(world.get("k").await.unwrap() == body);
    world.finish().await;
}
