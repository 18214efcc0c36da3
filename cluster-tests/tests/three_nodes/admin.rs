//! `holdfast admin` against real nodes: the output for operators, the output that scripts rely on, and that neither
//! contains a secret.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use cluster_tests::admin::{Said, admin, admin_at};
use cluster_tests::node::{ACCESS_KEY, SECRET_KEY, binary};
use cluster_tests::{Client, Cluster, Node, NodeConfig, Rng, wait};
use serde_json::{Value, json};

/// How long a step may take. Debug builds on a busy machine are slow.
const PATIENCE: Duration = Duration::from_secs(60);
/// Keys that are added and revoked, each through one node and looked for on another.
const KEYS: u64 = 50;
/// The secret of users that tests add.
const ADDED_SECRET: &str = "canary-of-an-added-user";

/// That a command has shown no secret.
#[track_caller]
fn harmless(said: Said) -> Said {
    for secret in [SECRET_KEY, ADDED_SECRET] {
        assert!(
            !said.out.contains(secret) && !said.words.contains(secret),
            "{said:?}"
        );
    }
    said
}

/// What `holdfast admin` says on the machine of a node.
fn ask_at(node: &Node, arguments: &[&str]) -> Said {
    harmless(admin_at(node.data_dir(), arguments))
}

/// Waits until a command ends with this code.
async fn until(node: &Node, arguments: &[&str], code: i32) -> Said {
    wait::until(&format!("{arguments:?} with {code}"), PATIENCE, || async {
        let said = ask_at(node, arguments);
        if said.code == code {
            Ok(said)
        } else {
            Err(format!("{said:?}"))
        }
    })
    .await
}

/// Waits until `status` ends with 1 and names this problem. Another one of the same node may come first.
async fn until_problem(node: &Node, problem: &str) {
    wait::until(problem, PATIENCE, || async {
        let said = ask_at(node, &["status"]);
        let is_told = said.code == 1 && said.out.contains(problem);
        is_told.then_some(()).ok_or(format!("{said:?}"))
    })
    .await;
}

