//! Replicas move directly between the nodes that own the disks.

use std::fs;

use cluster_tests::machine::{Machine, PATIENCE, grown};
use cluster_tests::{backend, wait};

/// Far more than the leader's metadata backups and identity checks.
const SIZE: usize = 8 << 20;

/// The bytes that a node has read from and written to backends.
async fn traffic(machine: &Machine) -> f64 {
    let read = machine.metric("s3o_backend_read_bytes_total").await;
    read + machine.metric("s3o_backend_stored_bytes_total").await
}

#[tokio::test(flavor = "multi_thread")]
async fn repair_bypasses_the_leader() {
    let ([leader, source, target], key) = grown().await;
    leader.until_status("leader node-1,").await;
    leader.admin("backends cordon node-1").expect(0);
    leader.admin("jobs pause repair").expect(0);
    let s3 = leader.client(&key);
    s3.put("/bucket/key", vec![7_u8; SIZE]).await.expect(200);
    let replicas = backend::attempts(&target.path("var/objects"));
    assert_eq!(replicas.len(), 1);
    fs::remove_file(&replicas[0].path).unwrap();
    source.admin("object verify bucket key").expect(1);

    let leader_before = traffic(&leader).await;
    let target_before = traffic(&target).await;
    leader.admin("jobs resume repair").expect(0);
    wait::until("the repair", PATIENCE, || async {
        let copied = leader.metric("s3o_replication_bytes_total").await;
        (copied >= SIZE as f64).then_some(()).ok_or_else(|| leader.log())
    })
    .await;
    let through_leader = traffic(&leader).await - leader_before;
    let through_target = traffic(&target).await - target_before;
    assert!(
        through_leader < (SIZE / 8) as f64,
        "{through_leader}: {}",
        leader.log()
    );
    assert!(through_target >= (2 * SIZE) as f64, "{through_target}");
    source.until_admin("object verify bucket key").await;
}
