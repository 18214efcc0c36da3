//! Clock skew: cluster time follows the majority, and writes continue regardless of the clocks.

use cluster_tests_kit::wait;
use raft::{ClockVerdict, MetadataHandle};
use raft_machine::queries;

use crate::peers::cluster::{Cluster, LIMIT, create, system_time};
use crate::peers::membership::{grown, until_seated};

const YEAR_MS: i64 = 365 * 24 * 60 * 60 * 1000;
/// A replicated time this near to the machine's is right; debug builds on a busy machine are slow.
const NEAR_MS: u64 = 60_000;

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_whose_clock_jumps_stamps_the_time_of_the_majority() {
    let cluster = Cluster::found().await;
    until_clocks(&cluster, ClockVerdict::Agrees).await;
    let leader = cluster.leader(0).await;
    let other = (leader + 1) % 3;
    let session = cluster.session(other).await;
    create(&session, "before").await;
    for (round, jump) in [YEAR_MS, -YEAR_MS].into_iter().enumerate() {
        let wrong = cluster.leader(0).await;
        cluster.shift_clock(wrong, jump);
        create(&session, &format!("at-once-{round}")).await;
        assert_near(&cluster.handle(other));
        assert!(cluster.handle(wrong).clocks_agree());
        let before = replicated(&cluster.handle(other));
        until_later(&cluster, before).await;
        create(&session, &format!("later-{round}")).await;
        until_stored_after(&cluster.handle(other), before).await;
        assert_near(&cluster.handle(other));
        cluster.shift_clock(wrong, 0);
    }
    cluster.assert_equal_states().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_that_have_just_joined_outvote_the_founders_clock() {
    let (cluster, session, _) = grown(3).await;
    until_seated(&cluster.handle(0), &[1, 2, 3], &[]).await;
    cluster.shift_clock(0, YEAR_MS);
    create(&session, "after-the-jump").await;
    assert_near(&cluster.handle(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_where_no_majority_of_clocks_agrees_time_neither_jumps_nor_stops() {
    let cluster = Cluster::found().await;
    until_clocks(&cluster, ClockVerdict::Agrees).await;
    let session = cluster.session(0).await;
    create(&session, "before").await;
    for number in 0..3 {
        assert!(cluster.handle(number).clocks_agree());
    }
    for number in 0..3 {
        cluster.shift_clock(number, (i64::try_from(number).unwrap() + 1) * YEAR_MS);
    }
    until_clocks(&cluster, ClockVerdict::NoMajority).await;
    create(&session, "at-first").await;
    let before = replicated(&cluster.handle(0));
    until_later(&cluster, before).await;
    create(&session, "later").await;
    until_stored_after(&cluster.handle(0), before).await;
    assert_near(&cluster.handle(0));
    cluster.assert_equal_states().await;
}

/// Waits until every node says this of its clock.
async fn until_clocks(cluster: &Cluster, verdict: ClockVerdict) {
    let agreed = || (0..3).all(|number| cluster.handle(number).clock_verdict() == verdict);
    wait::until_true("the expected clock verdict", LIMIT, agreed).await;
}

/// Waits until every node's agreed time has passed `time`.
async fn until_later(cluster: &Cluster, time: u64) {
    let is_later = || (0..3).all(|number| cluster.handle(number).agreed_time().0 > time + 200);
    wait::until_true("agreed time to advance", LIMIT, is_later).await;
}

async fn until_stored_after(handle: &MetadataHandle, time: u64) {
    wait::until_true("cluster time to advance", LIMIT, || replicated(handle) > time).await;
}

fn replicated(handle: &MetadataHandle) -> u64 {
    queries::clock(&handle.local_view()).unwrap().0
}

#[track_caller]
fn assert_near(handle: &MetadataHandle) {
    let (replicated, now) = (replicated(handle), system_time());
    assert!(replicated.abs_diff(now) < NEAR_MS, "{replicated} at {now}");
}
