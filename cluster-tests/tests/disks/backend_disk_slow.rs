//! A slow backend disk: a large body is already on disk when its last byte arrives, so finishing a large upload
//! takes no longer than finishing a small one.

use cluster_tests::{Disk, Node, NodeConfig, Rng};
use cluster_tests_powercut::{Effect, Fault, FaultError, OpClass};

/// Several times as much as may wait for one sync.
const LENGTH: usize = 80 << 20;
const SYNCED_EVERY: usize = 32 << 20;

#[tokio::test(flavor = "multi_thread")]
async fn a_long_body_is_synced_while_it_comes() {
    let test = "a_long_body_is_synced_while_it_comes";
    let mut rng = Rng::of_test(test);
    let Some(disk) = Disk::mount(test) else { return };
    let config = NodeConfig {
        backend: Some(disk.folder("backend")),
        ..NodeConfig::default()
    };
    let mut node = Node::start(&config).await;
    let s3 = node.client();
    s3.put("/slow", "").await.expect(200);
    let body = bytes::Bytes::from(rng.bytes(1 << 20).repeat(LENGTH >> 20));
    let slow = Fault::new(OpClass::SyncFile, "backend/.holdfast/**", Effect::DelayMillis(1));
    let syncs = disk.inject(slow).expect("a slow disk");
    s3.put("/slow/long", body.clone()).await.expect(200);
    let found = disk.fault_count(syncs).expect("its count").fired;
    let expected = (LENGTH / SYNCED_EVERY) as u64;
    assert!(found > expected, "{found} syncs of {LENGTH} bytes");
    assert!(s3.get("/slow/long").await.expect(200).body == body);
    disk.clear_faults().expect("a fast disk");

    // A sync in the middle that fails is the failure of the upload, of which nothing stays.
    let fails = Fault::new(
        OpClass::SyncFile,
        "backend/.holdfast/**",
        Effect::Fail(FaultError::Io),
    );
    let fails = disk.inject(fails.times(1)).expect("a failing disk");
    s3.put("/slow/failed", body.clone()).await.expect(503);
    assert_eq!(disk.fault_count(fails).expect("its count").fired, 1);
    s3.get("/slow/failed").await.expect(404);
    disk.clear_faults().expect("a disk that is well");
    s3.put("/slow/failed", "whole").await.expect(200);
    node.assert_no_orphans().await;
    assert_eq!(node.ended(), None);
}
