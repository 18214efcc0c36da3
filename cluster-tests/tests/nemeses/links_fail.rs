//! Links between nodes are slowed, or cut in one or both directions.

use std::num::NonZeroU64;
use std::time::Duration;

use cluster_tests::Trial;
use cluster_tests::proxy::{Flow, Mesh};
use cluster_tests::trial::strike::LEADER_CUT_OFF;

use crate::faults;

const ONE_WAY: &str = "one-way cut";
const SLOW: &str = "slow links";
const RESET: &str = "connections reset";
/// Far more than a link within a data centre takes, and less than what an election waits for.
const DELAY: Duration = Duration::from_millis(40);
/// A log entry of these tests takes some milliseconds so.
const TRICKLE: NonZeroU64 = NonZeroU64::new(200_000).unwrap();

#[tokio::test(flavor = "multi_thread")]
async fn clients_see_one_order_while_leaders_are_cut_off_from_their_peers() {
    let cuts = faults(4);
    // On a node disk, an abandoned write could land after its deletion and fail the audit.
    let mut trial =
        Trial::start_shared("clients_see_one_order_while_leaders_are_cut_off_from_their_peers").await;
    let mut tried = 0;
    while trial.faults.count(LEADER_CUT_OFF) < cuts {
        tried += 1;
        assert!(tried < 2 * cuts + 5, "of {tried} cuts: {}", trial.faults);
        trial.until_busy().await;
        trial.cut_off_leader().await;
    }
    trial.finish().await;
}

/// Whatever was under way between two nodes is asked again over a new connection, and happens once.
#[tokio::test(flavor = "multi_thread")]
async fn connections_between_nodes_that_are_reset_let_nothing_happen_twice() {
    let test = "connections_between_nodes_that_are_reset_let_nothing_happen_twice";
    // On a node disk, an abandoned write could land after its deletion and fail the audit.
    let mut trial = Trial::start_shared(test).await;
    let all: Vec<usize> = (0..trial.cluster.size()).collect();
    for round in 0..faults(12) {
        trial.until_busy().await;
        let node = round as usize % trial.cluster.size();
        let before = reset(trial.cluster.mesh());
        trial.mark(&format!("n{}: {RESET}", node + 1));
        trial.cluster.mesh().reset(node);
        trial.cluster.mesh().until(|mesh| reset(mesh) > before).await;
        let after = trial.until_writable(&all).await;
        trial.faults.fired(RESET);
        trial.faults.recovered(RESET, after);
    }
    trial.finish().await;
}

/// Who hears nothing, or is not heard, while the other way is whole.
#[tokio::test(flavor = "multi_thread")]
async fn a_link_that_passes_one_way_only_stops_no_majority() {
    let rounds = faults(4).div_ceil(4);
    // On a node disk, an abandoned write could land after its deletion and fail the audit.
    let mut trial = Trial::start_shared("a_link_that_passes_one_way_only_stops_no_majority").await;
    for round in 0..4 * rounds {
        trial.until_busy().await;
        let leader = trial.cluster.leader().await;
        let others = trial.others(leader);
        let one = others[trial.rng.below(2) as usize];
        let mesh = trial.cluster.mesh();
        let before = held(mesh);
        // Those among whom every way is whole.
        let (what, whole) = match round % 4 {
            0 => {
                mesh.set_sent_by(leader, Flow::Cut);
                ("is not heard", others.clone())
            }
            1 => {
                mesh.set_sent_to(leader, Flow::Cut);
                ("hears nothing", others.clone())
            }
            2 => {
                mesh.set(leader, one, Flow::Cut);
                ("is not heard by one", trial.others(one))
            }
            _ => {
                mesh.set(one, leader, Flow::Cut);
                ("does not hear one", trial.others(one))
            }
        };
        trial.mark(&format!("n{} {what}", leader + 1));
        trial.cluster.mesh().until(|mesh| held(mesh) > before).await;
        let after = trial.until_writable(&whole).await;
        trial.until_busy().await;
        trial.faults.fired(ONE_WAY);
        trial.faults.recovered(ONE_WAY, after);
        trial.cluster.mesh().heal();
        trial.mark("the links are whole");
    }
    trial.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_links_make_a_cluster_slow_and_nothing_else() {
    let mut trial = Trial::start("slow_links_make_a_cluster_slow_and_nothing_else").await;
    let all: Vec<usize> = (0..trial.cluster.size()).collect();
    for round in 0..faults(2) {
        trial.until_busy().await;
        let leader = trial.cluster.leader().await;
        if round % 2 == 0 {
            trial.delay_links(DELAY);
        } else {
            let flow = Flow::Trickled {
                bytes_per_second: TRICKLE,
            };
            trial.cluster.mesh().set_sent_by(leader, flow);
        }
        trial.mark(SLOW);
        let after = trial.until_writable(&all).await;
        trial.until_busy().await;
        let sent = trial.cluster.mesh().sent_by(leader);
        assert!(sent.delayed + sent.trickled > 0, "nothing was slow: {sent:?}");
        trial.faults.fired(SLOW);
        trial.faults.recovered(SLOW, after);
        trial.cluster.mesh().heal();
    }
    trial.finish().await;
}

/// How often cuts have kept something back.
fn held(mesh: &Mesh) -> u64 {
    mesh.nodes().map(|node| mesh.sent_by(node).held).sum()
}

/// How many connections were reset.
fn reset(mesh: &Mesh) -> u64 {
    let pairs = mesh
        .nodes()
        .flat_map(|from| mesh.nodes().map(move |to| (from, to)));
    let links = pairs.filter(|(from, to)| from != to);
    links.map(|(from, to)| mesh.link(from, to).counters().reset).sum()
}
