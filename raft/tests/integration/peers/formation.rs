//! Cluster formation, and cases where nodes must not form a cluster.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use raft::{Condition, Error, NodeOptions, Witness};
use raft_machine::queries;

use crate::peers::cluster::{Cluster, create, exists, soon};

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_found_one_cluster_and_know_each_other() {
    let cluster = Cluster::found().await;
    let identity = cluster.handle(0).identity().clone();
    for number in 0..3 {
        let own = cluster.handle(number).identity().clone();
        assert_eq!(own.cluster, identity.cluster);
        assert_eq!(own.node.0, number as u64 + 1);
        let view = cluster.handle(number).read().await.unwrap();
        let bound = queries::identity(&view).unwrap().unwrap();
        assert_eq!(bound.cluster, identity.cluster);
        let nodes = queries::nodes(&view).unwrap();
        let nodes: Vec<_> = nodes.into_iter().map(|(id, node)| (id.0, node.name)).collect();
        let expected = (0..3).map(|number| (number as u64 + 1, cluster.name(number).clone()));
        assert_eq!(nodes, expected.collect::<Vec<_>>());
    }
    cluster.assert_equal_states().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nobody_founds_a_cluster_while_a_peer_is_missing() {
    let mut cluster = Cluster::prepare(3, NodeOptions::default());
    let first = tokio::spawn(cluster.starting(0));
    let second = tokio::spawn(cluster.starting(1));
    // Both have asked each other many times by then.
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert!(!first.is_finished() && !second.is_finished());
    let third = soon("the third start", cluster.starting(2)).await.unwrap();
    let first = soon("the first start", first).await.unwrap().unwrap();
    let second = soon("the second start", second).await.unwrap().unwrap();
    let founded = third.handle().identity().cluster;
    assert_eq!(first.handle().identity().cluster, founded);
    assert_eq!(second.handle().identity().cluster, founded);
    for (number, node) in [first, second, third].into_iter().enumerate() {
        cluster.put(number, node);
    }
    cluster.assert_equal_states().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_lost_its_disk_is_refused_and_founds_nothing() {
    let mut cluster = Cluster::found().await;
    let session = cluster.session(0).await;
    create(&session, "kept").await;
    drop(session);
    for lost in [2, 0] {
        cluster.shut_down(lost).await;
        let data = cluster.folder(lost).join("data");
        let aside = cluster.folder(lost).join("aside");
        std::fs::rename(&data, &aside).unwrap();
        let Err(error) = soon("a refusal", cluster.starting(lost)).await else {
            panic!("a node without its disk has started")
        };
        assert!(
            matches!(&error, Error::Formation(why) if why.contains("lost its disk")),
            "{error}"
        );
        std::fs::remove_dir_all(&data).unwrap();
        std::fs::rename(&aside, &data).unwrap();
        cluster.start(&[lost]).await;
    }
    assert!(exists(&cluster.handle(0), "kept").await);
    cluster.assert_equal_states().await;
}

/// Knows of a cluster, as a backend does.
struct Knows;

impl Witness for Knows {
    fn objection(&self) -> BoxFuture<'_, Option<String>> {
        async { Some("the witness knows a cluster".to_owned()) }.boxed()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_that_have_all_lost_their_disks_found_no_second_cluster() {
    let mut cluster = Cluster::prepare(3, NodeOptions::default());
    cluster.witness = Some(Arc::new(Knows));
    let others = [1, 2].map(|number| tokio::spawn(cluster.starting(number)));
    let Err(error) = soon("a refusal", cluster.starting(0)).await else {
        panic!("a second cluster was founded")
    };
    assert!(
        matches!(&error, Error::Formation(why) if why == "the witness knows a cluster"),
        "{error}"
    );
    for other in others {
        assert!(!other.is_finished());
        other.abort();
    }
    for number in 0..3 {
        let store = soon("a free directory", cluster.opened(number)).await.unwrap();
        assert_eq!(store.condition(), Condition::Pristine);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_founding_that_is_cut_off_is_completed_by_the_next_start() {
    let mut cluster = Cluster::prepare(3, NodeOptions::default());
    // Killed at some moment between the first word and the first entry, again and again.
    for millis in [150, 250, 400, 650] {
        let starting: Vec<_> = (0..3)
            .map(|number| tokio::spawn(cluster.starting(number)))
            .collect();
        tokio::time::sleep(Duration::from_millis(millis)).await;
        for start in starting {
            start.abort();
            if let Ok(Ok(node)) = start.await {
                drop(node);
            }
        }
        for number in 0..3 {
            let store = soon("a free directory", cluster.opened(number)).await.unwrap();
            eprintln!("after {millis} ms node {number} is {:?}", store.condition());
        }
    }
    cluster.start(&[0, 1, 2]).await;
    let session = cluster.session(2).await;
    create(&session, "after-all").await;
    assert!(exists(&cluster.handle(0), "after-all").await);
    cluster.assert_equal_states().await;
}
