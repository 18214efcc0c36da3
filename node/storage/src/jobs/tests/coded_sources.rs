//! Rewrites, key rotation, part copies and exports of a compressed, erasure-coded blob.

use std::sync::Arc;
use std::time::Instant;

use api_s3::port;
use api_s3::port::{
    ByteRange, CopyPart, CopySource, EarlyKms, ObjectGateway, PartNumber, UploadPart, UploadRef,
};
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::select_all;
use node_backend::Operation;
use node_backend::fault::{Fault, KeyFilter, Rule, When};
use node_backend::plain::Directory;
use node_common::{ClassDefinition, CompressionSettings};
use raft_machine::queries;
use raft_types::records::{BlobContent, Coding, StorageClass, TransferSpec};
use raft_types::{BackendName, BucketName, KeyVersion, ObjectKey, TransferId};

use super::scanned_rows::rows_of_step;
use super::transferring::OneStore;
use crate::jobs::encryption::rewrap::{CHECK_INTERVAL, Rewrap};
use crate::objects::{Source, StoredBody};
use crate::pace::Throttle;
use crate::testing::{Options, World, bytes, key_of};

/// Three frames, which shrink to about half.
fn body() -> Bytes {
    hex::encode(bytes(1, 300_000)).into()
}

fn key() -> ObjectKey {
    ObjectKey::new(Bytes::from("k")).unwrap()
}

fn content(world: &World) -> BlobContent {
    world.blob(world.blobs_of("k")[0]).content.unwrap()
}

fn unthrottled() -> Throttle {
    Box::new(|_| std::future::ready(()).boxed())
}

async fn compressed() -> World {
    let world = World::with(Options {
        backends: 5,
        copies: 3,

        ..Options::default()
    })
    .await;
    world.change_policy(|policy| {
        let definition = ClassDefinition {
            backends: None,
            factor: Some(3),
            coding: Some(Coding { data: 3, parity: 2 }),
            min_size: 4096,
        };
        policy.classes.defined.insert(StorageClass::Standard, definition);
        let settings = CompressionSettings {
            level: 3,
            min_size: 4096,
        };
        let bucket = BucketName::new("bucket").unwrap();
        policy.compression.buckets.insert(bucket, Some(settings));
    });
    world.put("k", &body()).await.unwrap();
    assert!(content(&world).frame.compression.is_some());
    world
}

/// Encodes the blob, and loses everything but one data shard and the parity.
async fn degrade(world: &World) {
    world.jobs.replicate().await;
    let blob = world.blobs_of("k")[0];
    assert_eq!(world.blob(blob).present(), 0);
    for replica in world.blob(blob).replicas {
        if replica.shard.is_none_or(|shard| shard.index < 2) {
            let stored_key = world.key_of_replica(blob, &replica);
            world.backend(replica.backend).memory.lose(&stored_key);
        }
    }
}

/// What a conversion does to each body.
async fn rewrite(world: &World) {
    let bucket = content(world).bucket;
    let key = key();
    let object = queries::current(&world.metadata.local(), bucket, &key)
        .unwrap()
        .unwrap();
    let stored = StoredBody::all_of(&world.metadata.local(), &object)
        .unwrap()
        .remove(0);
    let replaced = world
        .gateway
        .rewrite((bucket, &key, &object), stored, true, unthrottled());
    assert!(Box::pin(replaced).await.unwrap());
}

/// Copies a range that starts and ends within frames.
async fn copy_part(world: &World) {
    let bucket = port::BucketName::new("bucket").unwrap();
    let upload = world.create_upload("copy", None).await;
    let request = CopyPart {
        source: CopySource {
            bucket: bucket.clone(),
            key: key_of("k"),
            version: None,
            conditions: Default::default(),
        },
        range: Some(ByteRange {
            offset: 100_000,
            length: 450_000,
        }),
        part: UploadPart {
            upload: UploadRef {
                bucket,
                key: key_of("copy"),
                upload: upload.clone(),
            },
            number: PartNumber::new(1).unwrap(),
        },
    };
    let copied = world
        .gateway
        .copy_part(world.view().await, world.caller(), request, EarlyKms::default());
    let part = Box::pin(copied).await.unwrap().stored;
    world.complete("copy", &upload, &[(1, &part)]).await.unwrap();
}

