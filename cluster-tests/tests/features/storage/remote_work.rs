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

/// The position of the first node on which a metric is positive.
async fn first_with(machines: &[Machine], metric: &str) -> usize {
    wait::until(metric, PATIENCE, || async {
        for (index, machine) in machines.iter().enumerate() {
            if machine.metric(metric).await > 0.0 {
                return Ok(index);
            }
        }
        Err(machines[0].log())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn repair_bypasses_the_leader() {
    let (mut machines, key) = grown::<3>().await;
    let elected = first_with(&machines, "holdfast_raft_leader").await;
    machines.swap(0, elected);
    let [leader, source, target] = &machines;
    leader
        .admin(&format!("backends cordon {}", leader.name))
        .expect(0);
    leader.admin("jobs pause repair").expect(0);
    let s3 = leader.client(&key);
    s3.put("/bucket/key", vec![7_u8; SIZE]).await.expect(200);
    let replicas = backend::attempts(&target.path("var/objects"));
    assert_eq!(replicas.len(), 1);
    fs::remove_file(&replicas[0].path).unwrap();
    source.admin("object verify bucket key").expect(1);

    let leader_before = traffic(leader).await;
    let source_before = traffic(source).await;
    let target_before = traffic(target).await;
    leader.admin("jobs resume repair").expect(0);
    let planner = first_with(&machines, "s3o_replication_bytes_total").await;
    assert!(machines[planner].metric("s3o_replication_bytes_total").await >= SIZE as f64);
    let through_leader = traffic(leader).await - leader_before;
    // If the source's node has won an election meanwhile, it copies from its own disk.
    let through_owner = if machines[planner].name == source.name {
        traffic(source).await - source_before
    } else {
        traffic(target).await - target_before
    };
    assert!(
        through_leader < (SIZE / 8) as f64,
        "{through_leader}: {}",
        leader.log()
    );
    assert!(through_owner >= (2 * SIZE) as f64, "{through_owner}");
    source.until_admin("object verify bucket key").await;
}
