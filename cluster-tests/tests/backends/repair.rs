//! Copies follow the backends as these go and return, whoever leads.

use std::time::Duration;

use cluster_tests::wait::until;
use cluster_tests::{Cluster, Store, backend};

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

#[tokio::test]
async fn copies_of_a_backend_that_is_away_are_replaced_and_what_it_has_lost_is_found_on_its_return() {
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
