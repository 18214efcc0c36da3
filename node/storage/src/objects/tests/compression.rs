//! Buckets with compression.

use std::ops::Range;

use api_s3::port::WriteConditions;
use bytes::Bytes;
use node_backend::fault::{Fault, KeyFilter, Rule, RuleId, When};
use node_backend::{BodyMemory, ErrorKind, Operation};
use node_common::CompressionSettings;
use node_crypto::compression::{Compressor, FRAME_LEN, MAX_CONTENT_LEN};
use raft_types::BucketName;
use raft_types::records::BlobContent;

use super::memory::{UPLOAD_FLOOR, until_in_use};
use crate::objects::memory::BodyBudget;
use crate::testing::{Options, TestBody, World, bytes, collect};

const FRAME: usize = FRAME_LEN as usize;

pub(super) fn enable(world: &World) {
    world.change_policy(|policy| {
        let bucket = policy
            .compression
            .buckets
            .entry(BucketName::new("bucket").unwrap())
            .or_default();
        *bucket = Some(CompressionSettings {
            level: 3,
            min_size: 4096,
        });
    });
}

async fn stored(options: Options, body: &Bytes) -> World {
    let world = World::with(options).await;
    enable(&world);
    world.put("k", body).await.unwrap();
    world
}

/// Shrinks to a little over half.
pub(super) fn text(length: usize) -> Bytes {
    hex::encode(bytes(1, length / 2)).into()
}

fn content(world: &World, key: &str) -> BlobContent {
    world.blob(world.blobs_of(key)[0]).content.unwrap()
}

async fn check_range(world: &World, body: &Bytes, range: Range<usize>) {
    let read = world
        .open("k", range.start as u64..range.end as u64)
        .await
        .unwrap();
    assert!(collect(read).await.unwrap() == body.slice(range));
}

fn on_reads(world: &World, backend: usize, fault: Fault) -> RuleId {
    world.backends[backend].script.add(Rule {
        operation: Some(Operation::Get),
        key: KeyFilter::Contains(world.identity.cluster.to_string()),
        when: When::Always,
        fault,
    })
}

#[tokio::test]
async fn clients_see_the_same_object() {
    for (encrypted, length) in [(true, 5000), (false, FRAME), (true, 3 * FRAME + 2)] {
        let body = text(length);
        let world = World::with(Options {
            encrypted,
            ..Options::default()
        })
        .await;
        let plain = world.put("plain", &body).await.unwrap();
        assert_eq!(content(&world, "plain").frame.compression, None);
        enable(&world);
        assert_eq!(world.put("k", &body).await.unwrap().etag, plain.etag);
        let row = content(&world, "k");
        assert_eq!(row.size, length as u64);
        assert!(row.stored < row.size * 4 / 5, "{row:?}");
        for range in [0..length, 0..1, length / 4..length / 2, length - 1..length] {
            check_range(&world, &body, range).await;
        }
        world.copy_object("k", "copy").await;
        assert!(world.get("copy").await.unwrap() == body);
        world.finish().await;
    }
}

#[tokio::test]
async fn random_small_and_large_bodies_stay_unchanged() {
    let large = Bytes::from(vec![0; MAX_CONTENT_LEN as usize + 1]);
    for body in [
        Bytes::new(),
        text(100),
        bytes(1, 5000),
        bytes(1, 2 * FRAME + 1),
        large,
    ] {
        let world = stored(Options::default(), &body).await;
        assert_eq!(content(&world, "k").frame.compression, None);
        assert!(world.get("k").await.unwrap() == body);
        world.finish().await;
    }
}

#[tokio::test]
async fn compression_stops_when_most_frames_do_not_shrink() {
    let body = Bytes::from([text(FRAME), bytes(2, 2 * FRAME), text(FRAME)].concat());
    let world = stored(Options::default(), &body).await;
    let row = content(&world, "k");
    assert!((FRAME_LEN * 7 / 2..row.size).contains(&row.stored), "{row:?}");
    assert!(world.get("k").await.unwrap() == body);
    world.finish().await;
}

