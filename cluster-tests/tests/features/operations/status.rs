//! `status` reports what an operator must act on.

use std::fs;
use std::os::unix::fs::chown;

use cluster_tests::machine::{Machine, PATIENCE, grown, refusal};
use cluster_tests::{tools, wait};
use serde_json::json;

use crate::operations::machines::{fill, read_all};

/// Gives the node a certificate that expires in `days`, and a CA key that cannot renew it.
fn expire_without_renewal(machine: &Machine, days: u32) {
    let issue = format!("pki issue one --dir etc/keys --out short --days {days}");
    tools::succeed(&mut machine.command(&issue));
    for kind in ["crt", "key"] {
        fs::copy(
            machine.path(&format!("short/one.{kind}")),
            machine.path(&format!("etc/keys/node.{kind}")),
        )
        .unwrap();
    }
    fs::write(machine.path("etc/keys/ca.key"), "unusable").unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn replicas_lost_with_an_abandoned_disk_are_reported() {
    let ([first, _second, mut third], key) = grown().await;
    fill(&first.client(&key)).await;
    first.admin("jobs pause replicate").expect(0);
    third.process = None;
    first.until_status("unreachable from the leader").await;
    let preview = first.admin("backends lost --without node-2 --json").json();
    assert!(
        !preview.as_array().unwrap().is_empty(),
        "the dead disk does not count"
    );

    first
        .until_admin("backends remove node-3 --accept-loss --yes")
        .await;
    first.admin("nodes remove node-3").expect(0);
    first
        .until_status("fewer reachable replicas than their replication factor")
        .await;
    first.admin("jobs resume replicate").expect(0);
    first
        .until_status("can survive 0 node failures or 1 backend failure")
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_refuses_writes_and_is_reported() {
    let ([machine], key) = grown().await;
    let s3 = machine.client(&key).without_retries();
    fill(&s3).await;
    let free = machine.admin("status --json").json()["nodes"][0]["report"]["disk_free"]
        .as_u64()
        .unwrap();
    machine
        .change_settings(|settings| settings["disk_reserve"] = json!(2 * free))
        .expect(0);
    machine
        .until_status("the disk of backend node-1 is nearly full")
        .await;
    assert!(
        s3.put("/bucket/more", "x")
            .await
            .expect(507)
            .text()
            .contains("disks that store objects are full")
    );
    read_all(&s3).await;
    s3.delete("/bucket/0").await.expect(204);
}

#[tokio::test(flavor = "multi_thread")]
async fn expiring_certificates_and_a_pending_restart_are_reported() {
    let mut machine = Machine::new("one");
    machine.init("--tls");
    expire_without_renewal(&machine, 1);
    machine.serve();
    machine
        .until_finding(
            "peer-certificate-expiring",
            "this node's certificate expires within a day",
        )
        .await;
    machine
        .until_finding("s3-certificate-expiring", "S3 listener expires within a day")
        .await;
    machine
        .until_finding("ca-key-unusable", "cannot renew certificates")
        .await;

    machine.configure(
        "  tls:\n    cert_file",
        "  tls:\n    min_version: '1.3'\n    cert_file",
    );
    machine.process.as_ref().unwrap().signal("HUP");
    machine
        .until_status("needs a restart to apply these settings: server.tls.min_version")
        .await;
}

#[test]
fn config_check_finds_keys_that_the_service_cannot_read() {
    let machine = Machine::new("one");
    machine.init("");
    tools::succeed(&mut machine.command("config check etc/config.yaml"));
    // Only root can give a directory away, and only root reads more than the service.
    if chown(machine.path("var/metadata"), Some(65_534), None).is_ok() {
        assert!(
            refusal(machine.command("config check etc/config.yaml").output()).contains("ca.key; run `chown")
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_that_is_emptied_under_an_idle_node_is_reported() {
    let ([first, second], key) = grown().await;
    fill(&first.client(&key)).await;
    fs::rename(second.path("var/objects/.holdfast"), second.path("gone")).unwrap();
    first
        .until_finding("backend-not-attached", "disks replace node-2")
        .await;
    first.until_status("0 backend failures").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unwritable_settings_file_is_reported_until_it_is_saved() {
    let ([machine], _) = grown().await;
    let file = machine.path("etc/keys/cluster.settings");
    // The node may save the file between the two calls.
    wait::until_true("a directory in place of the file", PATIENCE, || {
        fs::remove_file(&file).is_ok() && fs::create_dir(&file).is_ok()
    })
    .await;
    machine
        .change_settings(|settings| settings["disk_reserve"] = json!(1 << 28))
        .expect(0);
    machine
        .until_finding("settings-not-saved", "Is a directory")
        .await;

    fs::remove_dir(&file).unwrap();
    machine.until_healthy().await;
    assert!(file.is_file());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_cache_that_does_not_fit_is_reported() {
    let ([mut machine], _) = grown().await;
    let status = machine.admin("status --json").json();
    if status["nodes"][0]["report"]["disk_free"].as_u64().unwrap() > 1 << 42 {
        // Even the largest cache would fit.
        return;
    }
    machine.process = None;
    let folder = machine.path("cache");
    let cache = format!(
        "cache: {{enabled: true, dir: {}, disk_size: 4TiB}}",
        folder.display()
    );
    machine.configure("backup:\n", &format!("{cache}\nbackup:\n"));
    machine.serve();
    machine.until_finding("disk-cache-off", "cache.disk_size").await;

    machine.process = None;
    machine.configure("4TiB", "128MiB");
    machine.serve();
    machine.until_healthy().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_a_damaged_and_overdue_certificate_is_reported_until_replaced() {
    let mut machine = Machine::new("one");
    machine.init("");
    let originals = ["node.crt", "node.key", "ca.key"].map(|name| {
        let path = machine.path(&format!("etc/keys/{name}"));
        (fs::read(&path).unwrap(), path)
    });
    expire_without_renewal(&machine, 60);
    machine.serve();
    machine.until_admin("users list").await;
    fs::write(machine.path("etc/keys/node.crt"), "unusable").unwrap();
    machine.until_finding("certificate-rejected", "node.crt").await;
    machine.until_finding("renewal-overdue", "ca_key_file").await;

    for (contents, path) in originals {
        fs::write(path, contents).unwrap();
    }
    machine.until_healthy().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_rotation_names_the_damaged_certificate() {
    let ([machine], _) = grown().await;
    fs::write(machine.path("etc/keys/node.crt"), "unusable").unwrap();
    let rotate = format!("keys rotate-master --kit {}", machine.path("kit").display());
    let message = machine.admin(&rotate).expect(1).words;
    assert!(message.contains("node.crt is not a PEM"), "{message}");
}

#[tokio::test(flavor = "multi_thread")]
async fn revoking_an_unknown_name_lists_the_known_ones() {
    let ([machine], _) = grown().await;
    let misspelt = machine.admin("cluster revoke-certificate amdin --yes").expect(0);
    assert!(misspelt.words.contains("beside its CA: admin"), "{misspelt:?}");
    let right = machine.admin("cluster revoke-certificate admin --yes").expect(0);
    assert!(!right.words.contains("spelling"), "{right:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unwritable_key_file_is_reported_until_it_is_saved() {
    let ([machine], _) = grown().await;
    let file = machine.path("etc/keys/held/revoked");
    fs::create_dir_all(&file).unwrap();
    machine.admin("cluster revoke-certificate ann --yes").expect(0);
    machine
        .until_finding("key-update-failing", "Is a directory")
        .await;

    fs::remove_dir(&file).unwrap();
    machine.until_healthy().await;
    assert!(file.is_file());
}
