//! Status while a disk is checked for lost replicas.

use node_common::findings::Code;
use node_storage::jobs::request_recheck;
use node_storage::testing::{Options, World, bytes};

use super::admin_service;
use super::findings::shows;

#[tokio::test]
async fn status_does_not_count_on_a_disk_that_is_being_checked() {
    let world = World::with(Options::two_copies()).await;
    world.change_policy(|policy| policy.backends[0].node = Some("owner".parse().unwrap()));
    world.put("k", &bytes(1, 100)).await.unwrap();
    let (_, health) = admin_service(&world).assess().await;
    assert_eq!(health.survivable_backend_failures, Some(1));

    let policy = world.attached.policy();
    assert!(request_recheck(&world.metadata, &policy.backends[0].name).await);
    let (status, health) = admin_service(&world).assess().await;
    assert_eq!(health.survivable_backend_failures, Some(0));
    assert_eq!((health.under_replicated_blobs, health.unreadable_blobs), (0, 0));
    assert!(format!("{:?}", status.problems).contains("may have lost replicas"));
    assert!(shows(&world, Code::DiskRechecking).await);
    world.finish().await;
}
