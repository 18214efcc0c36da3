//! Nodes are paused and resume unaware of the pause, or return before their absence is detected.

use cluster_tests::Trial;
use cluster_tests::trial::strike::{LEADER_PAUSED, RESTARTED};

use crate::faults;

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_stood_still_answers_nothing_that_was_true_before() {
    let pauses = faults(2);
    // On a node disk, an abandoned write could land after its deletion and fail the audit.
    let mut trial =
        Trial::start_shared("a_leader_that_stood_still_answers_nothing_that_was_true_before").await;
    let mut tried = 0;
    while trial.faults.count(LEADER_PAUSED) < pauses {
        tried += 1;
        assert!(tried < 2 * pauses + 5, "of {tried} pauses: {}", trial.faults);
        trial.until_busy().await;
        trial.pause_leader().await;
    }
    trial.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_that_are_back_at_once_vote_for_no_second_leader() {
    let restarts = faults(3);
    let mut trial = Trial::start("nodes_that_are_back_at_once_vote_for_no_second_leader").await;
    for _ in 0..restarts {
        trial.until_busy().await;
        trial.restart_fast().await;
    }
    assert_eq!(trial.faults.count(RESTARTED), restarts);
    trial.finish().await;
}
