//! When the periodic check of `rewrap` walks the blob table.

use std::time::Instant;

use bytes::Bytes;
use raft_types::commands::{DataKey, JobChange, RewrapDataKeys};
use raft_types::{Command, KeyVersion, Outcome};

use super::scanned_rows::rows_of_step;
use crate::jobs::JobId;
use crate::jobs::encryption::rewrap::{CHECK_INTERVAL, Rewrap};
use crate::testing::{World, bytes};

async fn three_objects() -> World {
    let world = World::new().await;
    for key in ["a", "b", "c"] {
        world.put(key, &bytes(1, 10)).await.unwrap();
    }
    world
}

async fn rotate(world: &World) {
    let content = world.blob(world.blobs_of("a")[0]).content.unwrap();
    Box::pin(world.keys.rotate(content.bucket)).await.unwrap();
}

async fn check(world: &World, job: &mut Rewrap) -> u64 {
    job.checked = Instant::now().checked_sub(CHECK_INTERVAL).unwrap();
    rows_of_step(world, job).await
}

#[tokio::test]
async fn only_stale_keys_cause_a_walk() {
    let world = three_objects().await;
    let mut job = Rewrap::new();
    assert_eq!(check(&world, &mut job).await, 0);
    rotate(&world).await;
    assert_eq!(check(&world, &mut job).await, 3);
    world.put("d", &bytes(1, 10)).await.unwrap();
    assert_eq!(check(&world, &mut job).await, 0);
    world.finish().await;
}

#[tokio::test]
async fn damaged_key_is_retried_alone() {
    let world = three_objects().await;
    rotate(&world).await;
    let keys = vec![DataKey {
        blob: world.blobs_of("c")[0],
        key_version: KeyVersion(2),
        wrapped: Bytes::from("damaged"),
    }];
    let damage = Command::RewrapDataKeys(RewrapDataKeys { keys });
    assert_eq!(world.metadata.execute(damage).await, Ok(Outcome::Done));
    rotate(&world).await;
    let mut job = Rewrap::new();
    assert_eq!(check(&world, &mut job).await, 3);
    assert_eq!(check(&world, &mut job).await, 1);
    assert_eq!(world.jobs.shown(JobId::Rewrap).held.len(), 1);

    rotate(&world).await;
    assert_eq!(check(&world, &mut job).await, 1 + 3);
    let run = JobId::Rewrap.control(JobChange::Run);
    assert_eq!(world.metadata.execute(run).await, Ok(Outcome::Done));
    assert_eq!(rows_of_step(&world, &mut job).await, 3);
    world.delete("c").await.unwrap();
    world.finish().await;
}
