//! A lost cluster starts a new incarnation from one surviving node or from a backup. Everything known to that
//! source is intact, returning nodes of the old incarnation do no harm, and data known only to them is kept until
//! an operator discards it.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Command, Output};

use cluster_tests::admin::admin_at;
use cluster_tests::node::binary;
use cluster_tests::{Client, Cluster, Node, Rng, backend, wait};
use http::Method;
use serde_json::{Value, json};

const PATIENCE: std::time::Duration = std::time::Duration::from_secs(90);
/// Objects of each node; sizes from nothing to more than what is stored in one call.
const OBJECTS: u64 = 12;

/// Runs `holdfast` on the configuration of a node.
fn holdfast(node: &Node, command: &str, more: &[&str]) -> Output {
    let config = node.folder().join("holdfast.yaml");
    let ran = Command::new(binary())
        .arg(command)
        .arg("--config")
        .arg(config)
        .args(more)
        .output();
    ran.expect("holdfast")
}

fn words(output: &Output) -> String {
    let text = [&output.stdout[..], &output.stderr[..]].concat();
    String::from_utf8_lossy(&text).into_owned()
}

async fn assert_all_there(s3: &Client, objects: &BTreeMap<String, Vec<u8>>) {
    for (path, body) in objects {
        assert!(s3.get(path).await.expect(200).body == *body, "{path}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn sole_survivor_recovers_and_fences_returning_nodes() {
    let mut rng = Rng::of_test("sole_survivor_recovers_and_fences_returning_nodes");
    // The survivor must reach every object.
    let mut cluster = Cluster::start_shared().await;
    cluster.client(0).put("/kept", "").await.expect(200);
    let mut objects = BTreeMap::new();
    for node in 0..cluster.size() {
        for object in 0..OBJECTS {
            let length = rng.below(300_000) as usize;
            let (path, body) = (format!("/kept/{node}-{object}"), rng.bytes(length));
            cluster.client(node).put(&path, body.clone()).await.expect(200);
            objects.insert(path, body);
        }
    }
    // Reading the change feed makes the bucket record events.
    cluster
        .client(0)
        .send(Method::GET, "/kept", &[("changes", "")], &[], "")
        .await
        .expect(200);
    // Whoever survives has heard of all of it.
    let survivor = rng.below(3) as usize;
    assert_all_there(&cluster.client(survivor), &objects).await;

    let refused = holdfast(cluster.node(survivor), "recover", &["--yes"]);
    assert!(
        !refused.status.success() && words(&refused).contains("in use"),
        "{}",
        words(&refused)
    );
    cluster.node_mut(survivor).kill();
    let refused = holdfast(cluster.node(survivor), "recover", &["--yes"]);
    assert!(
        !refused.status.success() && words(&refused).contains("belongs to this cluster"),
        "{}",
        words(&refused)
    );
    let lost: Vec<_> = (0..3).filter(|node| *node != survivor).collect();
    for node in &lost {
        cluster.node_mut(*node).kill();
    }
    // The links to them still take connections, as a balancer in front of a dead machine does.
    let names: Vec<_> = lost.iter().map(|node| cluster.name(*node)).collect();
    let refused = holdfast(cluster.node(survivor), "recover", &["--yes"]);
    assert!(
        !refused.status.success() && words(&refused).contains(&format!("--dead {}", names[0])),
        "{}",
        words(&refused)
    );
    let dead = ["--dead", names[0].as_str(), "--dead", names[1].as_str()];
    let shown = holdfast(cluster.node(survivor), "recover", &dead);
    assert!(
        shown.status.success() && words(&shown).contains("nothing was changed"),
        "{}",
        words(&shown)
    );
    assert!(!cluster.node(survivor).data_dir().join("new-life").exists());
    let done = holdfast(
        cluster.node(survivor),
        "recover",
        &[&dead[..], &["--yes"]].concat(),
    );
    assert!(done.status.success(), "{}", words(&done));
    for output in [words(&shown), words(&done)] {
        assert!(output.contains("lower sequencers"), "{output}");
    }

    let stored = backend::attempts(cluster.node(survivor).backend()).len();
    cluster.node_mut(survivor).run();
    cluster.node_mut(survivor).ready().await;
    let s3 = cluster.client(survivor);
    assert_all_there(&s3, &objects).await;
    s3.put("/kept/new", "of the new life").await.expect(200);
    objects.insert("/kept/new".into(), b"of the new life".to_vec());

    // The two others come back. They are a majority of the earlier life, and find that it is over.
    for node in &lost {
        cluster.node_mut(*node).run();
    }
    for node in &lost {
        // The backends tell it once both are there; one that is alone hears it from the survivor, and waits.
        wait::until("the end of an earlier life", PATIENCE, || async {
            let log = cluster.node(*node).log();
            let told = ["later incarnation", "is in a later incarnation"];
            let is_told = told.iter().any(|words| log.contains(words));
            is_told.then_some(()).ok_or(log)
        })
        .await;
        assert_ne!(cluster.node(*node).status_of("/health/ready").await, Some(200));
        cluster.node_mut(*node).kill();
    }
    assert_all_there(&s3, &objects).await;

    // What dies now is deleted, wherever it was written; nothing else is.
    s3.delete("/kept/0-0").await.expect(204);
    objects.remove("/kept/0-0");
    wait::until_often("one deletion", PATIENCE, || async {
        match backend::attempts(cluster.node(survivor).backend()).len() {
            left if left == stored => Ok(()),
            left => Err(format!("{left} files, {stored} and a new one before")),
        }
    })
    .await;
    assert_all_there(&s3, &objects).await;
    give_up_life(cluster.node(survivor), 1).await;
    assert_all_there(&s3, &objects).await;
    rebuild(&mut cluster, survivor, &lost, &objects).await;
}

/// Lets emptied nodes, whose files name the founders of the earlier life, join the survivor. One of three may be away
/// again then.
async fn rebuild(
    cluster: &mut Cluster,
    survivor: usize,
    lost: &[usize],
    objects: &BTreeMap<String, Vec<u8>>,
) {
    let token = admin_at(
        cluster.node(survivor).data_dir(),
        &["nodes", "token", "--uses", "2"],
    );
    let token = token.expect(0).out;
    for &node in lost {
        std::fs::remove_dir_all(cluster.node(node).data_dir()).unwrap();
        cluster.let_join(node, survivor);
        cluster.give_token(node, &token);
        cluster.node_mut(node).run();
        cluster.node_mut(node).ready().await;
        assert_all_there(&cluster.client(node), objects).await;
    }
    wait::until("three votes", PATIENCE, || async {
        let listed = admin_at(cluster.node(survivor).data_dir(), &["nodes", "list", "--json"]);
        let listed = listed.expect(0).json();
        let has_vote = |node: &&Value| matches!(node["role"].as_str(), Some("leader" | "follower"));
        let votes = listed
            .as_array()
            .map_or(0, |nodes| nodes.iter().filter(has_vote).count());
        (votes == 3).then_some(()).ok_or(listed.to_string())
    })
    .await;
    cluster.node_mut(survivor).kill();
    let leader = cluster.leader_among(lost).await.node;
    let s3 = cluster.client(leader);
    wait::until("a write without the survivor", PATIENCE, || async {
        let status = s3.put("/kept/by-two", "of three").await.status;
        (status == 200).then_some(()).ok_or(status.to_string())
    })
    .await;
    assert_all_there(&s3, objects).await;
    cluster.node_mut(survivor).run();
    cluster.node_mut(survivor).ready().await;
    cluster.assert_no_orphans().await;
}

/// Ends the quarantine of the only earlier life, which costs nothing that an object refers to.
async fn give_up_life(node: &Node, life: u32) {
    let ask = |arguments: &[&str]| admin_at(node.data_dir(), arguments);
    let listed = ask(&["quarantine", "--json"]).expect(0).json();
    assert_eq!(listed.as_array().map(Vec::len), Some(1), "{listed}");
    assert_eq!(
        (&listed[0]["incarnation"], &listed[0]["ended_ms"]),
        (&json!(life), &Value::Null)
    );

    let life = life.to_string();
    let before = backend::attempts(node.backend());
    // Nobody is there who could consent.
    let declined = ask(&["quarantine", "end", &life]).expect(1);
    assert!(
        declined.words.contains("permanently deletes objects")
            && declined.words.contains("nothing was changed"),
        "{}",
        declined.words
    );
    ask(&["quarantine", "end", "77", "--yes"]).expect(1);
    assert_eq!(backend::attempts(node.backend()), before);
    let ended = ask(&["quarantine", "end", &life, "--yes", "--json"])
        .expect(0)
        .json();
    assert!(ended[0]["ended_ms"].is_u64(), "{ended}");

    node.assert_no_orphans().await;
    wait::until("the end of all sweeps", PATIENCE, || async {
        let left = ask(&["quarantine"]).expect(0).out;
        if left == "nothing is in quarantine\n" {
            Ok(())
        } else {
            Err(left)
        }
    })
    .await;
}

/// Objects of every kind that is stored in its own way.
async fn put_all_kinds(s3: &Client, bucket: &str, rng: &mut Rng) -> BTreeMap<String, Vec<u8>> {
    let mut objects = BTreeMap::new();
    for length in [0, 1, 65_537, 300_000] {
        let (path, body) = (format!("/{bucket}/{length} bytes"), rng.bytes(length));
        s3.put(&path, body.clone()).await.expect(200);
        objects.insert(path, body);
    }
    let parts = [rng.bytes(5 << 20), rng.bytes(1_234)];
    let path = format!("/{bucket}/in parts");
    s3.put_in_parts(&path, &parts).await;
    objects.insert(path, parts.concat());
    objects
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_after_total_loss_quarantines_unknown_data() {
    let mut rng = Rng::of_test("restore_after_total_loss_quarantines_unknown_data");
    let mut cluster = Cluster::prepare_shared_growing(3, "").await;
    grow(&mut cluster).await;
    let s3 = cluster.client(1);
    s3.put("/known", "").await.expect(200);
    let objects = put_all_kinds(&s3, "known", &mut rng).await;
    let backup = cluster.node(0).folder().join("backup");
    let backup = backup.to_str().unwrap();
    admin_at(cluster.node(2).data_dir(), &["backups", "create", backup]).expect(0);

    // The backup knows nothing of what comes now, nor of the epochs in which it lies.
    for node in 0..3 {
        assert_eq!(cluster.node_mut(node).stop().await.code(), Some(0));
        cluster.node_mut(node).run();
        cluster.node_mut(node).ready().await;
    }
    let s3 = cluster.client(2);
    s3.put("/later", "").await.expect(200);
    put_all_kinds(&s3, "later", &mut rng).await;
    s3.put("/known/1 bytes", "overwritten").await.expect(200);
    s3.delete("/known/300000 bytes").await.expect(204);
    s3.delete("/known/in parts").await.expect(204);

    // One data directory turns up again.
    let aside = cluster.node(2).folder().join("aside");
    for node in 0..3 {
        cluster.node_mut(node).kill();
        let data_dir = cluster.node(node).data_dir();
        if node == 2 {
            std::fs::rename(data_dir, &aside).unwrap();
        } else {
            std::fs::remove_dir_all(data_dir).unwrap();
        }
    }
    let stored = backend::attempts(cluster.node(0).backend());
    let restored = holdfast(cluster.node(0), "restore", &[backup]);
    assert!(restored.status.success(), "{}", words(&restored));
    cluster.node_mut(0).run();
    cluster.node_mut(0).ready().await;
    assert_all_there(&cluster.client(0), &objects).await;
    cluster.client(0).get("/later/1 bytes").await.expect(404);

    std::fs::rename(&aside, cluster.node(2).data_dir()).unwrap();
    cluster.node_mut(2).run();
    wait::until("the end of an earlier life", PATIENCE, || async {
        let log = cluster.node(2).log();
        let is_told = log.contains("is in a later incarnation");
        is_told.then_some(()).ok_or(log)
    })
    .await;
    assert_ne!(cluster.node(2).status_of("/health/ready").await, Some(200));
    cluster.node_mut(2).kill();
    std::fs::remove_dir_all(cluster.node(2).data_dir()).unwrap();
    grow(&mut cluster).await;
    for node in 0..3 {
        assert_all_there(&cluster.client(node), &objects).await;
    }

    // Deletions are carried out again once there is another backup, and touch nothing that the first one did not know.
    let s3 = cluster.client(1);
    s3.put("/known/new", "of the new life").await.expect(200);
    let with_new = backend::attempts(cluster.node(0).backend()).len();
    assert_eq!(with_new, stored.len() + 1);
    s3.delete("/known/new").await.expect(204);
    admin_at(
        cluster.node(1).data_dir(),
        &["backups", "create", backup, "--force"],
    )
    .expect(0);
    wait::until_often("one deletion", PATIENCE, || async {
        let left = backend::attempts(cluster.node(0).backend());
        if left == stored {
            Ok(())
        } else {
            Err(format!("{} files, {} before", left.len(), stored.len()))
        }
    })
    .await;

    let leader = cluster.leader().await;
    give_up_life(cluster.node(leader), 1).await;
    assert!(backend::attempts(cluster.node(0).backend()).len() < stored.len());
    for node in 0..3 {
        assert_all_there(&cluster.client(node), &objects).await;
    }
}

/// Starts the node of a new life, and compares its state with the backend.
async fn start_and_audit(node: &mut Node) {
    node.run();
    node.ready().await;
    node.assert_no_orphans().await;
}

/// Starts the first node if it does not run, and lets the others join it.
async fn grow(cluster: &mut Cluster) {
    if !cluster.node(0).is_started() {
        cluster.node_mut(0).run();
        cluster.node_mut(0).ready().await;
    }
    let token = admin_at(cluster.node(0).data_dir(), &["nodes", "token", "--uses", "2"]).expect(0);
    for node in 1..cluster.size() {
        cluster.give_token(node, &token.out);
        cluster.node_mut(node).run();
        cluster.node_mut(node).ready().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_is_rejected_while_any_member_is_running() {
    let mut cluster = Cluster::prepare_shared_growing(2, "").await;
    cluster.node_mut(0).run();
    cluster.node_mut(0).ready().await;
    let token = cluster.node(0).admin(&["nodes", "token"]).await.expect("a token");
    cluster.give_token(1, &token);
    cluster.node_mut(1).run();
    cluster.node_mut(1).ready().await;
    let backup = cluster.node(0).folder().join("backup");
    let backup = backup.to_str().unwrap();
    cluster
        .node(0)
        .admin(&["backups", "create", backup])
        .await
        .expect("a backup");

    // The file of the first node, which names nobody, with a data directory of its own.
    let node = cluster.node(0);
    let elsewhere = node.folder().join("rehearsal");
    let yaml = std::fs::read_to_string(node.folder().join("holdfast.yaml")).unwrap();
    let data_dir = node.data_dir().display().to_string();
    assert_eq!(yaml.matches(&data_dir).count(), 1, "{yaml}");
    let file = node.folder().join("rehearsal.yaml");
    std::fs::write(&file, yaml.replace(&data_dir, &elsewhere.display().to_string())).unwrap();
    let restore = || {
        let mut command = Command::new(binary());
        command.arg("restore").arg("--config").arg(&file).arg(backup);
        command.output().expect("holdfast")
    };
    let refused = |lives: &str| {
        let refused = restore();
        let expected = format!("{lives} is running and belongs to this cluster");
        assert!(
            !refused.status.success() && words(&refused).contains(&expected),
            "{}",
            words(&refused)
        );
    };
    cluster.node_mut(1).kill();
    refused("n1");
    cluster.node_mut(1).run();
    cluster.node_mut(1).ready().await;
    cluster.node_mut(0).kill();
    refused("n2");
    cluster.node_mut(1).kill();
    let done = restore();
    assert!(done.status.success(), "{}", words(&done));
    cluster
        .node(0)
        .configure(&data_dir, &elsewhere.display().to_string());
    start_and_audit(cluster.node_mut(0)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_lives_and_cannot_be_talked_to_is_not_taken_for_dead() {
    let mut cluster = Cluster::prepare_shared_growing(2, "").await;
    grow(&mut cluster).await;
    cluster.node_mut(0).kill();
    let config = cluster.node(0).folder().join("holdfast.yaml");
    let yaml = std::fs::read_to_string(&config).unwrap();
    // With a certificate of another authority it is a stranger to the other node, and that one to it.
    let strange = cluster.node(0).folder().join("pki");
    for arguments in [&["pki", "init"][..], &["pki", "issue", "n1"]] {
        let mut command = Command::new(binary());
        let made = command
            .args(arguments)
            .arg("--dir")
            .arg(&strange)
            .output()
            .unwrap();
        assert!(made.status.success(), "{}", words(&made));
    }
    for file in ["ca.crt", "n1.crt", "n1.key"] {
        let path = |pki: &Path| pki.join(file).display().to_string();
        cluster.node(0).configure(&path(&cluster.pki()), &path(&strange));
    }
    let refused = holdfast(cluster.node(0), "recover", &["--yes"]);
    let why = words(&refused);
    assert!(
        !refused.status.success() && why.contains("n2 may still be running") && why.contains("--dead n2"),
        "{why}"
    );
    let done = holdfast(cluster.node(0), "recover", &["--yes", "--dead", "n2"]);
    assert!(done.status.success(), "{}", words(&done));
    cluster.node_mut(1).kill();
    std::fs::write(&config, yaml).unwrap();
    start_and_audit(cluster.node_mut(0)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_survivor_without_a_section_of_the_cluster_takes_nobody_for_dead() {
    let mut cluster = Cluster::prepare_shared_growing(2, "").await;
    grow(&mut cluster).await;
    cluster.node_mut(0).kill();
    let file = cluster.node(0).folder().join("holdfast.yaml");
    let yaml = std::fs::read_to_string(&file).unwrap();
    let (alone, _) = yaml.split_once("\ncluster:\n").unwrap();
    std::fs::write(&file, alone).unwrap();
    let refused = holdfast(cluster.node(0), "recover", &["--yes"]);
    let why = words(&refused);
    assert!(
        !refused.status.success() && why.contains("the cluster has other members (n2)"),
        "{why}"
    );
    cluster.node_mut(1).kill();
    let done = holdfast(cluster.node(0), "recover", &["--yes", "--dead", "n2"]);
    assert!(done.status.success(), "{}", words(&done));
    std::fs::write(&file, yaml).unwrap();
    start_and_audit(cluster.node_mut(0)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_no_backup_is_refused_and_nothing_is_made() {
    let node = Node::prepare(&cluster_tests::NodeConfig::default());
    let file = node.folder().join("backup");
    std::fs::write(&file, "PK and so on").unwrap();
    let restore = || holdfast(&node, "restore", &[file.to_str().unwrap()]);
    let refused = restore();
    assert!(
        words(&refused).contains("the cluster secret from the time of the backup is required"),
        "{}",
        words(&refused)
    );
    assert!(!node.data_dir().exists());

    std::fs::create_dir(node.data_dir()).unwrap();
    std::fs::copy(node.master_key(), node.data_dir().join("cluster.secret")).unwrap();
    let refused = restore();
    assert_eq!(refused.status.code(), Some(1));
    assert!(
        words(&refused).contains("not a Holdfast backup"),
        "{}",
        words(&refused)
    );
    let left: Vec<_> = std::fs::read_dir(node.data_dir()).unwrap().collect();
    assert_eq!(left.len(), 1, "{left:?}");
    // There is no state to audit, so anything on the backend would be an orphan.
    assert_eq!(std::fs::read_dir(node.backend()).unwrap().count(), 0);
}
