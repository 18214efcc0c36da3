//! Rebalancing, verification, upload limits and degraded reads on the built program.

use std::time::Duration;

use cluster_tests::proxy::Link;
use cluster_tests::{Cluster, Node, NodeConfig, Store, backend, wait};
use futures_util::future::join_all;
use http::Method;

use crate::operations::job_board::{admin, until_answer};
use crate::storage::provider_faults::until_problem;

const TIMEOUT: Duration = Duration::from_secs(90);
const OBJECTS: usize = 120;
const LENGTH: usize = 10 << 10;

#[tokio::test(flavor = "multi_thread")]
async fn writes_respect_limits_and_rebalance_fills_new_backend() {
    let small = Store::s3("small").with("quota_bytes", "300KiB");
    let metered = Store::s3("metered").with(
        "request_limits",
        "[{name: writes, operations: [PutObject], limit: 70}]",
    );
    let (large, added) = (Store::fs("large"), Store::s3("added"));
    let settings = "rebalance: {strategy: spread, batch_size: 4, bytes_per_sec: 100KiB}\n";
    let mut cluster = Cluster::start_over(3, &[&small, &metered, &large], settings).await;
    let leader = cluster.leader().await;
    let (other, held) = ((leader + 1) % 3, |store: &Store| {
        backend::attempts(store.folder()).len()
    });
    let client = cluster.client(other);
    client.put("/bucket", "").await.expect(200);
    for number in 0..OBJECTS {
        client
            .put(&format!("/bucket/{number}"), vec![number as u8; LENGTH])
            .await
            .expect(200);
    }
    assert!(
        (25..30).contains(&held(&small)) && (30..50).contains(&held(&metered)),
        "{} {}",
        held(&small),
        held(&metered)
    );
    until_problem(cluster.node(other), "metered has spent its monthly writes budget").await;

    // Without the quota, all four weigh the same.
    let small = small.with("quota_bytes", 0);
    cluster.set_stores(&[&small, &metered, &large, &added]);
    cluster.reload().await;
    until_answer(&cluster, other, "rebalance --dry-run", |plan| {
        plan["flows"][0]["to"] == "added"
    })
    .await;
    assert_eq!(held(&added), 0);
    admin(&cluster, other, "rebalance --detach").expect(0);
    wait::until_true("the first moves", TIMEOUT, || held(&added) >= 5).await;
    cluster.node_mut(leader).kill();
    cluster.run_all().await;
    until_answer(&cluster, other, "rebalance --dry-run", |plan| {
        plan["running"] == false
    })
    .await;
    // The blobs of the interrupted batch can be left behind.
    admin(&cluster, other, "rebalance").expect(0);

    for number in 0..OBJECTS {
        assert!(
            client.get(&format!("/bucket/{number}")).await.expect(200).body == vec![number as u8; LENGTH]
        );
    }
    cluster.assert_no_orphans().await;
    let held = [&small, &metered, &large, &added].map(held);
    assert!(held.iter().all(|count| (26..=34).contains(count)), "{held:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn verify_finds_a_damaged_replica_and_a_cordon_shows_in_status() {
    let (first, second) = (Store::fs("first"), Store::fs("second"));
    let cluster = Cluster::start_over(1, &[&first, &second], "replication: {factor: 2}\n").await;
    cluster.client(0).put("/bucket", "").await.expect(200);
    cluster
        .client(0)
        .put("/bucket/key", vec![7; LENGTH])
        .await
        .expect(200);
    admin(&cluster, 0, "object verify bucket key").expect(0);
    let file = &backend::attempts(second.folder())[0].path;
    let mut bytes = std::fs::read(file).unwrap();
    bytes[500] ^= 1;
    std::fs::write(file, bytes).unwrap();
    assert!(
        admin(&cluster, 0, "object verify bucket key")
            .expect(1)
            .out
            .contains("damaged")
    );
    until_answer(&cluster, 0, "object verify bucket key", |replicas| {
        replicas[1]["result"] == "sound"
    })
    .await;

    admin(&cluster, 0, "backends cordon first").expect(0);
    let code = until_problem(cluster.node(0), "first is cordoned").await;
    assert_eq!(code, "backend-cordoned");
    admin(&cluster, 0, "backends uncordon first").expect(0);
    admin(&cluster, 0, "status").expect(0);
    cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn verify_reads_the_replicas_concurrently() {
    let mut stores = Vec::new();
    let mut links = Vec::new();
    for name in ["first", "second"] {
        let store = Store::s3(name);
        let link = Link::open(store.address()).await;
        stores.push(store.with("endpoint", format!("http://{}", link.address())));
        links.push(link);
    }
    let cluster = Cluster::start_over(1, &[&stores[0], &stores[1]], "replication: {factor: 2}\n").await;
    let s3 = cluster.client(0);
    s3.put("/bucket", "").await.expect(200);
    s3.put("/bucket/key", vec![7; LENGTH]).await.expect(200);
    until_answer(&cluster, 0, "object verify bucket key", |replicas| {
        replicas[1]["result"] == "sound"
    })
    .await;

    // Neither provider responds before both have a request.
    links.iter().for_each(Link::cut);
    let heal = async {
        for link in &links {
            link.until(|counters| counters.to_target.held > 0).await;
        }
        links.iter().for_each(Link::heal);
    };
    let command = ["buckets", "object", "verify", "bucket", "key"];
    let (output, ()) = tokio::join!(cluster.node(0).admin(&command), heal);
    let output = output.unwrap();
    assert_eq!(output.matches("sound").count(), 2, "{output}");
    cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn uploads_are_limited_in_number_and_expire() {
    let limited = "buckets: [{name: bucket, max_multipart_uploads: 3}]\n";
    let node = Node::start(&NodeConfig {
        extra: limited.to_owned(),
        ..NodeConfig::default()
    })
    .await;
    let client = node.client().without_retries();
    let create = async || {
        client
            .send(Method::POST, "/bucket/key", &[("uploads", "")], &[], "")
            .await
            .status
    };
    let open = async || {
        client
            .send(Method::GET, "/bucket", &[("uploads", "")], &[], "")
            .await
            .elements("UploadId")
            .len()
    };
    let created = join_all((0..16).map(|_| create()))
        .await
        .into_iter()
        .filter(|status| *status == 200)
        .count();
    assert!(created <= 3 && open().await == created);
    while create().await == 200 {}
    assert_eq!(open().await, 3);

    node.reload(&format!(
        "{limited}cleanup_queue: {{multipart_stale_timeout: 1ms}}\n"
    ))
    .await;
    wait::until("the uploads to expire", TIMEOUT, || async {
        (open().await == 0).then_some(()).ok_or(String::new())
    })
    .await;
    node.reload("replication: {factor: many}\n").await;
    let code = until_problem(&node, "reload was refused").await;
    assert_eq!(code, "reload-refused");
    node.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_a_quorum_serves_marked_reads_for_a_while() {
    let settings = "circuit_breaker: {degraded_reads: true, max_staleness: 20s}\n";
    let store = Store::fs("disk");
    let cluster = Cluster::start_over(3, &[&store], settings).await;
    let alone = (cluster.leader().await + 1) % 3;
    let client = cluster.client(alone).without_retries();
    client.put("/bucket", "").await.expect(200);
    client.put("/bucket/key", "body").await.expect(200);
    assert_eq!(
        client
            .get("/bucket/key")
            .await
            .expect(200)
            .header("x-holdfast-stale-seconds"),
        None
    );

    cluster.mesh().isolate(alone);
    let stale = client.get("/bucket/key").await.expect(200);
    assert!(stale.text() == "body" && stale.header("x-holdfast-stale-seconds").is_some());
    client.put("/bucket/key", "other").await.expect(503);
    wait::until("the end of degraded reads", TIMEOUT, || async {
        (client.get("/bucket/key").await.status == 503)
            .then_some(())
            .ok_or(String::new())
    })
    .await;
    cluster.mesh().heal();
    cluster.leader().await;
    cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_list_of_losses_warns_of_a_running_import() {
    let store = Store::fs("nas");
    let cluster = Cluster::start_over(1, &[&store], "").await;
    std::fs::write(store.folder().join("file"), "x").unwrap();
    cluster.client(0).put("/bucket", "").await.expect(200);
    admin(&cluster, 0, "import nas --bucket bucket").expect(0);
    let listed = admin(&cluster, 0, "backends lost").expect(0);
    assert!(!listed.words.contains("is running"), "{listed:?}");

    admin(&cluster, 0, "jobs pause transfer").expect(0);
    admin(&cluster, 0, "import nas --bucket bucket --detach").expect(0);
    let listed = admin(&cluster, 0, "backends lost").expect(0);
    assert!(
        listed.words.contains("import 1 of bucket bucket is running"),
        "{listed:?}"
    );
    cluster.node(0).waive_audit("the audit sees only replicas");
}

#[tokio::test(flavor = "multi_thread")]
async fn verify_reads_the_original_of_an_uncopied_import() {
    let store = Store::fs("nas");
    let cluster = Cluster::start_over(1, &[&store], "").await;
    let folder = store.folder().join("files");
    std::fs::create_dir(&folder).unwrap();
    let files = [
        ("kept", LENGTH),
        ("empty", 0),
        ("deleted", LENGTH),
        ("changed", LENGTH),
    ];
    for (name, length) in files {
        std::fs::write(folder.join(name), vec![7; length]).unwrap();
    }
    cluster.client(0).put("/bucket", "").await.expect(200);
    admin(
        &cluster,
        0,
        "import nas --bucket bucket --prefix files/ --strip-prefix",
    )
    .expect(0);
    std::fs::remove_file(folder.join("deleted")).unwrap();
    std::fs::write(folder.join("changed"), "shorter").unwrap();

    for (name, code, result, cause) in [
        ("kept", 0, "sound", ""),
        ("empty", 0, "sound", ""),
        ("deleted", 1, "damaged", "is missing"),
        ("changed", 1, "damaged", "has changed"),
    ] {
        let command = format!("object verify bucket {name} --json");
        let rows = admin(&cluster, 0, &command).expect(code).json();
        assert_eq!(rows[0]["backend"], "nas", "{name}: {rows}");
        assert_eq!(rows[0]["result"], result, "{name}: {rows}");
        assert!(rows[0]["detail"].as_str().unwrap().contains(cause), "{rows}");
    }
    cluster.node(0).waive_audit("the audit sees only replicas");
}
