//! Membership changes are invisible to clients: the history stays linearizable while the cluster grows, replaces
//! dead nodes and removes its leader. A node that is not a member is told why it is rejected.

use std::sync::Arc;
use std::time::Duration;

use cluster_tests::checker::{Limits, check};
use cluster_tests::history::chance::{self, Phase};
use cluster_tests::history::{Condition, Recorder, RecordingClient};
use cluster_tests::{Cluster, Rng, say, wait};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// Clients of each node, on so few keys that they meet.
const CLIENTS: u64 = 2;
const KEYS: u64 = 4;
/// Operations that are answered between two changes.
const REPLIES: u64 = 60;
/// How long a step may take. Debug builds on a busy machine are slow.
const PATIENCE: Duration = Duration::from_secs(120);
/// The exit code of a node that no start heals: units name it, so that nobody starts it again.
const FOR_OPERATOR: i32 = 5;
/// The exit code of a node that was not started, and may be the next time.
const NOT_STARTED: i32 = 1;

#[tokio::test(flavor = "multi_thread")]
async fn one_node_grows_to_three_and_to_five_while_clients_write() {
    let test = "one_node_grows_to_three_and_to_five_while_clients_write";
    let mut rig = Rig::start(test, 5, "  voters: 5\n").await;
    let token = rig.token(&["--uses", "4"]).await;
    for number in 1..5 {
        rig.until_busy().await;
        rig.join(number, &token).await;
        if number % 2 == 0 {
            rig.until_voters(number + 1).await;
        }
    }
    // The one with which it began is one of five.
    rig.kill(0);
    rig.until_busy().await;
    rig.restart(0).await;
    rig.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_node_is_replaced_and_the_leader_goes_while_clients_write() {
    let test = "a_dead_node_is_replaced_and_the_leader_goes_while_clients_write";
    let mut rig = Rig::start(test, 5, "").await;
    let token = rig.token(&["--uses", "4"]).await;
    for number in [1, 2] {
        rig.join(number, &token).await;
    }
    rig.until_voters(3).await;
    rig.until_busy().await;
    rig.kill(2);
    rig.join(3, &token).await;
    rig.until_busy().await;
    rig.admin(&["nodes", "replace", "n3", "n4"]).await;
    rig.until_members(&["n1", "n2", "n4"]).await;
    rig.until_voters(3).await;

    // What comes back does not belong any more.
    let node = rig.cluster.node_mut(2);
    node.run();
    let status = node.end().await;
    assert_eq!(status.code(), Some(FOR_OPERATOR), "{}", node.log());
    assert!(
        node.log().contains("this node was removed from the cluster"),
        "{}",
        node.log()
    );

    rig.join(4, &token).await;
    rig.until_busy().await;
    let leader = rig.cluster.leader().await;
    rig.down(leader, "the leader is removed");
    let name = rig.cluster.name(leader);
    rig.admin(&["nodes", "remove", &name]).await;
    let status = rig.cluster.node_mut(leader).end().await;
    let log = rig.cluster.node(leader).log();
    assert_eq!(
        status.code(),
        Some(FOR_OPERATOR),
        "it says that it was removed: {log}"
    );
    let staying: Vec<_> = ["n1", "n2", "n4", "n5"]
        .into_iter()
        .filter(|other| *other != name)
        .collect();
    rig.until_members(&staying).await;
    rig.until_voters(3).await;
    rig.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn whoever_may_not_join_is_told_why_and_nobody_founds_a_second_cluster() {
    let mut rig = Rig::start("whoever_may_not_join_is_told_why", 4, "").await;
    let once = rig.token(&[]).await;
    rig.join(1, &once).await;

    let (code, why) = rig.refusal(2, &once).await;
    assert!(why.contains("the token is used up"), "{why}");
    assert_eq!(code, Some(FOR_OPERATOR), "{why}");

    let short = rig.token(&["--ttl", "1ms"]).await;
    let (code, why) = rig.refusal(2, &short).await;
    assert!(why.contains("the token has expired"), "{why}");
    assert_eq!(code, Some(FOR_OPERATOR), "{why}");

    let for_another = rig.token(&["--name", "n9"]).await;
    let (code, why) = rig.refusal(2, &for_another).await;
    assert!(why.contains("the token is for n9"), "{why}");
    assert_eq!(code, Some(FOR_OPERATOR), "{why}");

    let (code, why) = rig.refusal(2, "no-token").await;
    assert!(why.contains("invalid join token"), "{why}");
    assert_eq!(code, Some(NOT_STARTED), "{why}");

    // A node that has lost its disk.
    rig.kill(1);
    std::fs::remove_dir_all(rig.cluster.node(1).data_dir()).unwrap();
    let fresh = rig.token(&[]).await;
    let (code, why) = rig.refusal(1, &fresh).await;
    assert!(why.contains("the node has lost its disk"), "{why}");
    assert_eq!(code, Some(FOR_OPERATOR), "{why}");

    // None of them has cost the last token its use.
    rig.join(2, &fresh).await;
    // What its session may still read is not deleted before it is given up.
    rig.admin(&["nodes", "remove", "n2"]).await;
    rig.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn wiped_founder_does_not_bootstrap_a_second_cluster() {
    let test = "wiped_founder_does_not_bootstrap_a_second_cluster";
    let mut rig = Rig::start(test, 3, "").await;
    let token = rig.token(&["--uses", "2"]).await;
    for number in [1, 2] {
        rig.join(number, &token).await;
    }
    rig.until_voters(3).await;
    rig.kill(0);
    std::fs::remove_dir_all(rig.cluster.node(0).data_dir()).unwrap();
    // Its file names nobody whom it could ask.
    let node = rig.cluster.node_mut(0);
    node.run();
    assert!(!node.end().await.success());
    let why = node.last_words();
    assert!(
        why.contains("backend disk belongs to cluster") && why.contains("rejoin the cluster"),
        "{why}"
    );

    // Its data directory is still that of a new node, which may join.
    rig.admin(&["nodes", "remove", "n1"]).await;
    rig.until_members(&["n2", "n3"]).await;
    let token = rig.token(&[]).await;
    rig.cluster.give_token(0, &token);
    rig.cluster.let_join(0, 1);
    rig.restart(0).await;
    rig.until_voters(3).await;
    rig.finish().await;
}

/// Follows `docs/guides/manual-setup.md#change-the-membership`, with a likely mistake: giving the new nodes the secret
/// of `pki init`.
#[tokio::test(flavor = "multi_thread")]
async fn standalone_node_grows_and_rejects_a_wrong_secret() {
    let mut cluster = Cluster::prepare_shared_growing(3, "").await;
    let secret = cluster.pki().join("cluster.secret");
    let first = cluster.node_mut(0);
    first.configure(&format!("  secret_file: {}\n", secret.display()), "");
    let file = first.folder().join("holdfast.yaml");
    let grown = std::fs::read_to_string(&file).unwrap();
    let (alone, _) = grown.split_once("node_name:").unwrap();
    std::fs::write(&file, alone.replace("    shared: true\n", "")).unwrap();
    first.run();
    first.ready().await;
    first.client().put("/early", "").await.expect(200);
    first
        .client()
        .put("/early/object", "of one node")
        .await
        .expect(200);
    assert!(first.stop().await.success());

    std::fs::write(&file, grown).unwrap();
    let mut rig = Rig::on("standalone_node_grows_and_rejects_a_wrong_secret", cluster).await;
    let token = rig.token(&["--uses", "2"]).await;
    for number in [1, 2] {
        rig.cluster.give_token(number, &token);
        rig.cluster.node_mut(number).run();
    }
    for number in [1, 2] {
        let node = rig.cluster.node_mut(number);
        assert!(!node.end().await.success());
        assert!(node.last_words().contains("a different secret"), "{}", node.log());
    }
    rig.until_busy().await;
    rig.until_voters(1).await;

    std::fs::copy(rig.cluster.node(0).data_dir().join("cluster.secret"), secret).unwrap();
    for number in [1, 2] {
        rig.join(number, &token).await;
    }
    rig.until_voters(3).await;
    assert_eq!(
        rig.cluster.client(2).get("/early/object").await.text(),
        "of one node"
    );
    rig.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_joiner_with_another_master_key_gets_no_vote() {
    let mut rig = Rig::on(
        "a_joiner_with_another_master_key",
        Cluster::prepare_shared_growing(3, "").await,
    )
    .await;
    rig.until_busy().await;
    let token = rig.token(&["--uses", "2"]).await;
    rig.join(1, &token).await;
    let joiner = rig.cluster.node(2);
    let (right, wrong) = (
        joiner.master_key().display().to_string(),
        joiner.folder().join("wrong.key"),
    );
    std::fs::copy(&right, &wrong).unwrap();
    std::fs::write(&wrong, "q2n8Y0mJ1c7Zr5Kx9wTeLhV3uB6aDfGs4oPiNyXlE0U=").unwrap();
    joiner.configure(&right, wrong.to_str().unwrap());
    rig.cluster.give_token(2, &token);
    let joiner = rig.cluster.node_mut(2);
    joiner.run();
    assert!(!joiner.end().await.success());
    assert!(joiner.last_words().contains("master key"), "{}", joiner.log());
    rig.until_busy().await;
    rig.until_voters(1).await;

    rig.cluster.node(2).configure(wrong.to_str().unwrap(), &right);
    rig.join(2, &token).await;
    rig.until_voters(3).await;
    rig.finish().await;
}

/// A cluster, and clients of each node whose answers are judged in the end.
struct Rig {
    cluster: Cluster,
    recorder: Recorder,
    keys: Arc<[Arc<str>]>,
    /// One for each node; of those that are not there, nobody listens.
    phases: Vec<watch::Sender<Phase>>,
    clients: JoinSet<()>,
    rng: Rng,
}

impl Rig {
    /// One node with its clients; others can join.
    async fn start(test: &str, size: usize, extra: &str) -> Self {
        Self::on(test, Cluster::prepare_shared_growing(size, extra).await).await
    }

    /// The same, of nodes that are prepared.
    async fn on(test: &str, mut cluster: Cluster) -> Self {
        let (rng, size) = (Rng::of_test(test), cluster.size());
        cluster.node_mut(0).run();
        cluster.node_mut(0).ready().await;
        cluster.client(0).put("/history", "").await.expect(200);
        let mut rig = Self {
            phases: (0..size).map(|_| watch::Sender::new(Phase::Down)).collect(),
            cluster,
            recorder: Recorder::new(),
            keys: (0..KEYS).map(|n| Arc::from(format!("k{n}"))).collect(),
            clients: JoinSet::new(),
            rng,
        };
        rig.serve(0);
        rig
    }

    /// Lets clients talk to a node that is ready for the first time.
    fn serve(&mut self, node: usize) {
        for n in 0..CLIENTS {
            let s3 = self.cluster.client(node);
            let client = RecordingClient::new(&format!("c{n}@n{}", node + 1), "history", s3, &self.recorder);
            let (keys, rng) = (Arc::clone(&self.keys), Rng::new(self.rng.draw()));
            self.clients
                .spawn(chance::work(client, keys, rng, self.phases[node].subscribe()));
        }
        self.phases[node].send_replace(Phase::Up);
    }

    /// The first node that runs and is to stay.
    fn somebody(&mut self) -> usize {
        let up = |phase: &watch::Sender<Phase>| *phase.borrow() == Phase::Up;
        self.phases.iter().position(up).expect("a node that is up")
    }

    async fn admin(&mut self, arguments: &[&str]) -> String {
        let asked = self.somebody();
        let said = self.cluster.node(asked).admin(arguments).await;
        said.unwrap_or_else(|error| panic!("{arguments:?}: {error}"))
    }

    async fn token(&mut self, arguments: &[&str]) -> String {
        let arguments = [&["nodes", "token"], arguments].concat();
        self.admin(&arguments).await
    }

    async fn join(&mut self, number: usize, token: &str) {
        self.recorder.mark("a node joins");
        self.cluster.give_token(number, token);
        self.cluster.node_mut(number).run();
        self.cluster.node_mut(number).ready().await;
        self.serve(number);
    }

    /// Why a node ends that tries to join, and with which exit code.
    async fn refusal(&mut self, number: usize, token: &str) -> (Option<i32>, String) {
        self.cluster.give_token(number, token);
        let node = self.cluster.node_mut(number);
        node.run();
        let status = node.end().await;
        (status.code(), node.last_words())
    }

    async fn until_listed(&mut self, what: &str, listed: impl Fn(&[serde_json::Value]) -> bool) {
        let asked = self.somebody();
        let node = self.cluster.node(asked);
        wait::until(what, PATIENCE, || async {
            let list = node.admin(&["--json", "nodes", "list"]).await?;
            let nodes: Vec<serde_json::Value> =
                serde_json::from_str(&list).map_err(|error| error.to_string())?;
            if listed(&nodes) { Ok(()) } else { Err(list) }
        })
        .await;
    }

    async fn until_voters(&mut self, count: usize) {
        self.until_listed("enough voters", |nodes| {
            let has_vote =
                |node: &&serde_json::Value| matches!(node["role"].as_str(), Some("leader" | "follower"));
            nodes.iter().filter(has_vote).count() == count
        })
        .await;
    }

    async fn until_members(&mut self, names: &[&str]) {
        self.until_listed("the members", |nodes| {
            let listed: Vec<_> = nodes.iter().filter_map(|node| node["name"].as_str()).collect();
            listed == names
        })
        .await;
    }

    /// Waits until a number of operations of chance have been answered.
    async fn until_busy(&mut self) {
        let enough = self.recorder.requests().answered + REPLIES + self.rng.below(REPLIES);
        wait::within("enough answers", PATIENCE, self.recorder.until_answered(enough)).await;
    }

    /// Lets the clients of a node wait, since it is about to die.
    fn down(&self, node: usize, what: &str) {
        self.phases[node].send_replace(Phase::Down);
        self.recorder.mark(what);
    }

    fn kill(&mut self, node: usize) {
        self.down(node, "a node is killed");
        self.cluster.node_mut(node).kill();
    }

    async fn restart(&mut self, node: usize) {
        self.cluster.node_mut(node).run();
        self.cluster.node_mut(node).ready().await;
        self.phases[node].send_replace(Phase::Up);
    }

    /// Judges what was seen, and compares what lies on the backend with what the state says.
    async fn finish(mut self) {
        self.until_busy().await;
        let up: Vec<_> = (0..self.phases.len())
            .filter(|node| *self.phases[*node].borrow() == Phase::Up)
            .collect();
        for phase in &self.phases {
            phase.send_replace(Phase::Over);
        }
        wait::within("the end of the clients", PATIENCE, async {
            while let Some(ended) = self.clients.join_next().await {
                ended.expect("a client ends in order");
            }
        })
        .await;
        for node in up.iter().copied() {
            let s3 = self.cluster.client(node);
            let last = RecordingClient::new(&format!("last@n{}", node + 1), "history", s3, &self.recorder);
            for key in self.keys.iter() {
                last.get(key, Condition::Always).await.expect("an answer");
            }
            assert!(last.list(&self.keys).await, "an answer");
        }
        let history = self.recorder.history();
        let report = check(&history, &Limits::default());
        say(&format!("{report}"));
        report.assert_faultless(&history);
        self.cluster.assert_no_orphans().await;
        self.cluster.assert_equal_states_of(&up).await;
    }
}
