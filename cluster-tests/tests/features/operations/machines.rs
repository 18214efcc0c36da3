//! Machines are added, replaced and retired with invitations, and a cluster is restored from its recovery kit.

use std::fs;
use std::path::Path;
use std::process::Command;

use cluster_tests::machine::{Machine, PATIENCE, grown, grown_with, refusal};
use cluster_tests::{Client, backend, tools, wait};
use cluster_tests_kit::process::signal;
use serde_json::{Value, json};

pub(crate) const OBJECTS: u8 = 18;

pub(crate) async fn fill(s3: &Client) {
    for n in 0..OBJECTS {
        s3.put(&format!("/bucket/{n}"), vec![n; 20_000]).await.expect(200);
    }
}

pub(crate) async fn read_all(s3: &Client) {
    for n in 0..OBJECTS {
        assert!(
            s3.get(&format!("/bucket/{n}")).await.expect(200).body == vec![n; 20_000],
            "{n}"
        );
    }
}

/// The moves of the rebalancing runs that this machine has finished.
fn rebalanced_replicas(machine: &Machine) -> u64 {
    machine
        .log()
        .lines()
        .filter_map(|line| serde_json::from_str::<Value>(line).ok())
        .filter(|event| event["message"] == "rebalancing finished")
        .map(|event| event["replicas"].as_u64().unwrap())
        .sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_machine_is_replaced_and_another_is_retired() {
    let ([mut first, second, mut third], key) = grown().await;
    fill(&first.client(&key)).await;
    assert!(
        second
            .admin("nodes invite --replace node-1")
            .expect(1)
            .words
            .contains("is running")
    );

    first.wipe(&["var/metadata", "var/objects"]);
    first.serve();
    wait::until_true("the wait", PATIENCE, || {
        first.log().contains("invite --replace node-1")
    })
    .await;
    first.admin("status").expect(4);
    second
        .until_status("can survive 0 node failures or 0 backend failures")
        .await;
    let line = second.invite("--replace node-1").await;
    assert!(refusal(first.setup(&line).output()).contains("systemctl stop"));
    first.join(&line);
    first.until_status("can survive 1 node failure").await;
    first.until_healthy().await;
    // Placement is random, so only the total is known. A replacement ends with a rebalance, which status does not
    // await. Each move leaves its source for garbage.min_age, which is longer than this wait, so no stray file can go.
    let machines = [&first, &second, &third];
    wait::until("two files per object, and one per move", PATIENCE, || async {
        let files = machines.map(|one| backend::attempts(&one.path("var/objects")).len() as u64);
        let moved: u64 = machines.into_iter().map(rebalanced_replicas).sum();
        let is_exact = files.iter().sum::<u64>() == 2 * u64::from(OBJECTS) + moved;
        is_exact
            .then_some(())
            .ok_or(format!("{files:?} after {moved} moves"))
    })
    .await;

    // Deleted parts must not hold the drain up for garbage.min_age. History would keep them from becoming garbage.
    first
        .admin("buckets history set bucket --window off --yes")
        .expect(0);
    let s3 = first.client(&key);
    s3.put_in_parts("/bucket/parts", &[vec![1; 5 << 20], vec![2]])
        .await;
    s3.delete("/bucket/parts").await.expect(204);
    third.admin("nodes retire node-3 --now").expect(0);
    let exit = tools::end_within(&mut third.process.as_mut().unwrap().0, PATIENCE);
    assert_eq!(exit.code(), Some(5));
    second.until_healthy().await;
    assert!(!second.admin("settings show").out.contains("node-3"));
    assert!(
        first
            .admin("nodes retire node-2")
            .expect(1)
            .words
            .contains("replication factor")
    );
    read_all(&s3).await;
    assert!(!second.log().contains("no address is known"));
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_do_not_wait_for_a_frozen_machine() {
    let ([first, mut second, third], key) =
        grown_with(|first| first.configure("server:\n", "server:\n  backend_timeout: 1h\n")).await;
    let s3 = first.client(&key);
    // Opens the connections to the disks, so that no connect timeout ends a put.
    fill(&s3).await;

    let frozen = third.process.as_ref().unwrap().0.id();
    signal(frozen, "STOP").unwrap();
    wait::within("the writes", PATIENCE, fill(&s3)).await;
    signal(frozen, "CONT").unwrap();
    first.until_healthy().await;

    second.process = None;
    first.until_status("can survive 0 node failures").await;
    read_all(&third.client(&key)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replacement_never_abandons_the_last_replica() {
    let ([first, mut second], key) = grown().await;
    first
        .change_settings(|settings| settings["replication"]["factor"] = json!(1))
        .expect(0);
    fill(&first.client(&key)).await;
    second.process = None;
    fs::rename(second.path("var/objects"), second.path("unmounted")).unwrap();
    let mut successor = Machine::new("successor");
    successor.join(&first.invite("--replace node-2").await);
    first.until_status("a drain is stalled").await;
    first.until_finding("disk-replacing", "disk node-2").await;
    first
        .until_finding("objects-unreadable", "have no reachable replica")
        .await;
    assert!(first.admin("backends lost").out.contains("no objects"));

    // The disk turns up, and is mounted in the place of the new one.
    successor.wipe(&["var/objects"]);
    fs::rename(second.path("unmounted"), successor.path("var/objects")).unwrap();
    let line = first.invite("--replace successor").await;
    assert!(successor.join(&line).contains("disk node-2 keeps its objects"));
    first.until_healthy().await;
    read_all(&first.client(&key)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invitation_expires_can_be_revoked_and_survives_a_refusal() {
    let ([first], _) = grown().await;
    let mut second = Machine::new("node-2");
    let expired = first.invite("--ttl 1s").await;
    let twin = Machine::new("node-1");
    wait::until_true("the expiry", PATIENCE, || {
        refusal(twin.setup(&expired).output()).contains("has expired")
    })
    .await;
    let revoked = first.admin("nodes invite --json").json();
    first
        .admin(&format!("nodes revoke-token {}", revoked["id"].as_str().unwrap()))
        .expect(0);
    let revoked = revoked["command"]
        .as_str()
        .unwrap()
        .strip_prefix("holdfast ")
        .unwrap();
    assert!(refusal(second.setup(revoked).output()).contains("was revoked"));
    let token = format!(
        "join {} {}",
        first.ports[1].address(),
        first.admin("nodes token").out.trim()
    );
    assert!(refusal(second.setup(&token).output()).contains("nodes invite"));

    let line = first.invite("").await;
    assert!(refusal(twin.setup(&line).output()).contains("already has a machine named node-1"));
    assert!(second.join(&line).contains("raised to 2"));
    assert!(refusal(Machine::new("node-3").setup(&line).output()).contains("has been used"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_kit_rebuilds_a_cluster_from_its_disks_alone() {
    let ([mut first, mut second], key) = grown().await;
    fill(&first.client(&key)).await;
    let kit = first.path("kit");
    let write_kit = format!("recovery-kit {}", kit.display());
    second.admin(&write_kit).expect(0);
    assert_eq!(
        first.admin("status --json").json()["health"]["recovery_kit"],
        "current"
    );
    first
        .change_settings(|settings| settings["background"]["share"] = json!(0.9))
        .expect(0);
    first
        .until_status("out of date after a change of the settings")
        .await;
    first.admin(&write_kit).expect(0);
    first
        .admin(&format!(
            "recovery-kit {}",
            first.path("etc/keys/master.key").display()
        ))
        .expect(1);

    rebuild_from_disks(&mut first, &mut second, &kit).await;
    read_all(&first.client(&key)).await;
}

/// Wipes all but the disks of two machines, and rebuilds their cluster without a backup.
pub(crate) async fn rebuild_from_disks(first: &mut Machine, second: &mut Machine, kit: &Path) {
    for machine in [&mut *first, &mut *second] {
        machine.wipe(&["etc", "var/metadata"]);
        tools::succeed(&mut machine.setup(&format!("init --address 127.0.0.1 --kit {}", kit.display())));
    }
    first.serve();
    wait::until_true("the wait", PATIENCE, || {
        first.log().contains("serves its disks and waits")
    })
    .await;
    wait::until_true("the advice to rejoin", PATIENCE, || {
        first.admin("status").words.contains("invite --replace node-1")
    })
    .await;
    tools::succeed(&mut second.command("rebuild --no-backup --config etc/config.yaml"));
    second.serve();
    first.join(&second.invite("--replace node-1").await);
    first.until_admin("rebuild accept --yes").await;
    first.until_admin("jobs held --resume --yes").await;
    first.until_healthy().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_whole_file_with_a_silent_node_disk_founds_no_cluster() {
    let mut machine = Machine::new("node-1");
    machine.init("");
    machine.configure("  settings_file:", "  # settings_file:");
    let disks = ["node-1", "node-2"]
        .map(|node| json!({"name": node, "type": "node", "node": node, "path": machine.path("var/objects")}));
    machine.configure(
        "encryption:\n",
        &format!("backends: {}\nencryption:\n  enabled: true\n", json!(disks)),
    );
    machine.serve();
    let exit = tools::end_within(&mut machine.process.as_mut().unwrap().0, PATIENCE);
    assert_eq!(exit.code(), Some(5));
    assert!(machine.log().contains("node-2 may belong to a cluster"));
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_tls_and_the_console_follow_a_join_and_a_shut_out() {
    let mut first = Machine::new("node-1");
    tools::succeed(&mut first.setup("init --address 127.0.0.1 --nodes 1 --console"));
    let previous = first.path("etc/keys/previous.key");
    fs::copy(first.path("etc/keys/cluster.secret"), &previous).unwrap();
    first.configure(
        "encryption:\n",
        &format!(
            "admin_api: {{token: a-token-of-the-tests}}\nencryption:\n  previous_keys: ['file:{}']\n",
            previous.display()
        ),
    );
    first.serve();
    let mut second = Machine::new("node-2");
    second.join(&first.invite("").await);
    second.until_healthy().await;
    let curl = |path: &str, flags: &[&str]| {
        let url = format!("https://{}{path}", second.ports[0].address());
        let mut curl = Command::new("curl");
        curl.args(flags)
            .args(["--noproxy", "*", &url, "--cacert"])
            .arg(first.path("etc/keys/ca.crt"));
        String::from_utf8(tools::succeed(&mut curl).stdout).unwrap()
    };
    assert!(curl("/ui/", &["--location"]).contains("password"));
    let calls = curl(
        "/admin/api/openapi.json",
        &["--oauth2-bearer", "a-token-of-the-tests"],
    );
    assert!(
        calls.contains("/GetHealth\"") && !calls.contains("/GetRecoveryKit\""),
        "{calls}"
    );
    let config = fs::read_to_string(second.path("etc/config.yaml")).unwrap();
    assert!(
        !config.contains("backends:") && config.contains("keys/previous-0.key"),
        "{config}"
    );

    let password = config
        .lines()
        .find_map(|line| line.trim().strip_prefix("admin_secret: "));
    let password = password.unwrap().trim_matches(['"', '\'']);
    let login = |password: &str| {
        let form = format!("access_key=admin&secret_key={password}");
        curl("/ui/login", &["--data", &form, "--write-out", "%{http_code}"])
    };
    let old_ca = first.path("old-ca.crt");
    fs::copy(first.path("etc/keys/ca.crt"), &old_ca).unwrap();
    let serves_old_certificate = || {
        let url = format!("https://{}/ui/", second.ports[0].address());
        let mut curl = Command::new("curl");
        curl.args(["--noproxy", "*", &url, "--cacert"]).arg(&old_ca);
        curl.output().unwrap().status.success()
    };
    assert!(login(password).ends_with("303"));
    first.admin("keys shut-out --finish").expect(1);
    let shut_out = format!("keys shut-out --yes --kit {}", first.path("kit").display());
    assert!(first.admin(&shut_out).expect(0).out.contains("--finish"));
    assert!(login(password).ends_with("403"));

    second.configure(password, "the-second-password");
    signal(second.process.as_ref().unwrap().0.id(), "HUP").unwrap();
    wait::until_true("the reload", PATIENCE, || {
        !second.admin("status").out.contains("ui.admin_secret on node-2")
    })
    .await;
    assert!(serves_old_certificate());
    let steps = first.admin("keys shut-out --finish").expect(0).out;
    assert!(steps.contains("give them the file again"), "{steps}");
    wait::until_true("the new certificate", PATIENCE, || !serves_old_certificate()).await;
    assert!(login("the-second-password").ends_with("303"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_grows_from_one_machine_and_replaces_it() {
    let ([mut first, second, _third], key) = grown().await;
    first.client(&key).put("/bucket/key", "kept").await.expect(200);
    first.wipe(&["etc", "var"]);
    first.join(&second.invite("--replace node-1").await);
    first.until_status("can survive 1 node failure").await;
    first.until_healthy().await;
    assert_eq!(
        first.client(&key).get("/bucket/key").await.expect(200).text(),
        "kept"
    );
}
