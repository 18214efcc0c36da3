//! The nodes share one cache, and a read does not depend on the node that holds its chunks.

use std::time::Duration;

use cluster_tests::{Cluster, Store, wait};

use super::{Object, PAGE, SMALLEST, STREAMED, run_with_cache, until_disk_tiers};

const NODES: usize = 3;
/// Far above a miss on a busy machine, and below the time in which a connection to a hung peer fails.
const READ_LIMIT: Duration = Duration::from_secs(5);

#[tokio::test(flavor = "multi_thread")]
async fn slow_one_download_serves_every_node_also_after_a_restart() {
    let store = Store::s3("far");
    let mut cluster = start(&store).await;
    let mut groups = Vec::new();
    for (first, length) in [(0, PAGE), (100, STREAMED)] {
        let mut objects = Vec::new();
        for number in first..first + 20 {
            let object = Object::put(&cluster.client(0), number, length).await;
            assert!(object.read(&cluster.client(0), &store).await > 0);
            objects.push(object);
        }
        groups.push(objects);
    }
    for objects in &groups {
        assert_shared(&cluster, &store, objects).await;
    }

    for node in 0..NODES {
        cluster.node_mut(node).stop().await;
    }
    run_with_cache(&mut cluster).await;
    for objects in &groups {
        assert_shared(&cluster, &store, objects).await;
    }
    cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn overwrites_and_deletes_are_seen_through_every_node() {
    let store = Store::s3("far");
    let cluster = start(&store).await;
    let writer = cluster.client(1);
    for (number, length) in [(0, PAGE), (1, PAGE), (2, STREAMED), (3, STREAMED)] {
        let object = Object {
            path: "/bucket/key".to_owned(),
            ..Object::new(number, length)
        };
        writer.put(&object.path, object.body.clone()).await.expect(200);
        for node in 0..NODES {
            object.until_cached(&cluster.client(node), &store).await;
        }
    }
    writer.delete("/bucket/key").await.expect(204);
    for node in 0..NODES {
        cluster.client(node).get("/bucket/key").await.expect(404);
    }
    cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_a_hung_or_killed_home_is_a_miss() {
    let store = Store::s3("far");
    let mut cluster = start(&store).await;
    let leader = cluster.leader().await;
    let home = (leader + 1) % NODES;
    let s3 = cluster.client(leader);
    // With this many, each node is the home of some.
    let mut objects = Vec::new();
    for number in 0..30 {
        let object = Object::put(&s3, number, STREAMED).await;
        object.warm(&s3, &store).await;
        objects.push(object);
    }

    for is_killed in [false, true] {
        if is_killed {
            cluster.node_mut(home).kill();
        } else {
            cluster.node(home).pause();
        }
        let mut misses = 0;
        for object in &objects {
            let gets = wait::within("a read without its home", READ_LIMIT, object.read(&s3, &store)).await;
            misses += usize::from(gets > 0);
        }
        assert!(0 < misses && misses < objects.len(), "{misses} misses");

        if is_killed {
            run_with_cache(&mut cluster).await;
        } else {
            cluster.node(home).resume();
        }
        for object in &objects {
            object.until_cached(&s3, &store).await;
        }
    }
    cluster.assert_running();
    cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gateway_prefix_leaves_the_other_nodes_their_disk_tiers() {
    let store = Store::s3("far");
    let mut cluster = Cluster::prepare_over(NODES, &[&store], SMALLEST).await;
    cluster.advertise_peer_ports();
    for node in 0..NODES {
        cluster
            .node(node)
            .configure("  peer_addr:", "  gateway_prefix: gateway-\n  peer_addr:");
    }
    cluster.run_all().await;
    until_disk_tiers(cluster.node(0).data_dir(), NODES, |bytes| bytes > 0).await;
    cluster.assert_no_orphans().await;
}

async fn start(store: &Store) -> Cluster {
    let mut cluster = Cluster::prepare_over(NODES, &[store], SMALLEST).await;
    cluster.advertise_peer_ports();
    run_with_cache(&mut cluster).await;
    cluster.client(0).put("/bucket", "").await.expect(200);
    cluster
}

/// Asserts that three of these objects are read through every node without a provider request.
///
/// On a busy machine a peer can miss its deadline, so not all must be. Each object gets one attempt, because a
/// repeated read would hit even if the nodes shared and kept nothing.
async fn assert_shared(cluster: &Cluster, store: &Store, objects: &[Object]) {
    let mut shared = 0;
    for object in objects {
        let mut gets = 0;
        for node in 0..NODES {
            gets += object.read(&cluster.client(node), store).await;
        }
        if gets > 0 {
            // A peer that was slow is skipped for some seconds.
            tokio::time::sleep(Duration::from_secs(1)).await;
            continue;
        }
        shared += 1;
        if shared == 3 {
            return;
        }
    }
    panic!("only {shared} of {} objects needed no provider", objects.len());
}