/// The body memory that `work` holds at its first get, where it is cancelled.
async fn reserved_by(world: &World, work: impl Future<Output = ()>) -> u64 {
    let budget = &world.gateway.parts.budget;
    let gets = world.backends.iter().map(|backend| {
        let rule = backend.script.add(Rule {
            operation: Some(Operation::Get),
            key: KeyFilter::Contains(world.identity.cluster.to_string()),
            when: When::Always,
            fault: Fault::Stall,
        });
        Box::pin(backend.script.until_fired(rule, 1))
    });
    let reserved = tokio::select! {
        () = work => panic!("the source was not read"),
        in_use = select_all(gets).map(|_| budget.in_use()) => in_use,
    };
    for backend in &world.backends {
        backend.script.end_all();
        backend.script.release().await;
    }
    reserved
}

#[tokio::test]
async fn copies_and_rewrites_reserve_k_gets() {
    let world = compressed().await;
    let for_copy = reserved_by(&world, Box::pin(copy_part(&world))).await;
    let for_rewrite = reserved_by(&world, Box::pin(rewrite(&world))).await;
    degrade(&world).await;
    let shards = content(&world).stored;
    assert!(reserved_by(&world, Box::pin(copy_part(&world))).await >= for_copy + shards);
    assert!(reserved_by(&world, Box::pin(rewrite(&world))).await >= for_rewrite + shards);
    world.shutdown().await;
}

#[tokio::test]
async fn a_rewrite_compresses_under_a_new_key() {
    let world = compressed().await;
    degrade(&world).await;
    let old = content(&world).frame;
    rewrite(&world).await;
    let new = content(&world).frame;
    assert_eq!(new.compression, old.compression);
    assert_ne!(new.sealing, old.sealing);
    assert!(world.get("k").await.unwrap() == body());
    world.shutdown().await;
}

#[tokio::test]
async fn shards_open_after_a_key_rotation() {
    let world = compressed().await;
    degrade(&world).await;
    Box::pin(world.keys.rotate(content(&world).bucket)).await.unwrap();
    let mut job = Rewrap::new();
    job.checked = Instant::now().checked_sub(CHECK_INTERVAL).unwrap();
    rows_of_step(&world, &mut job).await;
    assert_eq!(content(&world).frame.sealing.unwrap().key_version, KeyVersion(2));
    assert!(world.get("k").await.unwrap() == body());
    world.shutdown().await;
}

#[tokio::test]
async fn a_part_copy_has_the_client_bytes() {
    let world = compressed().await;
    degrade(&world).await;
    copy_part(&world).await;
    assert!(world.get("copy").await.unwrap() == body().slice(100_000..550_000));
    world.shutdown().await;
}

#[tokio::test]
async fn an_export_has_the_client_bytes() {
    let mut world = compressed().await;
    let folder = tempfile::tempdir().unwrap();
    let name = BackendName::new("target").unwrap();
    let directory = Directory::new(name.clone(), folder.path().to_owned());
    let parts = Arc::get_mut(&mut world.jobs.shared.gateway.parts).unwrap();
    parts.stores = Arc::new(OneStore(Arc::new(directory)));
    degrade(&world).await;
    let source = Source {
        gateway: world.jobs.shared.gateway.clone(),
        bucket: content(&world).bucket,
        transfer: TransferId(1),
        spec: TransferSpec::new(name),
    };
    Box::pin(source.export(&key(), unthrottled())).await.unwrap();
    assert!(body() == std::fs::read(folder.path().join("k")).unwrap());
    drop(source);
    world.shutdown().await;
}
