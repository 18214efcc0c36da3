//! Replicas are repaired as backends fail and return, whichever node is the leader.

use std::time::Duration;

use cluster_tests::wait::until;
use cluster_tests::{Cluster, Store, backend};

use crate::operations::job_board::admin;

const SETTINGS: &str = "replication: {factor: 2, unhealthy_threshold: 1s}\n\
                        backend_circuit_breaker: {failure_threshold: 1, open_timeout: 200ms}\n";
const LIMIT: Duration = Duration::from_secs(90);
const LENGTHS: [usize; 4] = [1, 4 << 10, 100 << 10, 2 << 20];

async fn until_holding(stores: &[&Store], expected: &[usize]) {
    until("the copies to lie where they belong", LIMIT, || async {
        let found: Vec<_> = stores
            .iter()
            .map(|store| backend::attempts(store.folder()).len())
            .collect();
        (found == expected)
            .then_some(())
            .ok_or(format!("{found:?} instead of {expected:?}"))
    })
    .await;
}

async fn read_all(cluster: &Cluster, node: usize) {
    for length in LENGTHS {
        let answer = cluster.client(node).get(&format!("/bucket/{length}")).await;
        assert!(answer.expect(200).body == vec![7; length]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn repair_covers_backend_outage_and_loss_found_on_return() {
    let (far, near, spare) = (Store::s3("far"), Store::fs("near"), Store::s3("spare"));
    let mut cluster = Cluster::start_over(3, &[&far, &near], SETTINGS).await;
    let leader = cluster.leader().await;
    let client = cluster.client(leader);
    client.put("/bucket", "").await.expect(200);
    for length in LENGTHS {
        client
            .put(&format!("/bucket/{length}"), vec![7; length])
            .await
            .expect(200);
    }
    until_holding(&[&far, &near], &[4, 4]).await;
    let stores = [&far, &near, &spare];
    cluster.set_stores(&stores);
    cluster.reload().await;

    far.down();
    // Nobody learns that a backend is down without a request to it.
    client.put("/bucket/late", "body").await.expect(200);
    until_holding(&stores, &[4, 5, 5]).await;

    let lost = backend::attempts(far.folder())
        .into_iter()
        .max_by_key(|file| file.size);
    std::fs::remove_file(lost.unwrap().path).unwrap();
    let next = (leader + 1) % 3;
    cluster.let_lead(next).await;
    far.up();
    // `spare` keeps the late object and the one that `far` has lost.
    until_holding(&stores, &[3, 5, 2]).await;
    read_all(&cluster, next).await;
    cluster.assert_no_orphans().await;
}

async fn until_alarm(cluster: &Cluster, expected: f64) {
    for node in 0..3 {
        until("the alarm", LIMIT, || async {
            let shown = cluster.node(node).metric("s3o_mass_suspicion").await;
            (shown == Some(expected))
                .then_some(())
                .ok_or(format!("{shown:?}"))
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn emptied_backend_raises_alarm_and_refills_on_resume() {
    /// More than the 32 that are no mass yet.
    const OBJECTS: usize = 40;
    let (emptied, sound) = (Store::fs("emptied"), Store::s3("sound"));
    let settings = "replication: {factor: 2}\nbackend_circuit_breaker: {open_timeout: 200ms}\n";
    let cluster = Cluster::start_over(3, &[&emptied, &sound], settings).await;
    let client = cluster.client(0).without_retries();
    cluster.client(0).put("/bucket", "").await.expect(200);
    for n in 0..OBJECTS {
        cluster
            .client(0)
            .put(&format!("/bucket/{n}"), "body")
            .await
            .expect(200);
    }
    until_holding(&[&emptied, &sound], &[OBJECTS; 2]).await;
    until_alarm(&cluster, 0.0).await;

    for file in backend::attempts(emptied.folder()) {
        std::fs::remove_file(file.path).unwrap();
    }
    // So that every read meets the loss, whichever backend is the faster.
    sound.down();
    for n in 0..OBJECTS {
        client.get(&format!("/bucket/{n}")).await.expect(503);
    }
    until_alarm(&cluster, 1.0).await;
    sound.up();
    assert!(admin(&cluster, 1, "status").expect(1).out.contains("repair"));

    admin(&cluster, 2, "jobs resume repair").expect(0);
    admin(&cluster, 1, "jobs run repair").expect(0);
    until_holding(&[&emptied, &sound], &[OBJECTS; 2]).await;
    until_alarm(&cluster, 0.0).await;
    cluster.assert_no_orphans().await;
}
