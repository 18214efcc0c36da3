//! No fault of the cache's files or disk stops a node, fails a read or changes a byte.

use std::fs;

use cluster_tests::admin::admin_at;
use cluster_tests::{Cluster, Disk, Store, wait};
use cluster_tests_powercut::{Effect, Fault, FaultError, OpClass};

use super::{
    MIB, Object, PAGE, PATIENCE, SMALLEST, STREAMED, default_folder, files, is_written, run_with_cache,
    use_folder,
};

#[tokio::test(flavor = "multi_thread")]
async fn damaged_chunks_are_read_again() {
    // The index at the start of a file stays intact, so the damage is found only by a read.
    assert_survives(|content| {
        for page in content
            .chunks_mut(PAGE)
            .skip(8)
            .step_by(8)
            .filter(|page| is_written(page))
        {
            page[page.len() / 2] ^= 1;
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_a_damaged_index_is_discarded() {
    assert_survives(|content| {
        for page in content.chunks_mut(PAGE).filter(|page| is_written(page)) {
            page.reverse();
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn truncated_files_are_read_again() {
    assert_survives(|content| content.truncate(100_000)).await;
}

/// Applies `damage` to the data files of a warm cache while its node is stopped.
async fn assert_survives(damage: fn(&mut Vec<u8>)) {
    let store = Store::s3("far");
    let mut cluster = Cluster::prepare_over(1, &[&store], SMALLEST).await;
    run_with_cache(&mut cluster).await;
    let s3 = cluster.client(0);
    s3.put("/bucket", "").await.expect(200);
    let object = Object::put(&s3, 0, 2 * MIB).await;
    object.warm(&s3, &store).await;

    cluster.node_mut(0).stop().await;
    for file in files(&default_folder(&cluster)) {
        let mut content = fs::read(&file).unwrap();
        if content.len() >= MIB && content.chunks(PAGE).any(is_written) {
            damage(&mut content);
            fs::write(&file, content).unwrap();
        }
    }
    run_with_cache(&mut cluster).await;
    object.warm(&s3, &store).await;
    cluster.assert_running();
    cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unusable_directory_is_reported_and_stops_nothing() {
    let store = Store::s3("far");
    let mut cluster = Cluster::prepare_over(1, &[&store], SMALLEST).await;
    let file = cluster.node(0).folder().join("file");
    fs::write(&file, "not a directory").unwrap();
    use_folder(&cluster, &file.join("cache"));
    cluster.run_all().await;
    wait::until("a finding", PATIENCE, || async {
        let status = admin_at(cluster.node(0).data_dir(), &["status"]).out;
        status.contains("[disk-cache-off]").then_some(()).ok_or(status)
    })
    .await;

    let s3 = cluster.client(0);
    s3.put("/bucket", "").await.expect(200);
    let streamed = Object::put(&s3, 0, STREAMED).await;
    for _ in 0..2 {
        assert!(streamed.read(&s3, &store).await > 0);
    }
    // The memory tier still works.
    Object::put(&s3, 1, PAGE).await.warm(&s3, &store).await;
    cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_a_full_disk_fails_no_read() {
    assert_tolerates(
        "slow_a_full_disk_fails_no_read",
        OpClass::Write,
        FaultError::NoSpace,
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_an_unreadable_disk_fails_no_read() {
    assert_tolerates(
        "slow_an_unreadable_disk_fails_no_read",
        OpClass::Read,
        FaultError::Io,
    )
    .await;
}

/// Fails every such operation on the files of a warm cache, during reads and during a restart.
async fn assert_tolerates(test: &str, operation: OpClass, error: FaultError) {
    let Some(disk) = Disk::mount(test) else { return };
    let store = Store::s3("far");
    let mut cluster = Cluster::prepare_over(1, &[&store], SMALLEST).await;
    use_folder(&cluster, &disk.folder("cache"));
    run_with_cache(&mut cluster).await;
    let s3 = cluster.client(0);
    s3.put("/bucket", "").await.expect(200);
    let cached = Object::put(&s3, 0, 2 * MIB).await;
    cached.warm(&s3, &store).await;

    let fault = disk
        .inject(Fault::new(operation, "cache/**", Effect::Fail(error)))
        .unwrap();
    let mut number = 0;
    while number < 20 || disk.fault_count(fault).unwrap().fired == 0 {
        number += 1;
        assert!(number < 200, "the cache never met the fault");
        let object = Object::put(&s3, number, STREAMED).await;
        for object in [&object, &object, &cached] {
            object.verify(&s3).await;
        }
    }
    cluster.assert_running();

    assert!(cluster.node_mut(0).stop().await.success());
    cluster.run_all().await;
    for _ in 0..2 {
        cached.verify(&s3).await;
    }
    cluster.assert_running();
    cluster.assert_no_orphans().await;
}
