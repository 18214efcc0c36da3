//! The leader is killed repeatedly.

use std::time::Duration;

use cluster_tests::history::chance::assert_has_copies_and_version_deletes;
use cluster_tests::trial::strike::LEADER_KILLED;
use cluster_tests::{Trial, budget, say};

/// Kills in the ordinary run. `HOLDFAST_KILLS` asks for more.
const KILLS: u64 = 6;
/// How soon a release build on a quiet machine serves writes again, through every node that is left.
const GOAL: Duration = Duration::from_secs(3);

#[tokio::test(flavor = "multi_thread")]
async fn clients_see_one_order_while_leaders_are_killed() {
    let kills = budget("HOLDFAST_KILLS", KILLS);
    let mut trial = Trial::start("clients_see_one_order_while_leaders_are_killed").await;
    let mut tried = 0;
    while trial.faults.count(LEADER_KILLED) < kills {
        tried += 1;
        assert!(tried < 2 * kills + 10, "of {tried} kills: {}", trial.faults);
        trial.until_busy().await;
        trial.kill_leader().await;
    }
    let (_, slowest) = trial.faults.recovery(LEADER_KILLED).expect("a recovery");
    if slowest > GOAL {
        say(&format!("a new leader took {slowest:?}, more than {GOAL:?}"));
    }
    trial.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_versioned_bucket_stays_linearizable_while_leaders_are_killed() {
    let mut trial = Trial::versioned("a_versioned_bucket_stays_linearizable_while_leaders_are_killed").await;
    while trial.faults.count(LEADER_KILLED) < budget("HOLDFAST_KILLS", 3) {
        trial.until_answered(200).await;
        trial.kill_leader().await;
    }
    let page = trial.crowd.page();
    trial.finish().await;
    assert_has_copies_and_version_deletes(&page.history());
}
