//! Feature levels: which nodes block an upgrade, and that only an admin raises the level.

use std::time::Duration;

use api_admin::AdminCaller;
use node_common::findings::Code;
use node_storage::node_report::About;
use node_storage::testing::{Options, World, bytes};
use raft_types::records::NodeRecord;
use raft_types::{FeatureLevel, NodeId, SessionId};

use super::admin_service;
use super::findings::shows;
use super::status::{node, received};
use crate::base::error::Error;
use crate::base::service::ReceivedReport;
use crate::handlers::upgrade::Levels;

/// A node that knows levels up to this one, and one that says nothing of it.
fn knows(id: u64, newest_level: u32) -> ((NodeId, NodeRecord), (NodeId, ReceivedReport)) {
    let (id, mut record) = node(id);
    record.session = Some(SessionId(id.0));
    let about = About {
        newest_level,
        oldest_level: newest_level.min(1),
        ..About::default()
    };
    ((id, record), (id, received(about)))
}

fn levels(present: u32, known: [u32; 3]) -> Levels {
    let (nodes, received) = (1..).zip(known).map(|(id, level)| knows(id, level)).unzip();
    Levels {
        present: FeatureLevel(present),
        nodes,
        received,
    }
}

/// Why each node holds the upgrade back.
fn held(levels: &Levels) -> Vec<Option<String>> {
    let nodes = levels.upgrade().nodes.into_iter();
    nodes.map(|node| node.holds_back).collect()
}

#[test]
fn outdated_or_unreachable_node_blocks_next_level() {
    assert_eq!(held(&levels(2, [3, 3, 3])), [None, None, None]);
    assert_eq!(held(&levels(3, [3, 3, 3])), [None, None, None]);
    let [upgraded, earlier, silent] = held(&levels(2, [4, 3, 0])).try_into().unwrap();
    assert_eq!(upgraded, None);
    assert!(earlier.unwrap().contains("no level above 3"));
    assert!(silent.unwrap().contains("no level above 0"));

    let mut levels = levels(2, [3, 3, 3]);
    levels.received.remove(&NodeId(2));
    levels.received.get_mut(&NodeId(3)).unwrap().age = Duration::from_secs(60);
    let [upgraded, unknown, gone] = held(&levels).try_into().unwrap();
    assert_eq!(upgraded, None);
    for why in [unknown, gone] {
        assert!(why.unwrap().contains("unreachable from the leader"));
    }
}

#[tokio::test]
async fn a_new_cluster_is_at_the_newest_level_and_has_nothing_to_raise() {
    let world = World::new().await;
    let admin_service = admin_service(&world);
    world.jobs.send_report().await;
    let admin = AdminCaller::without_role("ann".to_owned());
    let upgrade = admin_service.upgrade().await.unwrap();
    let newest = FeatureLevel::NEWEST.0;
    assert_eq!((upgrade.feature_level, upgrade.newest_level), (newest, newest));
    assert_eq!(upgrade.features, []);
    let [node] = &upgrade.nodes[..] else {
        panic!("{upgrade:?}")
    };
    assert_eq!((node.oldest_level, node.newest_level), (1, newest));
    assert_eq!(admin_service.finalize_upgrade(&admin).await.unwrap(), upgrade);
    assert_eq!(admin_service.status().await.feature_level, newest);
    drop(admin_service);
    world.finish().await;
}

#[tokio::test]
async fn upgrade_warns_of_writes_that_it_would_refuse() {
    let world = Box::pin(World::with_level(10, Options::two_copies())).await;
    world.put("k", &bytes(1, 100_000)).await.unwrap();
    let service = admin_service(&world);
    world.jobs.send_report().await;
    for (quota, is_full) in [(1 << 30, false), (150_000, true)] {
        let quotas = [("memory-2".parse().unwrap(), quota)];
        world.attached.quotas().adopt(0, quotas.into());
        let features = service.upgrade().await.unwrap().features;
        let warning = features
            .iter()
            .find(|feature| feature.what.starts_with("warning: "));
        let names_backend = warning.map(|warning| warning.what.contains("memory-2 is full"));
        assert_eq!(names_backend, is_full.then_some(true), "{features:?}");
    }
    assert!(!shows(&world, Code::WritesRefused).await);
    world.put("before", &bytes(2, 100_000)).await.unwrap();

    world.jobs.send_report().await;
    let admin = AdminCaller::without_role("ann".to_owned());
    service.finalize_upgrade(&admin).await.unwrap();
    assert!(shows(&world, Code::WritesRefused).await);
    world.put("after", &bytes(3, 100_000)).await.unwrap_err();
    drop(service);
    world.shutdown().await;
}

#[tokio::test]
async fn only_what_an_earlier_life_has_left_is_given_up() {
    let world = World::new().await;
    let admin_service = admin_service(&world);
    let admin = AdminCaller::without_role("ann".to_owned());
    assert_eq!(admin_service.quarantines().await.unwrap(), []);
    for incarnation in [0, 1, 2] {
        let refused = admin_service
            .end_quarantine(&admin, incarnation)
            .await
            .unwrap_err();
        assert!(matches!(refused, Error::NotFound(_)), "{refused:?}");
    }
    drop(admin_service);
    world.finish().await;
}
