//! An operator turns on erasure coding and compression in a cluster of three machines, and goes back to replicas.

use std::collections::BTreeMap;
use std::ops::Range;

use cluster_tests::machine::{Machine, PATIENCE, grown};
use cluster_tests::{Client, Rng, wait};
use http::Method;
use serde_json::{Value, json};

const SET_CODING: &str = "classes set STANDARD --erasure 2+1 --erasure-min-size 4KiB";
/// The middle of such an object is the boundary of its data shards, and of its compressed frames.
const LENGTH: usize = 512 << 10;

type Objects = BTreeMap<String, Vec<u8>>;

#[tokio::test(flavor = "multi_thread")]
async fn three_machines_go_to_shards_and_back() {
    let mut rng = Rng::of_test("three_machines_go_to_shards_and_back");
    let (mut machines, key) = grown::<3>().await;
    let s3 = machines[2].client(&key);
    machines[2]
        .change_settings(|settings| settings["compression"] = json!({"enabled": true, "min_size": "4KiB"}))
        .expect(0);
    let mut objects = Objects::new();
    for _ in 0..2 {
        put(&s3, &mut objects, rng.bytes(LENGTH)).await;
    }
    let replicated = until_stored(&machines[2], 2 * objects.len(), about(4 * LENGTH)).await;

    assert_dry_run(&machines[1], replicated, &about(3 * LENGTH));
    machines[1].admin(&format!("{SET_CODING} --yes")).expect(0);
    until_stored(&machines[2], 3 * objects.len(), about(3 * LENGTH)).await;

    let lines = b"{\"level\":\"info\",\"status\":200}\n".iter().copied().cycle();
    put(&s3, &mut objects, lines.take(LENGTH).collect()).await;
    // Compressed, this object is too small for shards and keeps two replicas.
    let stored = until_stored(&machines[2], 3 * objects.len() - 1, about(3 * LENGTH)).await;
    let totals = machines[2].admin("usage --by class --json").expect(0).json();
    assert_eq!(totals["logical_bytes"], objects.len() * LENGTH);
    assert_eq!(totals["stored_bytes"], stored);
    let stat = machines[2].admin("object stat bucket 0").expect(0).out;
    assert!(stat.contains("(shard 2 of 2+1)"), "{stat}");
    until_indispensable(&machines[2], 0).await;

    // Each object has a data shard on at least one of two machines.
    let (stopping, staying) = machines.split_at_mut(2);
    for machine in stopping {
        machine.process = None;
        until_serving(&s3).await;
        put(&s3, &mut objects, rng.bytes(LENGTH)).await;
        read_all(&s3, &objects).await;
        until_indispensable(&staying[0], 2).await;
        machine.serve();
        machine.until_healthy().await;
    }
    until_stored(&machines[2], 3 * objects.len() - 1, about(6 * LENGTH)).await;
    machines[0].until_status("can survive 1 node failure").await;

    machines[0]
        .admin("classes set STANDARD --replication-factor 2 --yes")
        .expect(0);
    until_stored(&machines[2], 2 * objects.len(), about(8 * LENGTH)).await;
    read_all(&s3, &objects).await;
    machines[0].until_healthy().await;
}

/// A dry run, an unconfirmed change and a coding that needs five machines define no class.
fn assert_dry_run(machine: &Machine, before: usize, after: &Range<usize>) {
    let preview = machine
        .admin(&format!("{SET_CODING} --dry-run --json"))
        .expect(0)
        .json();
    let backends = &preview["backends"];
    assert_eq!(sum(backends, "bytes_before"), before, "{preview}");
    assert!(after.contains(&sum(backends, "bytes_after")), "{preview}");
    assert!(sum(backends, "requests") > 0, "{preview}");
    assert_eq!(preview["survivable_after"], 1, "{preview}");

    let declined = machine.admin(SET_CODING);
    assert!(
        declined.code != 0 && declined.words.contains("not confirmed"),
        "{declined:?}"
    );
    let refusal = machine.admin("classes set STANDARD --erasure 3+2");
    assert!(
        refusal.code != 0 && refusal.words.contains("backends"),
        "{refusal:?}"
    );
    let classes = machine.admin("classes list").expect(0).out;
    assert!(classes.contains("no storage class is defined"), "{classes}");
}

async fn put(s3: &Client, objects: &mut Objects, body: Vec<u8>) {
    let path = format!("/bucket/{}", objects.len());
    s3.put(&path, body.clone()).await.expect(200);
    objects.insert(path, body);
}

async fn read_all(s3: &Client, objects: &Objects) {
    let first = LENGTH / 2 - 5_000;
    let last = LENGTH / 2 + 5_000;
    let range = format!("bytes={first}-{last}");
    for (path, body) in objects {
        assert!(s3.get(path).await.expect(200).body == *body, "{path}");
        let part = s3
            .send(Method::GET, path, &[], &[("range", range.as_str())], "")
            .await;
        assert!(part.expect(206).body == body[first..=last], "{path}");
    }
}

/// Waits until the loss preview lists objects for so many disks.
async fn until_indispensable(machine: &Machine, disks: usize) {
    wait::until(&format!("{disks} indispensable disks"), PATIENCE, || async {
        let listed = machine.until_admin("backends list --json").await;
        let backends: Vec<Value> = serde_json::from_str(&listed).unwrap();
        let mut found = 0;
        for backend in &backends {
            let name = backend["name"].as_str().unwrap();
            let losses = machine
                .until_admin(&format!("backends lost --without {name} --json"))
                .await;
            found += usize::from(losses.trim() != "[]");
        }
        (found == disks).then_some(()).ok_or_else(|| found.to_string())
    })
    .await;
}

/// Waits out an election.
async fn until_serving(s3: &Client) {
    wait::until("a leader", PATIENCE, || async {
        let response = s3.get("/").await;
        (response.status == 200)
            .then_some(())
            .ok_or_else(|| response.text())
    })
    .await;
}

/// Waits until the disks hold so many replicas and shards, and returns their bytes.
async fn until_stored(machine: &Machine, files: usize, bytes: Range<usize>) -> usize {
    wait::until(&format!("{files} files of {bytes:?} bytes"), PATIENCE, || async {
        let listed = machine.until_admin("backends list --json").await;
        let backends: Value = serde_json::from_str(&listed).unwrap();
        let stored = sum(&backends, "stored_bytes");
        let is_done = sum(&backends, "replicas") == files && bytes.contains(&stored);
        is_done.then_some(stored).ok_or(listed)
    })
    .await
}

/// Allows 2 % for framing and for the compressed object.
fn about(bytes: usize) -> Range<usize> {
    bytes..bytes + bytes / 50
}

fn sum(rows: &Value, field: &str) -> usize {
    let rows = rows.as_array().unwrap().iter();
    rows.map(|row| row[field].as_u64().unwrap() as usize).sum()
}
