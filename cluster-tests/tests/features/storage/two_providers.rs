//! Three nodes over two providers, with clients running through everything that can happen to the providers.
//!
//! Both are `s3s-fs`, unless `HOLDFAST_SECOND_PROVIDER` is `garage`, or names a running server as
//! `ADDRESS BUCKET ACCESS_KEY SECRET`.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use cluster_tests::{Answer, Client, Cluster, Store, wait};
use cluster_tests_provider::{ACCESS_KEY, BUCKET, RealServer, SECRET_KEY, ServerKind};
use http::Method;
use serde_json::Value;
use tokio::sync::{RwLock, watch};
use tokio::task::JoinSet;

const FILE: &str = include_str!("../../../../node/config/src/tests/seeds/orchestrator-nomad.yaml");
/// Its sections that the harness writes itself, or that a node refuses.
const REPLACED: [&str; 5] = ["server:", "backends:", "encryption:", "database:", "rate_limit:"];
const QUOTA: u64 = 8 << 20;
const PATIENCE: Duration = Duration::from_secs(90);
/// Objects that each client keeps before it deletes its oldest.
const KEPT: usize = 6;

type Object = (String, Bytes);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_object_keeps_its_copies_through_outage_quota_drain_and_kills() {
    let (oci, r2, third) = (Store::s3("oci"), Bucket::second(), Store::fs("third"));
    let mut cluster = Cluster::start_over(3, &[&oci, &r2.store], &settings()).await;
    until_backend(&cluster, "r2", |row| row["state"] == "active").await;
    let nodes: Vec<Client> = (0..3).map(|number| cluster.client(number)).collect();
    let (rounds, mut progress) = watch::channel(0);
    let gate = Arc::new(RwLock::new(()));
    let mut clients = JoinSet::new();
    for number in 0..3 {
        let mut nodes = nodes.clone();
        nodes.rotate_left(number);
        clients.spawn(client(number, nodes.into(), rounds.clone(), Arc::clone(&gate)));
    }
    drop(rounds);
    go_on(&mut progress).await;

    oci.down();
    let mut objects = write(&nodes, "outage", 4, 100_000).await;
    kill_leader(&mut cluster, &mut progress).await;
    oci.up();
    for (path, _) in &objects {
        until_copies(&cluster, path, ["oci", "r2"]).await;
    }

    objects.extend(write(&nodes, "ballast", 10, 1 << 20).await);
    wait::until("a full backend", PATIENCE, || async {
        let (_, held) = r2.attempts().await?;
        assert!(held <= QUOTA, "{held} bytes lie under a quota of {QUOTA}");
        (held > QUOTA - (2 << 20))
            .then_some(())
            .ok_or(format!("{held} bytes"))
    })
    .await;
    go_on(&mut progress).await;

    let clients_held = gate.write().await;
    r2.until_counted(&cluster).await;
    drop(clients_held);

    let drain = ["backends", "drain", "r2", "--remove", "--detach"];
    cluster
        .node(0)
        .admin(&drain)
        .await
        .expect_err("one backend cannot hold two copies");
    cluster.set_stores(&[&oci, &r2.store, &third]);
    cluster.reload().await;
    until_backend(&cluster, "third", |row| row["state"] == "active").await;
    wait::until_often("the start of the drain", PATIENCE, || {
        cluster.node(0).admin(&drain)
    })
    .await;
    kill_leader(&mut cluster, &mut progress).await;
    until_backend(&cluster, "r2", |row| row["state"] == "removed").await;
    cluster.set_stores(&[&oci, &third]);
    cluster.reload().await;
    go_on(&mut progress).await;

    drop(progress);
    objects.extend(clients.join_all().await.into_iter().flatten());
    objects.sort();
    let listed = nodes[0].list("default").await;
    assert_eq!(
        listed,
        objects
            .iter()
            .map(|(path, _)| &path["/default/".len()..])
            .collect::<Vec<_>>()
    );
    for (path, _) in &objects {
        until_copies(&cluster, path, ["oci", "third"]).await;
    }
    cluster.assert_no_orphans().await;
    assert_eq!(r2.entries().await, Ok(Vec::new()));
    // What is left to read from has nearly all been written by jobs.
    oci.down();
    for (path, body) in &objects {
        assert!(
            insist(&nodes, Method::GET, path, &Bytes::new()).await.0.body == body,
            "{path}"
        );
    }
    cluster.assert_running();
}

