//! `admin backends cache`: one command turns the read cache on, resizes it and turns it off.

use cluster_tests::admin::admin_at;
use cluster_tests::machine::{Machine, PATIENCE};
use cluster_tests::{Cluster, Store, wait};
use serde_json::{Value, json};

/// One field of every node in the command's JSON output.
fn of_nodes(output: &Value, field: &str) -> Value {
    let nodes = output["nodes"].as_array().unwrap();
    nodes.iter().map(|node| node[field].clone()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn init_enables_the_cache_and_resizing_keeps_the_kit_current() {
    let mut machine = Machine::new("node-1");
    machine.init("");
    machine.serve();
    machine.until_healthy().await;
    let shown = machine.admin("backends cache").expect(0).out;
    assert!(
        shown.contains("cache size: auto; the cache starts once the cluster has a provider"),
        "{shown}"
    );

    let kit = machine.path("kit");
    machine
        .admin(&format!("backups recovery-kit {}", kit.display()))
        .expect(0);
    for (given, stored) in [("256MiB", "256MiB"), ("0", "off"), ("auto", "auto")] {
        let output = machine
            .admin(&format!("backends cache {given} --json"))
            .expect(0)
            .json();
        assert_eq!(output["size"], stored);
        assert_eq!(of_nodes(&output, "pending"), json!([false]));
        assert_eq!(
            machine.admin("status --json").json()["health"]["recovery_kit"],
            "current"
        );
    }
    let refusal = machine.admin("backends cache 1MiB").expect(2).words;
    assert!(refusal.contains("128MiB"), "{refusal}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_opts_in_without_a_restart_or_drift() {
    let store = Store::s3("far").with("price", "{egress_gb: 1000000}");
    let mut cluster = Cluster::prepare_over(3, &[&store], "").await;
    cluster.run_all().await;
    let admin = |words: &str| admin_at(cluster.node(0).data_dir(), &words.split(' ').collect::<Vec<_>>());
    let until_disks = async |size: u64| {
        wait::until("the nodes' cache sizes", PATIENCE, || async {
            let output = admin("backends cache --json").expect(0).json();
            (of_nodes(&output, "disk_bytes") == json!([size, size, size]))
                .then_some(())
                .ok_or(output.to_string())
        })
        .await;
    };
    let client = cluster.client(0);
    client.put("/bucket", "").await.expect(200);
    client.put("/bucket/key", vec![7; 10_000]).await.expect(200);
    until_disks(0).await;
    assert_eq!(admin("backends cache --json").json()["size"], "off");

    admin("backends cache 128MiB").expect(0);
    until_disks(128 << 20).await;
    let status = admin("status --json").out;
    assert!(!status.contains("cache.size"), "{status}");
    for _ in 0..4 {
        client.get("/bucket/key").await.expect(200);
    }
    let usage = admin("backends usage --json").expect(0).json();
    let cache = &usage[0]["cluster_cache"];
    assert_eq!(cache["saved_requests"], 3, "{usage}");
    assert!(
        (cache["hit_rate"].as_f64().unwrap() - 0.75).abs() < 0.02,
        "{usage}"
    );
    assert!(cache["cost_saved"].as_f64().unwrap() > 0.0, "{usage}");
    let shown = admin("backends usage").expect(0).out;
    assert!(shown.contains("cache hit rate: 7"), "{shown}");

    admin("backends cache off").expect(0);
    until_disks(0).await;
    client.get("/bucket/key").await.expect(200);
    let output = admin("backends cache --json").expect(0).json();
    assert_eq!(output["saved_requests"], 3, "{output}");
    assert_eq!(of_nodes(&output, "memory_bytes"), json!([0, 0, 0]));
    cluster.assert_no_orphans().await;
}