/// The configuration of a node with another user, in a file of its own.
fn with_user(node: &Node, name: &str) -> PathBuf {
    let yaml = fs::read_to_string(node.folder().join("holdfast.yaml")).unwrap();
    let added = format!(
        "users:\n  - access_key_id: {name}\n    secret_access_key: {ADDED_SECRET}\n    allowed_buckets: [\"*\"]\n"
    );
    assert_eq!(yaml.matches("users:\n").count(), 1, "{yaml}");
    let path = node.folder().join(format!("{name}.yaml"));
    fs::write(&path, yaml.replace("users:\n", &added)).unwrap();
    path
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_of_one_is_administered_by_its_owner_without_certificates() {
    let mut node = Node::start(&NodeConfig::default()).await;
    let status = until(&node, &["status"], 0).await;
    let lines: Vec<_> = status.out.lines().collect();
    assert_eq!(lines[0], "can survive 0 node failures or 0 backend failures now");
    assert!(lines[3].starts_with("leader node-1, term "), "{}", status.out);
    assert!(lines.contains(&"no problems found"), "{}", status.out);
    assert_eq!(status.words, "");

    let client = node.client();
    client.put("/bucket", "").await.expect(200);
    client.put("/bucket/a key", "some bytes").await.expect(200);
    let stat = ask_at(&node, &["object", "stat", "bucket", "a key", "--json"])
        .expect(0)
        .json();
    assert_eq!((&stat["size"], &stat["is_current"]), (&json!(10), &json!(true)));
    let replica = &stat["blobs"][0]["replicas"][0];
    assert_eq!(
        (&replica["backend"], &replica["state"]),
        (&json!("disk"), &json!("present"))
    );
    let table = ask_at(&node, &["object", "stat", "bucket", "a key"])
        .expect(0)
        .out;
    assert!(
        table.contains(replica["physical_key"].as_str().unwrap()),
        "{table}"
    );
    let missing = ask_at(&node, &["object", "stat", "bucket", "nothing"]).expect(1);
    assert_eq!(
        (missing.out.as_str(), missing.words.as_str()),
        ("", "holdfast: there is no such object or version\n")
    );

    let buckets = ask_at(&node, &["--json", "buckets", "list"]).expect(0).json();
    assert_eq!(
        (
            &buckets[0]["name"],
            &buckets[0]["bytes"],
            &buckets[0]["versioning"]
        ),
        (&json!("bucket"), &json!(10), &json!("off"))
    );

    let backends = ask_at(&node, &["--json", "backends", "list"]).expect(0).json();
    assert_eq!(
        (&backends[0]["replicas"], &backends[0]["usable_from"]),
        (&json!(1), &json!(["node-1"]))
    );

    node.assert_no_orphans().await;

    // Its configuration leads to it as well, whatever variables it needs.
    let configuration = node.folder().join("holdfast.yaml");
    admin(&["--config", configuration.to_str().unwrap(), "nodes", "list"]).expect(0);
    assert_eq!(node.stop().await.code(), Some(0));
    let gone = ask_at(&node, &["status"]).expect(4);
    assert!(gone.words.contains("no node is running"), "{}", gone.words);
    assert!(
        gone.words
            .starts_with("holdfast: cannot connect to the node with data directory "),
        "{}",
        gone.words
    );
}

#[test]
fn a_command_line_that_names_no_node_is_wrong() {
    for wrong in [
        &["status"][..],
        &["--addr", "127.0.0.1:1", "status"],
        &["frobnicate"],
        &[],
    ] {
        let said = admin(wrong).expect(2);
        assert!(said.out.is_empty() && !said.words.is_empty(), "{said:?}");
    }
}

/// The arguments that lead to a node over the network with the certificate of `name`.
pub(crate) fn over_the_network(cluster: &Cluster, node: usize, name: &str) -> Vec<String> {
    way(cluster.admin_address(node), &cluster.pki(), name)
}

/// The arguments that lead to an address with what lies in `folder`: the authority that is trusted, and the
/// certificate of `name`.
fn way(address: SocketAddr, folder: &Path, name: &str) -> Vec<String> {
    let file = |file: &str| folder.join(file).to_str().unwrap().to_owned();
    vec![
        "--addr".to_owned(),
        address.to_string(),
        "--ca".to_owned(),
        file("ca.crt"),
        "--cert".to_owned(),
        file(&format!("{name}.crt")),
        "--key".to_owned(),
        file(&format!("{name}.key")),
    ]
}

pub(crate) fn ask(way: &[String], arguments: &[&str]) -> Said {
    let way: Vec<_> = way.iter().map(String::as_str).collect();
    harmless(admin(&[way.as_slice(), arguments].concat()))
}

pub(crate) fn issue(folder: &Path, arguments: &[&str]) {
    pki(folder, &[&["issue"], arguments].concat());
}

fn pki(folder: &Path, arguments: &[&str]) {
    let made = Command::new(binary())
        .arg("pki")
        .args(arguments)
        .arg("--dir")
        .arg(folder)
        .output()
        .unwrap();
    assert!(made.status.success(), "{made:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn status_agrees_across_nodes_and_sets_exit_codes() {
    let mut cluster = Cluster::start().await;
    issue(&cluster.pki(), &["--admin", "ann"]);
    let leader = cluster.leader().await;
    for node in 0..3 {
        until(cluster.node(node), &["status"], 0).await;
        let way = over_the_network(&cluster, node, "ann");
        let status = ask(&way, &["status", "--json"]).expect(0).json();
        assert_eq!(status["leader"], json!(format!("n{}", leader + 1)));
        assert_eq!(status["answered_by"], json!(format!("n{}", node + 1)));
        let nodes = status["nodes"].as_array().unwrap();
        assert_eq!(nodes.len(), 3);
        for node in nodes {
            assert_eq!(node["reachable"], json!(true), "{node}");
            let report = &node["report"];
            assert!(report["disk_total"].as_u64().unwrap() > 0, "{report}");
            assert_eq!(report["version"], json!(env!("CARGO_PKG_VERSION")));
        }
    }
    // The certificate of a node opens nothing here.
    let refused = ask(&over_the_network(&cluster, 0, "n2"), &["status"]).expect(1);
    assert!(
        refused
            .words
            .contains("expected an admin certificate, but got the certificate of node n2"),
        "{}",
        refused.words
    );

    let away = (leader + 1) % 3;
    let asked = (leader + 2) % 3;
    cluster.node_mut(away).kill();
    let told = format!("! n{}: unreachable from the leader for ", away + 1);
    until_problem(cluster.node(asked), &told).await;
    // The next address is tried where nobody answers at the first.
    let mut way = over_the_network(&cluster, away, "ann");
    ask(&way, &["nodes", "list"]).expect(4);
    way[1] = format!("{},{}", way[1], cluster.admin_address(asked));
    ask(&way, &["nodes", "list"]).expect(0);
    way[1] = "127.0.0.1".to_owned();
    let portless = ask(&way, &["nodes", "list"]).expect(4);
    assert!(portless.words.contains("9200"), "{}", portless.words);

    cluster.node_mut(leader).kill();
    let alone = until(cluster.node(asked), &["status"], 4).await;
    assert!(alone.out.contains("no leader with a majority"), "{}", alone.out);
    ask_at(cluster.node(asked), &["backends", "list"]).expect(4);
    cluster.assert_no_orphans_at(asked).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn addr_skips_a_node_that_is_starting() {
    let mut cluster = Cluster::start().await;
    issue(&cluster.pki(), &["--admin", "ann"]);
    let leader = cluster.leader().await;
    let starting = (leader + 1) % 3;
    cluster.node_mut(starting).kill();
    cluster.mesh().isolate(starting);
    cluster.node_mut(starting).run();
    wait::until("the admin listener", PATIENCE, || async {
        let connected = tokio::net::TcpStream::connect(cluster.admin_address(starting)).await;
        connected.map_err(|error| error.to_string())
    })
    .await;

    let mut way = over_the_network(&cluster, starting, "ann");
    ask(&way, &["backends", "list"]).expect(4);
    way[1] = format!("{},{}", way[1], cluster.admin_address(leader));
    ask(&way, &["backends", "list"]).expect(0);
    cluster.assert_no_orphans_at(leader).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn admin_transfers_leadership_demotes_and_promotes() {
    let mut cluster = Cluster::start().await;
    let old = cluster.leader().await;
    let (heir, asked) = ((old + 1) % 3, (old + 2) % 3);
    let name = |node: usize| format!("n{}", node + 1);
    let role_of = |cluster: &Cluster, node: usize| {
        let nodes = ask_at(cluster.node(asked), &["--json", "nodes", "list"]).json();
        nodes[node]["role"].as_str().unwrap_or_default().to_owned()
    };
    // An election that comes between is told, and the command is repeated.
    let moved = until(cluster.node(asked), &["nodes", "transfer-leader", &name(heir)], 0).await;
    assert_eq!(
        moved.words,
        format!("holdfast: {} is now the leader\n", name(heir))
    );
    // The one who is asked may be the last to hear of it.
    wait::until("a new leader", PATIENCE, || async {
        let role = role_of(&cluster, heir);
        (role == "leader").then_some(()).ok_or(role)
    })
    .await;

    ask_at(cluster.node(asked), &["nodes", "demote", &name(old)]).expect(0);
    assert_eq!(role_of(&cluster, old), "learner");
    cluster.client(old).put("/by-a-learner", "").await.expect(200);
    let refused = ask_at(cluster.node(asked), &["nodes", "transfer-leader", &name(old)]).expect(1);
    assert!(refused.words.contains("is not a voter"), "{}", refused.words);
    ask_at(cluster.node(asked), &["nodes", "promote", &name(old)]).expect(0);
    assert_eq!(role_of(&cluster, old), "follower");

    // It has a vote, and nobody is there who could lead.
    cluster.node_mut(old).kill();
    let away = format!("! {}: unreachable from the leader for ", name(old));
    until_problem(cluster.node(asked), &away).await;
    let refused = ask_at(cluster.node(asked), &["nodes", "transfer-leader", &name(old)]).expect(1);
    assert!(
        refused.words.contains("has not responded to the leader"),
        "{}",
        refused.words
    );
    cluster.client(asked).put("/still-written", "").await.expect(200);
    cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_applied_settings_hold_at_once_and_drift_is_reported() {
    let cluster = Cluster::start().await;
    cluster.client(0).put("/bucket", "").await.expect(200);
    for node in 0..3 {
        until(cluster.node(node), &["status"], 0).await;
    }
    let node = cluster.node(1);
    let before = ask_at(node, &["settings", "show", "--json"]).expect(0).json();
    assert_eq!(before["settings"]["users"][0]["access_key_id"], json!(ACCESS_KEY));

    let file = with_user(node, "added");
    let file = file.to_str().unwrap();
    let looked = ask_at(node, &["settings", "apply", file, "--dry-run"]).expect(0);
    assert!(
        looked.out.contains("users[added]") && looked.words.contains("nothing was changed"),
        "{looked:?}"
    );
    let applied = ask_at(node, &["settings", "apply", file, "--json"])
        .expect(0)
        .json();
    assert_eq!(applied["waiting_for"], json!([]), "{applied}");
    // Every node goes by them when the command has ended.
    for node in 0..3 {
        let added = Client::new(cluster.node(node).address(), "added", ADDED_SECRET);
        added.put(&format!("/bucket/{node}"), "bytes").await.expect(200);
    }
    // Whoever has looked before decides on what he has not seen.
    let seen = before["revision"].to_string();
    ask_at(node, &["settings", "apply", file, "--seen", &seen]).expect(0);
    let stale = node.folder().join("holdfast.yaml");
    let late = ask_at(
        node,
        &["settings", "apply", stale.to_str().unwrap(), "--seen", &seen],
    )
    .expect(1);
    assert!(late.words.contains("are no longer at revision"), "{}", late.words);

    // The files of the nodes do not know the user.
    let drifted = until(cluster.node(2), &["status", "--json"], 1).await.json();
    for node in drifted["nodes"].as_array().unwrap() {
        let keys: Vec<&Value> = node["report"]["drift"]
            .as_array()
            .unwrap()
            .iter()
            .map(|one| &one["key"])
            .collect();
        assert_eq!(keys, [&json!("users[added]")], "{node}");
    }
    wait::until("the drift gauge", PATIENCE, || async {
        let found = node.metric("s3o_config_drift").await;
        (found == Some(3.0)).then_some(()).ok_or(format!("{found:?}"))
    })
    .await;
    let table = ask_at(cluster.node(2), &["status"]).expect(1).out;
    assert!(
        table.contains("n1: users[added] is not set in its configuration file"),
        "{table}"
    );

    let own = node.folder().join("holdfast.yaml");
    let own = own.to_str().unwrap();
    ask_at(node, &["settings", "apply", own]).expect(0);
    for node in 0..3 {
        until(cluster.node(node), &["status"], 0).await;
        let removed = Client::new(cluster.node(node).address(), "added", ADDED_SECRET);
        removed.get("/bucket/0").await.expect(403);
    }
    cluster.assert_no_orphans().await;
}

/// The configuration of a node with a bucket that has a key of its own, in a file of its own.
fn with_bucket(node: &Node, name: &str) -> PathBuf {
    let yaml = fs::read_to_string(node.folder().join("holdfast.yaml")).unwrap();
    let added = format!(
        "buckets:\n  - name: {name}\n    credentials:\n      - access_key_id: of-{name}\n        \
         secret_access_key: {ADDED_SECRET}\n"
    );
    let path = node.folder().join("with-bucket.yaml");
    fs::write(&path, yaml + &added).unwrap();
    path
}

#[tokio::test(flavor = "multi_thread")]
async fn access_key_changes_apply_on_all_nodes_at_once() {
    let mut rng = Rng::of_test("access_key_changes_apply_on_all_nodes_at_once");
    let cluster = Cluster::start().await;
    let changed = cluster.node(0);
    let without = changed.folder().join("holdfast.yaml");
    // Returns when the settings hold, and waits for nobody who takes them over.
    let apply = |file: &Path| {
        let file = file.to_str().unwrap();
        ask_at(changed, &["settings", "apply", file, "--timeout", "0"]).expect(0);
    };
    for round in 0..KEYS {
        let asked = cluster.node(if rng.below(2) == 0 { 1 } else { 2 });
        let bucket = format!("of-round-{round}");
        let client = Client::new(asked.address(), &format!("of-{bucket}"), ADDED_SECRET);
        apply(&with_bucket(changed, &bucket));
        client.head(&format!("/{bucket}")).await.expect(200);
        apply(&without);
        client.head(&format!("/{bucket}")).await.expect(403);
    }
    cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reload_renews_certificate_despite_invalid_config() {
    let mut cluster = Cluster::prepare(1, "").await;
    let shared = cluster.pki();
    let [old, new] = ["old", "new"].map(|name| shared.join(name));
    issue(&shared, &["--admin", "ann"]);
    fs::create_dir(&old).unwrap();
    for file in ["ca.crt", "ann.crt", "ann.key"] {
        fs::copy(shared.join(file), old.join(file)).unwrap();
    }
    pki(&new, &["init"]);
    issue(&new, &["--admin", "ann"]);
    issue(&new, &["n1"]);
    // The node lets admins of both authorities in; each of them trusts the certificates of one.
    let authorities = [&old, &new].map(|folder| fs::read_to_string(folder.join("ca.crt")).unwrap());
    fs::write(shared.join("ca.crt"), authorities.concat()).unwrap();
    cluster.run_all().await;
    let is_trusted = |folder: &Path| {
        let way = way(cluster.admin_address(0), folder, "ann");
        ask(&way, &["nodes", "list"]).code == 0
    };
    assert!(is_trusted(&old) && !is_trusted(&new));

    for file in ["n1.crt", "n1.key"] {
        fs::copy(new.join(file), shared.join(file)).unwrap();
    }
    cluster.node(0).reload("users: nonsense\n").await;
    cluster
        .node(0)
        .until_logged("keeping the current configuration")
        .await;
    assert!(is_trusted(&new) && !is_trusted(&old), "{}", cluster.node(0).log());
    cluster.assert_no_orphans().await;
}

#[test]
fn a_folder_without_a_node_answers_nothing() {
    let folder = tempfile::tempdir().unwrap();
    admin_at(folder.path(), &["status"]).expect(4);
    admin_at(&folder.path().join("missing"), &["status"]).expect(4);
}
