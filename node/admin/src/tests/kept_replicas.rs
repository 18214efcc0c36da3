//! What status, a purge and `CountKept` say of the replicas that sweeps keep.

use api_admin::proto::history_server::History;
use api_admin::proto::safety_server::Safety;
use node_common::findings::Code;
use node_storage::testing::{World, bytes};
use raft_types::{Attempt, BlobId, PhysicalKey};
use serde_json::{Value, json};

use super::budgets::{health, message};
use super::cluster_of;
use super::users::request;
use crate::Administrator;

const SIZE: usize = 50_000;

/// One object, and a replica without a row in the same, fenced epoch.
async fn with_unknown_replica() -> (World, Administrator) {
    let (world, admin) = Box::pin(cluster_of(World::new().await)).await;
    world.put("k", &bytes(1, 100)).await.unwrap();
    let stored: PhysicalKey = world.attempts_on(0).first().unwrap().parse().unwrap();
    let unknown = PhysicalKey {
        blob: BlobId([9; 16]),
        attempt: Attempt(77),
        ..stored
    };
    world.backends[0]
        .memory
        .plant(&unknown.to_string(), bytes(2, SIZE));
    world.epochs.rotate();
    world.jobs.advance().await.unwrap();
    (world, admin)
}

async fn count(admin: &Administrator, scope: Value) -> Vec<(u64, bool)> {
    let scope = serde_json::from_value(scope).unwrap();
    let counts = admin.count_kept(request(scope)).await.unwrap().into_inner();
    let backends = counts.backends.iter();
    backends.map(|count| (count.bytes, count.partial)).collect()
}

#[tokio::test]
async fn a_preview_lists_what_no_sweep_has_counted() {
    let (world, admin) = with_unknown_replica().await;
    let size = SIZE as u64;
    assert_eq!(count(&admin, json!({})).await, [(size, false)]);
    assert_eq!(
        count(&admin, json!({"backend": "memory-1"})).await,
        [(size, false)]
    );
    assert_eq!(count(&admin, json!({"backend": "other"})).await, []);
    assert_eq!(count(&admin, json!({"skip_listing": true})).await, [(0, true)]);
    world.jobs.sweep().await;
    assert_eq!(count(&admin, json!({"skip_listing": true})).await, [(size, true)]);
    world.jobs.sweep_ended().await;
    assert_eq!(count(&admin, json!({})).await, [(0, false)]);
    drop(admin);
    world.shutdown().await;
}

#[tokio::test]
async fn status_and_purge_name_kept_replicas_until_they_are_deleted() {
    let (world, admin) = with_unknown_replica().await;
    let quotas = [("memory-1".parse().unwrap(), SIZE as u64)];
    world.attached.quotas().adopt(0, quotas.into());
    world.jobs.sweep().await;
    for is_kept in [true, false] {
        let health = health(&world).await;
        for code in [Code::ReplicasKept, Code::QuotaFull, Code::WritesRefused] {
            let what = message(&health, code);
            let names_remedy = what.as_ref().map(|what| what.contains("jobs run sweep"));
            assert_eq!(names_remedy, is_kept.then_some(true), "{code:?}: {what:?}");
        }
        let purge = json!({"bucket": "bucket", "key": "k", "dry_run": true});
        let purge = request(serde_json::from_value(purge).unwrap());
        let remains = admin.purge_key(purge).await.unwrap().into_inner().remains;
        assert_eq!(
            remains.concat().contains("jobs run sweep"),
            is_kept,
            "{remains:?}"
        );
        world.jobs.sweep_ended().await;
    }
    drop(admin);
    world.shutdown().await;
}
