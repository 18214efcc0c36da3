//! Several disks per machine, zones and the off-site copy, on a cluster from `init`.

use std::fs;

use cluster_tests::backend;
use cluster_tests::machine::{Machine, grown, refusal};
use cluster_tests_kit::replica;
use serde_json::json;

use super::machines::{fill, read_all};

fn new_folder(machine: &Machine, name: &str) -> String {
    fs::create_dir(machine.path(name)).unwrap();
    machine.path(name).display().to_string()
}

fn lose_replicas(machine: &Machine, disk: &str) {
    for stored in backend::attempts(&machine.path(disk)) {
        // Truncates the replica's file or pack.
        fs::write(replica::pack_of(&stored.path).unwrap_or(&stored.path), "").unwrap();
    }
}

fn replicas(machine: &Machine, disk: &str) -> usize {
    backend::attempts(&machine.path(disk)).len()
}

#[tokio::test(flavor = "multi_thread")]
async fn disks_are_added_replaced_and_removed_while_their_node_runs() {
    let ([first, second], key) = grown().await;
    let s3 = first.client(&key);
    let refused = |words: &str| first.admin(words).expect(1).words;
    assert!(refused("disks add node-2 /no/such/disk").contains("/no/such/disk"));
    assert!(refused("disks remove node-2").contains("replication factor"));
    let path = new_folder(&second, "b");
    assert!(refused(&format!("disks add node-2 {path}")).contains("--same-filesystem"));
    first
        .admin(&format!("disks add node-2 {path} --same-filesystem"))
        .expect(0);
    fill(&s3).await;
    assert!(replicas(&second, "b") > 0);

    std::os::unix::fs::symlink(new_folder(&second, "b/inner"), second.path("link")).unwrap();
    assert!(
        refused(&format!(
            "disks add node-2 {} --same-filesystem",
            second.path("link").display()
        ))
        .contains("overlaps")
    );

    // The disk dies, and an empty one is mounted in its place.
    fs::rename(&path, second.path("dead")).unwrap();
    new_folder(&second, "b");
    first
        .admin("disks replace node-2-disk2 --same-filesystem")
        .expect(0);
    let path = new_folder(&second, "c");
    first
        .admin(&format!("disks replace node-2-disk3 {path} --same-filesystem"))
        .expect(0);
    first.admin("disks remove node-2 --now").expect(0);
    first.until_healthy().await;
    assert_eq!(replicas(&second, "c"), replicas(&first, "var/objects"));
    lose_replicas(&first, "var/objects");
    read_all(&s3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_can_require_two_zones() {
    let [mut first, mut second, mut third] = ["node-1", "node-2", "node-3"].map(Machine::new);
    let disks = "--disk a --disk b";
    let init = first
        .setup(&format!("init --address 127.0.0.1 --nodes 1 {disks}"))
        .output();
    assert!(refusal(init).contains("--same-filesystem"));
    let key = first.init(&format!("{disks} --same-filesystem --zone east"));
    first.serve();
    for (machine, zone) in [(&mut second, "east"), (&mut third, "west")] {
        machine.join(&format!(
            "{} {disks} --same-filesystem --zone {zone}",
            first.invite("").await
        ));
    }
    first.until_status("without zone east there is no quorum").await;
    first.until_status("can survive 1 node failure").await;
    first.until_healthy().await;
    let require =
        |key: &str, count: u32| first.change_settings(|settings| settings["replication"][key] = json!(count));
    assert!(require("min_zones", 3).words.contains("must not exceed"));
    require("min_zones", 2).expect(0);
    require("min_machines", 2).expect(0);
    // Without a domain, it is in the zone of its node.
    let disk = json!({"name": "extra", "type": "node", "node": "node-1", "path": new_folder(&first, "c")});
    let added = first.change_settings(|settings| settings["backends"].as_array_mut().unwrap().push(disk));
    assert!(added.expect(0).words.contains("file system"));
    first.until_healthy().await;
    let s3 = first.client(&key);
    s3.put("/bucket", "").await.expect(200);
    fill(&s3).await;
    let stored = |machine: &Machine| replicas(machine, "a") + replicas(machine, "b");
    assert_eq!(
        stored(&third),
        stored(&first) + stored(&second) + replicas(&first, "c")
    );

    third.process = None;
    s3.put("/bucket/new", "body").await.expect(503);
    first
        .until_finding("spread-unmet", "zones that min_zones requires")
        .await;
    read_all(&s3).await;
    require("min_zones", 1).expect(0);
    s3.put("/bucket/new", "body").await.expect(200);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_offsite_copy_stays_complete_when_a_disk_is_added() {
    let ([first], key) = grown().await;
    let s3 = first.client(&key);
    fill(&s3).await;
    fs::rename(first.path("var/objects"), first.path("unmounted")).unwrap();
    new_folder(&first, "var/objects");
    assert!(
        first
            .admin("disks replace node-1 --same-filesystem")
            .words
            .contains("has the only replica")
    );
    fs::remove_dir_all(first.path("var/objects")).unwrap();
    fs::rename(first.path("unmounted"), first.path("var/objects")).unwrap();
    let far = json!({"name": "far", "type": "fs", "path": new_folder(&first, "far")});
    let changed = first.change_settings(|settings| {
        settings["backends"].as_array_mut().unwrap().push(far);
        settings["replication"]["offsite"] = json!("far");
    });
    changed.expect(0);

    first
        .admin(&format!(
            "disks add node-1 {} --same-filesystem",
            new_folder(&first, "b")
        ))
        .expect(0);
    first.admin("rebalance").expect(0);
    first.until_status("the off-site copy is complete").await;
    for disk in ["var/objects", "b"] {
        lose_replicas(&first, disk);
    }
    read_all(&s3).await;
}
