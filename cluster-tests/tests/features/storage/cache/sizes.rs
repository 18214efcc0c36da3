//! The cache's share of disk and memory: it follows the setting, gives way to replicas, and fits a small node.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use cluster_tests::machine::grown;
use cluster_tests::{Client, Cluster, Disk, Store, backend, wait};
use cluster_tests_provider::{ACCESS_KEY, BUCKET, REGION, SECRET_KEY};
use futures_util::{StreamExt, stream};
use serde_json::json;

use super::{
    MIB, Object, PAGE, PATIENCE, SMALLEST, STREAMED, default_folder, files, run_with_cache, until_disk_tiers,
    use_folder, written_pages,
};

#[tokio::test(flavor = "multi_thread")]
async fn slow_it_is_on_after_init_and_is_resized_during_reads() {
    let store = Store::s3("far");
    let ([machine], key) = grown().await;
    let data_dir = machine.path("var/metadata");
    let file_bytes = || -> u64 {
        let files = files(&data_dir.join("cache"));
        files
            .iter()
            .filter_map(|file| file.metadata().ok())
            .map(|file| file.len())
            .sum()
    };
    assert_eq!(file_bytes(), 0, "a cluster without a provider has cache files");
    machine
        .change_settings(|settings| {
            settings["backends"].as_array_mut().unwrap().push(json!({
                "name": "far",
                "endpoint": format!("http://{}", store.address()),
                "region": REGION,
                "bucket": BUCKET,
                "access_key_id": ACCESS_KEY,
                "secret_access_key": SECRET_KEY,
                "force_path_style": true,
            }));
            settings["buckets"] = json!([{ "name": "bucket", "limits_only": true, "backends": ["far"] }]);
        })
        .expect(0);
    until_disk_tiers(&data_dir, 1, |bytes| bytes > 0).await;
    let s3 = machine.client(&key);
    let object = Object::new(0, 2 * MIB);
    until_stored(&s3, &object).await;
    object.warm(&s3, &store).await;

    let is_done = Arc::new(AtomicBool::new(false));
    let readers =
        [(); 2].map(|()| tokio::spawn(read_until(Arc::clone(&is_done), s3.clone(), object.clone())));
    for mebibytes in [128_u64, 256, 0, 128] {
        let size = mebibytes << 20;
        let argument = if size == 0 {
            "off".to_owned()
        } else {
            format!("{mebibytes}MiB")
        };
        machine.admin(&format!("backends cache {argument}")).expect(0);
        until_disk_tiers(&data_dir, 1, |bytes| (size * 3 / 4..=size).contains(&bytes)).await;
        wait::until_true("files of the new size", PATIENCE, || {
            file_bytes() <= size + PAGE as u64
        })
        .await;
        if size == 0 {
            assert!(object.read(&s3, &store).await > 0);
        } else {
            object.until_cached(&s3, &store).await;
        }
    }
    is_done.store(true, Ordering::Relaxed);
    for reader in readers {
        assert!(reader.await.unwrap() > 0);
    }
}