/// The file, with its waits of five minutes shortened. Writes go on while one provider is full.
fn settings() -> String {
    let mut is_kept = false;
    let lines = FILE.split_inclusive('\n').filter(|line| {
        if !line.starts_with(' ') {
            is_kept = !REPLACED.contains(&line.trim_end());
        }
        is_kept
    });
    let file = lines.collect::<String>().replace("\"5m\"", "300ms");
    file.replace(
        "\nreplication:\n",
        "\nreplication:\n  write_copies_strict: false\n",
    )
}

/// A backend that is looked at through its provider.
struct Bucket {
    store: Store,
    client: Client,
    path: String,
    _garage: Option<RealServer>,
}

impl Bucket {
    fn second() -> Self {
        let store = Store::s3("r2").with("quota_bytes", QUOTA);
        let own = format!("{} {BUCKET} {ACCESS_KEY} {SECRET_KEY}", store.address());
        let mut named = std::env::var("HOLDFAST_SECOND_PROVIDER").unwrap_or(own);
        let garage =
            (named == "garage").then(|| RealServer::start(ServerKind::Garage).expect("garage on PATH"));
        if let Some(garage) = &garage {
            let (key, secret) = (RealServer::ACCESS_KEY, RealServer::SECRET_KEY);
            named = format!("{} {BUCKET} {key} {secret}", garage.address());
        }
        let [address, bucket, access_key, secret] = named.split(' ').collect::<Vec<_>>()[..] else {
            panic!("{named:?} names no provider");
        };
        let store = store
            .with("endpoint", format!("http://{address}"))
            .with("bucket", bucket);
        Self {
            store: store
                .with("access_key_id", access_key)
                .with("secret_access_key", format!("{secret:?}")),
            client: Client::new(address.parse().unwrap(), access_key, secret),
            path: format!("/{bucket}"),
            _garage: garage,
        }
    }

    /// All keys, with their sizes.
    async fn entries(&self) -> Result<Vec<(String, u64)>, String> {
        let page = self
            .client
            .send(Method::GET, &self.path, &[("list-type", "2")], &[], "")
            .await;
        if page.element("IsTruncated").as_deref() != Some("false") {
            return Err(page.text());
        }
        let sizes = page
            .elements("Size")
            .into_iter()
            .map(|size| size.parse::<u64>().unwrap());
        Ok(page.elements("Key").into_iter().zip(sizes).collect())
    }

    /// The number and the bytes of all but system objects.
    async fn attempts(&self) -> Result<(usize, u64), String> {
        let mut entries = self.entries().await?;
        entries.retain(|(key, _)| {
            !matches!(
                key.split('/').nth(1),
                Some("identity" | "keyring" | "marker" | "probe")
            )
        });
        Ok((entries.len(), entries.iter().map(|(_, size)| size).sum()))
    }

    /// Waits until the cluster counts what the provider lists. The audit cannot tell: it reads folders.
    async fn until_counted(&self, cluster: &Cluster) {
        wait::until("counters that equal the listing", PATIENCE, || async {
            // A killed leader can leave a finished replica without a row, which only a requested sweep deletes.
            cluster.node(0).delete_kept_replicas().await;
            let (count, bytes) = self.attempts().await?;
            assert!(count > 0, "there is nothing to compare");
            let rows = ask(cluster, &["backends", "list"]).await?;
            let is_equal = rows.as_array().unwrap().iter().any(|row| {
                row["name"] == self.store.name()
                    && row["replicas"] == count
                    && row["stored_bytes"] == bytes
                    && row["garbage_bytes"] == 0
            });
            is_equal
                .then_some(())
                .ok_or(format!("{count} attempts of {bytes} bytes beside {rows}"))
        })
        .await;
    }
}

