//! A write acknowledged by one node is visible through every other node, and conditional requests hold across
//! nodes. Consistency under node and link failures is tested in `nemeses`.

use cluster_tests::Cluster;
use cluster_tests::held::HeldPut;
use tokio::task::JoinSet;

/// Writers of one race, and what they write to.
const RACERS: usize = 100;
const PRIZE: &str = "/race/prize";

#[tokio::test(flavor = "multi_thread")]
async fn what_was_acknowledged_by_one_node_every_node_reads_at_once() {
    let cluster = Cluster::start().await;
    cluster.client(0).put("/shared", "").await.expect(200);
    for round in 0..10 {
        for writer in 0..cluster.size() {
            let path = format!("/shared/object-{writer}");
            let body = format!("{round} by {writer}");
            cluster.client(writer).put(&path, body.clone()).await.expect(200);
            for reader in 0..cluster.size() {
                assert_eq!(cluster.client(reader).get(&path).await.expect(200).text(), body);
            }
        }
    }
    cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn of_many_racing_creators_through_all_nodes_exactly_one_wins() {
    let cluster = Cluster::start().await;
    cluster.client(0).put("/race", "").await.expect(200);
    let header = [("if-none-match", "*")];
    // All have been taken on while the key was free: nobody is refused early.
    let mut racers = Vec::new();
    for racer in 0..RACERS {
        let client = cluster.client(racer % cluster.size());
        let body = format!("racer {racer}").into();
        racers.push(HeldPut::begin(&client, PRIZE, &header, body).await);
    }
    let mut race = JoinSet::new();
    for (number, racer) in racers.into_iter().enumerate() {
        race.spawn(async move { (number, racer.finish().await) });
    }
    let statuses = race.join_all().await;
    let with = |wanted| statuses.iter().filter(move |(_, status)| *status == wanted);
    assert_eq!(
        (with(200).count(), with(412).count()),
        (1, RACERS - 1),
        "{statuses:?}"
    );
    for (winner, _) in with(200) {
        for reader in 0..cluster.size() {
            let prize = cluster.client(reader).get(PRIZE).await.expect(200);
            assert_eq!(prize.text(), format!("racer {winner}"));
        }
    }
    cluster.assert_no_orphans().await;
}
