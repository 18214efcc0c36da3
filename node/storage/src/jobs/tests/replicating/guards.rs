//! Writes that must not reach the destination.

use raft_types::replication::{Replica, ReplicationChange, Revisions, Role};

use super::{Source, destination};
use crate::replication::Link;
use crate::testing::bytes;

#[tokio::test]
async fn suspended_versioning_stops_a_running_upload() {
    let source = Source::new().await;
    let link = Link::open(&source.world.gateway, source.bucket).await.unwrap();
    source.there.state.lock().suspends_during_upload = true;
    for size in [100_000, 1, 0] {
        Box::pin(source.world.put("a", &bytes(1, size))).await.unwrap();
        let version = source.current("a").version;
        let mut item = link.read("a".parse().unwrap(), version).await.unwrap().unwrap();
        item.follows = Some("0".to_owned());
        let error = link.send(&item).await.unwrap_err();
        assert!(error.to_string().contains("keeps no versions"), "{error}");
    }
    assert!(source.there.sizes("a").is_empty());
    drop(link);
    source.world.shutdown().await;
}

#[tokio::test]
async fn retag_does_not_return_a_deleted_version() {
    let source = Source::new().await;
    source.there.state.lock().role = Some(Role::Standby);
    source.there.state.lock().has_purged = true;
    let user = source.world.caller().user().parse().unwrap();
    source.change(ReplicationChange::Demote(user)).await;
    let origin = destination::origin(0);
    let replica = Replica {
        origin,
        modified: origin.time,
        revisions: Revisions::default(),
        etag: None,
        is_null: false,
        replaces_lost: false,
        expired: None,
    };
    source
        .world
        .put_replica("a", &bytes(1, 1), replica)
        .await
        .unwrap();
    source.change(ReplicationChange::Promote).await;
    for value in ["before the comparison", "after it"] {
        source.tag("a", value).await;
        source.step().await;
        assert_eq!(source.backlog(), (0, 0));
        assert!(source.there.sizes("a").is_empty());
    }
    source.repair().await;
    assert_eq!(source.there.sizes("a"), [1]);
    source.world.shutdown().await;
}
