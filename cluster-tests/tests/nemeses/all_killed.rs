//! All nodes are killed at once.

use cluster_tests::Trial;
use cluster_tests::trial::strike::ALL_KILLED;

use crate::faults;

#[tokio::test(flavor = "multi_thread")]
async fn all_nodes_killed_at_once_have_everything() {
    let kills = faults(2);
    let mut trial = Trial::start("all_nodes_killed_at_once_have_everything").await;
    for _ in 0..kills {
        trial.until_busy().await;
        trial.kill_all().await;
    }
    assert_eq!(trial.faults.count(ALL_KILLED), kills);
    trial.finish().await;
}