/// Returns the number of verified reads.
async fn read_until(is_done: Arc<AtomicBool>, s3: Client, object: Object) -> usize {
    let mut reads = 0;
    while !is_done.load(Ordering::Relaxed) {
        object.verify(&s3).await;
        reads += 1;
    }
    reads
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_it_gives_way_to_replicas_before_history_does() {
    /// Of 2 MiB each. Together with the cached objects, they exceed the disk.
    const REPLICAS: usize = 48;
    const CACHED: u64 = 32;
    const DISK: u64 = 152 << 20;
    let Some(disk) = Disk::mount("slow_it_gives_way_to_replicas_before_history_does") else {
        return;
    };
    let replicas = disk.folder("objects");
    let far = Store::s3("far");
    let near = Store::fs("near").with("path", replicas.display());
    let settings = format!(
        "{SMALLEST}disk_reserve: 16MiB\nhistory: {{window: 24h}}\n\
         buckets: [{{name: bucket, limits_only: true, backends: [far]}}, \
         {{name: local, limits_only: true, backends: [near]}}]\n"
    );
    let mut cluster = Cluster::prepare_over(1, &[&far, &near], &settings).await;
    use_folder(&cluster, &disk.folder("cache"));
    run_with_cache(&mut cluster).await;
    disk.set_space_budget(Some(DISK)).unwrap();
    let s3 = cluster.client(0);
    for bucket in ["/bucket", "/local"] {
        s3.put(bucket, "").await.expect(200);
    }
    let cached = Object::put(&s3, 0, STREAMED).await;
    cached.warm(&s3, &far).await;
    for number in 1..=CACHED {
        Object::put(&s3, number, 2 * MIB).await.warm(&s3, &far).await;
    }
    assert_eq!(cached.read(&s3, &far).await, 0);

    // Each write moves the previous version into history.
    for number in 0..REPLICAS {
        let object = Object {
            path: "/local/key".to_owned(),
            ..Object::new(number as u64, 2 * MIB)
        };
        until_stored(&s3, &object).await;
    }
    until_disk_tiers(cluster.node(0).data_dir(), 1, |bytes| bytes == 0).await;
    assert_eq!(backend::attempts(&replicas).len(), REPLICAS);
    assert!(cached.read(&s3, &far).await > 0);

    disk.set_space_budget(None).unwrap();
    until_disk_tiers(cluster.node(0).data_dir(), 1, |bytes| bytes > 0).await;
    cached.until_cached(&s3, &far).await;
    cluster
        .node(0)
        .waive_audit("the replicas are counted above, and history keeps them for a day");
}

/// Repeats a PUT until its backend takes it. A refusal can close the connection before the body is sent.
async fn until_stored(s3: &Client, object: &Object) {
    wait::until("a successful PUT", PATIENCE, || async {
        let sent = s3.try_send(http::Method::PUT, &object.path, &[], &[], object.body.clone());
        let response = sent.await.map_err(|error| error.0)?;
        (response.status == 200).then_some(()).ok_or(response.text())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_a_cache_full_of_tiny_objects_fits_in_256_mib() {
    const LIMIT_MIB: u64 = 256;
    /// Each takes a page of the 128 MiB on disk.
    const OBJECTS: u64 = 33_000;
    let store = Store::s3("far");
    let mut cluster = Cluster::prepare_over(1, &[&store], SMALLEST).await;
    // The node sizes itself by this variable as it does by a cgroup, which a test cannot create.
    cluster
        .node_mut(0)
        .set_variable("NOMAD_MEMORY_LIMIT", &LIMIT_MIB.to_string());
    run_with_cache(&mut cluster).await;
    let s3 = &cluster.client(0);
    s3.put("/bucket", "").await.expect(200);
    stream::iter(0..OBJECTS)
        .for_each_concurrent(32, |number| async move {
            Object::put(s3, number, 1024).await.verify(s3).await;
        })
        .await;
    let peak = peak_mebibytes(cluster.node(0).pid());
    assert!(peak < LIMIT_MIB, "{peak} MiB while the cache filled");

    cluster.node_mut(0).stop().await;
    let written = written_pages(&default_folder(&cluster)).len();
    assert!(written > 96 * MIB, "only {written} bytes are cached");
    run_with_cache(&mut cluster).await;
    assert_eq!(Object::new(OBJECTS - 100, 1024).read(s3, &store).await, 0);
    let recovered = peak_mebibytes(cluster.node(0).pid());
    assert!(
        recovered < LIMIT_MIB,
        "{recovered} MiB after the index was recovered"
    );
    eprintln!("peak memory: {peak} MiB while filling, {recovered} MiB after a restart");
    cluster.assert_no_orphans().await;
}

/// The peak resident memory without mapped files: a debug program is large, and the kernel can evict its pages.
fn peak_mebibytes(pid: u32) -> u64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let kibibytes = |field: &str| -> u64 {
        let value = status.lines().find_map(|line| line.strip_prefix(field)).unwrap();
        value.split_whitespace().next().unwrap().parse().unwrap()
    };
    kibibytes("VmHWM:").saturating_sub(kibibytes("RssFile:")) >> 10
}
