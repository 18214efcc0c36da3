//! One short test of each main promise against real processes. `make test-all` has the thorough ones.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests fail by panicking"
)]

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;
use std::time::Duration;

use cluster_tests::machine::Machine;
use cluster_tests::tools::{assert_same_tree, command, find_or_skip, succeed, succeed_within};
use cluster_tests::trial::strike::POWER_CUT;
use cluster_tests::{Cluster, Disk, Node, Rng, Trial, console, cut};
use cluster_tests_powercut::CutPolicy;

/// The cut drops every unsynced byte, and no later write can hide the loss.
#[tokio::test(flavor = "multi_thread")]
async fn a_put_is_synced_before_its_response() {
    let test = "a_put_is_synced_before_its_response";
    let Some(disk) = Disk::mount(test) else { return };
    let mut node = Node::start(&disk.config()).await;
    node.client().put("/power", "").await.expect(200);
    let paths = ["/power/first", "/power/last"];
    for path in paths {
        node.client().put(path, path).await.expect(200);
    }
    disk.lose_power(&mut node, CutPolicy::nothing(1));
    node.run();
    node.ready().await;
    for path in paths {
        assert_eq!(node.client().get(path).await.expect(200).text(), path);
    }
    node.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_writes_survive_a_power_cut() {
    let test = "acknowledged_writes_survive_a_power_cut";
    let Some(disk) = Disk::mount(test) else { return };
    let mut cluster = Cluster::prepare_in(3, "", &disk.places(3)).await;
    cluster.run_all().await;
    let mut trial = Trial::on(test, cluster).await;
    while trial.faults.count(POWER_CUT) == 0 {
        trial.until_busy().await;
        let policy = cut::policy(&mut trial.rng);
        trial.lose_power(&disk, policy).await;
    }
    trial.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn aws_cli_uploads_moves_and_downloads() {
    let test = "aws_cli_uploads_moves_and_downloads";
    let Some(aws) = find_or_skip(test, "aws") else {
        return;
    };
    let cluster = Cluster::start().await;
    let node = cluster.node(0);
    let (home, mut rng) = (node.folder(), Rng::of_test(test));
    fs::create_dir(home.join("in")).unwrap();
    for (name, size) in [("empty", 0), ("a b+ü", 1_000), ("multipart", 9 << 20)] {
        fs::write(home.join("in").join(name), rng.bytes(size)).unwrap();
    }
    let endpoint = format!("http://{}", node.address());
    for line in [
        "mb s3://one",
        "sync in s3://one/a",
        "mv --recursive s3://one/a s3://one/b",
        "sync s3://one/b out",
    ] {
        let mut run = command(&aws, home);
        run.current_dir(home)
            .args(["--endpoint-url", &endpoint, "s3"])
            .args(line.split(' '));
        succeed_within(&mut run, Duration::from_secs(50));
    }
    assert_same_tree(&home.join("in"), &home.join("out"));
    cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn init_serves_tls_to_the_clients_that_it_sets_up() {
    let Some(aws) = find_or_skip("init_serves_tls_to_the_clients_that_it_sets_up", "aws") else {
        return;
    };
    let mut machine = Machine::new("node-1");
    let output = succeed(&mut machine.setup("init --address 127.0.0.1 --nodes 1 --console"));
    let printed = String::from_utf8(output.stdout).unwrap();
    let variables: BTreeMap<_, _> = printed
        .lines()
        .map(|line| line.split_once('=').unwrap())
        .collect();
    let endpoint = variables["AWS_ENDPOINT_URL"];
    assert_eq!(endpoint, format!("https://{}", machine.ports[0].address()));
    machine.serve();
    machine.until_healthy().await;

    let home = machine.path("client");
    fs::create_dir_all(home.join("in")).unwrap();
    fs::write(home.join("in/scan"), "content").unwrap();
    for line in ["mb s3://archive", "sync in s3://archive", "sync s3://archive out"] {
        let mut run = command(&aws, &home);
        run.current_dir(&home).envs(&variables);
        run.args(["--endpoint-url", endpoint, "s3"]).args(line.split(' '));
        succeed_within(&mut run, Duration::from_secs(50));
    }
    assert_same_tree(&home.join("in"), &home.join("out"));

    let get = |path: &str| {
        let mut curl = Command::new("curl");
        curl.args([
            "--noproxy",
            "*",
            "--location",
            "--cacert",
            variables["AWS_CA_BUNDLE"],
        ]);
        String::from_utf8(succeed(curl.arg(format!("{endpoint}{path}"))).stdout).unwrap()
    };
    assert!(get("/ui/").contains("password"));
    assert!(!get("/metrics").contains("s3o_build_info"));
    assert_eq!(machine.metric("s3o_build_info").await, 1.0);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_console_uploads_a_file_and_shows_every_section() {
    let cluster = Cluster::start_with(1, console::CONFIG).await;
    console::walk(
        "the_console_uploads_a_file_and_shows_every_section",
        "smoke",
        cluster.node(0),
        &[],
    );
    cluster.assert_no_orphans().await;
}
