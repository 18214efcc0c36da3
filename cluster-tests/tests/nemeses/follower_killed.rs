//! Followers are killed: only their own clients are affected.

use cluster_tests::Trial;
use cluster_tests::trial::strike::FOLLOWER_KILLED;

use crate::faults;

#[tokio::test(flavor = "multi_thread")]
async fn no_request_through_another_node_fails_when_a_follower_is_killed() {
    let kills = faults(2);
    let mut trial = Trial::start("no_request_through_another_node_fails_when_a_follower_is_killed").await;
    for _ in 0..kills {
        trial.until_busy().await;
        trial.kill_follower().await;
    }
    assert_eq!(trial.faults.count(FOLLOWER_KILLED), kills);
    let page = trial.crowd.page();
    trial.finish().await;
    let history = page.history();
    // What got no answer was under way when its own node was killed, or sent while that was down.
    let unknown = history
        .operations()
        .iter()
        .filter(|operation| page.recorder().was_lost(operation));
    for operation in unknown {
        let node = operation.client.split_once('@').expect("a client of a node").1;
        let killed = format!("{node}: {FOLLOWER_KILLED}");
        let (before, after) = history.marks().split_at(
            history
                .marks()
                .partition_point(|mark| mark.at < operation.invoked),
        );
        let was_down = before
            .iter()
            .rfind(|mark| mark.text.starts_with(node))
            .is_some_and(|mark| *mark.text == killed);
        let next = after.iter().find(|mark| mark.text.ends_with(FOLLOWER_KILLED));
        assert!(
            was_down || next.is_some_and(|mark| *mark.text == killed),
            "nobody has killed {node} then: {operation}\n{history}"
        );
    }
}
