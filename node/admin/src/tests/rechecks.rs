//! Status while a disk is checked for lost replicas, or fails a write probe.

use node_common::findings::Code;
use node_storage::jobs::request_recheck;
use node_storage::testing::{Options, World, bytes};

use super::admin_service;
use super::findings::shows;
use crate::base::census::Caller;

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

#[tokio::test]
async fn only_an_operators_status_probes_disks() {
    let world = World::with(Options::two_copies()).await;
    let mut service = admin_service(&world);
    let mut nodes = raft_machine::queries::nodes(&world.metadata.local()).unwrap();
    service.access.own = nodes.remove(0).1.name;
    world.change_policy(|policy| policy.backends[0].node = Some(service.access.own.clone()));
    world.put("k", &bytes(1, 100)).await.unwrap();
    let no_directory = tempfile::NamedTempFile::new().unwrap();
    let policy = world.attached.policy();
    service
        .access
        .disks
        .register(&policy.backends[0].name, no_directory.path(), true);

    for (caller, is_probed) in [(Caller::Operator, true), (Caller::Monitor, false)] {
        let (status, health) = service.assess_for(caller).await;
        assert_eq!(format!("{:?}", status.problems).contains("is failing"), is_probed);
        assert_eq!(health.survivable_backend_failures, Some((!is_probed).into()));
        assert_eq!(health.under_replicated_blobs, 0);
    }
    drop(service);
    world.finish().await;
}
