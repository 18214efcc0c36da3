//! A single node is linearizable per key across crashes. Many clients run conditional and unconditional writes,
//! deletes and reads on a few keys while the process is killed with SIGKILL or all connections are reset. The
//! history is checked at the end.

use std::sync::Arc;
use std::time::Duration;

use cluster_tests::checker::{Limits, check};
use cluster_tests::history::chance::{self, Phase};
use cluster_tests::history::{Condition, Recorder, RecordingClient};
use cluster_tests::node::{ACCESS_KEY, SECRET_KEY};
use cluster_tests::proxy::Link;
use cluster_tests::{Client, Node, NodeConfig, Rng, say, wait};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// Clients at once, on so few keys that they meet.
const CLIENTS: u64 = 8;
const KEYS: u64 = 4;
/// Kills of the ordinary run, and as many resets. Campaigns ask for more by `HOLDFAST_KILLS`.
const KILLS: u64 = 6;
/// Between two faults so many operations are answered, and up to twice as many.
const REPLIES: u64 = 150;
/// How long a step may take. Debug builds on a busy machine are slow.
const PATIENCE: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread")]
async fn clients_of_a_node_that_is_killed_see_one_order() {
    let mut rng = Rng::of_test("clients_of_a_node_that_is_killed_see_one_order");
    let kills =
        std::env::var("HOLDFAST_KILLS").map_or(KILLS, |text| text.parse().expect("a number of kills"));
    let mut node = Node::start(&NodeConfig::default()).await;
    node.client().put("/history", "").await.expect(200);
    let recorder = Recorder::new();
    let keys: Arc<[Arc<str>]> = (0..KEYS).map(|n| Arc::from(format!("k{n}"))).collect();
    let phase = watch::Sender::new(Phase::Up);
    let mut clients = JoinSet::new();
    // The clients come over a link, so that they can lose their connections though the node lives on.
    let link = Link::open(node.address()).await;
    let s3 = Client::new(link.address(), ACCESS_KEY, SECRET_KEY);
    for n in 0..CLIENTS {
        let client = RecordingClient::new(&format!("c{n}"), "history", s3.clone(), &recorder);
        let rng = Rng::new(rng.draw());
        clients.spawn(chance::work(client, Arc::clone(&keys), rng, phase.subscribe()));
    }
    // A fault has fired if it took at least one answer away.
    let (mut killed, mut reset, mut tried) = (0, 0, 0);
    while killed < kills || reset < kills {
        let enough = recorder.requests().answered + REPLIES + rng.below(REPLIES);
        within("enough answers", recorder.until_answered(enough)).await;
        tried += 1;
        assert!(
            tried < 4 * kills + 20,
            "{killed} kills and {reset} resets of {tried} have fired"
        );
        if killed > reset {
            let fault = recorder.mark("the connections are reset");
            link.reset();
            within("the end of what was sent", recorder.until_over(fault)).await;
            reset += u64::from(recorder.lost_at(fault) > 0);
            continue;
        }
        phase.send_replace(Phase::Down);
        let fault = recorder.mark("the node is killed");
        node.kill();
        within("the end of what was sent", recorder.until_over(fault)).await;
        killed += u64::from(recorder.lost_at(fault) > 0);
        node.run();
        node.ready().await;
        recorder.mark("the node is ready");
        phase.send_replace(Phase::Up);
    }
    phase.send_replace(Phase::Over);
    within("the end of the clients", async {
        while let Some(ended) = clients.join_next().await {
            ended.expect("a client ends in order");
        }
    })
    .await;
    let last = RecordingClient::new("last", "history", node.client(), &recorder);
    for key in keys.iter() {
        let got = last.get(key, Condition::Always).await.expect("an answer");
        assert_eq!(last.head(key, Condition::Always).await, Some(got));
    }
    assert!(last.list(&keys).await, "an answer");
    let history = recorder.history();
    let report = check(&history, &Limits::default());
    say(&format!(
        "{killed} kills and {reset} resets have met operations: {report}"
    ));
    report.assert_faultless(&history);
    chance::assert_has_teeth(&history);
    node.assert_no_orphans().await;
}

async fn within<T>(what: &str, step: impl Future<Output = T>) -> T {
    wait::within(what, PATIENCE, step).await
}