#[tokio::test]
async fn compression_never_waits_for_memory() {
    let body = text(24 * FRAME);
    for (memory, begins) in [(3 << 20, false), (8 << 20, true)] {
        let budget = BodyBudget::new(BodyMemory::new(memory));
        let world = stored(
            Options {
                budget,
                ..Options::default()
            },
            &body,
        )
        .await;
        let row = content(&world, "k");
        assert_eq!(row.frame.compression.is_some(), begins);
        assert!(row.stored > row.size * 3 / 5, "{row:?}");
        assert!(world.get("k").await.unwrap() == body);
        world.finish().await;
    }
}

#[tokio::test]
async fn slow_uploads_hold_only_their_floors_and_frames() {
    let budget = BodyBudget::new(BodyMemory::new(64 << 20));
    let world = World::with(Options {
        budget: budget.clone(),
        backends: 3,
        ..Options::two_copies()
    })
    .await;
    enable(&world);
    let shrinking = text(3 * FRAME);
    let first_frame = Compressor::new(3).compress(&shrinking[..FRAME]).unwrap();
    // The body, the bytes sent before the pause, and the memory of its frames.
    let cases = [
        (bytes(1, 3 * FRAME), 1000, FRAME),
        (bytes(1, 3 * FRAME), FRAME + 1000, 0),
        (shrinking.clone(), FRAME + 1000, first_frame.len() + FRAME),
    ];
    for (content, sent, frames) in cases {
        let (feeder, body) = TestBody::fed(content.len());
        for piece in content[..sent].chunks(100_000) {
            feeder.send(piece.to_vec());
        }
        let upload = world.begin_put("k", body, WriteConditions::default()).await;
        until_in_use(&budget, UPLOAD_FLOOR + frames as u64).await;

        feeder.send(content.slice(sent..));
        drop(feeder);
        upload.await.unwrap().unwrap();
        let row = self::content(&world, "k");
        assert_eq!(row.stored < row.size * 3 / 5, content == shrinking, "{row:?}");
        assert!(world.get("k").await.unwrap() == content);
        until_in_use(&budget, 0).await;
    }
    world.finish().await;
}

#[tokio::test]
async fn parts_are_compressed() {
    let world = World::new().await;
    enable(&world);
    let body = Bytes::from(vec![7; MAX_CONTENT_LEN as usize]);
    let upload = world.create_upload("k", None).await;
    let part = world.part("k", &upload, 1, TestBody::of(&body)).await.unwrap();
    world.complete("k", &upload, &[(1, &part)]).await.unwrap();
    assert!(world.backends[0].memory.stored_bytes() < 100_000);
    assert!(world.get("k").await.unwrap() == body);
    world.finish().await;
}

#[tokio::test]
async fn reads_fail_over_within_a_frame() {
    let body = text(3 * FRAME);
    let world = stored(Options::two_copies(), &body).await;
    let rules = [0, 1].map(|backend| {
        on_reads(
            &world,
            backend,
            Fault::Reset {
                keep: 250_000,
                error: || ErrorKind::Unavailable,
            },
        )
    });
    check_range(&world, &body, 0..2 * FRAME).await;
    for (backend, rule) in world.backends.iter().zip(rules) {
        assert_eq!(backend.script.fired(rule), 1);
        backend.script.end(rule);
    }
    world.finish().await;
}

#[tokio::test]
async fn the_cache_holds_whole_frames() {
    let body = text(FRAME + 50_000);
    let world = stored(
        Options {
            cached: true,
            ..Options::default()
        },
        &body,
    )
    .await;
    check_range(&world, &body, FRAME + 9000..FRAME + 9100).await;
    let rule = on_reads(&world, 0, Fault::FailBefore(|| ErrorKind::Denied));
    check_range(&world, &body, FRAME + 30_000..FRAME + 50_000).await;
    world.backends[0].script.end(rule);
    world.finish().await;
}
