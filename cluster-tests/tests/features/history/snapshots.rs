//! A snapshot keeps its objects through every kind of upkeep, until it is deleted.

use std::fs;
use std::path::Path;

use cluster_tests::machine::{Machine, PATIENCE, grown_with};
use cluster_tests::{backend, tools, wait};
use cluster_tests_provider::programs::rclone_remote;

use super::{admin_json, assert_filled, bucket_history, delete_all};
use crate::operations::machines::{OBJECTS, fill};

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_keeps_its_objects_until_it_is_deleted() {
    let Some(rclone) = tools::find_or_skip("a_snapshot_keeps_its_objects_until_it_is_deleted", "rclone")
    else {
        return;
    };
    let ([mut first, mut second], key) = grown_with(|first| {
        first.configure("garbage: {", "garbage: {min_age: 0s, ");
        first.configure("restore_window: 24h", "restore_window: 0s");
    })
    .await;
    let s3 = first.client(&key);
    fill(&s3).await;
    let snapshot = admin_json(&second, "snapshots create bucket monday");
    let alias = snapshot["s3_bucket"].as_str().unwrap();
    sync_during_changes(&rclone, &first, &key, alias).await;

    delete_all(&s3).await;
    first
        .admin("buckets history set bucket --window 1s --yes")
        .expect(0);
    until_kept(&first, OBJECTS, OBJECTS).await;
    s3.delete("/bucket").await.expect(409);

    let disk = second.path("new");
    fs::create_dir(&disk).unwrap();
    first
        .admin(&format!(
            "disks replace node-2 {} --same-filesystem",
            disk.display()
        ))
        .expect(0);
    until_replicas(&disk, OBJECTS).await;
    let keys = admin_json(&first, "keys rotate bucket");
    assert_eq!(keys[0]["data_keys"], OBJECTS, "{keys}");
    assert_eq!(keys[0]["stale_data_keys"], 0, "{keys}");
    for machine in [&mut first, &mut second] {
        machine.process = None;
        machine.serve();
    }
    first.until_healthy().await;
    second.until_healthy().await;
    let s3 = second.client(&key);
    assert_filled(&s3, alias).await;

    s3.put("/bucket/0", "newer").await.expect(200);
    s3.put("/bucket/new", "newer").await.expect(200);
    second
        .admin("snapshots restore bucket monday --remove-new --yes")
        .expect(0);
    assert_filled(&s3, "bucket").await;
    // A restore shares the snapshot's bytes, and a copy has its own.
    until_kept(&first, OBJECTS, OBJECTS).await;
    second.admin("snapshots copy bucket monday copy").expect(0);
    delete_all(&s3).await;
    until_kept(&first, OBJECTS, 2 * OBJECTS).await;

    first.admin("snapshots delete bucket monday --yes").expect(0);
    s3.get(&format!("/{alias}/0")).await.expect(404);
    until_kept(&first, 0, OBJECTS).await;
    until_replicas(&disk, OBJECTS).await;
    assert_filled(&s3, "copy").await;
}

/// Downloads the snapshot with `rclone sync`, and overwrites, creates and deletes objects until that ends.
async fn sync_during_changes(rclone: &Path, machine: &Machine, key: &[String; 2], alias: &str) {
    let s3 = machine.client(key);
    s3.delete("/bucket/1").await.expect(204);
    s3.put("/bucket/new", "newer").await.expect(200);
    let folder = machine.path("download");
    let mut command = tools::command(rclone, &machine.path(""));
    command
        .args([
            "sync",
            "--config=/dev/null",
            "--retries=1",
            "--low-level-retries=1",
        ])
        .arg(rclone_remote(machine.ports[0].address(), &key[0], &key[1]) + alias)
        .arg(&folder);
    let sync = tokio::task::spawn_blocking(move || tools::succeed_within(&mut command, PATIENCE));
    for n in (0..OBJECTS).cycle().take_while(|_| !sync.is_finished()) {
        s3.put(&format!("/bucket/{n}"), "newer").await.expect(200);
        s3.delete(&format!("/bucket/{}", OBJECTS - 1 - n))
            .await
            .expect(204);
    }
    sync.await.unwrap();
    s3.delete("/bucket/new").await.expect(204);
    assert_eq!(fs::read_dir(&folder).unwrap().count(), usize::from(OBJECTS));
    for n in 0..OBJECTS {
        assert!(
            fs::read(folder.join(n.to_string())).unwrap() == vec![n; 20_000],
            "{n}"
        );
    }
}

/// Waits until expiry has left so many versions in the history, and collection so many replicas on the machine.
async fn until_kept(machine: &Machine, versions: u8, replicas: u8) {
    wait::until(&format!("{versions} versions"), PATIENCE, || async {
        let history = bucket_history(machine);
        (history["versions"] == versions)
            .then_some(())
            .ok_or(history.to_string())
    })
    .await;
    until_replicas(&machine.path("var/objects"), replicas).await;
}

async fn until_replicas(disk: &Path, count: u8) {
    wait::until(&format!("{count} replicas"), PATIENCE, || async {
        let found = backend::attempts(disk).len();
        (found == usize::from(count))
            .then_some(())
            .ok_or(format!("{found} in {}", disk.display()))
    })
    .await;
}
