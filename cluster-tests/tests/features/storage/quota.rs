//! A quota is never exceeded, even with concurrent writers and node failures, and can be filled through any node.

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use cluster_tests::{Client, Cluster, Rng, Store, backend, wait};
use http::Method;
use serde_json::Value;

const QUOTA: u64 = 3 << 20;
/// More than frame and footer add to a body of up to the quota.
const OVERHEAD: u64 = 4096;
const PATIENCE: Duration = Duration::from_secs(120);

/// Bytes that lay on a backend at one moment: those of the finished files that two walks have both met.
fn lying_in(folder: &Path) -> u64 {
    let (first, second) = (backend::attempts(folder), backend::attempts(folder));
    let is_finished = |path: &Path| !path.file_name().unwrap().to_string_lossy().starts_with('.');
    first
        .iter()
        .filter(|file| is_finished(&file.path) && second.contains(file))
        .map(|file| file.size)
        .sum()
}

async fn until_metric(cluster: &Cluster, name: &str, value: u64) {
    for node in 0..cluster.size() {
        wait::until(name, PATIENCE, || async {
            let found = cluster.node(node).metric(name).await;
            (found == Some(value as f64))
                .then_some(())
                .ok_or(format!("{found:?} on node {node}, not {value}"))
        })
        .await;
    }
}

/// The status of a PUT; `None` where its node has died.
async fn try_put(client: &Client, key: u64, length: u64) -> Option<u16> {
    let path = format!("/quota/{key}");
    let answer = client
        .try_send(Method::PUT, &path, &[], &[], vec![7; length as usize])
        .await;
    answer.ok().map(|answer| answer.status.as_u16())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_quota_holds_while_all_nodes_write_and_the_leader_dies() {
    let mut rng = Rng::of_test("a_quota_holds_while_all_nodes_write_and_the_leader_dies");
    let store = Store::fs("small").with("quota_bytes", QUOTA);
    let mut cluster = Cluster::start_over(3, &[&store], "").await;
    cluster.client(0).put("/quota", "").await.expect(200);
    let leader = cluster.leader().await;
    let (taken, is_over) = (AtomicU64::new(0), AtomicBool::new(false));
    let writers: Vec<_> = (0..9)
        .map(|n| (cluster.client(n % 3), Rng::new(rng.draw())))
        .collect();
    let (store, taken, is_over) = (&store, &taken, &is_over);
    // Every writer goes on until the leader is back and it has been refused.
    let writers = writers.into_iter().map(|(client, mut rng)| async move {
        wait::until("a refusal", PATIENCE, || {
            let (client, key, length) = (&client, rng.draw(), rng.below(60_000));
            async move {
                let status = try_put(client, key, length).await;
                assert!(matches!(status, None | Some(200 | 503 | 507)), "{status:?}");
                taken.fetch_add(u64::from(status == Some(200)), Ordering::SeqCst);
                let lying = lying_in(store.folder());
                assert!(lying <= QUOTA, "{lying} bytes lie there");
                (status == Some(507) && is_over.load(Ordering::SeqCst))
                    .then_some(())
                    .ok_or(format!("{status:?}"))
            }
        })
        .await;
    });
    tokio::join!(futures_util::future::join_all(writers), async {
        wait::until("some writes", PATIENCE, || async {
            (taken.load(Ordering::SeqCst) >= 30)
                .then_some(())
                .ok_or_else(String::new)
        })
        .await;
        cluster.node_mut(leader).kill();
        cluster.leader_among(&[(leader + 1) % 3, (leader + 2) % 3]).await;
        cluster.node_mut(leader).run();
        cluster.node_mut(leader).ready().await;
        is_over.store(true, Ordering::SeqCst);
    });
    // What the dead session held comes back with its sweeps.
    wait::until("a full backend", PATIENCE, || {
        let (cluster, key) = (&cluster, rng.draw());
        async move {
            cluster.assert_no_orphans().await;
            let left = QUOTA
                .checked_sub(lying_in(store.folder()))
                .expect("no more than the quota");
            if left <= OVERHEAD {
                return Ok(());
            }
            let status = try_put(&cluster.client(leader), key, left - OVERHEAD).await;
            Err(format!("{left} bytes are left: {status:?}"))
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn portions_are_recalled_by_a_lower_quota_and_by_a_write_that_needs_them() {
    let mut store = Store::fs("small").with("quota_bytes", 2 * QUOTA);
    let mut cluster = Cluster::start_over(3, &[&store], "").await;
    cluster.client(0).put("/quota", "").await.expect(200);
    let listed = let_all_hold_a_portion(&cluster, "first").await;
    assert_eq!(listed["quota_bytes"], 2 * QUOTA);
    assert_eq!(listed["stored_bytes"], lying_in(store.folder()));

    store = store.with("quota_bytes", QUOTA);
    cluster.set_stores(&[&store]);
    cluster.reload().await;
    until_metric(&cluster, "s3o_quota_bytes_limit", QUOTA).await;
    until_metric(&cluster, "s3o_quota_bytes_reserved", 0).await;
    until_metric(
        &cluster,
        "s3o_quota_bytes_available",
        QUOTA - lying_in(store.folder()),
    )
    .await;

    let_all_hold_a_portion(&cluster, "second").await;
    let follower = cluster.client((cluster.leader().await + 1) % 3);
    let rest = QUOTA - lying_in(store.folder()) - OVERHEAD;
    follower
        .put("/quota/rest", vec![1; rest as usize])
        .await
        .expect(200);
    for node in 0..3 {
        let refused = cluster
            .client(node)
            .put("/quota/more", vec![2; OVERHEAD as usize])
            .await;
        assert_eq!(
            refused.expect(507).element("Code").as_deref(),
            Some("QuotaExceeded")
        );
    }
    until_metric(&cluster, "s3o_early_rejections_total", 1).await;
    cluster.assert_no_orphans().await;
}

/// Writes through every node; what `backends list` says then.
async fn let_all_hold_a_portion(cluster: &Cluster, name: &str) -> Value {
    for node in 0..3 {
        cluster
            .client(node)
            .put(&format!("/quota/{name}-{node}"), "small")
            .await
            .expect(200);
    }
    let listed = cluster
        .node(0)
        .admin(&["--json", "backends", "list"])
        .await
        .unwrap();
    let listed = serde_json::from_str::<Value>(&listed).unwrap()[0].take();
    assert!(listed["reserved_bytes"].as_u64().unwrap() > QUOTA / 6, "{listed}");
    listed
}
