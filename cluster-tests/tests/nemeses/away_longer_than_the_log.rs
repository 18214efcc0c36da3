//! A node returns after the log entries it needs have been purged.

use cluster_tests::trial::{APPLIED, SNAPSHOTS_INSTALLED};
use cluster_tests::{Cluster, Trial};

const AWAY: &str = "away longer than the log";
/// A log of some hundred entries, in which a snapshot is built all the time.
const SHORT_LOG: &str =
    "metadata: {snapshot_entries: 100, snapshot_interval: 100ms, check_interval: 50ms, log_entries: 50}\n";

#[tokio::test(flavor = "multi_thread")]
async fn lagging_node_catches_up_by_snapshot_under_load() {
    let mut cluster = Cluster::prepare(3, SHORT_LOG).await;
    cluster.slow_down_idle_jobs();
    cluster.run_all().await;
    let test = "lagging_node_catches_up_by_snapshot_under_load";
    let mut trial = Trial::on(test, cluster).await;
    trial.until_busy().await;
    let leader = trial.cluster.leader().await;
    let away = trial.others(leader)[trial.rng.below(2) as usize];
    trial.down(away, AWAY);
    trial.cluster.node_mut(away).kill();
    // Its log may reach beyond what it has applied, but not to a write that began after its death.
    trial.until_writable(&[leader]).await;
    let beyond = trial
        .cluster
        .node(leader)
        .metric(APPLIED)
        .await
        .expect("a metric");
    trial.until_beyond_the_log(away, beyond).await;
    trial.revive(away).await;
    let installed = trial.cluster.node(away).metric(SNAPSHOTS_INSTALLED).await;
    assert!(installed > Some(0.0), "it caught up from the log");
    trial.faults.fired(AWAY);
    trial.finish().await;
}
