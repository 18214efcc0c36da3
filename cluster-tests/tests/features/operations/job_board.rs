//! Jobs can be inspected and controlled through any node. A leader change loses neither a job's pause nor pending
//! garbage.

use std::time::Duration;

use cluster_tests::admin::{Said, admin_at};
use cluster_tests::{Cluster, Store, backend, wait};
use serde_json::Value;

const PATIENCE: Duration = Duration::from_secs(90);

/// `holdfast admin` with these words, on the machine of a node.
pub(crate) fn admin(cluster: &Cluster, node: usize, words: &str) -> Said {
    admin_at(
        cluster.node(node).data_dir(),
        &words.split(' ').collect::<Vec<_>>(),
    )
}

/// Asks a node until its answer is as wanted.
pub(crate) async fn until_answer(
    cluster: &Cluster,
    node: usize,
    words: &str,
    holds: impl Fn(&Value) -> bool,
) {
    wait::until(words, PATIENCE, || async {
        let said = admin(cluster, node, &format!("{words} --json"));
        (said.code == 0 && holds(&said.json()))
            .then_some(())
            .ok_or(format!("{said:?}"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pause_survives_failover_and_outage_blocks_one_backend() {
    let (disk, bucket) = (Store::fs("disk"), Store::s3("bucket"));
    let extra = "replication: {factor: 2}\nbackend_circuit_breaker: {open_timeout: 200ms}\n";
    let mut cluster = Cluster::start_over(3, &[&disk, &bucket], extra).await;
    until_answer(&cluster, 0, "backends list", |list| {
        list[0]["state"] == "active" && list[1]["state"] == "active"
    })
    .await;
    cluster.let_lead(0).await;
    admin(&cluster, 1, "jobs pause collect").expect(0);
    let s3 = cluster.client(0);
    s3.put("/kept", "").await.expect(200);
    s3.put("/kept/k", "dies").await.expect(200);
    s3.put("/kept/k", "lives").await.expect(200);
    // What an upload leaves whose node dies before the commit.
    for store in [&disk, &bucket] {
        let path = backend::attempts(store.folder()).remove(0).path;
        let mut orphan = path.to_str().unwrap().to_owned();
        orphan.pop();
        std::fs::copy(&path, orphan + "9").unwrap();
    }

    cluster.node_mut(0).kill();
    cluster.leader_among(&[1, 2]).await;
    cluster.node_mut(0).run();
    cluster.node_mut(0).ready().await;
    until_answer(&cluster, 0, "garbage", |garbage| {
        garbage["sessions"]
            .as_array()
            .unwrap()
            .iter()
            .all(|session| session["sealed"] == false)
    })
    .await;
    let stored = || [&disk, &bucket].map(|store| backend::attempts(store.folder()).len());
    assert_eq!(stored(), [3, 3], "a scheduled sweep keeps finished replicas");
    let requested = admin(&cluster, 0, "jobs run sweep").expect(0);
    assert!(
        requested.words.contains("permanently deletes 1 replica"),
        "{requested:?}"
    );
    until_answer(&cluster, 0, "jobs", |_| stored() == [2, 2]).await;
    let shown = admin(&cluster, 0, "garbage").expect(0).out;
    assert!(shown.contains("collect: paused"), "{shown}");

    bucket.down();
    admin(&cluster, 2, "jobs resume collect").expect(0);
    for node in 0..3 {
        until_answer(&cluster, node, "jobs", |jobs| {
            jobs[0]["held"][0]["backend"] == "bucket" && backend::attempts(disk.folder()).len() == 1
        })
        .await;
    }
    bucket.up();
    cluster.assert_no_orphans().await;
}
