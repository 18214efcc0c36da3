//! All nodes and their backend lose power at once, and unsynced data is lost.

use cluster_tests::trial::strike::POWER_CUT;
use cluster_tests::{Cluster, Disk, Trial, budget, cut};

/// Cuts in the ordinary run. `HOLDFAST_POWER_CUTS` asks for more.
const CUTS: u64 = 2;

#[tokio::test(flavor = "multi_thread")]
async fn a_power_cut_of_all_nodes_loses_nothing_that_was_acknowledged() {
    let test = "a_power_cut_of_all_nodes_loses_nothing_that_was_acknowledged";
    let Some(disk) = Disk::mount(test) else { return };
    let mut cluster = Cluster::prepare_in(3, "", &disk.places(3)).await;
    cluster.slow_down_idle_jobs();
    cluster.run_all().await;
    let mut trial = Trial::on(test, cluster).await;
    let cuts = budget("HOLDFAST_POWER_CUTS", CUTS);
    let mut tried = 0;
    while trial.faults.count(POWER_CUT) < cuts {
        tried += 1;
        assert!(tried < 2 * cuts + 5, "of {tried} cuts: {}", trial.faults);
        trial.until_busy().await;
        let policy = cut::policy(&mut trial.rng);
        trial.lose_power(&disk, policy).await;
    }
    trial.finish().await;
}
