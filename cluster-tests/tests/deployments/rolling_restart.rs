//! A rolling restart behind a load balancer is invisible to clients, even to those that never retry.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use cluster_tests::balancer::{Balancer, Kind};
use cluster_tests::node::{ACCESS_KEY, SECRET_KEY};
use cluster_tests::{Client, Cluster, say, wait};
use http::Method;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// Clients that work all the time, each on keys of its own.
const CLIENTS: usize = 6;
/// So many requests are answered before a node is stopped, and after the last one is back.
const REQUESTS: u64 = 150;
/// How long a step may take. Debug builds on a busy machine are slow.
const PATIENCE: Duration = Duration::from_secs(90);

#[tokio::test(flavor = "multi_thread")]
async fn rolling_restart_behind_nginx_fails_no_request() {
    restart_behind(Kind::Nginx, "rolling_restart_behind_nginx_fails_no_request").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rolling_restart_behind_haproxy_fails_no_request() {
    restart_behind(Kind::Haproxy, "rolling_restart_behind_haproxy_fails_no_request").await;
}

async fn restart_behind(kind: Kind, test: &str) {
    let mut cluster = Cluster::prepare_shared(3, "").await;
    cluster.slow_down_idle_jobs();
    for node in 0..3 {
        let node = cluster.node_mut(node);
        node.configure("  listen_addr:", "  shutdown_delay: 3s\n  listen_addr:");
        node.run();
    }
    for node in 0..3 {
        cluster.node_mut(node).ready().await;
    }
    cluster.client(0).put("/rolling", "").await.expect(200);
    let addresses = [0, 1, 2].map(|node| cluster.node(node).address());
    let Some(balancer) = Balancer::start(kind, test, addresses).await else {
        return;
    };
    let clients = Clients::start(&balancer);
    let mut leaders = 0;
    for node in 0..3 {
        clients.until_answered(REQUESTS).await;
        leaders += u32::from(cluster.leader().await == node);
        let node = cluster.node_mut(node);
        node.signal("TERM");
        // It says at once that it will go, and serves whoever comes all the same.
        wait::until("the readiness", PATIENCE, || async {
            let status = node.status_of("/health/ready").await;
            (status == Some(503)).then_some(()).ok_or(format!("{status:?}"))
        })
        .await;
        node.client()
            .put("/rolling/late", "still served")
            .await
            .expect(200);
        assert!(node.end().await.success());
        node.run();
        node.ready().await;
    }
    clients.until_answered(REQUESTS).await;
    let answered = clients.finish().await;
    say(&format!(
        "{kind:?}: {answered} requests were answered, {leaders} leaders restarted"
    ));
    assert!(leaders > 0, "a leader was among them");
    cluster.assert_no_orphans().await;
}

/// Clients at work, until the first request that fails.
struct Clients {
    tasks: JoinSet<()>,
    answered: Arc<watch::Sender<u64>>,
    over: Arc<AtomicBool>,
}

impl Clients {
    fn start(balancer: &Balancer) -> Self {
        let mut clients = Self {
            tasks: JoinSet::new(),
            answered: Arc::new(watch::Sender::new(0)),
            over: Arc::default(),
        };
        for number in 0..CLIENTS {
            let client = Client::new(balancer.address(), ACCESS_KEY, SECRET_KEY).without_retries();
            let (answered, over) = (Arc::clone(&clients.answered), Arc::clone(&clients.over));
            clients.tasks.spawn(async move {
                let mut round = 0;
                while !over.load(Ordering::Relaxed) {
                    work(&client, number, round, &answered).await;
                    round += 1;
                }
            });
        }
        clients
    }

    /// Waits until so many further requests are answered.
    async fn until_answered(&self, requests: u64) {
        let mut answered = self.answered.subscribe();
        let enough = *answered.borrow() + requests;
        let reached = answered.wait_for(|answered| *answered >= enough);
        let reached = wait::within("enough answers, none of them a failure", PATIENCE, reached);
        reached.await.expect("clients that work");
    }

    /// Ends them; the number of answers.
    async fn finish(mut self) -> u64 {
        self.over.store(true, Ordering::Relaxed);
        while let Some(ended) = self.tasks.join_next().await {
            ended.expect("no request that failed");
        }
        *self.answered.borrow()
    }
}

/// Writes, reads, lists and deletes; each step must succeed at its first try.
async fn work(client: &Client, number: usize, round: u64, answered: &watch::Sender<u64>) {
    static REQUEST: AtomicU64 = AtomicU64::new(0);
    let path = format!("/rolling/{number}/{}", round % 5);
    let body = format!("{number} in round {round}");
    let steps = [
        (Method::PUT, path.as_str(), body.as_str(), 200),
        (Method::GET, &path, "", 200),
        (Method::HEAD, &path, "", 200),
        (Method::GET, "/rolling", "", 200),
        (Method::DELETE, &path, "", 204),
        (Method::GET, &path, "", 404),
    ];
    for (method, path, sent, expected) in steps {
        let request = REQUEST.fetch_add(1, Ordering::Relaxed);
        let answer = client
            .try_send(method.clone(), path, &[], &[], sent.to_owned())
            .await;
        let answer = answer.unwrap_or_else(|error| panic!("request {request}, {method} {path}: {error:?}"));
        assert_eq!(
            answer.status,
            expected,
            "request {request}, {method} {path}: {}",
            answer.text()
        );
        if method == Method::GET && expected == 200 && path != "/rolling" {
            assert_eq!(answer.text(), body);
        }
        answered.send_modify(|answered| *answered += 1);
    }
}
