//! One linearizability test: a cluster, its clients, and the final check of their history.

use std::time::{Duration, Instant};

use http::Method;
use tokio::task::JoinSet;

use crate::checker::Report;
use crate::cluster::Cluster;
use crate::history::Condition;
use crate::history::Reply;
use crate::history::chance::Phase;
use crate::s3::Client;
use crate::say::say;
use crate::seed::Rng;
use crate::trial::{Crowd, Faults, Page};
use crate::wait;

/// Clients of each node, on so few keys that they meet.
const CLIENTS: u64 = 2;
const KEYS: u64 = 4;
/// Between two faults so many requests are answered, and up to twice as many.
const REPLIES: u64 = 60;
/// How long a step may take. Debug builds on a busy machine are slow.
pub(super) const PATIENCE: Duration = Duration::from_secs(90);
/// Pause before a write is tried again that was not acknowledged.
const PAUSE: Duration = Duration::from_millis(10);
/// The metric of the last entry in a node's state.
pub const APPLIED: &str = "holdfast_raft_applied_index";
/// The metric of the snapshots that a process has taken from others.
pub const SNAPSHOTS_INSTALLED: &str = "holdfast_raft_snapshots_installed_total";
/// The bucket of a test.
const BUCKET: &str = "history";

/// A cluster, the clients of its nodes, and what has struck it.
#[derive(Debug)]
pub struct Trial {
    /// The cluster.
    pub cluster: Cluster,
    /// What chance decides with.
    pub rng: Rng,
    /// What has struck.
    pub faults: Faults,
    /// The clients.
    pub crowd: Crowd,
    test: String,
}

impl Trial {
    /// A new cluster of three, with clients at work. Prints the seed.
    pub async fn start(test: &str) -> Self {
        Self::on(test, Cluster::start().await).await
    }

    /// The same on one shared directory.
    pub async fn start_shared(test: &str) -> Self {
        Self::on(test, Cluster::start_shared().await).await
    }

    /// Like [`start`](Self::start) with a versioned bucket, so that clients create delete markers and delete versions by id.
    pub async fn versioned(test: &str) -> Self {
        let trial = Self::start(test).await;
        let enable = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
        let (s3, path) = (trial.cluster.client(0), format!("/{BUCKET}"));
        s3.send(Method::PUT, &path, &[("versioning", "")], &[], enable)
            .await
            .expect(200);
        trial
    }

    /// The same on a cluster that is ready.
    pub async fn on(test: &str, cluster: Cluster) -> Self {
        let rng = Rng::of_test(test);
        Self::with_clients(test, cluster, rng, CLIENTS, KEYS).await
    }

    /// The same with so many clients of each node, on so many keys.
    pub async fn with_clients(test: &str, cluster: Cluster, mut rng: Rng, clients: u64, keys: u64) -> Self {
        let page = Page::open(BUCKET, keys, &cluster.client(0)).await;
        let crowd = Crowd::start(&clients_of(&cluster), clients, page, &mut rng);
        Self {
            cluster,
            rng,
            faults: Faults::default(),
            crowd,
            test: test.to_owned(),
        }
    }

    /// Waits until a number of requests of chance have been answered.
    pub async fn until_busy(&mut self) {
        self.until_answered(REPLIES).await;
    }

    /// Waits until so many requests have been answered, and up to twice as many.
    ///
    /// # Panics
    /// A client has: it was told what contradicts itself.
    pub async fn until_answered(&mut self, requests: u64) {
        let page = self.crowd.page();
        let recorder = page.recorder();
        let enough = recorder.requests().answered + requests + self.rng.below(requests);
        wait::within("enough answers", PATIENCE, recorder.until_answered(enough)).await;
        self.crowd.assert_whole();
    }

    /// Writes into the history what happens to the cluster.
    pub fn mark(&self, what: &str) {
        self.crowd.page().recorder().mark(what);
    }

    /// Lets the clients of a node wait, since it is about to die.
    pub fn down(&self, node: usize, what: &str) {
        self.crowd.set(node, Phase::Down);
        self.mark(&format!("n{}: {what}", node + 1));
    }

    /// Lets them go on.
    pub fn up(&self, node: usize) {
        self.mark(&format!("n{} is ready", node + 1));
        self.crowd.set(node, Phase::Up);
    }

    /// All nodes but one.
    pub fn others(&self, node: usize) -> Vec<usize> {
        (0..self.cluster.size()).filter(|other| *other != node).collect()
    }

    /// Waits until the log no longer holds what a node lacks that is away: whoever leads waits for nobody who was
    /// silent for ten seconds. The others must have work to do meanwhile.
    pub async fn until_beyond_the_log(&self, away: usize, applied: f64) {
        wait::until("a log that begins later", PATIENCE, || async {
            let leader = self.cluster.leader_among(&self.others(away)).await.node;
            let metric = |name| async move {
                let value = self.cluster.node(leader).metric(name).await;
                value.ok_or(format!("n{} has no {name}", leader + 1))
            };
            let begins = metric(APPLIED).await? - metric("holdfast_raft_log_entries").await?;
            if begins > applied + 1.0 {
                Ok(())
            } else {
                Err(format!("it begins at {begins}, and {applied} was applied"))
            }
        })
        .await;
    }

    /// Sends a write through each of these nodes, again until it is acknowledged; how long the slowest took.
    pub async fn until_writable(&self, nodes: &[usize]) -> Duration {
        let begun = Instant::now();
        let page = self.crowd.page();
        let mut writes = JoinSet::new();
        for node in nodes {
            let client = page.client(&format!("probe@n{}", node + 1), self.cluster.client(*node));
            let key = page.keys()[node % page.keys().len()].clone();
            writes.spawn(async move {
                while client.put(&key, Condition::Always, 0).await.1 != Some(Reply::Done) {
                    tokio::time::sleep(PAUSE).await;
                }
            });
        }
        wait::within("an acknowledged write", PATIENCE, writes.join_all()).await;
        begun.elapsed()
    }

    /// Lets the clients finish, judges what they saw, and compares the nodes' states with each other and
    /// with what lies on the backend.
    ///
    /// # Panics
    /// No order explains what was seen, the states differ, or the backend holds something else.
    pub async fn finish(mut self) -> Report {
        self.until_busy().await;
        let page = self.crowd.page();
        self.crowd.finish().await;
        page.read_through(&clients_of(&self.cluster)).await;
        let judged = {
            let page = page.clone();
            tokio::task::spawn_blocking(move || page.judge())
        };
        let report = judged.await.expect("a verdict");
        say(&format!("{}: {}: {report}", self.test, self.faults));
        report.assert_faultless(&page.history());
        self.cluster.sweep_interrupted_writes().await;
        self.cluster.assert_no_orphans().await;
        self.cluster.assert_equal_states().await;
        report
    }
}

/// A client of each node.
pub fn clients_of(cluster: &Cluster) -> Vec<Client> {
    (0..cluster.size()).map(|node| cluster.client(node)).collect()
}