/// Writes, reads and deletes for as long as somebody counts its rounds. Gives what must be there afterwards.
async fn client(
    number: usize,
    nodes: Arc<[Client]>,
    rounds: watch::Sender<usize>,
    gate: Arc<RwLock<()>>,
) -> Vec<Object> {
    let (mut recent, mut lasting, nothing) = (VecDeque::new(), Vec::new(), Bytes::new());
    // A steady load, which leaves the machine to the jobs.
    let mut pace = tokio::time::interval(Duration::from_millis(100));
    pace.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    for round in (0..).take_while(|_| !rounds.is_closed()) {
        pace.tick().await;
        let _in_round = gate.read().await;
        let (path, body) = object(&format!("client-{number}"), round, 1_000 + round % 8 * 1_000);
        match insist(&nodes, Method::PUT, &path, &body).await.1 {
            1 => recent.push_back((path, body)),
            // A try without an answer may still take effect after a delete.
            _ => lasting.push((path, body)),
        }
        if recent.len() > KEPT {
            let (path, body) = recent.pop_front().unwrap();
            assert!(
                insist(&nodes, Method::GET, &path, &nothing).await.0.body == body,
                "{path}"
            );
            insist(&nodes, Method::DELETE, &path, &nothing).await;
        }
        rounds.send_modify(|rounds| *rounds += 1);
    }
    lasting.extend(recent);
    lasting
}

/// Asks one node after another until one succeeds; with the number of tries.
async fn insist(nodes: &[Client], method: Method, path: &str, body: &Bytes) -> (Answer, usize) {
    let tries = AtomicUsize::new(0);
    let answer = wait::until(&format!("{method} {path}"), PATIENCE, || async {
        let node = &nodes[tries.fetch_add(1, Ordering::Relaxed) % nodes.len()];
        let answer = node
            .try_send(method.clone(), path, &[], &[], body.clone())
            .await
            .map_err(|none| none.0)?;
        if answer.status == 503 {
            return Err(answer.text());
        }
        assert!(answer.status.is_success(), "{method} {path}: {}", answer.text());
        Ok(answer)
    })
    .await;
    (answer, tries.into_inner())
}

fn object(folder: &str, number: usize, length: usize) -> Object {
    let path = format!("/default/{folder}/{number}");
    let body = path.bytes().cycle().take(length).collect();
    (path, body)
}

async fn write(nodes: &[Client], folder: &str, count: usize, length: usize) -> Vec<Object> {
    let objects: Vec<_> = (0..count).map(|number| object(folder, number, length)).collect();
    for (path, body) in &objects {
        insist(nodes, Method::PUT, path, body).await;
    }
    objects
}

/// Waits until the clients have replaced as many objects as they keep.
async fn go_on(progress: &mut watch::Receiver<usize>) {
    let goal = *progress.borrow() + 3 * KEPT;
    wait::within(
        "progress of the clients",
        PATIENCE,
        progress.wait_for(|rounds| *rounds >= goal),
    )
    .await
    .unwrap();
}

async fn kill_leader(cluster: &mut Cluster, progress: &mut watch::Receiver<usize>) {
    let leader = cluster.leader().await;
    let node = cluster.node_mut(leader);
    node.kill();
    go_on(progress).await;
    node.run();
    node.ready().await;
}

async fn ask(cluster: &Cluster, command: &[&str]) -> Result<Value, String> {
    let said = cluster.node(0).admin(&[&["--json"], command].concat()).await?;
    Ok(serde_json::from_str(&said).unwrap())
}

async fn until_backend(cluster: &Cluster, name: &str, holds: fn(&Value) -> bool) {
    wait::until(&format!("the next state of {name}"), PATIENCE, || async {
        let rows = ask(cluster, &["backends", "list"]).await?;
        if rows
            .as_array()
            .unwrap()
            .iter()
            .any(|row| row["name"] == name && holds(row))
        {
            return Ok(());
        }
        Err(format!(
            "{rows}\n{}",
            ask(cluster, &["backends", "progress"]).await?
        ))
    })
    .await;
}

async fn until_copies(cluster: &Cluster, path: &str, backends: [&str; 2]) {
    wait::until(&format!("copies of {path} on {backends:?}"), PATIENCE, || async {
        let stat = ask(
            cluster,
            &["object", "stat", "default", &path["/default/".len()..]],
        )
        .await?;
        let replicas = stat["blobs"][0]["replicas"].as_array().unwrap();
        let has_one = |name: &&str| {
            replicas
                .iter()
                .any(|replica| replica["backend"] == *name && replica["state"] == "present")
        };
        if replicas.len() == backends.len() && backends.iter().all(has_one) {
            return Ok(());
        }
        Err(format!("{stat}\n{}", ask(cluster, &["jobs"]).await?))
    })
    .await;
}
