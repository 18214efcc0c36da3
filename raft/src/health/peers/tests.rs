use super::*;

/// Node 1 of `count` voters that all reach each other.
fn cluster(count: u64) -> Peers {
    let mut peers = Peers::new(
        1,
        Timing {
            max_round_trip: Duration::from_secs(60),
            ..Timing::default()
        },
    );
    peers.voters = (1..=count).collect();
    peers.names = (1..=count).map(|id| (id, id.to_string())).collect();
    for id in 2..=count {
        let peer = peers.entry(id);
        peer.heard = Some(Instant::now());
        peer.covered = peer.heard;
        peer.note_response(Duration::ZERO);
        let link = |node| LinkReport {
            node,
            round_trip_micros: Some(1),
            silent_millis: 0,
        };
        peer.report.links = (1..=count).filter(|node| *node != id).map(link).collect();
    }
    peers
}

fn block(peers: &mut Peers, from: u64, to: u64) {
    if from == 1 {
        return peers.entry(to).round_trips.clear();
    }
    let mut links = peers.entry(from).report.links.iter_mut();
    links.find(|link| link.node == to).unwrap().round_trip_micros = None;
}

fn checksum(value: u64) -> Option<StateChecksum> {
    Some(StateChecksum { index: 9, value })
}

#[test]
fn leadership_moves_only_to_a_better_connected_voter() {
    let cases: [(&[(u64, u64)], _); 5] = [
        (&[], None),
        (&[(2, 1), (3, 1)], Some(3)),
        (&[(1, 3), (3, 1)], Some(2)),
        (&[(2, 3), (3, 2)], None),
        (&[(1, 3), (2, 3)], None),
    ];
    for (blocked, expected) in cases {
        let mut peers = cluster(3);
        blocked
            .iter()
            .for_each(|(from, to)| block(&mut peers, *from, *to));
        assert_eq!(peers.better_leader(false), expected, "{blocked:?}");
    }
}

#[test]
fn an_unfit_leader_yields_only_to_a_fit_voter() {
    let mut peers = cluster(3);
    peers.entry(3).report.has_slow_log = true;
    assert_eq!(peers.better_leader(true), Some(2));
    peers.entry(2).report.set_stage(Stage::CatchingUp);
    assert_eq!(peers.better_leader(true), None);
}

#[test]
fn an_unfit_leader_without_links_yields_to_the_last_heard_fit_voter() {
    let mut peers = cluster(5);
    peers.timing.max_round_trip = Duration::from_secs(1);
    peers.voters.remove(&5);
    for (id, seconds) in [(2, 8), (3, 9), (4, 40), (5, 7)] {
        block(&mut peers, 1, id);
        peers.entry(id).heard = Instant::now().checked_sub(Duration::from_secs(seconds));
    }
    assert_eq!(peers.better_leader(false), None);
    assert_eq!(peers.better_leader(true), Some(2));
    peers.entry(2).report.has_slow_log = true;
    assert_eq!(peers.better_leader(true), Some(3));
    peers.entry(3).differs = true;
    assert_eq!(peers.better_leader(true), None, "4 is gone, and 5 is a learner");
}

#[test]
fn an_unfit_leader_with_a_link_does_not_yield_to_a_silent_voter() {
    let mut peers = cluster(3);
    peers.entry(2).report.has_slow_log = true;
    block(&mut peers, 1, 3);
    assert_eq!(peers.better_leader(true), None);
}

#[test]
fn nodes_heal_one_at_a_time_from_a_majority() {
    let mut peers = cluster(5);
    peers.entry(4).report.set_stage(Stage::Damaged);
    peers.entry(5).report.set_stage(Stage::Damaged);
    assert_eq!(peers.next_to_heal(checksum(1)), Some(4));
    peers.entry(2).report.checksum = checksum(2);
    assert_eq!(peers.next_to_heal(checksum(1)), None);
    peers.entry(4).report.set_stage(Stage::CatchingUp);
    assert_eq!(peers.next_to_heal(checksum(2)), None);
    peers.entry(4).report.set_stage(Stage::Diverged);
    assert_eq!(peers.next_to_heal(checksum(2)), Some(5));
}

#[test]
fn only_an_agreeing_majority_outvotes_a_state() {
    let mut peers = cluster(3);
    peers.entry(2).report.checksum = checksum(2);
    peers.entry(3).report.checksum = checksum(3);
    assert!(!peers.is_outvoted(checksum(1)));
    peers.entry(3).report.checksum = checksum(2);
    assert!(peers.is_outvoted(checksum(1)));
    assert!(!peers.is_outvoted(checksum(2)));
    peers.entry(3).differs = true;
    assert!(!peers.is_outvoted(checksum(1)));
}

#[test]
fn the_best_candidate_is_known_only_with_all_voters_present() {
    let last = |index| Some(wire::LogId { term: 1, index });
    let is_best = |peers: &Peers, index| peers.is_best_candidate(last(index), 0, [2, 3].into_iter());
    let mut peers = cluster(3);
    peers.entry(2).report.last = last(5);
    peers.entry(3).report.last = last(7);
    assert!(!is_best(&peers, 5));
    assert!(is_best(&peers, 7));
    peers.entry(2).heard = None;
    assert!(!is_best(&peers, 7));
    // A node that has just been emptied.
    peers.voters.clear();
    assert!(!is_best(&peers, 7));
}

#[test]
fn the_learner_of_a_single_voter_holds_the_sweep() {
    let mut peers = cluster(3);
    peers.entry(3).covered = None;
    peers.voters.remove(&3);
    assert_eq!(peers.unconfirmed_member(), None);
    peers.voters.remove(&2);
    assert_eq!(peers.unconfirmed_member(), Some(3));
}

#[test]
fn a_damaged_node_with_another_history_is_not_healed() {
    let mut peers = cluster(3);
    peers.entry(3).report.set_stage(Stage::Damaged);
    peers.entry(3).differs = true;
    assert_eq!(peers.next_to_heal(None), None);
}
