//! Forced recovery of a single survivor; nodes of the previous incarnation are rejected.

use raft::{Beginning, NewLife, OtherNode, Role, Whereabouts};
use raft_types::{IncarnationCounter, NodeId};

use crate::peers::cluster::{Cluster, create, exists, soon};

/// Recovers a node whose peers are gone.
async fn recover(cluster: &Cluster, number: usize) -> NewLife {
    let store = cluster.opened(number).await.unwrap();
    let known = store.survey().unwrap();
    assert_eq!(known.voters.len(), 3);
    let beginning = Beginning {
        address: format!("{}.example.com:9100", cluster.name(number)),
        ..Beginning::default()
    };
    raft_time::spawn_blocking(move || store.recover(&beginning))
        .await
        .unwrap()
        .unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_survivor_goes_on_alone_and_the_earlier_life_cannot_reach_it() {
    let mut cluster = Cluster::found().await;
    let leader = cluster.leader(0).await;
    let session = cluster.session(leader).await;
    create(&session, "kept").await;
    drop(session);
    cluster.assert_equal_states().await;
    for number in 0..3 {
        cluster.shut_down(number).await;
    }
    let begun = recover(&cluster, 2).await;
    assert_eq!(begun.incarnation.counter, IncarnationCounter(2));
    assert_eq!(begun.node, NodeId(4));

    cluster.start(&[2]).await;
    let session = cluster.session(2).await;
    create(&session, "new").await;

    // The two others were not lost after all. They are a majority of the earlier life.
    cluster.start(&[0, 1]).await;
    let old = cluster.session(0).await;
    create(&old, "old").await;
    create(&session, "newer").await;
    let alone = cluster.handle(2);
    assert_eq!(alone.leadership().borrow().role, Role::Leader);
    for (bucket, new, earlier) in [
        ("kept", true, true),
        ("new", true, false),
        ("newer", true, false),
        ("old", false, true),
    ] {
        assert_eq!(exists(&alone, bucket).await, new, "{bucket}");
        assert_eq!(exists(&cluster.handle(0), bucket).await, earlier, "{bucket}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_stopped_node_hears_from_the_members_that_live() {
    let mut cluster = Cluster::found().await;
    cluster.shut_down(0).await;
    cluster.shut_down(1).await;
    let store = cluster.opened(0).await.unwrap();
    let others = soon(
        "an answer",
        store.others(cluster.peering(0), Whereabouts::default()),
    )
    .await;
    let of = |number: usize| -> &OtherNode {
        let name = cluster.name(number);
        others.iter().find(|other| other.name == *name).unwrap()
    };
    assert_eq!(others.len(), 2);
    assert!(of(1).answer.is_err(), "{others:?}");
    let lives = of(2).answer.as_ref().unwrap().unwrap();
    assert_eq!(lives.1.counter, IncarnationCounter(1));
}
